//! The ring buffer of one queue's samples. It allocates no memory while all samples are the same.

use std::collections::VecDeque;

use phalanx_proto::v1;

/// Time between two samples, ms.
pub(super) const SAMPLE_INTERVAL_MS: i64 = 30_000;
/// Samples that are kept: one hour.
pub(super) const SAMPLES_MAX: usize = 120;
const _: () = assert!(SAMPLES_MAX * size_of::<Sample>() <= 3 * 1024);

/// The rates since the previous sample, and the counts at the time of this one.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Sample {
    pub(super) sent_per_second: f32,
    pub(super) delivered_per_second: f32,
    pub(super) acked_per_second: f32,
    pub(super) waiting: u32,
    pub(super) in_flight: u32,
    pub(super) consumers: u32,
}

impl Sample {
    pub(super) fn to_proto(self, at_ms: u64) -> v1::HistorySample {
        v1::HistorySample {
            at_ms,
            sent_per_second: self.sent_per_second.into(),
            delivered_per_second: self.delivered_per_second.into(),
            acked_per_second: self.acked_per_second.into(),
            waiting: self.waiting.into(),
            in_flight: self.in_flight.into(),
            consumers: self.consumers.into(),
        }
    }
}

/// The newest [`SAMPLES_MAX`] samples.
#[derive(Debug, Default)]
pub(super) struct SampleRing {
    /// Stands for all samples before those in `changes`.
    steady: Sample,
    /// The samples from the first one on that differs from `steady`.
    changes: VecDeque<Sample>,
}

impl SampleRing {
    /// A ring that has only this sample, as far back as anybody asks.
    pub(super) fn steady(sample: Sample) -> Self {
        Self { steady: sample, changes: VecDeque::new() }
    }

    /// Whether the samples differ, so that the ring has allocated memory.
    pub(super) fn is_allocated(&self) -> bool {
        !self.changes.is_empty()
    }

    /// The sample that is `back` samples before the newest.
    pub(super) fn get(&self, back: usize) -> Sample {
        self.changes.len().checked_sub(back + 1).map_or(self.steady, |index| self.changes[index])
    }

    pub(super) fn push(&mut self, sample: Sample) {
        if self.changes.len() == SAMPLES_MAX {
            self.steady = self.changes.pop_front().unwrap_or_default();
        } else if self.changes.is_empty() && sample != self.steady {
            self.changes.reserve_exact(SAMPLES_MAX);
        } else if self.changes.is_empty() {
            return;
        }
        self.changes.push_back(sample);
        if self.changes.len() == SAMPLES_MAX && self.changes.iter().all(|kept| *kept == sample) {
            *self = Self::steady(sample);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting(waiting: u32) -> Sample {
        Sample { waiting, ..Sample::default() }
    }

    #[test]
    fn the_ring_has_the_last_hour_and_never_grows() {
        let mut ring = SampleRing::default();
        (1..=300).for_each(|count| ring.push(waiting(count)));
        assert_eq!([ring.get(0), ring.get(119)], [waiting(300), waiting(181)]);
        assert_eq!(ring.changes.capacity(), SAMPLES_MAX);
    }

    #[test]
    fn memory_is_held_from_a_change_until_an_hour_after_it() {
        let mut ring = SampleRing::steady(waiting(7));
        ring.push(waiting(7));
        assert_eq!(ring.changes.capacity(), 0);
        (0..119).for_each(|_| ring.push(waiting(8)));
        assert_eq!((ring.get(118), ring.get(119), ring.is_allocated()), (waiting(8), waiting(7), true));
        ring.push(waiting(8));
        assert_eq!((ring.get(119), ring.changes.capacity()), (waiting(8), 0));
    }
}
