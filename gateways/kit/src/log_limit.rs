//! Limits log lines that strangers can cause, so that a flood of connections does not fill the disk.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Lines of one kind that pass in one [`PERIOD`].
const LINES_MAX: u64 = 60;
const PERIOD: Duration = Duration::from_secs(60);

/// Decides which lines of one kind are written. It belongs in a `static` beside the line.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<Period>);

#[derive(Debug, Default)]
struct Period {
    start: Option<Instant>,
    event_count: u64,
}

impl LogLimit {
    /// No line was written yet.
    #[must_use]
    pub const fn new() -> Self {
        Self(Mutex::new(Period { start: None, event_count: 0 }))
    }

    /// Counts an event. `Some` if it gets a line, with the number of those before it that got none.
    pub fn admit(&self) -> Option<u64> {
        self.admit_at(Instant::now())
    }

    fn admit_at(&self, now: Instant) -> Option<u64> {
        let mut period = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if period.start.is_some_and(|start| now < start + PERIOD) {
            period.event_count += 1;
            return (period.event_count <= LINES_MAX).then_some(0);
        }
        let ended = std::mem::replace(&mut *period, Period { start: Some(now), event_count: 1 });
        Some(ended.event_count.saturating_sub(LINES_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_beyond_the_limit_are_counted_in_the_next_line() {
        let (limit, start) = (LogLimit::new(), Instant::now());
        assert_eq!((0..LINES_MAX + 7).filter_map(|_| limit.admit_at(start)).count() as u64, LINES_MAX);
        assert_eq!([(); 2].map(|()| limit.admit_at(start + PERIOD)), [Some(7), Some(0)]);
    }
}
