//! Ends and changes leases, and moves their messages to the next state.
//!
//! A lease is recorded in three places: the lease table, its consumer's list of leases, and the *chain*
//! (linked list of messages) of its ordering group. To keep them consistent, all changes to leases are here
//! and in `granting`.

use phalanx_canary::Canary;

use super::delayed::DueTime;
use super::leases::{Lease, LeaseEnd, LeaseRun};
use super::slot::{Slot, SlotState};
use super::{MessageOrder, Messages};
use crate::ids::{Sequence, TimestampMs, Token};
use crate::queue::store::consumers::Consumers;
use crate::reply::{ParkReason, ReturnReason};
use crate::rows::LeaseItem;

/// A lease that ended because an earlier message of its group was returned.
pub(in crate::queue) struct LaterLease {
    pub(in crate::queue) token: Token,
    pub(in crate::queue) lease: Lease,
    /// Whether the message was removed permanently, because it was auto-acknowledged.
    pub(in crate::queue) is_removed: bool,
}

impl Messages {
    /// Skips the rest of the current epoch of tokens, the whole next one, and `count` more tokens.
    pub(in crate::queue) fn skip_tokens(&mut self, count: u64) {
        use crate::history_gap::TOKENS_PER_EPOCH;
        self.leases.next_token = (self.leases.next_token / TOKENS_PER_EPOCH + 2) * TOKENS_PER_EPOCH + count;
    }

    /// Removes a lease from the table and from its consumer. The caller must change the message's state.
    fn take_lease(&mut self, consumers: &mut Consumers, token: Token) -> Option<Lease> {
        let run = LeaseRun::of(token, self.leases.get(token)?);
        self.take_leases(consumers, &run);
        Some(run.first)
    }

    fn take_leases(&mut self, consumers: &mut Consumers, run: &LeaseRun) {
        self.leases.remove(run);
        consumers.remove_leases(run);
    }

    /// Moves the deadline of a lease.
    pub(in crate::queue) fn extend_lease(&mut self, token: Token, deadline_ms: TimestampMs) {
        self.leases.extend(token, deadline_ms);
    }

    /// Flags a lease so that its message is deferred again if it is returned.
    pub(in crate::queue) fn keep_deferred(&mut self, token: Token) {
        self.leases.set_flag(token, LeaseItem::KEEPS_DEFERRED);
    }

    /// Flags a lease so that its end does not dead-letter the message. The next receive does that.
    pub(in crate::queue) fn leave_dead_letter_to_receive(&mut self, token: Token) {
        self.leases.set_flag(token, LeaseItem::DEAD_LETTER_AT_RECEIVE);
    }

    /// Records that an application has seen a message, although its delivery will not count as an attempt.
    pub(in crate::queue) fn mark_seen(&mut self, sequence: Sequence) {
        self.table.change(sequence, |slot| slot.flags = slot.flags.with_seen(true));
    }

    /// Resets the attempt count of a message. Unproven attempts and the current delivery still count.
    pub(in crate::queue) fn reset_attempts(&mut self, sequence: Sequence) {
        self.table.change(sequence, |slot| {
            let open = slot.losses.unproven() + u32::from(slot.state == SlotState::Leased);
            slot.attempts = slot.attempts.min(open);
        });
    }

    /// Records an ack that waits for the earlier messages of its group, at most until `deadline_ms`.
    pub(in crate::queue) fn let_ack_wait(&mut self, token: Token, deadline_ms: TimestampMs) {
        self.leases.set_flag(token, LeaseItem::ACK_WAITS);
        self.leases.extend(token, deadline_ms);
    }

    /// Whether an earlier message is still in this message's chain.
    pub(in crate::queue) fn has_earlier_in_group(&self, sequence: Sequence) -> bool {
        self.table.get(sequence).is_some_and(|slot| slot.prev != 0)
    }

    /// Counts a delivery as an attempt although it ended only because an earlier message of its group was
    /// returned. `end` describes that return.
    pub(in crate::queue) fn count_delivery(&mut self, consumers: &Consumers, lease: &Lease, end: LeaseEnd) {
        self.record_past_delivery(consumers, lease, end);
        self.table.change(lease.sequence, |slot| slot.attempts = slot.attempts.saturating_add(1));
    }

