//! Limits the lines of allowed calls that programs make all the time: those for temporary queues, a gateway's
//! own records, and attaching as a subscriber. Like logins, equal ones get one line in a [`PERIOD`], so the
//! file still shows who has used what.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::time::Duration;

use tokio::time::Instant;

const PERIOD: Duration = Duration::from_secs(600);
/// Maximum number of different calls that are remembered in a [`PERIOD`]. Each further one gets its line, so
/// a flood hides nobody.
const CALLS_MAX: usize = 20_000;

#[derive(Debug, Default)]
pub(super) struct RoutineCalls {
    period_start: Option<Instant>,
    hasher: RandomState,
    recorded: HashSet<u64>,
    /// The number of calls without a line since the last one that had a line.
    suppressed_count: u64,
}

impl RoutineCalls {
    /// Counts a call. If it is to be recorded, returns the number of earlier ones that were suppressed.
    pub(super) fn count(&mut self, call: impl Hash) -> Option<u64> {
        if self.period_start.is_none_or(|since| since.elapsed() >= PERIOD) {
            self.period_start = Some(Instant::now());
            self.recorded.clear();
        }
        let call = self.hasher.hash_one(call);
        if self.recorded.contains(&call) {
            self.suppressed_count += 1;
            return None;
        }
        if self.recorded.len() < CALLS_MAX {
            self.recorded.insert(call);
        }
        Some(std::mem::take(&mut self.suppressed_count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn equal_calls_get_one_line_in_a_period_and_a_flood_hides_no_other() {
        let mut calls = RoutineCalls::default();
        assert_eq!(["a", "a", "a", "b"].map(|call| calls.count(call)), [Some(0), None, None, Some(2)]);
        assert!((0..2 * CALLS_MAX).all(|call| calls.count(call).is_some()));
        assert_eq!((calls.recorded.len(), calls.count("a")), (CALLS_MAX, None));
        tokio::time::advance(PERIOD).await;
        assert_eq!(calls.count("a"), Some(1));
    }
}
