//! Appends new messages, and maintains which ready messages are *offered*: to any consumer, or only to the
//! one that holds their ordering group.
//!
//! A message that any consumer may get is in one of three indexes. It is *fresh* (a bit in the table) if it
//! has no group, priority or round, and was never delayed or returned. Other ungrouped ones are in
//! `ungrouped_ready`, and the next message of each free group is in `group_heads`. The lowest *rank* of the
//! three is delivered next.

use bytes::Bytes;

use super::Messages;
use super::delayed::DueTime;
use super::fair_queue::FairShare;
use super::groups::NO_GROUP;
use super::rank::Rank;
use super::slot::{Slot, SlotFlags, SlotState, base_hash, body_bytes};
use crate::ids::{Sequence, TimestampMs};
use crate::queue::store::consumers::Consumers;

/// With `batch_by_group`, each failed attempt sets a group back by this many sequences. Replicas must agree
/// on it.
const PASSING_MESSAGES_PER_ATTEMPT: u64 = 1_024;
/// With `batch_by_group`, the next group is chosen among this many. Replicas must agree on it.
const GROUPS_COMPARED_MAX: usize = 64;

/// The attributes of a message that was sent, or that a subscription pulls from its topic. All messages of a
/// run share them.
#[derive(Debug)]
pub(in crate::queue) struct IncomingMessage<'a> {
    /// The ordering key; empty = none.
    pub(in crate::queue) group: &'a [u8],
    pub(in crate::queue) enqueued_ms: TimestampMs,
    /// The time until which the message is delayed; `None` if it is ready at once.
    pub(in crate::queue) until: Option<DueTime>,
    pub(in crate::queue) expires_ms: Option<TimestampMs>,
    pub(in crate::queue) priority: i32,
    /// Whether the message deletes its key. Only in a compacted topic.
    pub(in crate::queue) is_tombstone: bool,
    /// Whether later messages of its group may overtake the message while it is delayed.
    pub(in crate::queue) may_be_overtaken: bool,
    /// The tenant, in a fair queue: see [`Queue::tenant_of`](crate::queue::Queue::tenant_of).
    pub(in crate::queue) tenant: Option<u64>,
}

/// The payload of a message, or a description of it if it is stored elsewhere.
#[derive(Debug)]
pub(in crate::queue) enum MessageContent {
    Payload(Bytes),
    /// The payload is stored in the subscription's topic.
    InTopic {
        /// The hash that the message has in the topic.
        base_hash: u64,
        payload_bytes: u32,
    },
}

impl Messages {
    /// Appends a message for each of `contents`, with consecutive sequences from `first`, which must be
    /// higher than all earlier ones. A message with a group must be appended alone.
    pub(in crate::queue) fn append(
        &mut self,
        consumers: &mut Consumers,
        first: Sequence,
        new: &IncomingMessage<'_>,
        contents: impl ExactSizeIterator<Item = MessageContent>,
    ) {
        let sequences = first..first + contents.len() as u64;
        self.next_sequence = sequences.end;
        let group = self.groups.acquire(new.group);
        let chain_id = self.chain_of(group);
        let key_hash = self.groups.key_hash(group);
        let is_overtaken =
            new.may_be_overtaken && new.until.is_some() && (chain_id.is_some() || !self.offers());
        let flags = SlotFlags::new(new.priority, new.is_tombstone, is_overtaken);
        let is_plain = flags.priority() == 0 && new.tenant.is_none();
        let is_fresh = self.offers() && chain_id.is_none() && new.until.is_none() && is_plain;
        let mut common = Slot { enqueued_ms: new.enqueued_ms, group, flags, ..Slot::default() };
        common.delay(new.until);
        for (sequence, content) in (first..).zip(contents) {
            let (base_hash, payload_bytes, payload) = match content {
                MessageContent::Payload(payload) => {
                    let hash = base_hash(sequence, new.enqueued_ms, &payload, key_hash);
                    (hash, payload.len() as u32, Some(payload))
                }
                MessageContent::InTopic { base_hash, payload_bytes } => (base_hash, payload_bytes, None),
            };
            let body_bytes = payload.as_deref().map_or(0, body_bytes);
            let slot = Slot { base_hash, payload_bytes, body_bytes, spilled: payload.is_none(), ..common };
            self.table.append(sequence, slot, payload, is_fresh);
        }
        if !is_fresh {
            sequences.clone().for_each(|sequence| self.register(consumers, sequence, new, chain_id, flags));
        }
        if let Some(expires_ms) = new.expires_ms {
            let is_running = new.until.is_none_or(|until| until.state().ttl_runs()) && self.offers();
            sequences.for_each(|sequence| self.table.expiries.set(sequence, expires_ms, is_running));
        }
    }

