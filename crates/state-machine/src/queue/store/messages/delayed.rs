//! The index of delayed messages, sorted by due time. `timers::delay` has the rules.
//!
//! A delay is measured in machine time, which is monotonic. A message for a given date waits by wall-clock
//! time, which can be set. Each clock has its own set, so that setting the wall clock changes no entry.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use super::slot::SlotState;
use crate::ids::{Sequence, TimestampMs};
use crate::queue::collections::lazy::shared_default;
use crate::rows::ScheduleMark;
use crate::wall_clock::{ApplyTime, WallClock};

/// The time at which a delayed message is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum DueTime {
    /// A machine time.
    Machine(TimestampMs),
    /// A wall-clock time.
    Wall(TimestampMs),
}

impl DueTime {
    /// The timestamp on its own clock, without conversion.
    pub(in crate::queue) fn ms(self) -> TimestampMs {
        match self {
            Self::Machine(due_ms) | Self::Wall(due_ms) => due_ms,
        }
    }

    pub(in crate::queue) fn state(self) -> SlotState {
        match self {
            Self::Machine(_) => SlotState::Delayed,
            Self::Wall(_) => SlotState::DelayedByWallClock,
        }
    }

    pub(in crate::queue) fn is_over(self, now: ApplyTime) -> bool {
        self.machine_ms(now.wall) <= now.ms
    }

    pub(in crate::queue) fn machine_ms(self, wall: WallClock) -> TimestampMs {
        match self {
            Self::Machine(due_ms) => due_ms,
            Self::Wall(due_ms) => wall.machine_ms(due_ms),
        }
    }
}

/// The delayed messages, sorted by due time. Each is in exactly one of the sets.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct Delayed {
    by_machine_time: BTreeSet<(TimestampMs, Sequence)>,
    by_wall_clock: BTreeSet<(TimestampMs, Sequence)>,
    /// Scheduled messages with [`ScheduleMark::Due`], by machine time. They wait for the leader's
    /// `EnqueueDue`, and need no timer.
    due: BTreeSet<(TimestampMs, Sequence)>,
}

shared_default!(Delayed);

impl Delayed {
    pub(super) fn insert(&mut self, until: DueTime, sequence: Sequence) {
        match until {
            DueTime::Machine(due_ms) => self.by_machine_time.insert((due_ms, sequence)),
            DueTime::Wall(due_ms) => self.by_wall_clock.insert((due_ms, sequence)),
        };
    }

    /// Like [`Self::insert`], for a message that may have a schedule mark.
    pub(super) fn insert_marked(&mut self, until: DueTime, sequence: Sequence, mark: ScheduleMark) {
        if mark == ScheduleMark::Due {
            self.due.insert((until.ms(), sequence));
        } else {
            self.insert(until, sequence);
        }
    }

    /// The scheduled messages that are due, in the order in which they are enqueued.
    pub(in crate::queue) fn due(&self) -> impl Iterator<Item = Sequence> + '_ {
        self.due.iter().map(|(_, sequence)| *sequence)
    }

    /// Removes a message from whichever set has it.
    pub(super) fn remove(&mut self, due: &(TimestampMs, Sequence)) {
        if !self.by_machine_time.remove(due) && !self.by_wall_clock.remove(due) {
            self.due.remove(due);
        }
    }

    /// The first message that is due by machine time.
    pub(in crate::queue) fn first(&self) -> Option<(TimestampMs, Sequence)> {
        self.by_machine_time.first().copied()
    }

    /// The first message that is due by wall-clock time.
    pub(in crate::queue) fn first_by_wall(&self) -> Option<(TimestampMs, Sequence)> {
        self.by_wall_clock.first().copied()
    }

    pub(in crate::queue) fn len(&self) -> usize {
        self.by_machine_time.len() + self.by_wall_clock.len() + self.due.len()
    }

    /// The sequences of all delayed messages, unsorted.
    pub(in crate::queue) fn sequences(&self) -> impl Iterator<Item = Sequence> + '_ {
        self.by_machine_time.iter().chain(&self.by_wall_clock).chain(&self.due).map(|(_, sequence)| *sequence)
    }

    /// Frees one entry during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        self.by_machine_time.pop_first().is_some()
            || self.by_wall_clock.pop_first().is_some()
            || self.due.pop_first().is_some()
    }

    /// The delayed messages after the position `after`, merged from both clocks and sorted by wall-clock due
    /// time.
    pub(in crate::queue) fn after(
        &self,
        after: (TimestampMs, Sequence),
        wall: WallClock,
    ) -> impl Iterator<Item = (TimestampMs, Sequence)> {
        let by_machine_time = (wall.machine_ms(after.0), after.1);
        let mut spans =
            self.by_machine_time.range((Excluded(by_machine_time), Unbounded)).copied().peekable();
        let mut dates = self.by_wall_clock.range((Excluded(after), Unbounded)).copied().peekable();
        std::iter::from_fn(move || {
            let span = spans.peek().map(|(due_ms, sequence)| (wall.wall_ms(*due_ms), *sequence));
            match (span, dates.peek()) {
                (Some(span), date) if date.is_none_or(|date| span < *date) => spans.next().map(|_| span),
                _ => dates.next(),
            }
        })
    }
}
