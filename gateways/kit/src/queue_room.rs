//! A queue's remaining capacity, computed from its counts.
//!
//! A send to a full queue fails, so it needs no such check. A move to another shard does: it succeeds, and
//! its messages wait.

use phalanx_client::{ExtraQueueSettings, Overflow, QueueInfo};

/// The room that a queue had when its counts were read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueRoom {
    /// Messages that it takes before it reaches a limit of its length. `None`: it has no such limit.
    pub messages: Option<u64>,
    /// Whether it is within a thousandth of a limit. One of bytes is seldom reached exactly.
    pub is_full: bool,
    /// Whether it removes its oldest messages when it is full, instead of rejecting new ones.
    pub evicts_oldest: bool,
}

impl QueueRoom {
    /// No count shows that `ready_bytes_max` is reached, or that one part of a partitioned queue is full.
    #[must_use]
    pub fn of(info: &QueueInfo, extra: &ExtraQueueSettings) -> Self {
        let settings = &info.queue.settings;
        let length = (info.ready + info.leased + info.parked, settings.length_max);
        let ready = (
            info.ready.saturating_sub(info.delayed),
            if extra.ready_max_zero { Some(0) } else { extra.ready_max },
        );
        let bytes = (info.bytes, settings.bytes_max);
        let free = |(used, limit): (u64, Option<u64>)| Some(limit?.saturating_sub(used));
        let is_reached =
            |(used, limit): (u64, Option<u64>)| limit.is_some_and(|limit| used >= limit - limit / 1_000);
        Self {
            messages: [length, ready].into_iter().filter_map(free).min(),
            is_full: [length, ready, bytes].into_iter().any(is_reached),
            evicts_oldest: settings.overflow != Overflow::Reject,
        }
    }
}
