//! The retry back-off for messages that consumers return.

use std::time::Duration;

use phalanx_proto::v1;

use super::types::{millis, non_zero};

/// A queue's retry policy: how long a returned message waits before it is redelivered, if its consumer gave
/// no delay.
///
/// ```
/// use std::time::Duration;
///
/// use phalanx_client::{Backoff, QueueSettings};
///
/// // 1 s, 2 s, 4 s and so on up to 5 min, each shortened by up to 20 %.
/// let backoff = Backoff::exponential(Duration::from_secs(1)).max(Duration::from_secs(300)).jitter(20);
/// let settings = QueueSettings { backoff: Some(backoff), ..QueueSettings::default() };
/// # drop(settings);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The delay after the first attempt, at most 12 h.
    pub delay: Duration,
    /// How the delay grows with each further attempt.
    pub growth: Growth,
    /// The maximum delay. Default and upper limit: 12 h.
    pub max: Option<Duration>,
    /// The jitter. Each delay is shortened randomly by up to this percentage, so that messages that failed
    /// together are not retried together.
    pub jitter_percent: u32,
}

/// How a [`Backoff`] delay grows with each attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Growth {
    /// The delay stays the same.
    #[default]
    Fixed,
    /// The delay grows by its initial value with each attempt.
    Linear,
    /// The delay doubles with each attempt.
    Exponential,
}

impl Backoff {
    /// Creates a back-off with the same delay after each attempt.
    #[must_use]
    pub fn fixed(delay: Duration) -> Self {
        Self { delay, growth: Growth::Fixed, max: None, jitter_percent: 0 }
    }

    /// Creates a linear back-off, which grows by `delay` after each attempt.
    #[must_use]
    pub fn linear(delay: Duration) -> Self {
        Self { growth: Growth::Linear, ..Self::fixed(delay) }
    }

    /// Creates an exponential back-off, which starts at `delay` and doubles after each attempt.
    #[must_use]
    pub fn exponential(delay: Duration) -> Self {
        Self { growth: Growth::Exponential, ..Self::fixed(delay) }
    }

    /// Sets the maximum delay.
    #[must_use]
    pub fn max(mut self, max: Duration) -> Self {
        self.max = Some(max);
        self
    }

    /// Sets the jitter: each delay is shortened randomly by up to this percentage.
    #[must_use]
    pub fn jitter(mut self, percent: u32) -> Self {
        self.jitter_percent = percent;
        self
    }

    pub(super) fn to_wire(self) -> v1::Backoff {
        let growth = match self.growth {
            Growth::Fixed => v1::Growth::Fixed,
            Growth::Linear => v1::Growth::Linear,
            Growth::Exponential => v1::Growth::Exponential,
        };
        v1::Backoff {
            delay_ms: millis(Some(self.delay)),
            growth: growth.into(),
            delay_max_ms: millis(self.max),
            jitter_percent: self.jitter_percent,
        }
    }

    pub(super) fn from_wire(backoff: v1::Backoff) -> Self {
        let growth = match backoff.growth() {
            v1::Growth::Fixed => Growth::Fixed,
            v1::Growth::Linear => Growth::Linear,
            v1::Growth::Exponential => Growth::Exponential,
        };
        Self {
            delay: Duration::from_millis(backoff.delay_ms),
            growth,
            max: non_zero(backoff.delay_max_ms).map(Duration::from_millis),
            jitter_percent: backoff.jitter_percent,
        }
    }
}
