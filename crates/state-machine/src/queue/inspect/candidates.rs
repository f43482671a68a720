//! Chooses the messages that a peek examines, using the most selective index.
//!
//! Invariant: candidates come in the order of the peek, none is before its first sequence, and they include
//! every matching message that one page can reach. So consecutive pages find each message exactly once.

use crate::digest;
use crate::ids::Sequence;
use crate::limits::{PEEK_INDEX_ENTRIES_MAX, PEEK_STEPS_MAX};
use crate::machine::{PeekQuery, PeekScope, StateFilter};
use crate::queue::Queue;
use crate::queue::store::messages::{STRICT_GROUP, Slot};

type Candidates<'a> = Box<dyn Iterator<Item = (Sequence, Slot)> + 'a>;

/// Where a peek begins, and in which direction it goes.
#[derive(Clone, Copy)]
struct PeekCursor {
    from: Sequence,
    newest_first: bool,
}

impl PeekCursor {
    fn reaches(self, sequence: Sequence) -> bool {
        if self.newest_first { sequence <= self.from } else { sequence >= self.from }
    }

    /// The first `count_max` of the sequences that it reaches, in its order.
    fn first_of(self, sequences: impl Iterator<Item = Sequence>, count_max: usize) -> Vec<Sequence> {
        let distance = |sequence: &Sequence| sequence.abs_diff(self.from);
        let mut reached: Vec<Sequence> = sequences.filter(|sequence| self.reaches(*sequence)).collect();
        if reached.len() > count_max {
            reached.select_nth_unstable_by_key(count_max, distance);
            reached.truncate(count_max);
        }
        reached.sort_unstable_by_key(distance);
        reached
    }
}

impl Queue {
    pub(super) fn peek_candidates<'a>(
        &'a self,
        query: &PeekQuery<'_>,
        scope: &PeekScope<'_>,
        topic: Option<&'a Self>,
    ) -> Candidates<'a> {
        let newest_first = scope.newest_first;
        let from = if newest_first && query.from == 0 { Sequence::MAX } else { query.from };
        let cursor = PeekCursor { from, newest_first };
        if !scope.sequences.is_empty() {
            let named = cursor.first_of(scope.sequences.iter().copied(), usize::MAX);
            return Box::new(named.into_iter().filter_map(move |sequence| self.named(sequence, topic)));
        }
        let own = scope.state.and_then(|state| self.in_state(state, query, cursor));
        let own = own.or_else(|| self.in_group(query.group?, cursor)).unwrap_or_else(|| self.all_own(cursor));
        // What a subscription has not pulled is newer than the rest, and neither leased nor parked.
        match topic.filter(|_| !matches!(scope.state, Some(StateFilter::Leased | StateFilter::Parked))) {
            None => own,
            Some(topic) if newest_first => Box::new(self.waiting_down_from(topic, from).chain(own)),
            Some(topic) => Box::new(own.chain(self.waiting_from(topic, from))),
        }
    }

    fn named<'a>(&'a self, sequence: Sequence, topic: Option<&'a Self>) -> Option<(Sequence, Slot)> {
        let waiting = || self.waiting_from(topic?, sequence).next().filter(|(found, _)| *found == sequence);
        self.messages.get(sequence).map(|slot| (sequence, slot)).or_else(waiting)
    }

    fn all_own(&self, PeekCursor { from, newest_first }: PeekCursor) -> Candidates<'_> {
        if newest_first {
            Box::new(self.messages.iter_down_from(from))
        } else {
            Box::new(self.messages.iter_from(from))
        }
    }

    /// The candidates from the index for a state; `None` if no index helps.
    fn in_state(
        &self,
        state: StateFilter,
        query: &PeekQuery<'_>,
        cursor: PeekCursor,
    ) -> Option<Candidates<'_>> {
        let parked = self.messages.parked();
        let leases = self.messages.leases();
        let delayed = self.messages.delayed();
        // One more than a page can reach: the next page begins there.
        let reach =
            if query.group.is_some() { PEEK_STEPS_MAX } else { query.count_max.min(PEEK_STEPS_MAX) } + 1;
        Some(match state {
            StateFilter::Parked if cursor.newest_first => self.with_slots(parked.iter_down_from(cursor.from)),
            StateFilter::Parked => self.with_slots(parked.iter_from(cursor.from)),
            StateFilter::Leased if leases.len() <= PEEK_INDEX_ENTRIES_MAX as u64 => {
                self.with_slots(cursor.first_of(leases.sequences(), reach).into_iter())
            }
            StateFilter::Delayed if delayed.len() <= PEEK_INDEX_ENTRIES_MAX => {
                self.with_slots(cursor.first_of(delayed.sequences(), reach).into_iter())
            }
            StateFilter::Ready | StateFilter::Leased | StateFilter::Delayed => return None,
        })
    }

    /// The candidates from a group's chain. `None` if there is no chain, or if the cursor is at none of its
    /// messages and too far from its end.
    fn in_group(&self, key: &[u8], cursor: PeekCursor) -> Option<Candidates<'_>> {
        if self.settings().ignore_groups {
            return None;
        }
        let Some(group) = self.messages.groups().find(key, digest::bytes(key)) else {
            return Some(Box::new(std::iter::empty()));
        };
        let chain_id = if self.settings().strict { STRICT_GROUP } else { group };
        let mut chain: Candidates<'_> = if cursor.newest_first {
            Box::new(self.messages.of_chain_down(chain_id, cursor.from))
        } else {
            Box::new(self.messages.of_chain(chain_id, cursor.from))
        };
        for _ in 0..PEEK_STEPS_MAX {
            let first = chain.next();
            if first.is_none_or(|(sequence, _)| cursor.reaches(sequence)) {
                return Some(Box::new(first.into_iter().chain(chain)));
            }
        }
        None
    }

    fn with_slots<'a>(&'a self, sequences: impl Iterator<Item = Sequence> + 'a) -> Candidates<'a> {
        Box::new(sequences.filter_map(|sequence| Some((sequence, self.messages.get(sequence)?))))
    }
}
