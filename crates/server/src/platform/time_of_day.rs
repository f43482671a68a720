//! The time of day: the median of the nodes' wall clocks, as of the last comparison.
//!
//! It is stored as an offset from the monotonic clock. So when this node's wall clock is stepped, the time of
//! day does not change until the other nodes have been asked ([`crate::node::clock_skew`]).

use std::time::Duration;

use parking_lot::Mutex;
use phalanx_state_machine::limits::WALL_STEP_MIN_MS;
use tokio::sync::watch;

/// Changes of the time of day below this many milliseconds are ignored. Synchronized clocks differ by as
/// much.
pub const CORRECTION_MIN_MS: u64 = 100;

/// The cluster's time of day, as this node estimates it.
#[derive(Debug, Default)]
pub struct TimeOfDay {
    /// Time of day minus monotonic time, ms; `None` until the first comparison.
    offset_ms: watch::Sender<Option<i64>>,
    status: Mutex<WallClockStatus>,
}

/// Result of the comparisons so far, for status and metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WallClockStatus {
    /// This node's wall clock minus the median of all, ms.
    pub ahead_ms: i64,
    /// The last jump of the median.
    pub last_step: Option<ClockStep>,
    /// Number of jumps since this node started.
    pub step_count: u64,
}

/// A jump of the median: the clocks of a majority were set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockStep {
    /// The time of day just after the jump, ms since the Unix epoch.
    pub at_ms: u64,
    /// Size of the jump, ms; negative if it went back.
    pub by_ms: i64,
}

impl TimeOfDay {
    /// Takes the result of a comparison. `wall_ms` is this node's wall clock at `monotonic`, and `ahead_ms`
    /// is how far it is ahead of the median. Differences up to `error_ms` cannot be measured. Returns the
    /// jump, if there was one.
    pub fn update(
        &self,
        wall_ms: u64,
        monotonic: Duration,
        ahead_ms: i64,
        error_ms: u64,
    ) -> Option<ClockStep> {
        let before = *self.offset_ms.borrow();
        // Network delay must not be mistaken for clock skew.
        let is_own_as_good = ahead_ms.unsigned_abs() <= error_ms;
        let at_ms =
            if is_own_as_good { wall_ms } else { wall_ms.saturating_add_signed(ahead_ms.saturating_neg()) };
        let offset_ms = difference_ms(at_ms, monotonic.as_millis().try_into().unwrap_or(u64::MAX));
        let by_ms = before.map_or(0, |before| offset_ms.saturating_sub(before));
        if before.is_none() || by_ms.unsigned_abs() >= CORRECTION_MIN_MS.saturating_add(error_ms) {
            self.offset_ms.send_replace(Some(offset_ms));
        }
        let is_step = by_ms.unsigned_abs() >= WALL_STEP_MIN_MS.saturating_add(error_ms);
        let step = is_step.then_some(ClockStep { at_ms, by_ms });
        let mut seen = self.status.lock();
        *seen = WallClockStatus {
            ahead_ms,
            last_step: step.or(seen.last_step),
            step_count: seen.step_count + u64::from(is_step),
        };
        step
    }

    /// The time of day at a time of the monotonic clock; `None` before the first comparison.
    #[must_use]
    pub fn at(&self, monotonic: Duration) -> Option<u64> {
        let monotonic_ms = u64::try_from(monotonic.as_millis()).unwrap_or(u64::MAX);
        self.offset_ms.borrow().map(|offset_ms| monotonic_ms.saturating_add_signed(offset_ms))
    }

    /// Notifies when the time of day was set.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<Option<i64>> {
        self.offset_ms.subscribe()
    }

    /// Result of the comparisons so far.
    #[must_use]
    pub fn status(&self) -> WallClockStatus {
        *self.status.lock()
    }
}

/// `a_ms - b_ms`, saturating.
#[must_use]
pub fn difference_ms(a_ms: u64, b_ms: u64) -> i64 {
    i64::try_from(i128::from(a_ms) - i128::from(b_ms)).unwrap_or(if a_ms > b_ms {
        i64::MAX
    } else {
        i64::MIN
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATER: Duration = Duration::from_secs(10);

    #[test]
    fn a_step_is_told_apart_from_what_cannot_be_measured() {
        let day = TimeOfDay::default();
        assert_eq!(day.at(LATER), None);
        assert_eq!(day.update(1_000_000, Duration::ZERO, 0, 0), None);
        assert_eq!(day.at(LATER), Some(1_010_000));
        assert_eq!(day.update(1_012_000, LATER, 0, 2_000), None, "the answers took too long to say so");
        assert_eq!(day.at(LATER), Some(1_010_000));
        let step = ClockStep { at_ms: 4_610_000, by_ms: 3_600_000 };
        assert_eq!(day.update(4_610_500, LATER, 500, 0), Some(step));
        assert_eq!(day.at(LATER), Some(4_610_000));
        assert_eq!(day.status(), WallClockStatus { ahead_ms: 500, last_step: Some(step), step_count: 1 });
    }

    #[test]
    fn the_first_comparison_corrects_this_clock_only_by_what_can_be_measured() {
        for (error_ms, expected_ms) in [(400, 1_000_000), (399, 1_000_400)] {
            let day = TimeOfDay::default();
            day.update(1_000_000, LATER, -400, error_ms);
            assert_eq!(day.at(LATER), Some(expected_ms));
        }
    }

    #[test]
    fn a_step_does_not_include_the_delay_of_the_answers() {
        let day = TimeOfDay::default();
        day.update(1_000_000, LATER, 0, 0);
        day.update(4_600_000, LATER, -30, 30);
        assert_eq!(day.at(LATER), Some(4_600_000));
    }

    #[test]
    fn no_clock_is_too_absurd() {
        let day = TimeOfDay::default();
        for (wall_ms, ahead_ms) in [(u64::MAX, i64::MIN), (0, i64::MAX), (u64::MAX, i64::MAX)] {
            day.update(wall_ms, Duration::MAX, ahead_ms, u64::MAX);
            day.update(wall_ms, Duration::ZERO, ahead_ms, 0);
            let _ = day.at(Duration::MAX);
        }
    }
}
