//! The storage of a queue's outbox: messages on their way to another queue, such as dead letters.
//! `queue::outbox` has the rules.
//!
//! Such a message stays in this queue in the state `Leaving`, and does not block its ordering group, until
//! the leader has transferred it. It gets a strictly increasing number, by which the target recognises a
//! retried transfer.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Messages;
use super::leases::{Lease, LeaseEnd};
use super::slot::{Slot, SlotState};
use crate::digest;
use crate::ids::{QueueUid, Sequence, TimestampMs, Token};
use crate::queue::collections::lazy::{Lazy, shared_default};
use crate::queue::store::consumers::Consumers;
use crate::reply::{LeaveReason, ParkReason};
use crate::rows::OutboxRow;

/// Where a message goes, why, and since when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct PendingTransfer {
    pub(in crate::queue) target: QueueUid,
    pub(in crate::queue) reason: LeaveReason,
    pub(in crate::queue) left_ms: TimestampMs,
}

/// A message on its way to its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct OutboxEntry {
    pub(in crate::queue) sequence: Sequence,
    pub(in crate::queue) transfer: PendingTransfer,
    payload_bytes: u32,
}

impl OutboxEntry {
    fn hash(&self, number: u64) -> u64 {
        let PendingTransfer { target, reason, left_ms } = self.transfer;
        digest::words(50, &[number, self.sequence, target, reason as u64, left_ms])
    }
}

fn details_hash(number: u64, details: &[u8]) -> u64 {
    digest::words(92, &[number, digest::bytes(details)])
}

fn holder_hash(number: u64, name: &str) -> u64 {
    digest::words(192, &[number, digest::bytes(name.as_bytes())])
}

/// The messages that wait to be transferred, or whose transfer is not confirmed yet.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct Outbox {
    by_number: BTreeMap<u64, OutboxEntry>,
    /// (target, number) of each entry.
    by_target: BTreeSet<(QueueUid, u64)>,
    /// The details that consumers gave when they rejected messages, by number. Most entries have none.
    reject_details: BTreeMap<u64, Bytes>,
    /// The name of the last consumer that had each dead letter, by number.
    last_holders: BTreeMap<u64, String>,
    /// The number of the newest entry, even if that is gone. Numbers are never reused.
    last_number: u64,
    /// Total payload bytes.
    bytes: u64,
    /// Sum of the hashes of all entries, details and names.
    pub(super) hash_sum: u64,
}

shared_default!(Outbox);

impl Outbox {
    /// Creates an empty outbox whose numbers continue after `last_number`.
    pub(super) fn continuing_after(last_number: u64) -> Lazy<Self> {
        if last_number == 0 { Lazy::default() } else { Self { last_number, ..Self::default() }.into() }
    }

    pub(in crate::queue) fn len(&self) -> u64 {
        self.by_number.len() as u64
    }

    /// Total payload bytes.
    pub(in crate::queue) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The number of the newest entry, even if that is gone.
    pub(in crate::queue) fn last_number(&self) -> u64 {
        self.last_number
    }

    /// Entries for a target, in order.
    pub(in crate::queue) fn entries_for(
        &self,
        target: QueueUid,
    ) -> impl Iterator<Item = (u64, &OutboxEntry)> {
        let numbers = self.by_target.range((target, 0)..=(target, u64::MAX)).map(|(_, number)| *number);
        numbers.filter_map(|number| Some((number, self.by_number.get(&number)?)))
    }

    /// All targets, in ascending order.
    pub(in crate::queue) fn targets(&self) -> Vec<QueueUid> {
        let next = |after: &QueueUid| {
            let later = after.checked_add(1)?;
            self.by_target.range((later, 0)..).next().map(|(target, _)| *target)
        };
        std::iter::successors(self.by_target.first().map(|(target, _)| *target), next).collect()
    }

    /// The checkpoint row of an entry.
    pub(super) fn row(&self, number: u64) -> Option<OutboxRow> {
        let PendingTransfer { target, reason, left_ms } = self.by_number.get(&number)?.transfer;
        Some(OutboxRow {
            number,
            target,
            reason: reason.into(),
            left_ms,
            reject_details: self.reject_details(number),
            last_holder: self.last_holder(number),
        })
    }

