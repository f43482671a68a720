//! The counters of a queue at one moment, and the rates between two such moments.

use phalanx_state_machine::machine::QueueActivity;

use super::MonotonicMs;
use super::sample_ring::Sample;

/// Shortest time over which a rate is averaged, ms. One message in the first millisecond is not 1,000 a
/// second.
pub(super) const RATE_SPAN_MIN_MS: i64 = 1_000;

/// The counters of a queue at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Reading {
    pub(super) at_ms: MonotonicMs,
    pub(super) sent_total: u64,
    pub(super) delivered_total: u64,
    pub(super) acked_total: u64,
    pub(super) waiting: u32,
    pub(super) in_flight: u32,
    pub(super) consumers: u32,
}

impl Reading {
    pub(super) fn of(queue: &QueueActivity<'_>, at_ms: MonotonicMs) -> Self {
        let numbers = &queue.numbers;
        let narrow = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        Self {
            at_ms,
            sent_total: numbers.sent_total,
            delivered_total: numbers.delivered_total,
            acked_total: numbers.acked_total,
            waiting: narrow(numbers.ready_count.saturating_sub(numbers.delayed_count)),
            in_flight: narrow(numbers.leased_count),
            consumers: narrow(queue.consumer_count as u64),
        }
    }

    /// Messages sent, delivered and acknowledged per second since `earlier`, over `span_min_ms` at least.
    pub(super) fn rates_since(&self, earlier: &Self, span_min_ms: i64) -> [f64; 3] {
        let seconds = (self.at_ms - earlier.at_ms).max(span_min_ms) as f64 / 1_000.0;
        // After a move, the replica of the new shard may be behind that of the old one.
        let rate = |total: fn(&Self) -> u64| total(self).saturating_sub(total(earlier)) as f64 / seconds;
        [rate(|one| one.sent_total), rate(|one| one.delivered_total), rate(|one| one.acked_total)]
    }

    /// What the history keeps of the time since `earlier`.
    pub(super) fn sample_since(&self, earlier: &Self, span_min_ms: i64) -> Sample {
        let [sent_per_second, delivered_per_second, acked_per_second] =
            self.rates_since(earlier, span_min_ms).map(|rate| rate as f32);
        let Self { waiting, in_flight, consumers, .. } = *self;
        Sample { sent_per_second, delivered_per_second, acked_per_second, waiting, in_flight, consumers }
    }
}
