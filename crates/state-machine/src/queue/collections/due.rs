//! A set of deadlines, sorted by (time, number).
//!
//! Consecutive numbers usually have the same time, such as the leases of one entry. So up to 64 of them (a
//! run) share one entry of the tree, as a bit mask. Invariant: no run is empty.

use std::collections::BTreeMap;

use super::run::Run;
use super::seq_map::first_in_chunk;
use crate::ids::TimestampMs;

#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct DueSet {
    /// A bit mask of numbers for each (time, chunk).
    runs: BTreeMap<(TimestampMs, u64), u64>,
}

impl DueSet {
    pub(in crate::queue) fn insert(&mut self, due_ms: TimestampMs, number: u64) {
        self.insert_run(due_ms, Run::of(number));
    }

    /// Adds a run of numbers with one time. `numbers` must not be empty.
    pub(in crate::queue) fn insert_run(&mut self, due_ms: TimestampMs, numbers: Run) {
        *self.runs.entry((due_ms, numbers.chunk)).or_default() |= numbers.mask;
    }

    /// Removes a number, if it is in the set with this time.
    pub(in crate::queue) fn remove(&mut self, due_ms: TimestampMs, number: u64) {
        self.remove_run(due_ms, Run::of(number));
    }

    /// Removes those of the numbers that are there with this time.
    pub(in crate::queue) fn remove_run(&mut self, due_ms: TimestampMs, numbers: Run) {
        let key = (due_ms, numbers.chunk);
        if let Some(run) = self.runs.get_mut(&key) {
            *run &= !numbers.mask;
            if *run == 0 {
                self.runs.remove(&key);
            }
        }
    }

    /// The earliest deadline, and on a tie the lowest number.
    pub(in crate::queue) fn first(&self) -> Option<(TimestampMs, u64)> {
        self.runs.first_key_value().map(first_of_run)
    }

    /// Like [`Self::first`], among the deadlines at `from_ms` or later.
    pub(in crate::queue) fn first_from(&self, from_ms: TimestampMs) -> Option<(TimestampMs, u64)> {
        self.runs.range((from_ms, 0)..).next().map(first_of_run)
    }

    /// The highest number.
    pub(in crate::queue) fn last_number(&self) -> Option<u64> {
        let highest = |((_, chunk), run): (&(_, u64), &u64)| first_in_chunk(*chunk) + u64::from(run.ilog2());
        self.runs.iter().map(highest).max()
    }

    /// Removes a run; `false` if there was none.
    pub(in crate::queue) fn pop(&mut self) -> bool {
        self.runs.pop_first().is_some()
    }

    pub(in crate::queue) fn clear(&mut self) {
        self.runs.clear();
    }
}

#[inline]
fn first_of_run(((due_ms, chunk), run): (&(TimestampMs, u64), &u64)) -> (TimestampMs, u64) {
    (*due_ms, first_in_chunk(*chunk) + u64::from(run.trailing_zeros()))
}

impl FromIterator<(TimestampMs, u64)> for DueSet {
    fn from_iter<I: IntoIterator<Item = (TimestampMs, u64)>>(items: I) -> Self {
        let mut set = Self::default();
        items.into_iter().for_each(|(due_ms, number)| set.insert(due_ms, number));
        set
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::queue::collections::seq_map::bits;

    #[test]
    fn it_holds_what_a_sorted_set_holds() {
        // Few times and numbers, so that runs fill and empty.
        proptest!(|(steps in prop::collection::vec((any::<bool>(), 0..4_u64, 1..200_u64), 0..400))| {
            let (mut set, mut expected) = (DueSet::default(), BTreeSet::new());
            for (adds, due_ms, number) in steps {
                if adds {
                    set.insert(due_ms, number);
                    expected.insert((due_ms, number));
                } else {
                    set.remove(due_ms, number);
                    expected.remove(&(due_ms, number));
                }
                prop_assert_eq!(set.first(), expected.first().copied());
            }
            prop_assert_eq!(set.last_number(), expected.iter().map(|(_, number)| *number).max());
            prop_assert_eq!(&set, &expected.iter().copied().collect());
            let all = set.runs.iter().map(|((due, chunk), run)| bits(*run).map(|at| (*due, first_in_chunk(*chunk) + at)));
            prop_assert!(all.flatten().eq(expected));
        });
    }
}
