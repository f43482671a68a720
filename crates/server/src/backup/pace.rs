//! Throttles a backup in favour of clients: while a node's log is busy, the backup reads for only a small
//! fraction of the time.
//!
//! A fixed rate would be too high for one machine and too low for another. The duration of a read adapts to
//! the machine, and grows when the node is short of CPU or disk bandwidth.

use std::time::Duration;

use crate::replica::log_load::{BUSY_BYTES_PER_SECOND, LogLoad};

/// The pause is this multiple of the read time. Sending, checking and storing rows costs several times as
/// much as reading them.
const PAUSE_PER_READ: u32 = 12;
/// Longest pause, so that a backup ends even on an overloaded node.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Computes the pauses between the reads of a backup.
pub(super) struct BackupPace(LogLoad);

impl BackupPace {
    pub(super) fn new(logged_bytes: u64) -> Self {
        Self(LogLoad::new(logged_bytes))
    }

    /// The pause after a read that took `read_time`. `logged_bytes` is the total that has been written to the
    /// log.
    pub(super) fn pause_after(&mut self, read_time: Duration, logged_bytes: u64) -> Option<Duration> {
        let is_busy = self.0.bytes_per_second(logged_bytes) > BUSY_BYTES_PER_SECOND;
        is_busy.then(|| PAUSE_MAX.min(read_time * PAUSE_PER_READ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::log_load::WINDOW;

    #[tokio::test(start_paused = true)]
    async fn a_backup_pauses_only_while_the_log_is_busy() {
        let read_time = Duration::from_millis(2);
        let mut pace = BackupPace::new(0);
        tokio::time::advance(WINDOW).await;
        assert_eq!(pace.pause_after(read_time, 1_000_000), Some(read_time * PAUSE_PER_READ));
        assert_eq!(pace.pause_after(Duration::from_secs(9), 1_000_000), Some(PAUSE_MAX));
        tokio::time::advance(WINDOW).await;
        assert_eq!(pace.pause_after(read_time, 1_001_000), None);
    }
}
