//! Decides when a queue that is being emptied has taken too long.
//!
//! How long a backlog takes depends on its size and on the machine. So only the time in which no new message
//! comes counts against the deadline.

use std::collections::BTreeSet;
use std::time::Duration;

/// How long a queue may keep its messages back in all: the longest lease, and some more.
pub(super) const DRAIN_DEADLINE: Duration = Duration::from_secs(45);

pub(super) struct DrainProgress {
    seen: BTreeSet<u64>,
    /// More messages than the run has sent.
    count_max: usize,
    idle: Duration,
}

impl DrainProgress {
    pub(super) fn new(count_max: usize) -> Self {
        Self { seen: BTreeSet::new(), count_max, idle: Duration::ZERO }
    }

    /// Records an attempt, and the number of the message that it got.
    pub(super) fn record(&mut self, value: Option<u64>, took: Duration) {
        let is_new = value.is_some_and(|value| self.seen.len() < self.count_max && self.seen.insert(value));
        if !is_new {
            self.idle += took;
        }
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.idle > DRAIN_DEADLINE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After how many attempts of a second each the drain is overdue, if it is within an hour.
    fn overdue_after(count_max: usize, value: impl Fn(u64) -> Option<u64>) -> Option<u64> {
        let mut progress = DrainProgress::new(count_max);
        (1..=3_600).find(|attempt| {
            progress.record(value(*attempt), Duration::from_secs(1));
            progress.is_overdue()
        })
    }

    #[test]
    fn a_backlog_may_take_any_time_while_it_moves() {
        assert_eq!(overdue_after(3_600, Some), None);
    }

    #[test]
    fn a_queue_that_stalls_trickles_repeats_itself_or_never_ends_is_overdue() {
        assert_eq!(overdue_after(3_600, |_| None), Some(46));
        assert_eq!(overdue_after(3_600, |attempt| attempt.is_multiple_of(8).then_some(attempt)), Some(52));
        assert_eq!(overdue_after(3_600, |_| Some(1)), Some(47));
        assert_eq!(overdue_after(100, Some), Some(146));
    }
}
