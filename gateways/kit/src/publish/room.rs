//! Distinguishes a full queue from one that is making room by evicting its oldest messages.

use phalanx_client::{Client, Overflow};

use crate::is_transient;

/// Watches the evictions of one queue while it rejects messages.
#[derive(Default)]
pub(super) struct RoomWatch {
    /// The counts of evicted and of leaving messages at the last check.
    evictions_seen: Option<(u64, u64)>,
}

impl RoomWatch {
    /// Whether the queue will accept a message of this size once its oldest messages are evicted. The
    /// eviction may have finished between the rejection and this check.
    pub(super) async fn is_making_room(&mut self, client: &Client, queue: &str, bytes: usize) -> bool {
        let info = match client.admin().queue_info(queue).await {
            Ok(info) => info,
            Err(error) => return is_transient(&error),
        };
        let settings = &info.queue.settings;
        if settings.overflow == Overflow::Reject || settings.bytes_max.is_some_and(|max| bytes as u64 > max) {
            return false;
        }
        let evictions = (info.dead_lettered_total + info.dropped_total, info.leaving);
        self.evictions_seen.replace(evictions) != Some(evictions) || info.leaving > 0
    }

    /// Whether eviction has made no progress since the last check. A retry would then only write another
    /// rejection to the log.
    pub(super) async fn is_stuck(&self, client: &Client, queue: &str) -> bool {
        let Some(seen @ (_, 1..)) = self.evictions_seen else { return false };
        let info = client.admin().queue_info(queue).await;
        info.is_ok_and(|info| (info.dead_lettered_total + info.dropped_total, info.leaving) == seen)
    }
}

/// Whether a message is larger than the queue's total capacity, which is not the sender's fault.
pub(super) async fn exceeds_queue(client: &Client, queue: &str, bytes: usize) -> bool {
    let info = client.admin().queue_info(queue).await;
    info.is_ok_and(|info| info.queue.settings.bytes_max.is_some_and(|max| bytes as u64 > max))
}
