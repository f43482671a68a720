//! Timers of periodic tasks, which fire together.
//!
//! An idle node spends more processor time on waking up than on what it then does.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::Instant;

use crate::groups::Groups;

/// Distance between the moments at which these timers fire.
const STEP: Duration = Duration::from_millis(250);
/// See [`Groups::survey_pause`]: it counts once for so many groups, up to [`SURVEY_STRETCH_MAX`] times.
const GROUPS_PER_STRETCH: usize = 32;
const SURVEY_STRETCH_MAX: usize = 4;

impl Groups {
    /// The pause of a task that looks at every group for something rare. With hundreds of groups, such tasks
    /// are much of what an idle node does.
    #[must_use]
    pub fn survey_pause(&self, shortest: Duration) -> Duration {
        shortest * (self.count() / GROUPS_PER_STRETCH).clamp(1, SURVEY_STRETCH_MAX) as u32
    }
}

/// Waits for `duration`, give or take 125 ms. Waits below 250 ms are exact.
pub async fn sleep_about(duration: Duration) {
    tokio::time::sleep_until(in_about(duration)).await;
}

/// The end of [`sleep_about`].
pub(crate) fn in_about(duration: Duration) -> Instant {
    static ORIGIN: OnceLock<Instant> = OnceLock::new();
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
}
