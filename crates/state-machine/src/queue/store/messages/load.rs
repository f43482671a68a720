//! Loads a queue's messages and leases from the rows of a checkpoint.
//!
//! The rows come in this order: *pages* with the messages as they were sent, *state rows* with what has
//! happened to each page's messages since, and leases. Chains and indexes are not stored, so `finish`
//! rebuilds them. Every number in a row is validated before it is used.

mod page_index;

use std::collections::BTreeSet;

use bytes::Bytes;
use phalanx_canary::Canary;
use phalanx_levels::Traits;

use super::delayed::DueTime;
use super::fair_queue::FairShare;
use super::groups::NO_GROUP;
use super::leases::{Lease, Leases};
use super::load_chains::ChainProgress;
use super::outbox::Outbox;
use super::slot::{Slot, SlotFlags, SlotState, base_hash, body_bytes};
use super::{MessageOrder, Messages, rows};
use crate::command::priority;
use crate::ids::{Sequence, Token};
use crate::invariants::ensure;
use crate::limits::{
    COUNTER_END, FIRST_TOKEN_MAX, GROUP_KEY_BYTES_MAX, MESSAGE_RECORDS_MAX, PAST_DELIVERIES_MAX, SEQUENCE_END,
};
use crate::machine::LoadError;
use crate::queue::collections::seq_map::{CHUNK, bit_of, bits, chunk_of};
use crate::queue::delivery::suspects::LossRecord;
use crate::queue::persist::rows::decode;
use crate::queue::store::consumers::Consumers;
use crate::reply::ReturnReason;
use crate::rows::{LeaseRow, MessageStateRow, PageRow, PageStateRow, QueueRow, RoundRow};

/// An upper bound on tokens: the first is at most [`FIRST_TOKEN_MAX`], and fewer than [`COUNTER_END`] follow.
const TOKEN_END: u64 = FIRST_TOKEN_MAX + COUNTER_END;

/// Messages that are being loaded.
pub(in crate::queue) struct MessagesLoader {
    messages: Messages,
    /// Whether fair-queue rounds are valid here. Topics and subscriptions have none.
    may_have_rounds: bool,
    last_sequence: Sequence,
    /// Messages of a subscription that its topic does not have. The state rows that follow must mark them as
    /// settled.
    missing_in_topic: BTreeSet<Sequence>,
    has_garbage: bool,
    /// The chunk of the last page or state row that was loaded.
    open_chunk: u64,
    chains: ChainProgress,
}

impl MessagesLoader {
    /// Starts with the counters in the queue's row.
    pub(in crate::queue) fn new(
        row: &QueueRow,
        order: MessageOrder,
        may_have_rounds: bool,
    ) -> Result<Self, LoadError> {
        ensure(row.next_sequence <= SEQUENCE_END, "a sequence beyond all bounds")?;
        ensure(
            row.start_sequence >= 1 && row.start_sequence <= row.next_sequence,
            "a queue begins behind its end",
        )?;
        ensure((1..TOKEN_END).contains(&row.next_token), "a token beyond all bounds")?;
        ensure(row.last_outbox_number < COUNTER_END, "a counter beyond all bounds")?;
        let fits = |row: &RoundRow| priority::is_valid(row.priority) && (1..COUNTER_END).contains(&row.round);
        let rises = row.rounds.windows(2).all(|pair| pair[0].priority < pair[1].priority);
        ensure(rises && row.rounds.iter().all(fits), "rounds beyond all bounds")?;
        let mut messages = Messages {
            order,
            next_sequence: row.next_sequence,
            start_sequence: row.start_sequence,
            leases: Leases::starting_at(row.next_token),
            outbox: Outbox::continuing_after(row.last_outbox_number),
            ..Messages::default()
        };
        row.rounds.iter().for_each(|row| messages.table.rounds.put_reached(*row));
        let missing_in_topic = BTreeSet::new();
        Ok(Self {
            messages,
            may_have_rounds,
            last_sequence: 0,
            missing_in_topic,
            has_garbage: false,
            open_chunk: 0,
            chains: ChainProgress::default(),
        })
    }

    pub(in crate::queue) fn next_sequence(&self) -> Sequence {
        self.messages.next_sequence
    }

    /// Token of the next delivery.
    pub(in crate::queue) fn next_token(&self) -> Token {
        self.messages.leases.next_token
    }

    /// Decodes a page; `None` if its messages were purged.
    fn read_page(&mut self, first: Sequence, value: &Bytes) -> Result<Option<PageRow>, LoadError> {
        if self.is_garbage(first) {
            return Ok(None);
        }
        self.open_chunk_of(first);
        let page: PageRow = decode(value, "page row")?;
        ensure(page.first == first, "a page under another one's key")?;
        ensure(page.messages.first().is_some_and(|message| message.offset == 0), "a page without its first")?;
        Ok(Some(page))
    }

