//! *Parked* messages stay in the queue, but are not delivered until they are redriven or requested by
//! sequence.
//!
//! A message is parked when a consumer defers it or keeps it for an operator, when it has used up its
//! attempts and is not dead-lettered, when its body is lost, when its target was deleted, or when it was
//! dead-lettered too often in a row.

use std::collections::BTreeSet;

use super::Messages;
use super::slot::{Slot, SlotState};
use crate::ids::Sequence;
use crate::queue::collections::lazy::shared_default;
use crate::queue::store::consumers::Consumers;
use crate::reply::ParkReason;

#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct Parked {
    all: BTreeSet<Sequence>,
    /// The parked messages that are not deferred, and so wait for an operator.
    failures: BTreeSet<Sequence>,
    /// The messages that were deferred below feature level 10. They may be failures too.
    old_deferrals: BTreeSet<Sequence>,
    /// The messages that were parked because their target was deleted.
    stranded: BTreeSet<Sequence>,
    /// Total payload bytes.
    bytes: u64,
}

shared_default!(Parked);

impl Parked {
    pub(in crate::queue) fn len(&self) -> u64 {
        self.all.len() as u64
    }

    /// Total payload bytes.
    pub(in crate::queue) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The parked messages that are not deferred.
    pub(in crate::queue) fn failures(&self) -> &BTreeSet<Sequence> {
        &self.failures
    }

    /// How many were deferred below feature level 10.
    pub(in crate::queue) fn old_deferral_count(&self) -> u64 {
        self.old_deferrals.len() as u64
    }

    /// The oldest message whose target was deleted.
    pub(in crate::queue) fn first_stranded(&self) -> Option<Sequence> {
        self.stranded.first().copied()
    }

    pub(super) fn insert(&mut self, sequence: Sequence, payload_bytes: u32, why: ParkReason) {
        if why == ParkReason::Deferred {
            self.old_deferrals.insert(sequence);
        } else if why != ParkReason::Awaited {
            self.failures.insert(sequence);
        }
        if why == ParkReason::TargetDeleted {
            self.stranded.insert(sequence);
        }
        if self.all.insert(sequence) {
            self.bytes += u64::from(payload_bytes);
        }
    }

    /// Removes a message. Returns `false` if it was not parked.
    pub(super) fn remove(&mut self, sequence: Sequence, payload_bytes: u32) -> bool {
        let was_there = self.all.remove(&sequence);
        if was_there {
            self.stranded.remove(&sequence);
            self.failures.remove(&sequence);
            self.old_deferrals.remove(&sequence);
            self.bytes -= u64::from(payload_bytes);
        }
        was_there
    }

    /// The parked messages from `first` on, in ascending order.
    pub(in crate::queue) fn iter_from(&self, first: Sequence) -> impl Iterator<Item = Sequence> + '_ {
        self.all.range(first..).copied()
    }

    /// The parked messages up to `last`, in descending order.
    pub(in crate::queue) fn iter_down_from(&self, last: Sequence) -> impl Iterator<Item = Sequence> + '_ {
        self.all.range(..=last).rev().copied()
    }

    /// Frees one entry during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        self.stranded.pop_first();
        self.failures.pop_first();
        self.old_deferrals.pop_first();
        self.all.pop_first().is_some()
    }
}

impl Messages {
    /// Parks a message that is not linked in a chain, so that it does not block its ordering group.
    pub(super) fn park(&mut self, sequence: Sequence, why: ParkReason) {
        let is_overtaken = self.chain_of_message(sequence).is_some();
        self.set_parked(sequence, is_overtaken, why);
    }

    /// Parks a returned message inside its group's chain, so that the group waits for it (`exhausted_block`).
    pub(in crate::queue) fn park_in_chain(&mut self, consumers: &mut Consumers, sequence: Sequence) {
        self.set_parked(sequence, false, ParkReason::MaxDeliveries);
        if let Some(chain_id) = self.chain_of_message(sequence) {
            self.refresh_offer(consumers, chain_id);
        }
    }

    fn set_parked(&mut self, sequence: Sequence, is_overtaken: bool, why: ParkReason) {
        let change = |slot: &mut Slot| {
            slot.state = SlotState::Parked;
            slot.state_value = why as u64;
            slot.mark_overtaken(is_overtaken);
        };
        let slot = self.table.change(sequence, change).expect("a message that is parked is live");
        self.parked.insert(sequence, slot.payload_bytes, why);
        if matches!(why, ParkReason::Deferred | ParkReason::Awaited) {
            // Keep the expiry of a deferred message: the receive that asks for it decides whether it still
            // applies.
            self.table.expiries.pause(sequence);
        } else {
            self.table.expiries.forget(sequence, true);
        }
        self.table.rounds.suspend(sequence);
    }

    /// Removes a message from the parked set; `false` if it is not parked. The caller changes its state.
    fn unlist_parked(&mut self, sequence: Sequence) -> bool {
        let payload_bytes = self.bytes_of(sequence);
        self.parked.allocated().is_some_and(|parked| parked.remove(sequence, payload_bytes))
    }

    /// Offers a parked message again with its attempts and expiry unchanged; `false` if it is not parked.
    pub(in crate::queue) fn unpark(&mut self, consumers: &mut Consumers, sequence: Sequence) -> bool {
        let was_parked = self.unlist_parked(sequence);
        if was_parked {
            self.table.expiries.resume(sequence);
            self.offer_again(consumers, sequence);
        }
        was_parked
    }

    /// Like [`Self::unpark`], for a message that will wait for its turn. If `is_fair`, it gets a round.
    pub(in crate::queue) fn unpark_into_round(
        &mut self,
        consumers: &mut Consumers,
        sequence: Sequence,
        is_fair: bool,
    ) {
        if self.unlist_parked(sequence) {
            self.restore_round(sequence, is_fair);
            self.offer_again(consumers, sequence);
        }
    }

    /// Offers a parked message again with its attempts reset and without an expiry; `false` if it is not
    /// parked. With `marks_redriven` it is flagged as redriven. If `is_fair`, it gets a round.
    pub(in crate::queue) fn redrive(
        &mut self,
        consumers: &mut Consumers,
        sequence: Sequence,
        marks_redriven: bool,
        is_fair: bool,
    ) -> bool {
        if !self.unlist_parked(sequence) {
            return false;
        }
        self.table.change(sequence, |slot| {
            slot.attempts = 0;
            slot.flags = slot.flags.with_seen(false);
            slot.losses = if marks_redriven { slot.losses.redriven() } else { slot.losses };
        });
        self.table.expiries.forget(sequence, false);
        self.restore_round(sequence, is_fair);
        self.offer_again(consumers, sequence);
        true
    }
}