    /// Decrements the lease count of a chain, unless the lease was *apart* and so was not counted.
    fn drop_counted_lease(&mut self, chain_id: u32, lease: &Lease) {
        if !lease.is_apart() {
            self.drop_chain_lease(chain_id);
        }
    }

    /// Records that the consumer of a lease was lost, or let the lease expire. Call this before ending the
    /// lease.
    pub(in crate::queue) fn record_loss(
        &mut self,
        consumers: &mut Consumers,
        token: Token,
        reason: ReturnReason,
    ) {
        let Some(&Lease { sequence, consumer, prev, next, .. }) = self.leases.get(token) else { return };
        // Messages whose acks wait were already processed, so they cannot have crashed the consumer, and do
        // not count as in flight. The consumer's first lease never has a waiting ack.
        let is_only = prev == 0 && self.leases.chain(next).all(|(_, later)| later.has_waiting_ack());
        let is_alone = consumers.record_loss(consumer, token, is_only);
        let slot = self.table.change(sequence, |slot| slot.losses = slot.losses.lost(reason, is_alone));
        if slot.is_some_and(|slot| slot.losses.suspicion() > 0) {
            consumers.reset_slow_start();
        }
    }

    /// Ends leases and removes their messages permanently.
    pub(in crate::queue) fn remove_leased(&mut self, consumers: &mut Consumers, run: &LeaseRun) {
        self.take_leases(consumers, run);
        // Fast path: without any chains, the whole run is removed at once.
        if self.order != MessageOrder::Strict && self.groups.count() == 0 {
            return self.table.remove_leased_run(run.sequences);
        }
        // Remove the messages one at a time, because unlinking each one needs its current neighbours.
        for sequence in run.sequences.iter() {
            let slot = self.table.remove(sequence).expect("a lease always names a live message");
            if let Some(chain_id) = self.chain_of(slot.group) {
                self.drop_counted_lease(chain_id, &run.first);
                self.unlink_removed(consumers, chain_id, &slot, sequence);
            }
            self.groups.release(slot.group);
        }
    }

    /// Ends a lease and parks its message. Its group is not blocked.
    pub(in crate::queue) fn park_leased(
        &mut self,
        consumers: &mut Consumers,
        token: Token,
        end: LeaseEnd,
        why: ParkReason,
    ) -> Option<Lease> {
        let lease = self.unlink_leased(consumers, token, end)?;
        self.park(lease.sequence, why);
        Some(lease)
    }

    /// Ends a lease and unlinks its message from its chain, so that it does not block its group. The caller
    /// then parks it or moves it to the outbox, which marks its slot as overtaken.
    pub(super) fn unlink_leased(
        &mut self,
        consumers: &mut Consumers,
        token: Token,
        end: LeaseEnd,
    ) -> Option<Lease> {
        let lease = self.take_lease(consumers, token)?;
        let slot = self.end_delivery(consumers, &lease, end, None);
        let group = slot.group;
        let links = (slot.prev, slot.next);
        let is_overtaken = slot.is_overtaken();
        if let Some(chain_id) = self.chain_of(group) {
            self.drop_counted_lease(chain_id, &lease);
            if is_overtaken {
                self.refresh_offer(consumers, chain_id);
            } else {
                self.unlink_from_chain(consumers, chain_id, links, lease.sequence);
                self.overtaken.insert(chain_id, lease.sequence, false);
            }
        }
        Some(lease)
    }

