//! Back-off between the attempts of a delivery.

use std::time::Duration;

/// How the delay gets from its shortest to its longest value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Growth {
    /// The delay grows by equal steps.
    #[default]
    Linear,
    /// The delay grows by steps that themselves grow by equal amounts.
    Quadratic,
    /// The delay grows by equal factors.
    Exponential,
}

/// Retries in four phases, each of which may be empty. The default has no retries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RetrySchedule {
    /// The shortest delay.
    pub delay_min: Duration,
    /// The longest delay.
    pub delay_max: Duration,
    /// The number of initial retries, which have no delay.
    pub immediate_count: u32,
    /// The number of retries that follow with the shortest delay.
    pub short_count: u32,
    /// The number of retries that follow with a delay that grows from the shortest to the longest.
    pub growing_count: u32,
    /// The number of final retries, which have the longest delay.
    pub long_count: u32,
    /// How the delay grows.
    pub growth: Growth,
}

impl RetrySchedule {
    /// The delay after this attempt has failed, counted from 1. `None`: it was the last one.
    #[must_use]
    pub fn delay_after(&self, attempt: u32) -> Option<Duration> {
        let retry = attempt.saturating_sub(1);
        let Some(retry) = retry.checked_sub(self.immediate_count) else { return Some(Duration::ZERO) };
        let Some(retry) = retry.checked_sub(self.short_count) else { return Some(self.delay_min) };
        let Some(retry) = retry.checked_sub(self.growing_count) else { return Some(self.grown(retry)) };
        (retry < self.long_count).then_some(self.delay_max)
    }

    fn grown(&self, step: u32) -> Duration {
        let progress = f64::from(step) / f64::from((self.growing_count - 1).max(1));
        let min_ms = self.delay_min.as_millis().max(1) as f64;
        let max_ms = self.delay_max.as_millis() as f64;
        let delay_ms = match self.growth {
            Growth::Linear => min_ms + (max_ms - min_ms) * progress,
            Growth::Quadratic => min_ms + (max_ms - min_ms) * progress * progress,
            Growth::Exponential => min_ms * (max_ms / min_ms).powf(progress),
        };
        Duration::from_millis(delay_ms.round() as u64)
    }
}
