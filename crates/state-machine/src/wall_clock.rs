//! Wall-clock time, kept as an offset from machine time.
//!
//! Durations are measured in machine time, which is monotonic. Each entry carries the leader's offset from
//! machine time to wall-clock time. So setting the clock, forwards or backwards, affects only what waits for
//! a wall-clock time. Entries below [`Feature::LevelInBatches`](phalanx_levels::Feature::LevelInBatches)
//! carry no offset, and there the two times are equal.

use crate::ids::TimestampMs;
use crate::limits::WALL_STEP_MIN_MS;

/// The offset between machine time and wall-clock time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WallClock {
    offset_ms: i64,
    last_step_ms: TimestampMs,
}

impl WallClock {
    /// The clock that a checkpoint holds.
    #[must_use]
    pub fn new(offset_ms: i64, last_step_ms: TimestampMs) -> Self {
        Self { offset_ms, last_step_ms }
    }

    /// Takes the offset that an entry carries: how far wall-clock time is ahead of machine time, ms.
    pub(crate) fn set(&mut self, offset_ms: i64, now_ms: TimestampMs) {
        if offset_ms.abs_diff(self.offset_ms) >= WALL_STEP_MIN_MS {
            self.last_step_ms = now_ms.max(1);
        }
        self.offset_ms = offset_ms;
        self.last_step_ms = self.last_step_ms.max(1);
    }

    /// The same clock for a machine time that is ahead by so much.
    pub(crate) fn shifted(self, by_ms: i64) -> Self {
        let last_step_ms = match self.last_step_ms {
            never @ (0 | 1) => never,
            time_ms => time_ms.saturating_add_signed(by_ms).max(1),
        };
        Self { offset_ms: self.offset_ms.saturating_sub(by_ms), last_step_ms }
    }

    /// Whether an entry has carried a wall-clock time yet.
    #[must_use]
    pub fn is_known(self) -> bool {
        self.last_step_ms != 0
    }

    /// Wall-clock time minus machine time, ms.
    #[must_use]
    pub fn offset_ms(self) -> i64 {
        self.offset_ms
    }

    /// Machine time at which the clock was last set by [`WALL_STEP_MIN_MS`] or more. 1: never; 0: no entry
    /// has carried a wall-clock time.
    #[must_use]
    pub fn last_step_ms(self) -> TimestampMs {
        self.last_step_ms
    }

    /// Converts a machine time to wall-clock time, with the current offset.
    #[must_use]
    pub fn wall_ms(self, machine_ms: TimestampMs) -> TimestampMs {
        machine_ms.saturating_add_signed(self.offset_ms)
    }

    /// Converts a wall-clock time to machine time, with the current offset.
    #[must_use]
    pub fn machine_ms(self, wall_ms: TimestampMs) -> TimestampMs {
        wall_ms.saturating_add_signed(self.offset_ms.saturating_neg())
    }

    /// Machine time at which a past wall-clock time was reached. If the clock was set past it, that is when
    /// it was set.
    pub(crate) fn reached_ms(self, wall_ms: TimestampMs) -> TimestampMs {
        self.machine_ms(wall_ms).max(self.last_step_ms)
    }
}

/// The time at which an entry is applied, by both clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ApplyTime {
    /// Machine time, ms.
    pub(crate) ms: TimestampMs,
    /// The offset to wall-clock time.
    pub(crate) wall: WallClock,
    /// The feature level at that time.
    pub(crate) level: u32,
    /// See [`Batch::memory_bytes_max`](crate::command::Batch::memory_bytes_max).
    pub(crate) memory_bytes_max: u64,
}

impl ApplyTime {
    /// The wall-clock time.
    pub(crate) fn wall_ms(self) -> TimestampMs {
        self.wall.wall_ms(self.ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ways_agree_and_no_offset_is_too_absurd() {
        let clock = WallClock::new(-3_600_000, 1);
        assert_eq!((clock.wall_ms(5_000_000), clock.machine_ms(1_400_000)), (1_400_000, 5_000_000));
        for offset_ms in [i64::MIN, i64::MAX] {
            let clock = WallClock::new(offset_ms, 1);
            let _ =
                [clock.wall_ms(u64::MAX), clock.wall_ms(0), clock.machine_ms(u64::MAX), clock.machine_ms(0)];
        }
    }

    #[test]
    fn only_a_step_counts_as_one() {
        let mut clock = WallClock::default();
        assert!(!clock.is_known());
        clock.set(0, 50);
        assert_eq!((clock.is_known(), clock.last_step_ms()), (true, 1));
        clock.set(WALL_STEP_MIN_MS as i64 - 1, 60);
        assert_eq!(clock.last_step_ms(), 1);
        clock.set(-5, 70);
        assert_eq!((clock.last_step_ms(), clock.reached_ms(0)), (70, 70));
    }
}
