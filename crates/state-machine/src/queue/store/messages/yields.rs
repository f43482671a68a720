//! The index of *yielding* messages: failed ones that are delayed only until the messages that were waiting
//! behind them have been delivered (`returns_last`). `delivery::yields` has the rules.

use std::collections::{BTreeMap, BTreeSet};

use super::Messages;
use super::slot::SlotState;
use crate::digest;
use crate::ids::Sequence;
use crate::invariants::ensure;
use crate::rows::YieldRow;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Yields {
    by_message: BTreeMap<Sequence, YieldRow>,
    in_order: BTreeSet<(YieldRow, Sequence)>,
    /// Sum of the hashes of all entries.
    pub(super) hash_sum: u64,
}

fn hash(sequence: Sequence, place: YieldRow) -> u64 {
    digest::words(822, &[sequence, place.end_sequence, place.token])
}

impl Yields {
    pub(super) fn of(&self, sequence: Sequence) -> Option<YieldRow> {
        self.by_message.get(&sequence).copied()
    }

    fn insert(&mut self, sequence: Sequence, place: YieldRow) {
        self.by_message.insert(sequence, place);
        self.in_order.insert((place, sequence));
        self.hash_sum = self.hash_sum.wrapping_add(hash(sequence, place));
    }

    pub(super) fn forget(&mut self, sequence: Sequence) {
        if let Some(place) = self.by_message.remove(&sequence) {
            self.in_order.remove(&(place, sequence));
            self.hash_sum = self.hash_sum.wrapping_sub(hash(sequence, place));
        }
    }

    /// Frees one entry during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        self.by_message.pop_first().is_some() | self.in_order.pop_first().is_some()
    }
}

impl Messages {
    #[inline]
    pub(in crate::queue) fn first_yield(&self) -> Option<(YieldRow, Sequence)> {
        self.table.notes.if_allocated()?.yields.in_order.first().copied()
    }

    pub(in crate::queue) fn is_yielding(&self, sequence: Sequence) -> bool {
        self.table.notes.yields.of(sequence).is_some()
    }

    pub(in crate::queue) fn yield_count(&self) -> usize {
        self.table.notes.yields.by_message.len()
    }

    /// Marks a delayed message as yielding; `false` if it is not delayed. The same command must have delayed
    /// it, which has already marked its row as dirty.
    pub(in crate::queue) fn begin_yield(&mut self, sequence: Sequence, place: YieldRow) -> bool {
        let is_delayed =
            self.offers() && self.get(sequence).is_some_and(|slot| slot.state == SlotState::Delayed);
        if is_delayed {
            self.table.notes.yields.insert(sequence, place);
        }
        is_delayed
    }

    /// Ends a message's yield. Call this whenever the delay of a message that stays in the queue changes or
    /// ends.
    pub(super) fn end_yield(&mut self, sequence: Sequence) {
        if let Some(notes) = self.table.notes.allocated() {
            notes.yields.forget(sequence);
        }
    }

    /// Checks that only delayed messages are listed: see [`crate::invariants::check`].
    pub(super) fn check_yields(&self) -> Result<(), String> {
        let mut expected = Yields::default();
        for (sequence, place) in &self.table.notes.yields.by_message {
            if self.get(*sequence).is_some_and(|slot| slot.state == SlotState::Delayed) {
                expected.insert(*sequence, *place);
            }
        }
        ensure(expected == self.table.notes.yields, "the messages that let others pass are wrong")
    }
}
