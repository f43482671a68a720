//! *Loose* chains: the message lists of ordering groups whose consumer has a [`GroupMode`] that keeps its
//! leases when an earlier message is returned.
//!
//! While such a consumer has leases in a chain, the relaxed rules of `held_groups` apply: leased messages
//! need not be a prefix, and an overtaken message need not be the group's only lease.
//!
//! A lease that is *apart* is not counted in its chain at all, so other consumers can get the group's next
//! message. Invariant: the message of such a lease is marked as overtaken.

use super::Messages;
use super::groups::GroupOffer;
use super::slot::{Slot, SlotState};
use crate::command::GroupMode;
use crate::ids::{Sequence, Token};
use crate::limits::OWNED_GROUPS_MAX;
use crate::queue::store::consumers::Consumers;
use crate::rows::LeaseItem;

impl Messages {
    /// The consumer for which a group mode reserves a chain: the holder of its leases, or else its sticky
    /// owner.
    #[inline]
    pub(super) fn loose_holder(&self, consumers: &Consumers, chain_id: u32) -> Option<u64> {
        let group = self.groups.get(chain_id);
        if group.chain.leased == 0 {
            return consumers.owner_of(group.key_hash);
        }
        consumers.group_mode(group.chain.holder).keeps_leases().then_some(group.chain.holder)
    }

    /// The next message of a loose chain for its holder. If the mode allows it, a higher priority goes first.
    pub(super) fn next_loose_offer(
        &mut self,
        consumers: &Consumers,
        chain_id: u32,
        holder: u64,
    ) -> GroupOffer {
        let offer = self.next_held_offer(chain_id, holder);
        match (offer, consumers.get(holder)) {
            (_, Some(one)) if one.is_group_full(self.groups.chain(chain_id).leased) => GroupOffer::Nothing,
            (GroupOffer::Reserved(_, next), Some(one)) if one.group_mode.lets_pass() => {
                GroupOffer::Reserved(holder, self.urgent_before(chain_id, next).unwrap_or(next))
            }
            _ => offer,
        }
    }

    /// Records a new lease in its group, wherever in the chain its message is.
    pub(super) fn lease_in_group(
        &mut self,
        consumers: &mut Consumers,
        chain_id: u32,
        sequence: Sequence,
        slot: &Slot,
        holder: u64,
    ) {
        self.unlist_urgent(chain_id, sequence, slot);
        let first_unleased = self.groups.chain(chain_id).first_unleased;
        if consumers.group_mode(holder) == GroupMode::Labels {
            self.leases.set_flag(slot.state_value, LeaseItem::APART);
            self.let_group_overtake(consumers, sequence);
        } else if slot.is_overtaken() {
            self.lease_overtaken(consumers, chain_id, sequence, holder);
        } else if sequence == first_unleased {
            self.add_chain_lease(consumers, chain_id, slot.next, holder);
        } else {
            self.groups.gaps.extend((slot.next != 0).then_some((chain_id, slot.next)));
            self.add_chain_lease(consumers, chain_id, first_unleased, holder);
        }
    }

    /// Takes a leased message out of its chain, so that later messages of the group can overtake it. The
    /// holder's mode must keep leases.
    pub(in crate::queue) fn let_group_overtake(&mut self, consumers: &mut Consumers, sequence: Sequence) {
        let Some(slot) = self.table.get(sequence) else { return };
        let Some(chain_id) = self.chain_of(slot.group) else { return };
        if slot.is_overtaken() {
            return self.withhold_overtaken(consumers, chain_id, sequence);
        }
        self.table.change(sequence, |slot| slot.mark_overtaken(true));
        self.overtaken.insert(chain_id, sequence, false);
        self.unlink_from_chain(consumers, chain_id, (slot.prev, slot.next), sequence);
    }

    /// Sets all leases of a consumer apart, so that they no longer hold their groups. Its mode must keep
    /// leases.
    pub(in crate::queue) fn set_all_apart(&mut self, consumers: &mut Consumers, number: u64) {
        let leases = self.leases.chain(consumers.get(number).map_or(0, |consumer| consumer.first_lease));
        let tokens: Vec<Token> = leases.map(|(token, _)| token).collect();
        for token in tokens {
            self.set_apart(consumers, token);
        }
    }

    fn set_apart(&mut self, consumers: &mut Consumers, token: Token) {
        let lease = self.leases.get(token).filter(|lease| !lease.is_apart());
        let Some(sequence) = lease.map(|lease| lease.sequence) else { return };
        let Some(chain_id) = self.chain_of_message(sequence) else { return };
        self.leases.set_flag(token, LeaseItem::APART);
        self.let_group_overtake(consumers, sequence);
        self.drop_chain_lease(chain_id);
        self.refresh_offer(consumers, chain_id);
    }

    pub(super) fn is_leased_apart(&self, slot: &Slot) -> bool {
        slot.state == SlotState::Leased
            && self.leases.get(slot.state_value).is_some_and(super::Lease::is_apart)
    }

    /// Makes a consumer the sticky owner of a message's group, unless the group has an owner. Beyond the
    /// limit, the consumer loses its oldest group.
    pub(in crate::queue) fn own_group(&mut self, consumers: &mut Consumers, number: u64, sequence: Sequence) {
        let Some(chain_id) = self.chain_of_message(sequence) else { return };
        let key_hash = self.groups.key_hash(chain_id);
        if consumers.owner_of(key_hash).is_none() {
            consumers.add_owned(number, key_hash);
            self.refresh_offers_of_hash(consumers, key_hash);
            self.disown_groups(consumers, number, OWNED_GROUPS_MAX);
        }
    }

    /// Releases the groups that a consumer owns to all consumers, except the `kept` newest.
    pub(in crate::queue) fn disown_groups(&mut self, consumers: &mut Consumers, number: u64, kept: usize) {
        while let Some(key_hash) = consumers.pop_owned(number, kept) {
            self.refresh_offers_of_hash(consumers, key_hash);
        }
    }

    fn refresh_offers_of_hash(&mut self, consumers: &mut Consumers, key_hash: u64) {
        for chain_id in self.groups.with_hash(key_hash) {
            self.refresh_offer(consumers, chain_id);
        }
    }
}
