//! Limits the rate at which a node sends snapshots, over all groups and receivers.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A rate limiter that all outgoing snapshots of a node share.
pub(crate) struct SnapshotThrottle {
    /// The rate limit. 0 means unlimited.
    bytes_per_second: u64,
    /// When the next part may be sent.
    next_send_at: Mutex<Option<Instant>>,
}

impl SnapshotThrottle {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, next_send_at: Mutex::new(None) }
    }

    /// Waits until a part of this size may be sent. Callers are served in order.
    pub(crate) async fn wait_to_send(&self, bytes: usize) {
        if self.bytes_per_second == 0 {
            return;
        }
        let send_at = {
            let mut free_at = self.next_send_at.lock();
            let now = Instant::now();
            let turn = free_at.unwrap_or(now).max(now);
            *free_at = Some(turn + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64));
            turn
        };
        tokio::time::sleep_until(send_at).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn parts_of_all_senders_together_keep_to_the_rate() {
        let pace = SnapshotThrottle::new(1_000);
        let begin = Instant::now();
        let send = || async {
            for _ in 0..5 {
                pace.wait_to_send(100).await;
            }
        };
        tokio::join!(send(), send());
        assert_eq!(begin.elapsed().as_millis(), 900, "ten parts, the last of which begins then");
    }
}
