//! A queue refuses a call as a whole. Halving the call finds the message that is the cause.

use phalanx_client::Error;

/// How many of the oldest items the next call takes. It begins with all.
#[derive(Clone, Copy, Debug, Default)]
pub struct Halving {
    count_max: Option<usize>,
}

impl Halving {
    /// The size of the next call, when so many items wait.
    #[must_use]
    pub fn count(&self, waiting: usize) -> usize {
        self.count_max.map_or(waiting, |max| max.min(waiting))
    }

    /// Notes that a call of `count` items was refused. Returns whether a smaller call may succeed; if not,
    /// the error is that of all its items.
    pub fn narrow(&mut self, count: usize, error: &Error) -> bool {
        let may_help = count > 1
            && matches!(error, Error::Invalid { .. } | Error::QueueFull { .. } | Error::DedupFull { .. });
        if may_help {
            self.count_max = Some(count / 2);
        }
        may_help
    }

    /// Notes that `count` items are finished, whether they were stored or refused.
    pub fn widen(&mut self, count: usize) {
        self.count_max = Some(2 * count.max(1));
    }
}
