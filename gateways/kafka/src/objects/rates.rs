//! Produce rates in records per second, derived from the end offsets that earlier requests read. The
//! cluster's own counters count batches.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::codec::Uuid;
use crate::partitions::TopicBounds;

/// The shortest and the longest time over which a rate is measured.
pub(super) const SPAN_MIN: Duration = Duration::from_secs(1);
const SPAN_MAX: Duration = Duration::from_secs(70);
/// While a topic is polled regularly, its rate is measured over one to two times this span.
const SPAN_USUAL: Duration = Duration::from_secs(10);

/// The older and the newer sample of each recently requested topic.
#[derive(Default)]
pub(super) struct ProduceRates(Mutex<HashMap<Uuid, [Sample; 2]>>);

#[derive(Clone, Copy)]
struct Sample {
    taken_at: Instant,
    produced_count: u64,
}

impl ProduceRates {
    /// The rate of each topic. `None` if an end offset is unknown, or no sample is old enough.
    pub(super) fn measure<'a>(
        &self,
        topics: impl Iterator<Item = &'a TopicBounds>,
        now: Instant,
    ) -> Vec<Option<f64>> {
        let mut samples = self.0.lock();
        samples.retain(|_, [_, newer]| now - newer.taken_at <= SPAN_MAX);
        let measure = |bounds: &TopicBounds| {
            let current = Sample { taken_at: now, produced_count: bounds.produced_count()? };
            let [older, newer] = samples.entry(bounds.topic.uuid).or_insert([current; 2]);
            if now - newer.taken_at >= SPAN_USUAL {
                *older = std::mem::replace(newer, current);
            }
            let span = now - older.taken_at;
            let count = current.produced_count.saturating_sub(older.produced_count);
            let is_known = span >= SPAN_MIN || current.produced_count == 0;
            is_known.then(|| count as f64 / span.max(SPAN_MIN).as_secs_f64())
        };
        topics.map(measure).collect()
    }
}
