//! Operations on the *chain* of an ordering group: the doubly linked list of its messages, in sequence order.
//!
//! Normally a chain's leased messages are a prefix and belong to one consumer, and only the first unleased
//! message can be offered. *Overtaken* messages (delayed, parked or leaving ones that do not block their
//! group) are kept outside the chain. `groups` has the full invariant.
//!
//! Every change to a chain ends with `refresh_offer`, which registers the group's next message in the right
//! place: in `group_heads` if any consumer may get it, with its holder if it is reserved, or nowhere.

use super::groups::{GroupOffer, NO_GROUP, STRICT_GROUP};
use super::slot::{Slot, SlotState};
use super::{MessageOrder, Messages};
use crate::ids::Sequence;
use crate::queue::store::consumers::Consumers;

impl Messages {
    /// The id of the chain for the messages of `group`; `None` if they need no order. A chain's id is the
    /// index of a group, and a `strict` queue has one chain for all groups.
    pub(in crate::queue) fn chain_of(&self, group: u32) -> Option<u32> {
        match self.order {
            MessageOrder::Log | MessageOrder::Unordered => None,
            MessageOrder::Strict => Some(STRICT_GROUP),
            MessageOrder::ByGroup => (group != NO_GROUP).then_some(group),
        }
    }

    /// The chain of a live message, if it has one.
    pub(in crate::queue) fn chain_of_message(&self, sequence: Sequence) -> Option<u32> {
        self.table.get(sequence).and_then(|slot| self.chain_of(slot.group))
    }

    /// Appends a new message to a chain.
    pub(super) fn append_to_chain(&mut self, consumers: &mut Consumers, chain_id: u32, sequence: Sequence) {
        let slot = self.table.get(sequence).expect("a chain names live messages only");
        let chain = self.groups.chain_mut(chain_id);
        let before = chain.tail;
        chain.tail = sequence;
        if before == 0 {
            chain.head = sequence;
            chain.priority_min = i16::MAX;
        }
        chain.priority_min = chain.priority_min.min(slot.priority() as i16);
        let is_next = chain.first_unleased == 0;
        if is_next {
            chain.first_unleased = sequence;
        }
        if before != 0 {
            let last = self.table.links(before);
            last.next = sequence;
            // This happens only in held and loose chains, where leases need not be a prefix.
            if !is_next && last.state == SlotState::Leased {
                self.groups.gaps.insert((chain_id, sequence));
            }
            self.table.links(sequence).prev = before;
        }
        let is_listed = slot.state != SlotState::Leased && self.list_urgent(chain_id, sequence, &slot);
        if is_next || is_listed {
            self.refresh_offer(consumers, chain_id);
        }
    }

    /// Unlinks a removed message from its chain, or from `overtaken`. If it was leased, `drop_chain_lease`
    /// must have been called.
    pub(super) fn unlink_removed(
        &mut self,
        consumers: &mut Consumers,
        chain_id: u32,
        slot: &Slot,
        sequence: Sequence,
    ) {
        self.unlist_urgent(chain_id, sequence, slot);
        if slot.is_overtaken() {
            self.remove_overtaken(consumers, chain_id, sequence);
        } else {
            self.unlink_from_chain(consumers, chain_id, (slot.prev, slot.next), sequence);
        }
    }

    /// Unlinks a message from its chain by joining its neighbours `prev` and `next`.
    pub(super) fn unlink_from_chain(
        &mut self,
        consumers: &mut Consumers,
        chain_id: u32,
        (prev, next): (Sequence, Sequence),
        sequence: Sequence,
    ) {
        self.unlist_live(chain_id, sequence);
        if prev != 0 {
            self.table.links(prev).next = next;
        }
        if next != 0 {
            self.table.links(next).prev = prev;
        }
        let chain = self.groups.chain_mut(chain_id);
        if chain.head == sequence {
            chain.head = next;
        }
        if chain.tail == sequence {
            chain.tail = prev;
        }
        if chain.first_unleased == sequence {
            chain.first_unleased = next;
        }
        if self.groups.gaps.allocated().is_some_and(|gaps| gaps.remove(&(chain_id, sequence))) && next != 0 {
            self.groups.gaps.insert((chain_id, next));
        }
        self.refresh_offer(consumers, chain_id);
    }

    /// Records that a message of a chain was leased to `holder`. `next` becomes the first unleased message.
    pub(super) fn add_chain_lease(
        &mut self,
        consumers: &mut Consumers,
        chain_id: u32,
        next: Sequence,
        holder: u64,
    ) {
        let chain = self.groups.chain_mut(chain_id);
        chain.leased += 1;
        chain.holder = holder;
        chain.first_unleased = next;
        self.refresh_offer(consumers, chain_id);
    }

    /// Records that a lease in a chain has ended. The caller must then move `first_unleased` back or remove
    /// the message, and refresh the offer.
    pub(super) fn drop_chain_lease(&mut self, chain_id: u32) {
        let chain = self.groups.chain_mut(chain_id);
        chain.leased -= 1;
        if chain.leased == 0 {
            chain.holder = 0;
            chain.holds_overtaken = false;
        }
    }

