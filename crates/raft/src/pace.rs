//! Measures how slow this node's disk, its peers' disks and the links to them are, so that timers can follow.
//!
//! Invariant: once a link has been measured, neither one slow sample nor an outage changes its estimate, so
//! they do not delay the next failover.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The number of recent samples that an estimate rests on.
const SAMPLES: usize = 8;
/// A longer sample counts as this long. It comes from a disk that hung or was full, and not from a slow one.
const SAMPLE_MAX: Duration = Duration::from_secs(5);
/// A probe that takes this much longer than usual is repeated before it counts.
const SURPRISE_MIN: Duration = Duration::from_millis(20);
/// Samples older than this say nothing about the present health.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(60);
/// The number of commit times that [`Pace::allow`] adds. A command waits for the entries in flight before
/// it, and for the checkpoints that share their disk.
const COMMITS_ALLOWED: u32 = 4;

/// How slow the cluster is where it is slowest, as far as this node knows. On a fast cluster, both times are
/// negligible beside the constants that they are added to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pace {
    /// The round trip to the most distant peer.
    pub round_trip: Duration,
    /// The time until a write to the log is durable, on the slowest disk.
    pub sync: Duration,
}

impl Pace {
    /// The time in which a request that must be synced is answered, with a margin.
    #[must_use]
    pub fn round(self) -> Duration {
        2 * (self.round_trip + self.sync)
    }

    /// Extends a timeout that suits a fast cluster, for work that waits for a commit.
    #[must_use]
    pub fn allow(self, timeout: Duration) -> Duration {
        timeout.saturating_add((self.round_trip + self.sync) * COMMITS_ALLOWED)
    }

    /// Extends a timeout that suits a fast cluster, for a message that needs no disk. Two round trips allow
    /// for a message that waits for the response to the one before it, or for a new connection.
    #[must_use]
    pub fn allow_link(self, timeout: Duration) -> Duration {
        timeout.saturating_add(2 * self.round_trip)
    }
}

/// The recent durations of one kind of operation.
#[derive(Default)]
pub(crate) struct Latency(Mutex<Samples>);

#[derive(Default)]
struct Samples {
    /// The newest first. Only the first `count` are valid.
    times: [Duration; SAMPLES],
    count: usize,
    last_ended_at: Option<Instant>,
    usual: Duration,
}

impl Latency {
    /// Records an operation that ends now. One that overlaps the last sample is left out, because many writes
    /// share one sync, and one slow sync would fill all samples.
    pub(crate) fn record(&self, began_at: Instant) {
        let now = Instant::now();
        let mut samples = self.0.lock();
        if samples.last_ended_at.is_some_and(|ended_at| began_at < ended_at) {
            return;
        }
        samples.last_ended_at = Some(now);
        samples.times.rotate_right(1);
        samples.times[0] = now.saturating_duration_since(began_at).min(SAMPLE_MAX);
        samples.count = SAMPLES.min(samples.count + 1);
        let mut sorted = samples.times;
        sorted.sort_unstable();
        samples.usual = if samples.count == 1 { samples.times[0] } else { sorted[SAMPLES - 2] };
    }

    /// Records the time of `probe`, unless it fails. A surprisingly slow probe is repeated at once, and the
    /// repetition counts. The first one may have waited for the end of an outage, which says nothing about
    /// the link afterwards.
    pub(crate) async fn measure<T, F: Future<Output = Option<T>>>(&self, probe: impl Fn() -> F) -> Option<T> {
        let mut began_at = Instant::now();
        let mut outcome = probe().await?;
        if self.0.lock().count > 0 && began_at.elapsed() > self.usual() + SURPRISE_MIN {
            began_at = Instant::now();
            outcome = probe().await?;
        }
        self.record(began_at);
        Some(outcome)
    }

    /// The second longest of the recent times, or zero before the first one.
    pub(crate) fn usual(&self) -> Duration {
        self.0.lock().usual
    }

    /// Like [`Self::usual`], but at least the latest time. A disk is measured only when it is written to, so
    /// the first write after a quiet spell may be all that is known when an election needs it.
    pub(crate) fn expected(&self) -> Duration {
        let samples = self.0.lock();
        samples.usual.max(samples.times[0])
    }

    /// The shortest of the last `count` times. It is zero if there are fewer, or none is recent.
    pub(crate) fn shortest(&self, count: usize) -> Duration {
        let samples = self.0.lock();
        let is_recent = samples.last_ended_at.is_some_and(|at| at.elapsed() < SAMPLE_AGE_MAX);
        samples.times.into_iter().take(count).min().filter(|_| is_recent).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn measure(latency: &Latency, times_ms: &[u64]) {
        for time_ms in times_ms {
            let began_at = Instant::now();
            tokio::time::advance(Duration::from_millis(*time_ms)).await;
            latency.record(began_at);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_hiccup_is_ignored_and_steady_slowness_is_followed_and_forgotten() {
        let latency = Latency::default();
        measure(&latency, &[1, 1, 900]).await;
        assert_eq!((latency.usual().as_millis(), latency.expected().as_millis()), (1, 900));
        measure(&latency, &[400]).await;
        assert_eq!(latency.usual().as_millis(), 400);
        assert_eq!((latency.shortest(2).as_millis(), latency.shortest(3).as_millis()), (400, 1));
        assert_eq!(latency.shortest(5), Duration::ZERO, "there are only four samples");
        tokio::time::advance(SAMPLE_AGE_MAX).await;
        assert_eq!(latency.shortest(2), Duration::ZERO);
        measure(&latency, &[1; SAMPLES - 1]).await;
        assert_eq!(latency.expected().as_millis(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_outages_of_a_fast_link_are_not_taken_for_a_slow_link() {
        let latency = Latency::default();
        let probe_through = async |outage_ms, trip_ms| {
            let healed_at = Instant::now() + Duration::from_millis(outage_ms);
            let probe = || async {
                tokio::time::sleep_until(healed_at.max(Instant::now()) + Duration::from_millis(trip_ms))
                    .await;
                Some(())
            };
            latency.measure(probe).await.unwrap();
            latency.usual().as_millis()
        };
        for outage_ms in [0, 1_400, 0, 600, 2_000, 1_400] {
            assert_eq!(probe_through(outage_ms, 1).await, 1);
        }
        assert_eq!([probe_through(0, 300).await, probe_through(0, 300).await], [1, 300]);
    }

    #[tokio::test(start_paused = true)]
    async fn writes_that_share_one_sync_are_one_sample() {
        let latency = Latency::default();
        measure(&latency, &[1, 1]).await;
        let began_at = Instant::now();
        tokio::time::advance(Duration::from_secs(60)).await;
        (0..SAMPLES).for_each(|_| latency.record(began_at));
        assert_eq!((latency.usual().as_millis(), latency.expected()), (1, SAMPLE_MAX));
    }
}
