//! Counts what the clients of this gateway publish to an exchange.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Messages and their copies: each a total, with its change in a second.
pub(crate) type TrafficFigures = [(u64, f64); 2];

#[derive(Default)]
pub(in crate::topology) struct Traffic {
    messages: AtomicU64,
    copies: AtomicU64,
    last_sample: Mutex<Option<(Instant, TrafficFigures)>>,
}

impl Traffic {
    pub(super) fn count(&self, messages: usize, copies: usize) {
        self.messages.fetch_add(messages as u64, Ordering::Relaxed);
        self.copies.fetch_add(copies as u64, Ordering::Relaxed);
    }

    /// Rates are taken between two calls that are at least `interval_min` apart.
    pub(super) fn sample(&self, interval_min: Duration) -> TrafficFigures {
        let mut last_sample = self.last_sample.lock();
        let totals = [&self.messages, &self.copies].map(|total| total.load(Ordering::Relaxed));
        let (taken_at, last) = last_sample.get_or_insert((Instant::now(), totals.map(|total| (total, 0.0))));
        let interval = taken_at.elapsed();
        if interval >= interval_min {
            *last = [0, 1].map(|at| (totals[at], (totals[at] - last[at].0) as f64 / interval.as_secs_f64()));
            *taken_at = Instant::now();
        }
        [0, 1].map(|at| (totals[at], last[at].1))
    }
}