    /// Computes the next message of an ordinary chain, and who may get it.
    fn next_offer(&self, consumers: &Consumers, chain_id: u32) -> GroupOffer {
        let chain = self.groups.chain(chain_id);
        let first_overtaken = self.overtaken.first_ready(chain_id);
        // An overtaken message that is ready again goes first, but only once the group has no leases.
        if let Some(first) =
            first_overtaken.filter(|first| chain.first_unleased == 0 || *first < chain.first_unleased)
        {
            let rank = self.table.rank_of(first).filter(|_| chain.leased == 0);
            return rank.map_or(GroupOffer::Nothing, GroupOffer::Unreserved);
        }
        let next = self
            .table
            .get(chain.first_unleased)
            .filter(|slot| slot.state == SlotState::Ready && !chain.holds_overtaken);
        match (next.map(|slot| self.table.rounds.rank(chain.first_unleased, &slot)), chain.leased) {
            (None, _) => GroupOffer::Nothing,
            (Some(rank), 0) => GroupOffer::Unreserved(rank),
            (_, leased) if consumers.get(chain.holder).is_some_and(|one| one.is_group_full(leased)) => {
                GroupOffer::Nothing
            }
            (Some(rank), _) => GroupOffer::Reserved(chain.holder, rank),
        }
    }

    /// Whether a message is the next one of its chain, and this consumer may get it. A `number` of `None` is
    /// a new consumer.
    pub(in crate::queue) fn is_next_for(
        &self,
        chain_id: u32,
        sequence: Sequence,
        number: Option<u64>,
    ) -> bool {
        match self.groups.chain(chain_id).registered_offer {
            GroupOffer::Nothing => false,
            GroupOffer::Unreserved(rank) => rank.sequence() == sequence,
            GroupOffer::Reserved(holder, rank) => rank.sequence() == sequence && Some(holder) == number,
        }
    }

    /// Refreshes the offers of all groups in which a consumer has leases, after its `group_window` has
    /// changed.
    pub(in crate::queue) fn refresh_offers_to(&mut self, consumers: &mut Consumers, number: u64) {
        let leases = self.leases.chain(consumers.get(number).map_or(0, |consumer| consumer.first_lease));
        let chains: Vec<u32> =
            leases.filter_map(|(_, lease)| self.chain_of_message(lease.sequence)).collect();
        chains.into_iter().for_each(|chain_id| self.refresh_offer(consumers, chain_id));
    }

    /// Recomputes the next message of a chain, and registers it for the consumers that may get it.
    pub(super) fn refresh_offer(&mut self, consumers: &mut Consumers, chain_id: u32) {
        let wanted = match self.held_by(consumers, chain_id) {
            None => match self.loose_holder(consumers, chain_id) {
                None => self.next_offer(consumers, chain_id),
                Some(holder) => self.next_loose_offer(consumers, chain_id, holder),
            },
            Some(holder) => self.next_held_offer(chain_id, holder),
        };
        self.refresh_urgent(chain_id, wanted);
        let before = std::mem::replace(&mut self.groups.chain_mut(chain_id).registered_offer, wanted);
        if before == wanted {
            return;
        }
        match before {
            GroupOffer::Nothing => {}
            GroupOffer::Unreserved(rank) => {
                self.group_heads.remove(rank);
            }
            GroupOffer::Reserved(holder, rank) => {
                consumers.unreserve(holder, rank);
            }
        }
        match wanted {
            GroupOffer::Nothing => {}
            GroupOffer::Unreserved(rank) => {
                self.group_heads.insert(rank);
            }
            GroupOffer::Reserved(holder, rank) => {
                consumers.reserve(holder, rank);
            }
        }
    }

    /// The messages of a chain and its overtaken messages, in ascending order. May start before `from`.
    pub(in crate::queue) fn of_chain(
        &self,
        chain_id: u32,
        from: Sequence,
    ) -> impl Iterator<Item = (Sequence, Slot)> {
        let first = if self.is_in_chain(chain_id, from) { from } else { self.groups.chain(chain_id).head };
        self.merge_chain(first, self.overtaken.of_chain(chain_id, from), false)
    }

    /// Like [`Self::of_chain`], in descending order. May start after `from`.
    pub(in crate::queue) fn of_chain_down(
        &self,
        chain_id: u32,
        from: Sequence,
    ) -> impl Iterator<Item = (Sequence, Slot)> {
        let first = if self.is_in_chain(chain_id, from) { from } else { self.groups.chain(chain_id).tail };
        self.merge_chain(first, self.overtaken.of_chain_down(chain_id, from), true)
    }

    pub(super) fn is_in_chain(&self, chain_id: u32, sequence: Sequence) -> bool {
        let slot = self.table.get(sequence);
        slot.is_some_and(|slot| self.chain_of(slot.group) == Some(chain_id) && !slot.is_overtaken())
    }

    /// Walks a chain from `next_in_chain`, and merges the overtaken messages in by sequence.
    fn merge_chain(
        &self,
        mut next_in_chain: Sequence,
        overtaken: impl Iterator<Item = Sequence>,
        is_falling: bool,
    ) -> impl Iterator<Item = (Sequence, Slot)> {
        let mut overtaken = overtaken.peekable();
        std::iter::from_fn(move || {
            let next = overtaken
                .next_if(|sequence| next_in_chain == 0 || (*sequence < next_in_chain) != is_falling)
                .unwrap_or(next_in_chain);
            let slot = self.table.get(next)?;
            if next == next_in_chain {
                next_in_chain = if is_falling { slot.prev } else { slot.next };
            }
            Some((next, slot))
        })
    }
}
