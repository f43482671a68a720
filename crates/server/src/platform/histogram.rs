//! A histogram of durations. One observation costs two atomic additions.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Inclusive upper bounds of the buckets, µs. One more bucket takes longer durations.
pub const BUCKET_BOUNDS_US: [u64; 16] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000,
];

/// Counts durations by bucket.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BUCKET_BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
}

impl Histogram {
    /// Counts one duration.
    pub fn observe(&self, took: Duration) {
        let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = BUCKET_BOUNDS_US.partition_point(|bound_us| *bound_us < took_us);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(took_us, Ordering::Relaxed);
    }

    /// Adds the counts of this histogram to `sum`.
    pub fn add_to(&self, sum: &mut HistogramTotals) {
        for (total, bucket) in sum.buckets.iter_mut().zip(&self.buckets) {
            *total += bucket.load(Ordering::Relaxed);
        }
        sum.sum_us += self.sum_us.load(Ordering::Relaxed);
    }
}

/// The sum of several histograms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistogramTotals {
    /// Number of durations in each bucket of [`BUCKET_BOUNDS_US`]. The last one counts those above all
    /// bounds.
    pub buckets: [u64; BUCKET_BOUNDS_US.len() + 1],
    /// Sum of all durations, µs.
    pub sum_us: u64,
}

impl HistogramTotals {
    /// The 99th percentile of the durations that were added after `earlier`, µs; `None`: there are none. It
    /// is interpolated within its bucket, as Prometheus does, and is at most the highest bound.
    #[must_use]
    pub fn p99_us_since(&self, earlier: &Self) -> Option<u64> {
        // A sum loses the counts of a histogram that is gone.
        let counts =
            || self.buckets.iter().zip(&earlier.buckets).map(|(now, then)| now.saturating_sub(*then));
        let mut rank = (counts().sum::<u64>() * 99).div_ceil(100);
        let mut lower_us = 0;
        for (count, upper_us) in counts().zip(BUCKET_BOUNDS_US) {
            if count > 0 && rank <= count {
                return Some(lower_us + ((upper_us - lower_us) * rank).div_ceil(count));
            }
            rank -= count;
            lower_us = upper_us;
        }
        (rank > 0).then_some(lower_us)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_percentile_is_of_the_durations_since_the_earlier_sum() {
        let histogram = Histogram::default();
        let after = |count, took_us| {
            (0..count).for_each(|_| histogram.observe(Duration::from_micros(took_us)));
            let mut sum = HistogramTotals::default();
            histogram.add_to(&mut sum);
            sum
        };
        let slow = after(10, 60_000_000);
        assert_eq!(slow.p99_us_since(&HistogramTotals::default()), Some(10_000_000));
        assert_eq!(slow.p99_us_since(&slow), None);
        assert_eq!(after(100, 700).p99_us_since(&slow), Some(995));
        assert_eq!(after(2, 4_000).p99_us_since(&slow), Some(3_750));
    }

    #[test]
    fn a_time_counts_in_the_first_bucket_whose_bound_it_does_not_pass() {
        let histogram = Histogram::default();
        for took_us in [0, 100, 101, 10_000_000, 10_000_001] {
            histogram.observe(Duration::from_micros(took_us));
        }
        let mut sum = HistogramTotals::default();
        histogram.add_to(&mut sum);
        histogram.add_to(&mut sum);
        assert_eq!((sum.buckets[0], sum.buckets[1]), (4, 2));
        assert_eq!((sum.buckets[BUCKET_BOUNDS_US.len() - 1], sum.buckets[BUCKET_BOUNDS_US.len()]), (2, 2));
        assert_eq!(sum.sum_us, 2 * 20_000_202);
    }
}
