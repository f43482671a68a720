//! What both kinds of idempotent producer have in common: they count against the nodes' memory, and the
//! leader can have idle ones forgotten.
//!
//! A forgotten producer could store a retried batch twice. So a shortage of memory never removes one that has
//! sent within [`PRODUCER_RETRY_MS`](crate::limits::PRODUCER_RETRY_MS): new producers are rejected instead.

use phalanx_canary::Canary;
use phalanx_levels::Feature;

use crate::ids::TimestampMs;
use crate::limits::{
    PRODUCER_IDLE_STEP_MS, PRODUCER_SPARE_MS, PRODUCERS_ALLOWANCE, PRODUCERS_PER_QUEUE_MAX, REQUEST_WINDOW_MS,
};
use crate::queue::Queue;
use crate::queue::room::Shortage;
use crate::wall_clock::ApplyTime;

/// The producers of one kind in one queue.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct ProducerUsage {
    pub(in crate::queue) count: usize,
    pub(in crate::queue) bytes: u64,
    /// When the longest idle one last sent.
    pub(in crate::queue) idle_since_ms: Option<TimestampMs>,
}

impl ProducerUsage {
    /// Whether the queue has all the producers that it may, and none can be replaced.
    pub(in crate::queue) fn is_at_limit(self, now_ms: TimestampMs) -> bool {
        self.count >= PRODUCERS_PER_QUEUE_MAX && self.longest_idle_ms(now_ms) < REQUEST_WINDOW_MS
    }

    /// Checks that a further producer can be remembered. The error is the text of the rejection.
    pub(in crate::queue) fn check_room(self, now: ApplyTime) -> Result<(), String> {
        let limit =
            format_args!("{PRODUCERS_PER_QUEUE_MAX} producers that sent within {REQUEST_WINDOW_MS} ms");
        if self.is_at_limit(now.ms) {
            return Err(limit.to_string());
        }
        let lacks_memory = Feature::Forgetting.is_in(now.level)
            && self.count >= PRODUCERS_ALLOWANCE
            && (1..=self.bytes).contains(&now.memory_bytes_max);
        // While the queue has a producer to spare, the leader makes room by forgetting that or an older one.
        if lacks_memory && self.longest_idle_ms(now.ms) < PRODUCER_SPARE_MS {
            return Err(Shortage::NodeMemory.describe("producers", limit));
        }
        Ok(())
    }

    fn longest_idle_ms(self, now_ms: TimestampMs) -> u64 {
        self.idle_since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms))
    }
}

impl Queue {
    /// The memory that its producers of both kinds count, bytes.
    pub(in crate::queue) fn producer_bytes(&self) -> u64 {
        // The canary is a deliberate bug that only test builds can switch on.
        if Canary::ProducersUncounted.is_planted() {
            return 0;
        }
        self.idempotency.producer_usage().bytes + self.record_producer_bytes()
    }

    /// When the longest idle producer that the leader can have forgotten last sent. It is rounded up, so that
    /// a busy producer does not change the machine's index with each entry.
    pub(crate) fn producers_idle_since_ms(&self) -> Option<TimestampMs> {
        let both = [self.idempotency.producer_usage().idle_since_ms, self.record_producers_idle_since_ms()];
        let since_ms = both.into_iter().flatten().min()?;
        Some(since_ms.div_ceil(PRODUCER_IDLE_STEP_MS).saturating_mul(PRODUCER_IDLE_STEP_MS))
    }

    /// Forgets the producers that have been idle for `idle_ms`, at most `budget`, and decrements it for each.
    pub(crate) fn forget_idle_producers(&mut self, now_ms: TimestampMs, idle_ms: u64, budget: &mut usize) {
        if let Some(idempotency) = self.idempotency.allocated() {
            idempotency.forget_producers(now_ms, idle_ms, budget);
        }
        self.forget_record_producers_early(now_ms, idle_ms, budget);
    }
}
