//! The set of messages that are known to match a selector, as a bitmap in delivery order.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::ids::Sequence;
use crate::queue::collections::seq_map::{bit_of, bits, chunk_of, first_in_chunk};
use crate::queue::store::messages::Rank;

/// Matching messages in any state. Some may be gone already.
#[derive(Debug, Default)]
pub struct MatchSet {
    /// A bit mask of messages for each (priority, chunk).
    pub(super) masks: BTreeMap<(Reverse<i32>, u64), u64>,
}

impl MatchSet {
    /// Records whether a message matches.
    pub fn set(&mut self, priority: i32, sequence: Sequence, matches: bool) {
        let key = (Reverse(priority), chunk_of(sequence));
        if matches {
            *self.masks.entry(key).or_default() |= bit_of(sequence);
        } else if let Some(mask) = self.masks.get_mut(&key) {
            *mask &= !bit_of(sequence);
        }
    }

    pub(super) fn contains(&self, rank: Rank) -> bool {
        let mask = self.masks.get(&(Reverse(rank.priority()), chunk_of(rank.sequence())));
        mask.is_some_and(|mask| mask & bit_of(rank.sequence()) != 0)
    }

    /// The `count_max` lowest sequences from `from` on for which `is_live` holds, in ascending order.
    pub(super) fn lowest(
        &self,
        from: Sequence,
        count_max: usize,
        is_live: &dyn Fn(Sequence) -> bool,
    ) -> Vec<Sequence> {
        let mut found = Vec::new();
        let highest = self.masks.keys().next().map_or(0, |(Reverse(priority), _)| *priority);
        let lowest = self.masks.keys().next_back().map_or(0, |(Reverse(priority), _)| *priority);
        for priority in (lowest..=highest).map(Reverse) {
            let masks = self.masks.range((priority, chunk_of(from))..=(priority, u64::MAX));
            let all = masks.flat_map(|((_, chunk), mask)| bits(*mask).map(|at| first_in_chunk(*chunk) + at));
            found.extend(all.filter(|sequence| *sequence >= from && is_live(*sequence)).take(count_max));
        }
        found.sort_unstable();
        found.truncate(count_max);
        found
    }
}