    /// The reject details of an entry; empty if it has none.
    pub(in crate::queue) fn reject_details(&self, number: u64) -> Bytes {
        self.reject_details.get(&number).cloned().unwrap_or_default()
    }

    /// Stores a copy of the details, because a slice would keep its whole log entry or row in memory.
    fn insert_details(&mut self, number: u64, details: &[u8]) {
        if !details.is_empty() {
            self.hash_sum = self.hash_sum.wrapping_add(details_hash(number, details));
            self.reject_details.insert(number, Bytes::copy_from_slice(details));
        }
    }

    /// The name of the last consumer that had an entry's message; empty if unknown.
    pub(in crate::queue) fn last_holder(&self, number: u64) -> String {
        self.last_holders.get(&number).cloned().unwrap_or_default()
    }

    fn insert_last_holder(&mut self, number: u64, name: &str) {
        if !name.is_empty() {
            self.hash_sum = self.hash_sum.wrapping_add(holder_hash(number, name));
            self.last_holders.insert(number, name.to_owned());
        }
    }

    /// Adds an entry. Returns `false` if the number was already taken.
    fn insert(&mut self, number: u64, entry: OutboxEntry) -> bool {
        self.by_target.insert((entry.transfer.target, number));
        self.hash_sum = self.hash_sum.wrapping_add(entry.hash(number));
        self.bytes += u64::from(entry.payload_bytes);
        self.by_number.insert(number, entry).is_none()
    }

    pub(super) fn remove(&mut self, number: u64) {
        if let Some(details) = self.reject_details.remove(&number) {
            self.hash_sum = self.hash_sum.wrapping_sub(details_hash(number, &details));
        }
        if let Some(name) = self.last_holders.remove(&number) {
            self.hash_sum = self.hash_sum.wrapping_sub(holder_hash(number, &name));
        }
        if let Some(entry) = self.by_number.remove(&number) {
            self.by_target.remove(&(entry.transfer.target, number));
            self.hash_sum = self.hash_sum.wrapping_sub(entry.hash(number));
            self.bytes -= u64::from(entry.payload_bytes);
        }
    }

    /// Frees one entry during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        self.reject_details.pop_first();
        self.last_holders.pop_first();
        self.by_number.pop_first().is_some() | self.by_target.pop_first().is_some()
    }
}

impl Messages {
    /// Moves a message that is not leased to the outbox. Returns `false` if there is no such message, or if
    /// it is leased or already there.
    pub(in crate::queue) fn move_to_outbox(
        &mut self,
        consumers: &mut Consumers,
        sequence: Sequence,
        transfer: PendingTransfer,
        level: u32,
    ) -> bool {
        let Some(slot) = self.table.get(sequence) else { return false };
        if matches!(slot.state, SlotState::Leased | SlotState::Leaving) {
            return false;
        }
        let due_ms = slot.due_ms();
        let group = slot.group;
        let payload_bytes = slot.payload_bytes;
        let is_overtaken = slot.is_overtaken();
        let links = (slot.prev, slot.next);
        let rank = self.table.rounds.rank(sequence, &slot);
        if let Some(due_ms) = due_ms {
            self.delayed.remove(&(due_ms, sequence));
        }
        if self.schedule_mark(sequence).enters_later() {
            self.table.notes.forget(sequence);
        }
        self.end_yield(sequence);
        self.parked.remove(sequence, payload_bytes);
        match self.chain_of(group) {
            None if self.table.clear_fresh(sequence) => {}
            None => _ = self.ungrouped_ready.remove(rank),
            Some(chain_id) if is_overtaken => self.withhold_overtaken(consumers, chain_id, sequence),
            Some(chain_id) => {
                self.unlink_from_chain(consumers, chain_id, links, sequence);
                self.overtaken.insert(chain_id, sequence, false);
            }
        }
        self.add_to_outbox(consumers, sequence, transfer, level);
        true
    }

    /// Ends a lease and moves its message to the outbox. Its group is not blocked.
    pub(in crate::queue) fn move_leased_to_outbox(
        &mut self,
        consumers: &mut Consumers,
        token: Token,
        end: LeaseEnd,
        transfer: PendingTransfer,
        level: u32,
    ) -> Option<Lease> {
        let lease = self.unlink_leased(consumers, token, end)?;
        self.add_to_outbox(consumers, lease.sequence, transfer, level);
        Some(lease)
    }