    /// Ends a lease and returns its message to its position in the queue, delayed until `due_ms` if that is
    /// set. `by_holder` says that the consumer itself returns it.
    ///
    /// The later leases of its group end too, unless the group is held or the consumer's mode keeps them.
    /// Returns those leases, in order.
    pub(in crate::queue) fn return_leased(
        &mut self,
        consumers: &mut Consumers,
        token: Token,
        end: LeaseEnd,
        due_ms: Option<TimestampMs>,
        by_holder: bool,
    ) -> Vec<LaterLease> {
        let Some(lease) = self.take_lease(consumers, token) else { return Vec::new() };
        let sequence = lease.sequence;
        let slot = self.end_delivery(consumers, &lease, end, due_ms);
        let group = slot.group;
        let next = slot.next;
        let is_overtaken = slot.is_overtaken();
        let keeps_later = consumers.group_mode(lease.consumer).keeps_leases();
        let mut later = Vec::new();
        match self.chain_of(group) {
            None if due_ms.is_none() => self.offer_ungrouped(sequence),
            None => {}
            Some(chain_id) if is_overtaken => {
                self.drop_counted_lease(chain_id, &lease);
                if due_ms.is_none() {
                    self.offer_overtaken(consumers, chain_id, sequence);
                } else {
                    self.refresh_offer(consumers, chain_id);
                }
            }
            Some(chain_id) if keeps_later || self.held_by(consumers, chain_id).is_some() => {
                self.return_to_held_chain(consumers, chain_id, sequence);
            }
            Some(chain_id) => {
                // The canary is a deliberate bug that only test builds can switch on.
                if !by_holder || !Canary::GroupOrderOnNack.is_planted() {
                    let closes = !by_holder && end.reason == ReturnReason::ConsumerClosed;
                    later = self.end_later_leases(consumers, chain_id, next, end.now_ms, closes);
                }
                self.drop_chain_lease(chain_id);
                self.groups.chain_mut(chain_id).first_unleased = sequence;
                self.refresh_offer(consumers, chain_id);
            }
        }
        if let Some(due_ms) = due_ms {
            self.delayed.insert(DueTime::Machine(due_ms), sequence);
        }
        later
    }

    /// Ends the leases of a group from the message `next` on, because an earlier message was returned. They
    /// do not count as attempts. Auto-acknowledged messages are removed, unless `closes` says that their
    /// consumer has closed cleanly.
    fn end_later_leases(
        &mut self,
        consumers: &mut Consumers,
        chain_id: u32,
        mut next: Sequence,
        now_ms: TimestampMs,
        closes: bool,
    ) -> Vec<LaterLease> {
        let mut ended = Vec::new();
        while let Some(slot) = self.table.get(next).filter(|slot| slot.state == SlotState::Leased) {
            let token = slot.state_value;
            next = slot.next;
            let lease = *self.leases.get(token).expect("a leased message has a lease");
            let run = LeaseRun::of(token, &lease);
            let is_removed = !closes && lease.is_auto_ack();
            if is_removed {
                self.remove_leased(consumers, &run);
            } else {
                self.take_leases(consumers, &run);
                let end = LeaseEnd { reason: ReturnReason::GroupReturned, now_ms };
                self.end_delivery(consumers, &lease, end, None);
                self.drop_chain_lease(chain_id);
            }
            ended.push(LaterLease { token, lease, is_removed });
        }
        ended
    }

    /// Makes a message ready, or delayed until `due_ms`, after its lease was removed.
    fn end_delivery(
        &mut self,
        consumers: &Consumers,
        lease: &Lease,
        end: LeaseEnd,
        due_ms: Option<TimestampMs>,
    ) -> &Slot {
        self.record_past_delivery(consumers, lease, end);
        self.table.expiries.resume(lease.sequence);
        self.table.allow_eviction_of(lease.sequence);
        if let Some(slot) = self.table.get(lease.sequence).filter(|slot| !slot.is_overtaken())
            && let Some(chain_id) = self.chain_of(slot.group)
        {
            self.list_urgent(chain_id, lease.sequence, &slot);
        }
        let change = |slot: &mut Slot| {
            slot.state = if due_ms.is_some() { SlotState::Delayed } else { SlotState::Ready };
            slot.state_value = due_ms.unwrap_or(0);
            // Every delivery is counted when it starts, so undo that if this one was not an attempt.
            slot.attempts -= u32::from(!end.reason.is_attempt() && slot.attempts > 0);
            slot.losses = slot.losses.ended(end.reason);
        };
        self.table.change(lease.sequence, change).expect("a lease always names a live message")
    }
}
