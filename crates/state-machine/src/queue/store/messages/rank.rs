//! The delivery order of messages: the higher priority first, then the earlier round, then the lower
//! sequence.
//!
//! Only messages that could be delivered next are ranked: ungrouped ones, and the next message of each
//! ordering group. So neither a priority nor a round changes the order inside a group. Rounds are the turns
//! of tenants in a fair queue (`fair_queue`), and are 0 in any other queue.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::ids::Sequence;
use crate::limits::{PRIORITY_MAX, PRIORITY_MIN, SEQUENCE_END};
use crate::queue::collections::seq_map::first_in_chunk;
use crate::queue::collections::sequence_set::SequenceSet;

/// The bits of a round, which shares a word with the priority. Each message starts at most one round, so no
/// queue runs out.
const ROUND_BITS: u32 = 55;
const ROUND_END: u64 = 1 << ROUND_BITS;
const HIGHEST: i32 = PRIORITY_MAX.cast_signed();
const _: () = assert!(HIGHEST - PRIORITY_MIN < 1 << (u64::BITS - ROUND_BITS));

/// The sort key of a message. Lower ranks are delivered first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queue) struct Rank {
    /// The inverted priority ([`PRIORITY_MAX`] minus the priority) in the high bits, and the round in the low
    /// bits.
    order: u64,
    sequence: Sequence,
}

impl Rank {
    pub(in crate::queue) fn new(priority: i32, round: u64, sequence: Sequence) -> Self {
        Self {
            order: u64::from(HIGHEST.abs_diff(priority)) << ROUND_BITS | round.min(ROUND_END - 1),
            sequence,
        }
    }

    /// The rank of a message without a priority, in a queue that is not fair.
    pub(in crate::queue) fn plain(sequence: Sequence) -> Self {
        Self::new(0, 0, sequence)
    }

    /// The range of all ranks with this priority that have a round.
    fn in_rounds_of(priority: i32) -> RangeInclusive<Self> {
        Self::new(priority, 1, 0)..=Self::new(priority, ROUND_END - 1, SEQUENCE_END - 1)
    }

    pub(in crate::queue) fn sequence(self) -> Sequence {
        self.sequence
    }

    pub(in crate::queue) fn priority(self) -> i32 {
        HIGHEST - (self.order >> ROUND_BITS) as i32
    }

    fn has_round(self) -> bool {
        !self.order.is_multiple_of(ROUND_END)
    }

    /// Whether the rank has neither a priority nor a round.
    pub(super) fn is_plain(self) -> bool {
        self.order == Self::plain(0).order
    }
}

/// A sorted set of ranks. Those without a round, the common case, take one bit each.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RankSet {
    /// Ranks without a round, keyed by [`PRIORITY_MAX`] minus their priority. No set is empty.
    by_priority: BTreeMap<i32, SequenceSet>,
    in_rounds: BTreeSet<Rank>,
}

