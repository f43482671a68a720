//! Limits log lines that a flood could repeat without end.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Shortest time between two lines.
pub(super) const LINE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Lets one line a second pass. Each kind of line has its own.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<LogState>);

#[derive(Debug, Default)]
struct LogState {
    last: Option<Instant>,
    /// Events since the last line.
    unlogged_count: u64,
}

impl LogLimit {
    /// Counts an event. `Some` if a line is to be written, with the number of events since the last line that
    /// were not logged.
    pub fn admit(&self) -> Option<u64> {
        let mut state = self.0.lock();
        if state.last.is_some_and(|last| last.elapsed() < LINE_INTERVAL_MIN) {
            state.unlogged_count += 1;
            return None;
        }
        state.last = Some(Instant::now());
        Some(std::mem::take(&mut state.unlogged_count))
    }
}
