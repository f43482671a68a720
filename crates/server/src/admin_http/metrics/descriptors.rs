//! Metrics of the budget of file descriptors.

use std::sync::atomic::Ordering;

use super::text::{MetricsPage, Samples};
use crate::net::descriptors::{DescriptorBudget, ShareUsage};

pub(super) fn add(page: &mut MetricsPage, budget: &DescriptorBudget) {
    let by_share = |mut samples: Samples<'_>, value: fn(&ShareUsage) -> u64| {
        for share in budget.shares() {
            samples.add(&[("share", share.name)], value(share));
        }
    };
    let help = "Files and sockets that the process may have open.";
    page.gauge("phalanx_descriptors_limit", help).add(&[], budget.limit());
    let help = "File descriptors that accepted connections may take.";
    by_share(page.gauge("phalanx_descriptors_budget", help), |share| share.budget);
    let help = "File descriptors that accepted connections hold.";
    by_share(page.gauge("phalanx_descriptors_used", help), |share| share.used.load(Ordering::Relaxed));
    let help = "Connections that were closed for want of a file descriptor.";
    by_share(page.counter("phalanx_descriptors_refused_total", help), |share| {
        share.refused.load(Ordering::Relaxed)
    });
}
