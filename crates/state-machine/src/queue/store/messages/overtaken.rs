//! *Overtaken* messages: those that the later messages of their ordering group do not wait for. They were
//! delayed (`group_delay_skip`), parked or moved to the outbox, and are kept outside the group's chain.
//!
//! When an overtaken message is ready again, it is the next one of its group, before all later unleased ones.
//! It cannot go back into the chain, whose leased messages must be a prefix. So it is offered only while the
//! group has no leases, and while it is leased nothing else of the group is offered.
//!
//! Invariant: the holder of an overtaken message has no other lease in its group, unless it has a hold on the
//! group, or a group mode that keeps leases.

use std::collections::BTreeSet;

use super::Messages;
use crate::ids::Sequence;
use crate::queue::collections::lazy::shared_default;
use crate::queue::store::consumers::Consumers;

/// All overtaken messages, and the ready ones among them, as (chain, sequence).
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Overtaken {
    all: BTreeSet<(u32, Sequence)>,
    ready: BTreeSet<(u32, Sequence)>,
}

shared_default!(Overtaken);

impl Overtaken {
    /// The first ready overtaken message of a chain.
    pub(super) fn first_ready(&self, chain_id: u32) -> Option<Sequence> {
        self.ready.range((chain_id, 0)..=(chain_id, Sequence::MAX)).next().map(|(_, sequence)| *sequence)
    }

    /// The overtaken messages of a chain, from `from` on.
    pub(super) fn of_chain(&self, chain_id: u32, from: Sequence) -> impl Iterator<Item = Sequence> + '_ {
        self.all.range((chain_id, from)..=(chain_id, Sequence::MAX)).map(|(_, sequence)| *sequence)
    }

    /// The overtaken messages of a chain up to `from`, in descending order.
    pub(super) fn of_chain_down(&self, chain_id: u32, from: Sequence) -> impl Iterator<Item = Sequence> + '_ {
        self.all.range((chain_id, 0)..=(chain_id, from)).rev().map(|(_, sequence)| *sequence)
    }

    /// The chains that have overtaken messages.
    pub(super) fn chain_ids(&self) -> BTreeSet<u32> {
        self.all.iter().map(|(chain_id, _)| *chain_id).collect()
    }

    pub(super) fn insert(&mut self, chain_id: u32, sequence: Sequence, ready: bool) {
        self.all.insert((chain_id, sequence));
        if ready {
            self.ready.insert((chain_id, sequence));
        }
    }

    fn remove(&mut self, chain_id: u32, sequence: Sequence) {
        self.all.remove(&(chain_id, sequence));
        self.ready.remove(&(chain_id, sequence));
    }

    /// Frees one entry during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        self.all.pop_first().is_some() | self.ready.pop_first().is_some()
    }
}

impl Messages {
    /// Records that an overtaken message was leased to `holder`.
    pub(super) fn lease_overtaken(
        &mut self,
        consumers: &mut Consumers,
        chain_id: u32,
        sequence: Sequence,
        holder: u64,
    ) {
        self.overtaken.ready.remove(&(chain_id, sequence));
        let is_alone =
            self.held_by(consumers, chain_id).is_none() && !consumers.group_mode(holder).keeps_leases();
        let chain = self.groups.chain_mut(chain_id);
        chain.leased += 1;
        chain.holder = holder;
        chain.holds_overtaken = is_alone;
        self.refresh_offer(consumers, chain_id);
    }

    /// Offers an overtaken message that is due, or was returned or unparked.
    pub(super) fn offer_overtaken(&mut self, consumers: &mut Consumers, chain_id: u32, sequence: Sequence) {
        self.overtaken.ready.insert((chain_id, sequence));
        if let Some(slot) = self.table.get(sequence) {
            self.list_urgent(chain_id, sequence, &slot);
        }
        self.refresh_offer(consumers, chain_id);
    }

    /// Stops offering an overtaken message. The caller changes its state.
    pub(super) fn withhold_overtaken(
        &mut self,
        consumers: &mut Consumers,
        chain_id: u32,
        sequence: Sequence,
    ) {
        self.unlist_live(chain_id, sequence);
        self.overtaken.ready.remove(&(chain_id, sequence));
        self.refresh_offer(consumers, chain_id);
    }

    /// Drops an overtaken message that was removed from the queue. Its lease must have ended.
    pub(super) fn remove_overtaken(&mut self, consumers: &mut Consumers, chain_id: u32, sequence: Sequence) {
        self.overtaken.remove(chain_id, sequence);
        self.refresh_offer(consumers, chain_id);
    }
}