    /// Moves on to the chunk of `first`, and packs the previous one, so that a backlog is never unpacked as a
    /// whole.
    fn open_chunk_of(&mut self, first: Sequence) {
        let before = std::mem::replace(&mut self.open_chunk, chunk_of(first));
        if before != self.open_chunk {
            self.messages.pack_chunk(before);
        }
    }

    fn is_garbage(&mut self, first: Sequence) -> bool {
        let is_garbage = first < self.messages.start_sequence;
        self.has_garbage |= is_garbage;
        is_garbage
    }

    /// Computes and validates the sequence of the next message of a page.
    fn sequence_of(&mut self, first: Sequence, offset: u32) -> Result<Sequence, LoadError> {
        let at = first % CHUNK + u64::from(offset);
        ensure(at < CHUNK, "a page beyond its chunk")?;
        let sequence = first - first % CHUNK + at;
        ensure(sequence > self.last_sequence, "messages of pages are out of order")?;
        ensure(sequence < self.messages.next_sequence, "a message with a sequence that was never given")?;
        self.last_sequence = sequence;
        Ok(sequence)
    }

    /// Appends a message of the page that begins with `first`.
    fn append(&mut self, first: Sequence, sequence: Sequence, slot: Slot, payload: Option<Bytes>) {
        let table = &mut self.messages.table;
        table.append(sequence, slot, payload, false);
        if let Some(chunk) = table.slots.chunk_mut(chunk_of(sequence)) {
            chunk.meta.written |= bit_of(sequence);
            chunk.meta.durable |= bit_of(sequence);
            chunk.meta.page_starts |= bit_of(first);
        }
    }

    /// Loads a page. Payloads are kept in memory while the budget `resident_left` lasts. The others stay in
    /// the checkpoint.
    pub(in crate::queue) fn load_page(
        &mut self,
        first: Sequence,
        value: &Bytes,
        resident_left: &mut u64,
    ) -> Result<(), LoadError> {
        let Some(page) = self.read_page(first, value)? else { return Ok(()) };
        for message in page.messages {
            let sequence = self.sequence_of(first, message.offset)?;
            let payload_bytes =
                u32::try_from(message.payload.len()).map_err(|_| "a payload that is too long")?;
            ensure(message.group.len() <= GROUP_KEY_BYTES_MAX, "a group key that is too long")?;
            ensure(priority::is_valid(message.priority), "a priority beyond the highest")?;
            if let Some(span) = message.span {
                ensure(span.extra < MESSAGE_RECORDS_MAX, "a message with too many records")?;
                self.messages.spans.push(sequence, *span);
            }
            let group = self.messages.groups.acquire(&message.group);
            let group_hash = self.messages.groups.key_hash(group);
            let slot = Slot {
                base_hash: base_hash(sequence, message.enqueued_ms, &message.payload, group_hash),
                enqueued_ms: message.enqueued_ms,
                payload_bytes,
                body_bytes: body_bytes(&message.payload),
                group,
                flags: SlotFlags::new(message.priority.cast_signed(), message.is_tombstone, false),
                ..Slot::default()
            };
            if let Some(lost) = message.lost {
                ensure(lost.body_bytes <= lost.bytes, "a body that is longer than its payload")?;
                let slot = Slot {
                    base_hash: lost.hash,
                    payload_bytes: lost.bytes,
                    body_bytes: lost.body_bytes,
                    spilled: true,
                    ..slot
                };
                self.append(first, sequence, slot, None);
                continue;
            }
            let is_resident = u64::from(payload_bytes) <= *resident_left;
            // Copy the payload, because a slice would keep the whole row in memory.
            let payload =
                if is_resident { Bytes::copy_from_slice(&message.payload) } else { message.payload };
            self.append(first, sequence, slot, Some(payload));
            if is_resident {
                *resident_left -= u64::from(payload_bytes);
            } else {
                self.messages.table.spill_one(sequence);
            }
        }
        Ok(())
    }