    /// Adds a new message that is not fresh to the indexes for its tenant, delay and group.
    fn register(
        &mut self,
        consumers: &mut Consumers,
        sequence: Sequence,
        new: &IncomingMessage<'_>,
        chain_id: Option<u32>,
        flags: SlotFlags,
    ) {
        match new.tenant {
            Some(tenant) if new.until.is_some() => {
                self.table.rounds.put(sequence, FairShare { tenant, round: 0 });
            }
            Some(tenant) => self.table.rounds.assign_round(sequence, tenant, flags.priority()),
            None => {}
        }
        if !self.offers() {
            return;
        }
        if let Some(until) = new.until {
            self.delayed.insert(until, sequence);
        }
        match chain_id {
            Some(chain_id) if flags.is_overtaken() => self.overtaken.insert(chain_id, sequence, false),
            Some(chain_id) => self.append_to_chain(consumers, chain_id, sequence),
            None if new.until.is_some() => {}
            None => self.offer_ungrouped(sequence),
        }
    }

    /// Offers an ungrouped message at its rank.
    pub(super) fn offer_ungrouped(&mut self, sequence: Sequence) {
        if let Some(rank) = self.table.rank_of(sequence) {
            self.ungrouped_ready.insert(rank);
        }
    }

    /// Makes a delayed or parked message ready, and offers it.
    pub(super) fn offer_again(&mut self, consumers: &mut Consumers, sequence: Sequence) {
        self.end_yield(sequence);
        self.table.allow_eviction_of(sequence);
        let slot = self.table.change(sequence, |slot| {
            slot.state = SlotState::Ready;
            slot.state_value = 0;
        });
        let slot = slot.expect("a message that waits is live");
        let group = slot.group;
        let is_overtaken = slot.is_overtaken();
        match self.chain_of(group) {
            None => self.offer_ungrouped(sequence),
            Some(chain_id) if is_overtaken => self.offer_overtaken(consumers, chain_id, sequence),
            Some(chain_id) => self.refresh_offer(consumers, chain_id),
        }
    }

    /// Offers a delayed message that is due. If `is_fair`, it gets a round.
    pub(in crate::queue) fn end_delay(
        &mut self,
        consumers: &mut Consumers,
        due_ms: TimestampMs,
        sequence: Sequence,
        is_fair: bool,
    ) {
        self.delayed.remove(&(due_ms, sequence));
        self.restore_round(sequence, is_fair);
        self.offer_again(consumers, sequence);
    }

    /// Delays a returned message until `due_ms`, or offers it now if that is `None`. It must be ready or
    /// delayed.
    pub(in crate::queue) fn reschedule(
        &mut self,
        consumers: &mut Consumers,
        sequence: Sequence,
        due_ms: Option<TimestampMs>,
    ) {
        let Some(slot) = self.table.get(sequence) else { return };
        if let Some(before_ms) = slot.due_ms() {
            self.delayed.remove(&(before_ms, sequence));
        }
        self.end_yield(sequence);
        // After a load, even a returned message may be marked as fresh.
        self.table.clear_fresh(sequence);
        let Some(due_ms) = due_ms else { return self.offer_again(consumers, sequence) };
        self.delayed.insert(DueTime::Machine(due_ms), sequence);
        self.table.change(sequence, |slot| {
            slot.state = SlotState::Delayed;
            slot.state_value = due_ms;
        });
        match self.chain_of(slot.group) {
            None => _ = self.ungrouped_ready.remove(self.table.rounds.rank(sequence, &slot)),
            Some(chain_id) if slot.is_overtaken() => self.withhold_overtaken(consumers, chain_id, sequence),
            Some(chain_id) => self.refresh_offer(consumers, chain_id),
        }
    }

    /// Starts the time to live of a message that waited for a wall-clock time. `begun` maps the stored time
    /// to the expiry.
    pub(in crate::queue) fn start_expiry(
        &mut self,
        sequence: Sequence,
        begun: impl FnOnce(TimestampMs) -> TimestampMs,
    ) {
        self.table.expiries.start(sequence, begun);
    }

    /// The first message that any consumer may get.
    pub(in crate::queue) fn first_unreserved(&mut self) -> Option<Rank> {
        let fresh = self.table.first_fresh().map(Rank::plain);
        if self.ungrouped_ready.is_empty() && self.group_heads.is_empty() {
            return fresh;
        }
        [fresh, self.ungrouped_ready.first(), self.group_heads.first()].into_iter().flatten().min()
    }