    /// Adds a message to the outbox. The caller must have withdrawn its offer, and unlinked it from its
    /// group's chain.
    fn add_to_outbox(
        &mut self,
        consumers: &mut Consumers,
        sequence: Sequence,
        transfer: PendingTransfer,
        level: u32,
    ) {
        let is_grouped = self.chain_of_message(sequence).is_some();
        self.outbox.last_number += 1;
        let number = self.outbox.last_number;
        let change = |slot: &mut Slot| {
            slot.state = SlotState::Leaving;
            slot.state_value = number;
            slot.mark_overtaken(is_grouped);
        };
        let slot = self.table.change(sequence, change).expect("a message that leaves is live");
        let payload_bytes = slot.payload_bytes;
        self.outbox.insert(number, OutboxEntry { sequence, transfer, payload_bytes });
        self.table.expiries.forget(sequence, true);
        let vacancy = self.vacancy_of(sequence, level);
        self.table.rounds.suspend(sequence);
        self.close_round_gap(consumers, vacancy);
    }

    /// Attaches reject details to a message that the same command has rejected. Does nothing if the message
    /// was dropped instead of dead-lettered.
    pub(in crate::queue) fn set_reject_details(&mut self, sequence: Sequence, details: &[u8]) {
        if let Some(slot) = self.table.get(sequence).filter(|slot| slot.state == SlotState::Leaving) {
            self.outbox.insert_details(slot.state_value, details);
        }
    }

    /// Records the consumer whose lease has just ended with the newest entry of the outbox.
    pub(in crate::queue) fn set_last_holder(&mut self, name: &str) {
        let number = self.outbox.last_number;
        self.outbox.insert_last_holder(number, name);
    }

    /// Takes a message out of the outbox and parks it, because its target cannot accept it.
    pub(in crate::queue) fn park_undeliverable(&mut self, number: u64, why: ParkReason) {
        let Some(sequence) = self.outbox.by_number.get(&number).map(|entry| entry.sequence) else { return };
        self.outbox.remove(number);
        self.table.allow_eviction_of(sequence);
        self.park(sequence, why);
    }

    /// Loads an outbox entry from a checkpoint.
    ///
    /// # Errors
    /// If the row contradicts the queue.
    pub(super) fn load_outbox_entry(&mut self, sequence: Sequence, row: &OutboxRow) -> Result<(), String> {
        let reason =
            LeaveReason::try_from(row.reason).map_err(|_| "a message leaves for an unknown reason")?;
        let transfer = PendingTransfer { target: row.target, reason, left_ms: row.left_ms };
        let entry = OutboxEntry { sequence, transfer, payload_bytes: self.bytes_of(sequence) };
        let is_new = row.number <= self.outbox.last_number && self.outbox.insert(row.number, entry);
        self.outbox.insert_details(row.number, &row.reject_details);
        self.outbox.insert_last_holder(row.number, &row.last_holder);
        if is_new { Ok(()) } else { Err("a message leaves under a number that is not its own".into()) }
    }

    /// Rebuilds the outbox from the slots and compares it: see [`crate::invariants::check`].
    pub(super) fn check_outbox(&self) -> Result<(), String> {
        let mut expected = Outbox::continuing_after(self.outbox.last_number);
        for (sequence, slot) in self.table.slots.iter().filter(|(_, slot)| slot.state == SlotState::Leaving) {
            let number = slot.state_value;
            let entry = self.outbox.by_number.get(&number).filter(|entry| entry.sequence == sequence);
            let Some(entry) = entry.filter(|_| number <= self.outbox.last_number) else {
                return Err(format!("message {sequence} leaves under a number that is not its own"));
            };
            expected.insert(number, *entry);
            expected.insert_details(number, &self.outbox.reject_details(number));
            expected.insert_last_holder(number, &self.outbox.last_holder(number));
            if self.chain_of(slot.group).is_some() && !slot.is_overtaken() {
                return Err(format!("message {sequence} leaves and is still in its chain"));
            }
        }
        if *expected == *self.outbox { Ok(()) } else { Err("the outbox is wrong".into()) }
    }
}