impl RankSet {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.by_priority.is_empty() && self.in_rounds.is_empty()
    }

    pub(super) fn insert(&mut self, rank: Rank) {
        if rank.has_round() {
            self.in_rounds.insert(rank);
        } else {
            self.by_priority.entry(HIGHEST - rank.priority()).or_default().insert(rank.sequence);
        }
    }

    /// Removes a rank. Returns `false` if it was not in the set.
    pub(super) fn remove(&mut self, rank: Rank) -> bool {
        if rank.has_round() {
            return self.in_rounds.remove(&rank);
        }
        let inverse_priority = HIGHEST - rank.priority();
        let Some(sequences) = self.by_priority.get_mut(&inverse_priority) else { return false };
        let was_there = sequences.remove(rank.sequence);
        if sequences.is_empty() {
            self.by_priority.remove(&inverse_priority);
        }
        was_there
    }

    #[inline]
    pub(super) fn first(&self) -> Option<Rank> {
        let in_rounds = self.in_rounds.first().copied();
        let Some((inverse_priority, sequences)) = self.by_priority.first_key_value() else {
            return in_rounds;
        };
        let without_round = first_without_round(*inverse_priority, sequences)?;
        Some(in_rounds.map_or(without_round, |first| first.min(without_round)))
    }

    /// The lowest priority in the set, but at most 0.
    #[inline]
    pub(super) fn lowest_priority(&self) -> i32 {
        let without_round = self.by_priority.last_key_value().map_or(0, |(inverse, _)| HIGHEST - inverse);
        without_round.min(self.in_rounds.last().map_or(0, |rank| rank.priority())).min(0)
    }

    /// The first rank with this priority.
    pub(super) fn first_of(&self, priority: i32) -> Option<Rank> {
        let inverse_priority = HIGHEST - priority;
        let sequences = self.by_priority.get(&inverse_priority);
        let without_round = sequences.and_then(|sequences| first_without_round(inverse_priority, sequences));
        without_round.or_else(|| self.in_rounds.range(Rank::in_rounds_of(priority)).next().copied())
    }

    /// The sequences of the ranks that have neither a priority nor a round, in ascending order.
    pub(super) fn plain(&self) -> impl Iterator<Item = Sequence> {
        self.by_priority.get(&HIGHEST).into_iter().flat_map(SequenceSet::iter)
    }

    /// A bit for each message of a chunk that is in the set with this priority and without a round.
    pub(super) fn mask_of(&self, priority: i32, chunk: u64) -> u64 {
        self.by_priority.get(&(HIGHEST - priority)).map_or(0, |set| set.word_of(first_in_chunk(chunk)))
    }

    /// Frees a few ranks during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        let Some(mut entry) = self.by_priority.first_entry() else {
            return self.in_rounds.pop_first().is_some();
        };
        entry.get_mut().pop();
        if entry.get().is_empty() {
            entry.remove();
        }
        true
    }
}

/// The first rank in `sequences`, the set for the priority [`PRIORITY_MAX`] minus `inverse_priority`.
fn first_without_round(inverse_priority: i32, sequences: &SequenceSet) -> Option<Rank> {
    Some(Rank::new(HIGHEST - inverse_priority, 0, sequences.first()?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn higher_priorities_come_first_then_earlier_rounds_then_earlier_messages() {
        let numbers = [1, 2, SEQUENCE_END - 1];
        let rounds = [0, 1, ROUND_END - 1];
        let of = |priority: i32| rounds.map(|round| numbers.map(|sequence| (priority, round, sequence)));
        let all: Vec<_> = (PRIORITY_MIN..=HIGHEST).rev().flat_map(of).flatten().collect();
        let ranks: Vec<Rank> =
            all.iter().map(|(priority, round, at)| Rank::new(*priority, *round, *at)).collect();
        assert!(ranks.is_sorted_by(|a, b| a < b));
        for (rank, (priority, round, sequence)) in ranks.into_iter().zip(all) {
            assert_eq!((rank.priority(), rank.sequence()), (priority, sequence));
            assert_eq!(rank.is_plain(), priority == 0 && round == 0);
            assert_eq!(rank.has_round(), round != 0);
            assert_eq!(Rank::in_rounds_of(priority).contains(&rank), round != 0);
        }
    }

    #[test]
    fn a_set_holds_what_a_sorted_set_holds() {
        let rank = (prop_oneof![-2..3_i32, Just(HIGHEST)], 0..3_u64, 0..2000_u64);
        let rank = rank.prop_map(|(priority, round, sequence)| Rank::new(priority, round, sequence));
        proptest!(|(steps in prop::collection::vec((any::<bool>(), rank), 0..200))| {
            let (mut set, mut expected) = (RankSet::default(), BTreeSet::new());
            for (adds, rank) in steps {
                if adds {
                    set.insert(rank);
                    expected.insert(rank);
                } else {
                    prop_assert_eq!(set.remove(rank), expected.remove(&rank));
                }
                prop_assert_eq!(set.first(), expected.first().copied());
                let plain = expected.iter().filter(|rank| rank.is_plain()).map(|rank| rank.sequence());
                prop_assert!(set.plain().eq(plain));
                let lowest = expected.last().map_or(0, |rank| rank.priority().min(0));
                prop_assert_eq!(set.lowest_priority(), lowest);
                prop_assert_eq!(set.is_empty(), expected.is_empty());
                for priority in (-2..32).chain([HIGHEST]) {
                    let first = expected.iter().find(|rank| rank.priority() == priority);
                    prop_assert_eq!(set.first_of(priority), first.copied());
                }
            }
            while set.pop() {}
            prop_assert_eq!(set, RankSet::default());
        });
    }
}
