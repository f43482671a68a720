//! *Urgent* messages: those with a higher priority than an earlier message of their ordering group. A
//! consumer whose group mode allows it gets them first.
//!
//! A group whose messages all have the same priority takes no memory here.
//!
//! Invariant: an unleased message of a chain is listed if an earlier one has a lower priority, and so is a
//! ready overtaken message above the lowest priority. Whether other unleased messages are listed depends on
//! when the replica was loaded. Those never rank before the first unleased message, so all replicas still
//! choose the same one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::Messages;
use super::groups::GroupOffer;
use super::rank::Rank;
use super::slot::{Slot, SlotState};
use crate::ids::Sequence;
use crate::invariants::ensure;
use crate::limits::PRIORITY_MIN;
use crate::queue::collections::lazy::shared_default;

#[derive(Debug, Default)]
pub(super) struct Urgent {
    /// The candidates, as (chain, priority, sequence), the highest priority first.
    listed: BTreeSet<(u32, Reverse<i32>, Sequence)>,
    /// For each chain that any consumer may take, the message that would overtake its entry in `group_heads`.
    by_chain: BTreeMap<u32, Rank>,
    /// The values of `by_chain`, in delivery order.
    offered: BTreeSet<Rank>,
}

shared_default!(Urgent);

impl Urgent {
    /// Frees one entry during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        self.by_chain.pop_first();
        self.offered.pop_first().is_some() | self.listed.pop_first().is_some()
    }
}

impl Messages {
    /// The first urgent message among the groups that nobody holds.
    #[inline]
    pub(in crate::queue) fn first_urgent(&self) -> Option<Rank> {
        self.groups.urgent.if_allocated()?.offered.first().copied()
    }

    /// Lists a message that starts to wait, if it may be urgent, and returns whether it was added. The caller
    /// must then refresh the chain's offer.
    pub(super) fn list_urgent(&mut self, chain_id: u32, sequence: Sequence, slot: &Slot) -> bool {
        let lowest =
            if slot.is_overtaken() { PRIORITY_MIN } else { self.groups.chain(chain_id).priority_min.into() };
        slot.priority() > lowest
            && self.groups.urgent.listed.insert((chain_id, Reverse(slot.priority()), sequence))
    }

    #[inline]
    pub(super) fn unlist_urgent(&mut self, chain_id: u32, sequence: Sequence, slot: &Slot) {
        if let Some(urgent) = self.groups.urgent.allocated() {
            urgent.listed.remove(&(chain_id, Reverse(slot.priority()), sequence));
        }
    }

    /// Like [`Self::unlist_urgent`], but looks up the slot, if the message is still in the table.
    #[inline]
    pub(super) fn unlist_live(&mut self, chain_id: u32, sequence: Sequence) {
        if self.groups.urgent.if_allocated().is_some()
            && let Some(slot) = self.table.get(sequence)
        {
            self.unlist_urgent(chain_id, sequence, &slot);
        }
    }

    /// The message of a chain that overtakes `next`, the next message in sequence order.
    pub(super) fn urgent_before(&self, chain_id: u32, next: Rank) -> Option<Rank> {
        let of_chain = (chain_id, Reverse(i32::MAX), 0)..=(chain_id, Reverse(i32::MIN), Sequence::MAX);
        let listed =
            self.groups.urgent.if_allocated().and_then(|urgent| urgent.listed.range(of_chain).next());
        let first_unleased = self.groups.chain(chain_id).first_unleased;
        if listed.is_none() && first_unleased == next.sequence() {
            return None;
        }
        let candidates = listed.map(|(_, _, sequence)| *sequence).into_iter().chain([first_unleased]);
        self.most_urgent(candidates.filter_map(|at| Some((at, self.table.get(at)?))), next)
    }

    /// Updates the urgent message of a chain after its offer has changed.
    #[inline]
    pub(super) fn refresh_urgent(&mut self, chain_id: u32, offer: GroupOffer) {
        if let Some(urgent) = self.groups.urgent.allocated()
            && let Some(before) = urgent.by_chain.remove(&chain_id)
        {
            urgent.offered.remove(&before);
        }
        if let GroupOffer::Unreserved(next) = offer
            && let Some(rank) = self.urgent_before(chain_id, next)
        {
            self.groups.urgent.by_chain.insert(chain_id, rank);
            self.groups.urgent.offered.insert(rank);
        }
    }

    fn most_urgent(&self, candidates: impl Iterator<Item = (Sequence, Slot)>, next: Rank) -> Option<Rank> {
        let (sequence, slot) =
            candidates.min_by_key(|(sequence, slot)| (Reverse(slot.priority()), *sequence))?;
        let passes = slot.state == SlotState::Ready && slot.priority() > next.priority();
        passes.then(|| self.table.rounds.rank(sequence, &slot))
    }

    /// Computes [`Self::urgent_before`] from all messages of the group, without the index. For tests.
    pub(super) fn expected_urgent(&self, all: &[(Sequence, Slot)], next: Rank) -> Option<Rank> {
        self.most_urgent(all.iter().copied().filter(|(_, slot)| may_be_listed(slot)), next)
    }

    /// Recomputes the urgent messages and compares them: see [`crate::invariants::check`].
    pub(super) fn check_urgent(&self, chains: &BTreeMap<u32, Vec<(Sequence, Slot)>>) -> Result<(), String> {
        let mut by_chain = BTreeMap::new();
        for (chain_id, all) in chains {
            if let GroupOffer::Unreserved(next) = self.groups.chain(*chain_id).registered_offer {
                by_chain.extend(self.expected_urgent(all, next).map(|rank| (*chain_id, rank)));
            }
        }
        let urgent = &*self.groups.urgent;
        let offered: BTreeSet<Rank> = by_chain.values().copied().collect();
        ensure(by_chain == urgent.by_chain && offered == urgent.offered, "urgent messages are wrong")?;
        let all_wait =
            urgent.listed.iter().all(|(_, _, at)| self.get(*at).as_ref().is_some_and(may_be_listed));
        ensure(all_wait, "a message is listed as urgent, and does not wait")
    }
}

fn may_be_listed(slot: &Slot) -> bool {
    if slot.is_overtaken() { slot.state == SlotState::Ready } else { slot.state != SlotState::Leased }
}
