//! Rate-limits log lines that unauthenticated clients can cause, so that a flood of connections does not fill
//! the disk.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The default number of lines in one period, and also the period's length in seconds.
const LINES_MAX: u64 = 60;

/// Decides which lines of one kind are written: one a second on average.
#[derive(Debug)]
pub struct LogLimit {
    lines_max: u64,
    period: Mutex<Period>,
}

#[derive(Debug)]
struct Period {
    start: Option<Instant>,
    event_count: u64,
}

impl LogLimit {
    /// Allows 60 lines a minute, so that a burst logs more than its first cause.
    #[must_use]
    pub const fn new() -> Self {
        Self::with_burst(LINES_MAX)
    }

    /// Allows `lines_max` lines in each period of `lines_max` seconds.
    #[must_use]
    pub const fn with_burst(lines_max: u64) -> Self {
        Self { lines_max, period: Mutex::new(Period { start: None, event_count: 0 }) }
    }

    /// Counts an event. Returns `Some` if it should be logged, with the number of events that were suppressed
    /// before it.
    pub fn admit(&self) -> Option<u64> {
        self.admit_at(Instant::now())
    }

    /// Like [`Self::admit`], with the caller's clock.
    pub fn admit_at(&self, now: Instant) -> Option<u64> {
        let mut period = self.period.lock().unwrap_or_else(PoisonError::into_inner);
        if period.start.is_some_and(|start| now < start + Duration::from_secs(self.lines_max)) {
            period.event_count += 1;
            return (period.event_count <= self.lines_max).then_some(0);
        }
        let ended = std::mem::replace(&mut *period, Period { start: Some(now), event_count: 1 });
        Some(ended.event_count.saturating_sub(self.lines_max))
    }
}

impl Default for LogLimit {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_beyond_the_limit_are_counted_in_the_next_line() {
        let (limit, start) = (LogLimit::new(), Instant::now());
        assert_eq!((0..LINES_MAX + 7).filter_map(|_| limit.admit_at(start)).count() as u64, LINES_MAX);
        assert_eq!(
            [(); 2].map(|()| limit.admit_at(start + Duration::from_secs(LINES_MAX))),
            [Some(7), Some(0)]
        );
    }
}
