//! The chains (linked lists of messages) of ordering groups on which a consumer has a *hold*, that is, an
//! exclusive lock.
//!
//! The next message of such a group is always reserved for the holder. No other consumer can get one, so two
//! of the usual rules are relaxed: leased messages need not be a prefix of the chain, and an overtaken
//! message need not be the group's only lease. All leases end before the hold does, which restores both
//! rules.

use bytes::Bytes;

use super::groups::GroupOffer;
use super::slot::SlotState;
use super::{MessageOrder, Messages};
use crate::digest;
use crate::ids::Sequence;
use crate::queue::store::consumers::Consumers;
use crate::rows::HoldRow;

impl Messages {
    /// The consumer that has a hold on the group of a chain.
    #[inline]
    pub(in crate::queue) fn held_by(&self, consumers: &Consumers, chain_id: u32) -> Option<u64> {
        if consumers.has_holds() { consumers.holder_of(&self.groups.get(chain_id).key) } else { None }
    }

    /// The chain for an ordering key, if the key has messages and the queue orders by group.
    pub(in crate::queue) fn chain_of_key(&self, key: &[u8]) -> Option<u32> {
        self.groups.find(key, digest::bytes(key)).filter(|_| self.order == MessageOrder::ByGroup)
    }

    /// The key of the first group whose next message any consumer could get.
    pub(in crate::queue) fn first_free_group(&self) -> Option<Bytes> {
        Some(self.key_of(&self.get(self.group_heads.first()?.sequence())?))
    }

    /// Starts, renews or ends a hold. A hold may start and end only while no message of the group is leased.
    pub(in crate::queue) fn set_hold(
        &mut self,
        consumers: &mut Consumers,
        number: u64,
        hold: Option<HoldRow>,
    ) {
        let before = consumers.replace_hold(number, hold.clone());
        if let Some(chain_id) = hold.or(before).and_then(|hold| self.chain_of_key(&hold.group)) {
            self.refresh_offer(consumers, chain_id);
        }
    }

    /// Advances `first_unleased` past leased messages, and returns the holder's next message.
    pub(super) fn next_held_offer(&mut self, chain_id: u32, holder: u64) -> GroupOffer {
        let mut first = self.groups.chain(chain_id).first_unleased;
        if self.has_lease(first) {
            first = self.take_first_gap(chain_id);
        }
        self.groups.chain_mut(chain_id).first_unleased = first;
        let overtaken = self.overtaken.first_ready(chain_id);
        let next = overtaken.filter(|overtaken| first == 0 || *overtaken < first).unwrap_or(first);
        match self.table.get(next).filter(|slot| slot.state == SlotState::Ready) {
            Some(slot) => GroupOffer::Reserved(holder, self.table.rounds.rank(next, &slot)),
            None => GroupOffer::Nothing,
        }
    }

    pub(super) fn has_lease(&self, sequence: Sequence) -> bool {
        self.table.get(sequence).is_some_and(|slot| slot.state == SlotState::Leased)
    }

    /// Finds the first unleased message of a chain in the index of gaps; 0 if all are leased. Walking the
    /// chain instead would cost a step for each lease.
    fn take_first_gap(&mut self, chain_id: u32) -> Sequence {
        let of_chain = (chain_id, 0)..=(chain_id, Sequence::MAX);
        while let Some(&(_, sequence)) = self.groups.gaps.range(of_chain.clone()).next() {
            self.groups.gaps.remove(&(chain_id, sequence));
            if self.is_in_chain(chain_id, sequence) && !self.has_lease(sequence) {
                return sequence;
            }
        }
        0
    }

    /// Records that a message of a held or loose chain was returned. The leases after it stay.
    pub(super) fn return_to_held_chain(
        &mut self,
        consumers: &mut Consumers,
        chain_id: u32,
        sequence: Sequence,
    ) {
        self.drop_chain_lease(chain_id);
        let first = &mut self.groups.chain_mut(chain_id).first_unleased;
        let later =
            if *first == 0 || sequence < *first { std::mem::replace(first, sequence) } else { sequence };
        if later != 0 {
            self.groups.gaps.insert((chain_id, later));
        }
        self.refresh_offer(consumers, chain_id);
    }
}
