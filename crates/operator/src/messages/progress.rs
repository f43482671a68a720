//! The progress of a job, and the reasons why it skipped messages.

use std::collections::BTreeMap;

/// Maximum number of targets, and of failure reasons, that are counted separately. Senders can forge any
/// number of sources.
pub(crate) const NAMED_MAX: usize = 20;

/// What a [`Job`](crate::messages::Job) has done so far, or would have done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobProgress {
    /// Messages that were scanned.
    pub looked_at: u64,
    /// Scanned messages that match the selection.
    pub chosen: u64,
    /// Matching messages that the action was applied to.
    pub done: u64,
    /// Messages that were skipped because they are in flight.
    pub leased: u64,
    /// Messages that are already on their way to another queue.
    pub leaving: u64,
    /// Messages that the action could not be applied to, by reason.
    pub refused: BTreeMap<String, u64>,
    /// Messages that were returned, by source.
    pub targets: BTreeMap<String, u64>,
}

impl JobProgress {
    /// The sum of [`Self::refused`].
    #[must_use]
    pub fn refused_count(&self) -> u64 {
        self.refused.values().sum()
    }

    /// Whether a job that ends like this has failed: there was something to do, and none of it was done.
    #[must_use]
    pub fn is_failure(&self) -> bool {
        self.done == 0 && !self.refused.is_empty()
    }

    pub(crate) fn refuse(&mut self, why: &str, count: u64) {
        add(&mut self.refused, why, "other reasons", count);
    }

    pub(crate) fn count_sent_back(&mut self, target: &str, count: u64) {
        add(&mut self.targets, target, "other queues", count);
    }
}

fn add(counts: &mut BTreeMap<String, u64>, name: &str, rest: &str, count: u64) {
    if count > 0 {
        let name = if counts.len() < NAMED_MAX || counts.contains_key(name) { name } else { rest };
        *counts.entry(name.to_owned()).or_default() += count;
    }
}
