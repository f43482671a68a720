//! Coalesces the timers of periodic tasks, so that they fire together.
//!
//! An idle node spends more CPU time on waking up than on the work that it then does.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::Instant;

use crate::groups::Groups;

/// The spacing of the moments at which these timers fire.
const STEP: Duration = Duration::from_millis(250);
/// The spacing of the moments at which short timers fire. The heartbeats of all groups are sent together at
/// these: with the default interval of 100 ms at every second one, even if a timer fires up to 10 ms late.
const TICK: Duration = Duration::from_millis(55);
/// [`Groups::survey_pause`] is multiplied by the number of groups divided by this, up to
/// [`SURVEY_STRETCH_MAX`].
const GROUPS_PER_STRETCH: usize = 32;
const SURVEY_STRETCH_MAX: usize = 4;

/// The moment from which steps and ticks are counted.
static ORIGIN: OnceLock<Instant> = OnceLock::new();

impl Groups {
    /// The polling interval for a task that checks every group for a rare condition. It grows with the number
    /// of groups, because with hundreds of them such tasks are much of an idle node's work.
    #[must_use]
    pub fn survey_pause(&self, shortest: Duration) -> Duration {
        shortest * (self.count() / GROUPS_PER_STRETCH).clamp(1, SURVEY_STRETCH_MAX) as u32
    }
}

/// Waits for `duration`, give or take 125 ms. Waits below 250 ms are exact.
pub async fn sleep_about(duration: Duration) {
    tokio::time::sleep_until(in_about(duration)).await;
}

/// Waits until [`tick_after`].
pub(crate) async fn until_tick_after(duration: Duration) {
    tokio::time::sleep_until(tick_after(duration)).await;
}

/// The first tick that is at least `duration` away. The ticks of different nodes are not aligned, because
/// their processes do not start together.
pub(crate) fn tick_after(duration: Duration) -> Instant {
    let origin = *ORIGIN.get_or_init(Instant::now);
    let exact = Instant::now() + duration;
    let past_tick_ns = exact.saturating_duration_since(origin).as_nanos() % TICK.as_nanos();
    exact + Duration::from_nanos(((TICK.as_nanos() - past_tick_ns) % TICK.as_nanos()) as u64)
}

/// The instant at which [`sleep_about`] would return.
pub(crate) fn in_about(duration: Duration) -> Instant {
    let exact = Instant::now() + duration;
    if duration < STEP {
        return exact;
    }
    let latest = exact + STEP / 2;
    let since_origin = latest.checked_duration_since(*ORIGIN.get_or_init(Instant::now));
    since_origin
        .map_or(exact, |since| latest - Duration::from_nanos((since.as_nanos() % STEP.as_nanos()) as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn timers_that_begin_apart_end_together_and_near_their_time() {
        let hour = Duration::from_secs(3600);
        let mut ends = Vec::new();
        for _ in 0..10 {
            tokio::time::advance(STEP / 10).await;
            let end = in_about(hour);
            assert!((end - Instant::now()).abs_diff(hour) <= STEP / 2);
            ends.push(end);
        }
        ends.dedup();
        assert!(ends.len() <= 2);
    }

    #[tokio::test(start_paused = true)]
    async fn short_waits_that_begin_apart_end_together_and_never_early() {
        let wait = Duration::from_secs(3600);
        let mut ends = Vec::new();
        for _ in 0..4 {
            tokio::time::advance(Duration::from_millis(7)).await;
            let end = tick_after(wait);
            assert!((wait..wait + TICK).contains(&(end - Instant::now())));
            ends.push(end);
        }
        ends.dedup();
        assert!(ends.len() <= 2, "28 ms have at most two ticks");
    }
}