    /// The first message with this priority that any consumer may get.
    pub(in crate::queue) fn first_unreserved_of(&self, priority: i32) -> Option<Rank> {
        let fresh = if priority == 0 { self.table.peek_first_fresh().map(Rank::plain) } else { None };
        let others = [self.ungrouped_ready.first_of(priority), self.group_heads.first_of(priority)];
        others.into_iter().chain([fresh]).flatten().min()
    }

    /// Like [`Self::first_unreserved`], but does not cache the search position, and so needs no `&mut`.
    pub(in crate::queue) fn peek_first_unreserved(&self) -> Option<Rank> {
        self.first_unreserved_of(self.highest_priority())
    }

    /// The next message with `batch_by_group`: normally `first`, but a group whose next message has failed
    /// lets later groups pass. So a failing group cannot keep a single receiver from the others, and still
    /// gets its turn.
    pub(in crate::queue) fn first_by_attempts(&self, first: Rank) -> Option<Sequence> {
        let attempts = |sequence| self.table.get(sequence).map_or(0, |slot| u64::from(slot.attempts));
        if attempts(first.sequence()) == 0 || !first.is_plain() || self.group_heads.first() != Some(first) {
            return Some(first.sequence());
        }
        let heads = self.group_heads.plain().take(GROUPS_COMPARED_MAX);
        heads.min_by_key(|head| head + attempts(*head) * PASSING_MESSAGES_PER_ATTEMPT)
    }

    /// A bit for each live message of a chunk.
    pub(in crate::queue) fn live_mask(&self, chunk: u64) -> u64 {
        self.table.slots.chunk(chunk).map_or(0, |chunk| chunk.live())
    }

    /// A bit for each message of a chunk that is offered to any consumer with that priority.
    pub(in crate::queue) fn unreserved_mask(&self, priority: i32, chunk: u64) -> u64 {
        let fresh =
            self.table.slots.chunk(chunk).filter(|_| priority == 0).map_or(0, |chunk| chunk.meta.fresh);
        fresh | self.ungrouped_ready.mask_of(priority, chunk) | self.group_heads.mask_of(priority, chunk)
    }

    /// The highest priority that is offered to any consumer; 0 if none is.
    pub(in crate::queue) fn highest_priority(&self) -> i32 {
        let first = self.ungrouped_ready.first().into_iter().chain(self.group_heads.first()).min();
        let priority = first.map_or(0, Rank::priority);
        if self.table.has_fresh() { priority.max(0) } else { priority }
    }

    /// The lowest priority that is offered to any consumer, but at most 0.
    #[inline]
    pub(in crate::queue) fn lowest_priority(&self) -> i32 {
        self.ungrouped_ready.lowest_priority().min(self.group_heads.lowest_priority())
    }

    /// The next message that is in no ordering group.
    pub(in crate::queue) fn first_ungrouped_ready(&mut self) -> Option<Rank> {
        self.table.first_fresh().map(Rank::plain).into_iter().chain(self.ungrouped_ready.first()).min()
    }

    pub(in crate::queue) fn has_ungrouped_ready(&self) -> bool {
        self.table.has_fresh() || !self.ungrouped_ready.is_empty()
    }

    /// Whether a message is offered to any consumer.
    pub(in crate::queue) fn has_unreserved(&self) -> bool {
        self.table.has_fresh() || !self.ungrouped_ready.is_empty() || !self.group_heads.is_empty()
    }

    /// Removes a message that is not leased. The next message of its group moves up.
    pub(in crate::queue) fn remove(&mut self, consumers: &mut Consumers, sequence: Sequence) -> Option<Slot> {
        let rank = self.table.rank_of(sequence)?;
        let slot = self.table.remove(sequence)?;
        if let Some(due_ms) = slot.due_ms() {
            self.delayed.remove(&(due_ms, sequence));
        }
        match slot.state {
            SlotState::Parked => _ = self.parked.remove(sequence, slot.payload_bytes),
            SlotState::Leaving => self.outbox.remove(slot.state_value),
            SlotState::Ready | SlotState::Delayed | SlotState::DelayedByWallClock | SlotState::Leased => {}
        }
        match self.chain_of(slot.group) {
            Some(chain_id) => self.unlink_removed(consumers, chain_id, &slot, sequence),
            None => _ = self.ungrouped_ready.remove(rank),
        }
        self.groups.release(slot.group);
        Some(slot)
    }

    /// Removes a message from a topic. Returns its group, or [`NO_GROUP`].
    pub(in crate::queue) fn discard(&mut self, sequence: Sequence) -> u32 {
        let group = self.table.remove(sequence).map_or(NO_GROUP, |slot| slot.group);
        self.groups.release(group);
        if let Some(spans) = self.spans.allocated() {
            spans.remove(sequence);
        }
        group
    }
}
