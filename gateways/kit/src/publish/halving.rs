//! Bisects a rejected call to find the offending message, since a queue rejects a call as a whole.

use phalanx_client::Error;

/// Tracks how many of the oldest items go into the next call. The first call takes all of them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Halving {
    count_max: Option<usize>,
}

impl Halving {
    /// Returns the number of items for the next call, out of `waiting` pending ones.
    #[must_use]
    pub fn count(&self, waiting: usize) -> usize {
        self.count_max.map_or(waiting, |max| max.min(waiting))
    }

    /// Records that a call of `count` items was rejected. Returns whether a smaller call may succeed; if not,
    /// the error applies to all items of the call.
    pub fn narrow(&mut self, count: usize, error: &Error) -> bool {
        let may_help = count > 1
            && matches!(error, Error::Invalid { .. } | Error::QueueFull { .. } | Error::DedupFull { .. });
        if may_help {
            self.count_max = Some(count / 2);
        }
        may_help
    }

    /// Records that `count` items are finished, whether stored or rejected. The next call may be twice as
    /// large.
    pub fn widen(&mut self, count: usize) {
        self.count_max = Some(2 * count.max(1));
    }
}
