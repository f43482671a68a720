//! Tells a queue that is full from one that is just making room, by dropping its oldest messages.

use phalanx_client::{Client, Overflow};

use crate::is_transient;

/// Watches one queue while it refuses messages.
#[derive(Default)]
pub(super) struct RoomWatch {
    /// The messages that had left, and those that were leaving, at the last look.
    evictions_seen: Option<(u64, u64)>,
}

impl RoomWatch {
    /// Whether the queue will take a message of this size when its oldest ones have left. They may have done
    /// so between the refusal and this look.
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

    /// Whether none of the messages that were leaving at the last look has left. A send would then only write
    /// another refusal to the log.
    pub(super) async fn is_stuck(&self, client: &Client, queue: &str) -> bool {
        let Some(seen @ (_, 1..)) = self.evictions_seen else { return false };
        let info = client.admin().queue_info(queue).await;
        info.is_ok_and(|info| (info.dead_lettered_total + info.dropped_total, info.leaving) == seen)
    }
}

/// Whether a message is larger than all that a queue may hold. That is no mistake of its sender.
pub(super) async fn exceeds_queue(client: &Client, queue: &str, bytes: usize) -> bool {
    let info = client.admin().queue_info(queue).await;
    info.is_ok_and(|info| info.queue.settings.bytes_max.is_some_and(|max| bytes as u64 > max))
}
