//! Measures the write rate of a node's log, so that background work can yield to clients that write.

use std::time::Duration;

use tokio::time::Instant;

/// The write rate above which a node counts as busy, whether it is a leader or a follower.
pub(crate) const BUSY_BYTES_PER_SECOND: u128 = 512 * 1024;
/// Minimum duration of one measurement.
pub(crate) const WINDOW: Duration = Duration::from_millis(100);

/// The write rate of a node's log, measured between the calls of one observer.
pub(crate) struct LogLoad {
    window_start: Instant,
    /// Total bytes that had been written to the log when the window began.
    logged_bytes: u64,
    bytes_per_second: u128,
}

impl LogLoad {
    pub(crate) fn new(logged_bytes: u64) -> Self {
        Self { window_start: Instant::now(), logged_bytes, bytes_per_second: 0 }
    }

    /// Returns the write rate in the last complete window. `logged_bytes` is the current total of bytes
    /// written to the log.
    pub(crate) fn bytes_per_second(&mut self, logged_bytes: u64) -> u128 {
        let window = self.window_start.elapsed();
        if window >= WINDOW {
            let bytes = logged_bytes.saturating_sub(self.logged_bytes);
            let bytes_per_second = u128::from(bytes) * 1_000 / window.as_millis();
            *self = Self { bytes_per_second, ..Self::new(logged_bytes) };
        }
        self.bytes_per_second
    }
}
