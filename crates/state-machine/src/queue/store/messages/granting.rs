//! Creates leases, for a *run* of messages at a time. A run is up to 64 messages of one chunk that share
//! their lookups.
//!
//! Only *fresh* messages form runs longer than one. They are ready, were never returned, and have no ordering
//! group, priority or fair-queue round. So leasing one of them does not change which message is offered next.

use std::sync::Arc;

use bytes::Bytes;

use super::Messages;
use super::fair_queue::Vacancy;
use super::leases::{Lease, pack_lease_ms};
use super::rank::Rank;
use super::slot::{Slot, SlotState};
use crate::command::HeaderChanges;
use crate::ids::{Sequence, TimestampMs, Token};
use crate::limits::LEASES_PER_QUEUE_MAX;
use crate::queue::collections::run::Run;
use crate::queue::store::consumers::{Consumer, Consumers};
use crate::reply::{Delivery, Payload};

/// A lease to be granted.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct NewLease {
    /// The number of the consumer that gets the lease.
    pub(in crate::queue) consumer: u64,
    pub(in crate::queue) lease_ms: u64,
    /// Whether the message is delivered at most once, unless the consumer returns it.
    pub(in crate::queue) is_auto_ack: bool,
    /// Whether the delivery counts against the credit of a stream.
    pub(in crate::queue) spends_credit: bool,
}

/// How many leases were created for a run.
pub(in crate::queue) struct Granted {
    pub(in crate::queue) count: u64,
    /// How many of them are redeliveries.
    pub(in crate::queue) redelivered: u64,
}

impl Messages {
    /// The number of fresh messages, which are those that can form longer runs.
    pub(in crate::queue) fn fresh_count(&self) -> u64 {
        self.table.fresh_count
    }

    /// The run that starts with the next message, `first`. It ends before any competing message, including
    /// `reserved`: the first message that is reserved for a consumer.
    pub(in crate::queue) fn run_from(&self, first: Sequence, reserved: Option<Rank>) -> Run {
        let fresh = self.table.fresh_run(first).filter(|fresh| !fresh.is_single());
        // While a failed message yields to others, any lease may end its wait, so messages are leased one at
        // a time.
        let fresh = fresh.filter(|_| self.first_yield().is_none());
        let Some(fresh) = fresh else { return Run::of(first) };
        let others = [reserved, self.ungrouped_ready.first(), self.group_heads.first(), self.first_urgent()];
        // A fresh message is ahead of one with a priority only on its `priority_burst` turn, and that is for
        // one message. One with a negative priority may have its turn after any lease.
        if others.iter().flatten().any(|rank| rank.priority() > 0) || self.lowest_priority() < 0 {
            return Run::of(first);
        }
        // Messages with a round rank after all fresh ones, so only those without one can end the run.
        let ends = others.into_iter().flatten().filter(|rank| rank.is_plain()).map(Rank::sequence);
        ends.fold(fresh, Run::below).take(LEASES_PER_QUEUE_MAX.saturating_sub(self.leases.len()))
    }

