//! The verdict of `phalanx check` agrees with what clients saw.
//!
//! A verdict takes time to follow the truth, and a check may fall into an election. So only long stretches
//! count: in which a queue confirmed no send, in which all queues served, or in which a node was ill.

use std::ops::Range;

use super::Finding;
use crate::history::{Function, Index};
use crate::nemesis::Fault;

/// Class of the queues that clients send to all the time, through every node. Each shard has one.
pub const PROBE_CLASS: &str = "probe";

const SECOND_NS: u64 = 1_000_000_000;
/// A verdict may take this long to follow a change in what is served.
const NOTICE_NS: u64 = 8 * SECOND_NS;
/// Clients may take this long to find out that a queue serves again.
const RECONNECT_NS: u64 = 4 * SECOND_NS;
/// A queue serves without a break if it confirms a send at least this often.
const GAP_NS_MAX: u64 = 3 * SECOND_NS / 2;
/// This many critical verdicts in a row are more than elections that were too short for clients to notice.
const FALSE_ALARMS_MIN: usize = 3;
/// Faults under which a node is ill from their beginning to their end.
const ILLNESSES: [Fault; 3] = [Fault::HungDisk, Fault::SlowCopy, Fault::Outage];
/// A verdict may take this long to name an ill node, and the nemesis to see that it is well again.
const DIAGNOSIS_NS: u64 = 12 * SECOND_NS;

/// Exit statuses of `phalanx check`.
const OK: u64 = 0;
const WARNING: u64 = 1;
const CRITICAL: u64 = 2;

/// One run of `phalanx check`.
struct Sample<'a> {
    during_ns: Range<u64>,
    status: u64,
    line: &'a str,
}

/// The sends to one queue.
struct Probe<'a> {
    queue: &'a str,
    /// When sends began, ascending.
    tried_ns: Vec<u64>,
    /// When sends were confirmed, ascending.
    confirmed_ns: Vec<u64>,
}

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new("health-verdict");
    let probes: Vec<Probe<'_>> =
        index.queues_of(&[PROBE_CLASS]).map(|queue| Probe::of(index, queue)).collect();
    if probes.is_empty() {
        return finding;
    }
    let samples = samples(index, &mut finding);
    let mut false_alarms = 0;
    for sample in &samples {
        let Range { start, end } = sample.during_ns;
        let around = start.saturating_sub(NOTICE_NS)..end + RECONNECT_NS;
        if let Some(probe) = probes.iter().find(|probe| probe.is_down(&around)) {
            finding.count("checks-in-outage", 1);
            if sample.status != CRITICAL {
                finding.fault(sample.describe(&format!("no send to {} succeeded", probe.queue)));
            }
        }
        let is_served = probes.iter().all(|probe| probe.is_up(&around));
        finding.count("checks-in-service", usize::from(is_served));
        false_alarms = if is_served && sample.status == CRITICAL { false_alarms + 1 } else { 0 };
        if false_alarms >= FALSE_ALARMS_MIN {
            finding.fault(sample.describe("every queue was served"));
        }
    }
    check_illnesses(index, &samples, &mut finding);
    if samples.iter().all(|sample| sample.status != OK) {
        finding.unknown("no check said OK, so its warnings show nothing");
    }
    finding
}

/// The checks that have a verdict.
fn samples<'a>(index: &'a Index, finding: &mut Finding) -> Vec<Sample<'a>> {
    let mut samples = Vec::new();
    for note in index.noted(Function::Health) {
        let line = note.facts.note.as_deref().unwrap_or_default();
        match note.facts.status {
            Some(status @ (OK | WARNING | CRITICAL)) => {
                finding.count(["ok", "warning", "critical"][status as usize], 1);
                let began_ns = note.facts.asked_ns.unwrap_or(note.time_ns);
                samples.push(Sample { during_ns: began_ns..note.time_ns, status, line });
            }
            _ => finding.unknown(format!("a check had no verdict: {line}")),
        }
    }
    samples
}

/// No check says OK while a node is ill, even if the others serve everything.
fn check_illnesses(index: &Index, samples: &[Sample<'_>], finding: &mut Finding) {
    for (begin_ns, end_ns, fault) in index.fault_periods() {
        let name = fault.facts.note.as_deref().and_then(|note| note.split_whitespace().next());
        let Some(illness) = ILLNESSES.iter().find(|illness| Some(illness.name()) == name) else { continue };
        let known = begin_ns + DIAGNOSIS_NS..end_ns.saturating_sub(DIAGNOSIS_NS);
        for sample in samples.iter().filter(|sample| known.contains(&sample.during_ns.start)) {
            finding.count("checks-in-illness", 1);
            if sample.status == OK && sample.during_ns.end < end_ns {
                finding.fault(sample.describe(&format!("{} was in force", illness.name())));
            }
        }
    }
}

impl Sample<'_> {
    fn describe(&self, truth: &str) -> String {
        format!("at {} s, while {truth}: {}", self.during_ns.start / SECOND_NS, self.line)
    }
}

impl<'a> Probe<'a> {
    fn of(index: &'a Index, queue: &'a str) -> Self {
        let sends = index.of(queue, Function::Enqueue);
        let tried_ns = sends.clone().map(|send| send.began_ns).collect();
        let mut confirmed_ns: Vec<u64> =
            sends.filter(|send| send.is_ok()).map(|send| send.ended_ns).collect();
        confirmed_ns.sort_unstable();
        Self { queue, tried_ns, confirmed_ns }
    }

    /// Whether clients tried all through this time, and no send was confirmed.
    fn is_down(&self, during_ns: &Range<u64>) -> bool {
        within(&self.confirmed_ns, during_ns).is_empty()
            && longest_gap(&self.tried_ns, during_ns) < RECONNECT_NS
    }

    /// Whether sends were confirmed all through this time.
    fn is_up(&self, during_ns: &Range<u64>) -> bool {
        longest_gap(&self.confirmed_ns, during_ns) <= GAP_NS_MAX
    }
}

fn within<'a>(times_ns: &'a [u64], during_ns: &Range<u64>) -> &'a [u64] {
    let first = times_ns.partition_point(|time| *time < during_ns.start);
    &times_ns[first..times_ns.partition_point(|time| *time < during_ns.end)]
}

/// The longest part of `during_ns` that has none of these times.
fn longest_gap(times_ns: &[u64], during_ns: &Range<u64>) -> u64 {
    let times = [&[during_ns.start], within(times_ns, during_ns), &[during_ns.end]].concat();
    times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
}

#[cfg(test)]
mod tests;