    /// Loads a page of a subscription, which has only sequences: everything else is in the topic. A message
    /// that was settled after the page was written may be gone from the topic. The page's state row then
    /// marks it as settled.
    pub(in crate::queue) fn load_references(
        &mut self,
        first: Sequence,
        value: &Bytes,
        topic: Option<&Messages>,
        traits: Traits,
    ) -> Result<(), LoadError> {
        let Some(page) = self.read_page(first, value)? else { return Ok(()) };
        let topic = topic.ok_or("a subscription without its topic")?;
        for message in page.messages {
            let sequence = self.sequence_of(first, message.offset)?;
            ensure(message.payload.is_empty() && message.group.is_empty(), "a reference with contents")?;
            let stored = topic.get(sequence);
            let slot = Slot {
                base_hash: stored.map_or(0, |slot| slot.base_hash),
                enqueued_ms: stored.map_or(0, |slot| slot.enqueued_ms),
                payload_bytes: stored.map_or(0, |slot| slot.payload_bytes),
                group: stored
                    .map_or(NO_GROUP, |slot| self.messages.groups.acquire(&topic.groups.key(slot.group))),
                flags: SlotFlags::new(
                    stored.map_or(0, |slot| priority::in_queue(slot.priority(), traits)),
                    false,
                    false,
                ),
                spilled: true,
                ..Slot::default()
            };
            self.append(first, sequence, slot, None);
            self.missing_in_topic.extend(stored.is_none().then_some(sequence));
        }
        Ok(())
    }

    /// Loads the state row of a page: removes its settled messages, and sets the states of the others.
    pub(in crate::queue) fn load_page_state(
        &mut self,
        first: Sequence,
        value: &Bytes,
    ) -> Result<(), LoadError> {
        if self.is_garbage(first) {
            return Ok(());
        }
        self.open_chunk_of(first);
        let row: PageStateRow = decode(value, "state row")?;
        let chunk = self.messages.table.slots.chunk_mut(chunk_of(first));
        let Some(chunk) = chunk.filter(|chunk| chunk.meta.page_starts & bit_of(first) != 0) else {
            return Err("a state row without its page".into());
        };
        chunk.meta.state_rows |= bit_of(first);
        let start = first % CHUNK;
        let mask = rows::page_mask(chunk.meta.page_starts, start) & chunk.meta.written;
        let settled = row.settled << start;
        ensure(
            settled >> start == row.settled && settled & !mask == 0,
            "a settled message is not in the page",
        )?;
        ensure(mask & !settled != 0, "a page with no live message")?;
        for position in bits(settled) {
            let slot = self.messages.table.remove(first - start + position);
            if let Some(spans) = self.messages.spans.allocated() {
                spans.remove(first - start + position);
            }
            self.messages.groups.release(slot.ok_or("a message is settled twice")?.group);
        }
        ensure(row.messages.is_sorted_by(|a, b| a.offset < b.offset), "states are out of order")?;
        for message in &row.messages {
            let at = start + u64::from(message.offset);
            ensure(at < CHUNK && mask & (1 << at) != 0, "a state for a message that is not in the page")?;
            self.load_state(first - start + at, message)?;
        }
        Ok(())
    }

    fn load_state(&mut self, sequence: Sequence, message: &MessageStateRow) -> Result<(), LoadError> {
        let messages = &mut self.messages;
        let reason = ReturnReason::try_from(i32::try_from(message.reason).unwrap_or(-1));
        let reason = reason.map_err(|_| "a message with an unknown reason")?;
        let losses = LossRecord::new(reason, message.unproven_attempts, message.suspicion, message.redriven)
            .filter(|_| message.unproven_attempts <= message.attempts)
            .ok_or("a message lost more often than it can have been")?;
        let until = message.due_ms.map(if message.by_wall_clock { DueTime::Wall } else { DueTime::Machine });
        let change = |slot: &mut Slot| {
            slot.attempts = message.attempts;
            slot.losses = losses;
            slot.flags = slot.flags.with_seen(message.seen);
            slot.delay(until);
            if message.parked {
                slot.state = SlotState::Parked;
                slot.state_value = message.park_reason() as u64;
            }
            if let Some(leaving) = &message.outbox_entry {
                slot.state = SlotState::Leaving;
                slot.state_value = leaving.number;
            }
            if message.overtaken {
                slot.flags = slot.flags.with_overtaken();
            }
        };
        let slot = messages.table.change(sequence, change).ok_or("a state for a settled message")?;
        let state = slot.state;
        let group = slot.group;
        let payload_bytes = slot.payload_bytes;
        let is_grouped = messages.chain_of(group).is_some();
        let waits_here = messages.offers();
        ensure(!message.overtaken || is_grouped || !waits_here, "an overtaken message without a group")?;
        ensure(!message.parked || (waits_here && message.due_ms.is_none()), "a parked message that waits")?;
        if message.parked {
            messages.parked.insert(sequence, payload_bytes, message.park_reason());
        }
        if let Some(row) = &message.outbox_entry {
            let is_in_no_chain = message.overtaken || !is_grouped;
            let alone = !message.parked && message.due_ms.is_none() && message.expires_ms == 0;
            ensure(waits_here && is_in_no_chain && alone, "a message that leaves and waits")?;
            messages.load_outbox_entry(sequence, row)?;
        }
        if let Some(until) = until.filter(|_| waits_here) {
            messages.delayed.insert(until, sequence);
        }
        if message.expires_ms != 0 {
            let is_running = waits_here && state.ttl_runs();
            messages.table.expiries.set(sequence, message.expires_ms, is_running);
        }
        messages.load_note(sequence, message)?;
        let fits = message.yielded.is_none_or(|place| messages.begin_yield(sequence, place));
        ensure(fits, "a message lets others pass, and is not delayed")?;
        self.load_share_and_history(sequence, message)
    }