    /// Leases the messages of a run from [`Self::run_from`] in order, as long as `grant` returns a lease for
    /// the next payload size. If a consumer holds the message's group, the lease must be for that consumer.
    ///
    /// `deliver` is called with each holder and its delivery. The caller must add what only the queue knows:
    /// the group's state, and a payload that is stored in a topic. The expiry is the stored one.
    pub(in crate::queue) fn lease_run(
        &mut self,
        consumers: &mut Consumers,
        run: Run,
        now_ms: TimestampMs,
        mut grant: impl FnMut(&Consumers, u32) -> Option<NewLease>,
        mut deliver: Option<impl FnMut(&Consumer, Delivery)>,
    ) -> Granted {
        let Self { table, leases, groups, .. } = self;
        let first_token = leases.next_token;
        let mut granted = Vec::with_capacity(run.len() as usize);
        let mut redelivered = 0;
        // Move these out for the duration of `change_run`, which borrows the whole table.
        let notes = std::mem::take(&mut table.notes);
        let expiries = (!table.expiries.is_empty()).then(|| std::mem::take(&mut table.expiries));
        let leased = table.change_run(run, |sequence, slot, payload| {
            let Some(new) = grant(consumers, slot.payload_bytes) else { return false };
            assert!(slot.state == SlotState::Ready, "only a ready message is offered");
            let token = first_token + granted.len() as u64;
            slot.state = SlotState::Leased;
            slot.state_value = token;
            redelivered += u64::from(slot.was_delivered());
            slot.attempts = slot.attempts.saturating_add(1);
            let mut lease = new.lease_on(sequence, slot, now_ms);
            let holder = consumers.add_lease(token, &mut lease);
            granted.push(lease);
            if let Some(deliver) = &mut deliver {
                let payload = if slot.spilled {
                    Payload::Spilled(slot.payload_bytes)
                } else {
                    Payload::Resident(payload.cloned().unwrap_or_default())
                };
                let changes = notes.if_allocated().and_then(|notes| notes.header_changes(sequence).cloned());
                let mut delivery = lease.delivery(token, slot, groups.key(slot.group), payload, changes);
                delivery.expires_ms = expiries.as_ref().and_then(|all| all.of(sequence)).unwrap_or(0);
                deliver(holder, delivery);
            }
            if new.spends_credit {
                consumers.spend_credit(new.consumer, slot.payload_bytes);
            }
            if lease.is_suspect() {
                consumers.begin_trial(new.consumer, slot.losses, now_ms);
            }
            true
        });
        table.notes = notes;
        if let Some(expiries) = expiries {
            table.expiries = expiries;
        }
        leases.next_token += granted.len() as u64;
        leases.insert(first_token, &mut granted);
        table.expiries.pause_run(leased);
        // A message that was not fresh is alone in its run, and is listed in another index.
        if !table.clear_fresh_run(leased)
            && let [only] = granted.as_slice()
        {
            self.withdraw_offer(consumers, only.sequence, only.consumer);
        }
        Granted { count: granted.len() as u64, redelivered }
    }

    /// Removes a newly leased message that was not fresh from the index that offered it. The next messages of
    /// its group and of its tenant move up.
    fn withdraw_offer(&mut self, consumers: &mut Consumers, sequence: Sequence, holder: u64) {
        let slot = self.table.get(sequence).expect("a leased message is live");
        let priority = slot.priority();
        let share = self.table.rounds.share_of(sequence);
        match self.chain_of(slot.group) {
            Some(chain_id) => self.lease_in_group(consumers, chain_id, sequence, &slot, holder),
            None => {
                let round = share.map_or(0, |share| share.round);
                self.ungrouped_ready.remove(Rank::new(priority, round, sequence));
            }
        }
        self.table.rounds.record_delivery(share, priority);
        self.close_round_gap(consumers, share.map(|share| Vacancy::after_delivery(share, priority)));
    }
}

impl NewLease {
    #[inline]
    fn lease_on(self, sequence: Sequence, slot: &Slot, now_ms: TimestampMs) -> Lease {
        Lease {
            sequence,
            delivered_ms: now_ms,
            deadline_ms: now_ms.saturating_add(self.lease_ms),
            consumer: self.consumer,
            lease_ms: pack_lease_ms(self.lease_ms, self.is_auto_ack, slot.losses.suspicion() > 0),
            payload_bytes: slot.payload_bytes,
            ..Lease::default()
        }
    }
}

impl Lease {
    /// Builds the delivery for this lease. The caller fills in the expiry and the group's state.
    #[inline]
    pub(in crate::queue) fn delivery(
        &self,
        token: Token,
        slot: &Slot,
        group: Bytes,
        payload: Payload,
        header_changes: Option<Arc<HeaderChanges>>,
    ) -> Delivery {
        Delivery {
            token,
            sequence: self.sequence,
            attempt: slot.attempts,
            deadline_ms: self.deadline_ms,
            enqueued_ms: slot.enqueued_ms,
            expires_ms: 0,
            redelivery: slot.losses.reason(),
            group,
            group_state: None,
            header_changes,
            payload,
        }
    }
}
