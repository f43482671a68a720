//! Tells whether a node's log is busy, so that work which can wait yields to the clients that write.

use std::time::Duration;

use tokio::time::Instant;

/// A node is busy while its log takes more than this, as a leader or a follower.
pub(crate) const BUSY_BYTES_PER_SECOND: u128 = 512 * 1024;
/// The log's rate is measured over at least this time.
pub(crate) const WINDOW: Duration = Duration::from_millis(100);

/// The rate of a node's log, measured between the calls of one observer.
pub(crate) struct LogLoad {
    window_start: Instant,
    /// What the log had taken when the window began, bytes.
    logged_bytes: u64,
    bytes_per_second: u128,
}

impl LogLoad {
    pub(crate) fn new(logged_bytes: u64) -> Self {
        Self { window_start: Instant::now(), logged_bytes, bytes_per_second: 0 }
    }

    /// The log's rate in the last complete window, if it has taken `logged_bytes` by now.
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