    fn load_share_and_history(
        &mut self,
        sequence: Sequence,
        message: &MessageStateRow,
    ) -> Result<(), LoadError> {
        let table = &mut self.messages.table;
        if message.tenant != 0 {
            let share = FairShare { tenant: message.tenant, round: message.round };
            ensure(self.may_have_rounds && share.round < COUNTER_END, "a round beyond all bounds")?;
            ensure(table.rounds.is_free(share), "two messages of one tenant in one round")?;
            table.rounds.put(sequence, share);
        }
        ensure(
            message.past_deliveries.len() <= PAST_DELIVERIES_MAX,
            "more past deliveries than a message keeps",
        )?;
        let past = message.past_deliveries.iter().cloned();
        past.for_each(|past| table.delivery_history.record(sequence, past));
        Ok(())
    }

    /// Loads a chunk of leases. Their consumers must be loaded already.
    pub(in crate::queue) fn load_leases(
        &mut self,
        chunk: u64,
        row: &LeaseRow,
        consumers: &mut Consumers,
    ) -> Result<(), LoadError> {
        ensure(!row.leases.is_empty(), "a lease row without leases")?;
        let mut before = None;
        for item in &row.leases {
            ensure(u64::from(item.offset) < CHUNK && before < Some(item.offset), "leases are out of order")?;
            before = Some(item.offset);
            let token = chunk.checked_mul(CHUNK).map_or(u64::MAX, |first| first + u64::from(item.offset));
            ensure(token >= 1 && token < self.next_token(), "a lease with a token that was never given")?;
            let holder = consumers.get(item.consumer);
            ensure(holder.is_some_and(|holder| token <= holder.last_token), "a lease without its holder")?;
            let table = &mut self.messages.table;
            let mut was = None;
            let slot = table.change(item.sequence, |slot| {
                was = Some((slot.state, slot.attempts));
                slot.state = SlotState::Leased;
                slot.state_value = token;
            });
            let payload_bytes = slot.ok_or("a lease without its message")?.payload_bytes;
            table.expiries.pause(item.sequence);
            ensure(
                matches!(was, Some((SlotState::Ready, attempts)) if attempts > 0),
                "a lease on a message that cannot have one",
            )?;
            let mut lease = Lease {
                sequence: item.sequence,
                delivered_ms: item.delivered_ms,
                deadline_ms: item.deadline_ms,
                consumer: item.consumer,
                lease_ms: item.lease_ms,
                payload_bytes,
                ..Lease::default()
            };
            consumers.add_lease(token, &mut lease);
            self.messages.leases.insert(token, &mut [lease]);
        }
        Ok(())
    }

    /// Does the work of [`Self::finish`] for about `messages` messages in advance. No row may follow.
    pub(in crate::queue) fn prepare_some(&mut self, consumers: &mut Consumers, messages: usize) {
        self.messages.link_chunks(consumers, &mut self.chains, messages.div_ceil(CHUNK as usize));
    }

    /// Completes the load after the last row. Returns the messages, and whether the checkpoint has rows of
    /// purged ones.
    pub(in crate::queue) fn finish(
        mut self,
        consumers: &mut Consumers,
    ) -> Result<(Messages, bool), LoadError> {
        let lost = self.missing_in_topic.iter().any(|sequence| self.messages.get(*sequence).is_some());
        ensure(!lost, "a message that its topic does not have")?;
        self.messages.pack_chunk(self.open_chunk);
        self.messages.build_chains(consumers, self.chains)?;
        // Loading has marked everything as changed, but the checkpoint already has it all.
        let Messages { table, leases, .. } = &mut self.messages;
        for (_, chunk) in table.slots.chunks_from_mut(0) {
            chunk.meta.in_dirty_chunks = false;
            chunk.meta.dirty = 0;
        }
        table.dirty_chunks = Vec::new();
        table.removed_pages = Vec::new();
        table.unwritten_bytes = 0;
        for (_, chunk) in leases.by_token.chunks_from_mut(0) {
            chunk.meta.in_dirty_chunks = false;
            chunk.meta.written = true;
        }
        leases.dirty_chunks.clear();
        // A deliberate bug that test builds can switch on, to prove that the checkers detect it.
        if Canary::TokenReused.is_planted() {
            leases.next_token = leases.deadlines.last_number().map_or(1, |token| token + 1);
        }
        Ok((self.messages, self.has_garbage))
    }
}
