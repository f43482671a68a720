//! Histograms of latencies.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use crate::limits;

/// A histogram of latencies from 1 µs to [`limits::LATENCY_US_MAX`].
#[derive(Clone, Debug)]
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        let histogram = Histogram::new_with_bounds(1, limits::LATENCY_US_MAX, limits::LATENCY_DIGITS);
        Self(histogram.expect("the bounds are constants that the histogram takes"))
    }
}

impl Latencies {
    /// Records a latency. One beyond the range counts as the longest.
    pub fn record(&mut self, latency: Duration) {
        let us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.0.saturating_record(us.clamp(1, limits::LATENCY_US_MAX));
    }

    /// Adds the latencies of another histogram.
    pub fn add(&mut self, other: &Self) {
        self.0.add(&other.0).expect("both have the same bounds");
    }

    /// Number of recorded latencies.
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// Latency at a quantile, ms; `None` when the histogram is empty.
    pub fn ms(&self, quantile: f64) -> Option<f64> {
        (!self.0.is_empty()).then(|| self.0.value_at_quantile(quantile) as f64 / 1000.0)
    }

    /// Longest latency, ms.
    pub fn ms_max(&self) -> Option<f64> {
        (!self.0.is_empty()).then(|| self.0.max() as f64 / 1000.0)
    }
}

/// Latencies of a run, ms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Quantiles {
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The 99.9th percentile.
    pub p999: f64,
    /// The longest latency.
    pub max: f64,
}

impl Quantiles {
    /// Reads a histogram; `None` when it is empty.
    pub fn of(latencies: &Latencies) -> Option<Self> {
        Some(Self {
            p50: latencies.ms(0.5)?,
            p99: latencies.ms(0.99)?,
            p999: latencies.ms(0.999)?,
            max: latencies.ms_max()?,
        })
    }
}
