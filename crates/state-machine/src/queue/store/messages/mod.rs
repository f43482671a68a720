//! The messages of a queue, and the state of each.
//!
//! Every live message has a `Slot` in `table`. Invariant: it is in exactly one state, and in the index for
//! that state:
//!
//! - Ready without an ordering group: a `fresh` bit in the table. It is in `ungrouped_ready` instead if it
//!   was delayed or leased before, or has a priority or a fair-queue round.
//! - Ready and next in its group: `group_heads`, or `reserved` of the consumer that holds the group.
//! - Leased, delayed, parked or leaving for another queue: `leases`, `delayed`, `parked` or `outbox`.
//!
//! A message with a group is also in its group's *chain* (a linked list) or, if later messages need not wait
//! for it, in `overtaken`.
//!
//! Each state transition is a method. Consumers hold leases and groups, so most of these methods also change
//! [`Consumers`]. What a consumer holds changes nowhere else.

mod check;
mod delayed;
mod delivery_history;
mod expiries;
mod fair_queue;
mod granting;
mod group_chain;
mod groups;
mod held_groups;
mod leases;
mod leasing;
mod load;
mod load_chains;
mod loose_groups;
mod notes;
mod offering;
mod outbox;
mod overtaken;
mod packing;
mod page_index;
mod page_rewrite;
mod parked;
mod payloads;
mod rank;
mod record_spans;
mod rows;
mod slot;
mod sparse_pages;
mod table;
mod urgent;
mod yields;

use bytes::Bytes;

use crate::ids::{Sequence, TimestampMs, Token};
use crate::queue::collections::lazy::Lazy;
use crate::queue::collections::seq_map::{CHUNK, chunk_of, first_in_chunk};
use crate::queue::store::consumers::Consumers;
use crate::reply::Payload;
use crate::rows::{PastDelivery, RoundRow};
use delivery_history::DeliveryHistory;
use overtaken::Overtaken;
use rank::RankSet;
use record_spans::RecordSpans;
use table::MessageTable;

pub(in crate::queue) use delayed::{Delayed, DueTime};
pub(in crate::queue) use granting::NewLease;
pub(in crate::queue) use groups::{Group, Groups, NO_GROUP, STRICT_GROUP};
pub(in crate::queue) use leases::{Lease, LeaseEnd, LeaseRun, Leases};
pub(in crate::queue) use leasing::LaterLease;
pub(in crate::queue) use load::MessagesLoader;
pub(in crate::queue) use offering::{IncomingMessage, MessageContent};
pub(in crate::queue) use outbox::{Outbox, OutboxEntry, PendingTransfer};
pub(crate) use page_index::IndexSpan;
pub use page_rewrite::BodyCheck;
pub(in crate::queue) use parked::Parked;
pub(in crate::queue) use rank::Rank;
pub(crate) use slot::body_bytes;
pub(in crate::queue) use slot::{Slot, SlotState};
pub(crate) use sparse_pages::{SPARSE_DIVISOR, SearchStep};

/// Which messages are delivered in order. Fixed when the queue is created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::queue) enum MessageOrder {
    /// Messages with the same ordering key are delivered in order.
    #[default]
    ByGroup,
    /// All messages are delivered in order, as in a `strict` queue.
    Strict,
    /// No order is kept, because the queue ignores groups.
    Unordered,
    /// Nothing is delivered, because a topic only stores its messages.
    Log,
}

#[derive(Debug, Default)]
pub(in crate::queue) struct Messages {
    order: MessageOrder,
    /// The sequence of the next message. In a subscription this is the cursor: it pulls from its topic from
    /// here on.
    next_sequence: Sequence,
    /// Messages below this sequence were purged, and their rows are garbage.
    start_sequence: Sequence,
    table: MessageTable,
    groups: Groups,
    leases: Leases,
    ungrouped_ready: RankSet,
    /// The first ready message of each group that no consumer holds.
    group_heads: RankSet,
    delayed: Lazy<Delayed>,
    overtaken: Lazy<Overtaken>,
    parked: Lazy<Parked>,
    outbox: Lazy<Outbox>,
    /// The offsets and record counts of messages. Empty unless this is a topic.
    spans: Lazy<RecordSpans>,
}

impl Messages {
    /// Creates the empty store of a new queue.
    pub(in crate::queue) fn new(order: MessageOrder, first_sequence: Sequence, first_token: Token) -> Self {
        Self {
            order,
            next_sequence: first_sequence,
            start_sequence: first_sequence,
            leases: Leases::starting_at(first_token),
            ..Self::default()
        }
    }

    /// Whether messages are delivered from here. `false` for a topic, whose subscriptions deliver them.
    fn offers(&self) -> bool {
        self.order != MessageOrder::Log
    }

    pub(in crate::queue) fn len(&self) -> u64 {
        self.table.len()
    }

    /// Total payload bytes.
    pub(in crate::queue) fn bytes(&self) -> u64 {
        self.table.bytes
    }

    /// Total body bytes.
    pub(in crate::queue) fn body_bytes(&self) -> u64 {
        self.table.body_bytes
    }

    /// Total body bytes of the ready messages.
    pub(in crate::queue) fn ready_bytes(&self) -> u64 {
        self.table.ready_bytes
    }

    /// Payload bytes in memory.
    pub(in crate::queue) fn resident_bytes(&self) -> u64 {
        self.table.resident_bytes
    }

    pub(in crate::queue) fn next_sequence(&self) -> Sequence {
        self.next_sequence
    }

    /// The sequence below which all messages were purged.
    pub(in crate::queue) fn start_sequence(&self) -> Sequence {
        self.start_sequence
    }

    #[inline]
    pub(in crate::queue) fn get(&self, sequence: Sequence) -> Option<Slot> {
        self.table.get(sequence)
    }

    /// Payload bytes of a message; 0 if it is gone.
    pub(in crate::queue) fn bytes_of(&self, sequence: Sequence) -> u32 {
        self.table.slots.read(sequence, |slot| slot.payload_bytes).unwrap_or(0)
    }

    /// The payload of a message, or its length if it is not in memory.
    pub(in crate::queue) fn payload(&self, sequence: Sequence, slot: &Slot) -> Payload {
        self.table.payload(sequence, slot)
    }

    /// The ordering key of a message.
    pub(in crate::queue) fn key_of(&self, slot: &Slot) -> Bytes {
        self.groups.key(slot.group)
    }

    /// When a message expires, if it does.
    pub(in crate::queue) fn expires_ms(&self, sequence: Sequence) -> Option<TimestampMs> {
        self.table.expiries.of(sequence)
    }

    /// The past deliveries of a message, oldest first.
    pub(in crate::queue) fn past_deliveries(&self, sequence: Sequence) -> &[PastDelivery] {
        self.table.delivery_history.of(sequence)
    }

    /// All messages, by sequence.
    pub(in crate::queue) fn iter(&self) -> impl Iterator<Item = (Sequence, Slot)> {
        self.table.slots.iter()
    }

    /// All messages from `from` on.
    pub(in crate::queue) fn iter_from(&self, from: Sequence) -> impl Iterator<Item = (Sequence, Slot)> {
        self.table.slots.iter_from(from)
    }

    /// For each chunk from that of `from`: its number, a bit mask of its messages from `from` on, and their
    /// payload bytes.
    pub(in crate::queue) fn chunk_sizes_from(&self, from: Sequence) -> impl Iterator<Item = (u64, u64, u64)> {
        self.table.slots.chunks_from(chunk_of(from)).map(move |(number, chunk)| {
            let skipped = from.saturating_sub(first_in_chunk(number));
            let mut bytes = 0;
            chunk.for_each(|at, slot| bytes += if at < skipped { 0 } else { u64::from(slot.payload_bytes) });
            (number, chunk.live() & (u64::MAX << skipped), bytes)
        })
    }

    /// The number of messages from `from` on, and their payload bytes.
    pub(in crate::queue) fn size_from(&self, from: Sequence) -> (u64, u64) {
        if self.iter().next().is_none_or(|(first, _)| from <= first) {
            return (self.len(), self.bytes());
        }
        let chunks = self.chunk_sizes_from(from);
        chunks.fold((0, 0), |(count, sum), (_, live, bytes)| {
            (count + u64::from(live.count_ones()), sum + bytes)
        })
    }

    /// All messages up to `from`, in descending order.
    pub(in crate::queue) fn iter_down_from(&self, from: Sequence) -> impl Iterator<Item = (Sequence, Slot)> {
        self.table.slots.iter_down_from(from)
    }

    /// The first message from `from` on that was sent at that time or later.
    pub(in crate::queue) fn first_since(&self, from: Sequence, time_ms: TimestampMs) -> Option<Sequence> {
        self.table.first_since(from, time_ms)
    }

    pub(in crate::queue) fn groups(&self) -> &Groups {
        &self.groups
    }

    pub(in crate::queue) fn leases(&self) -> &Leases {
        &self.leases
    }

    pub(in crate::queue) fn delayed(&self) -> &Delayed {
        &self.delayed
    }

    pub(in crate::queue) fn parked(&self) -> &Parked {
        &self.parked
    }

    pub(in crate::queue) fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// The next message to expire, and when.
    pub(in crate::queue) fn first_expiry(&self) -> Option<(TimestampMs, Sequence)> {
        self.table.expiries.first()
    }

    /// Like [`Self::first_expiry`], among the messages whose stored expiry is `from_ms` or later.
    pub(in crate::queue) fn first_expiry_from(
        &self,
        from_ms: TimestampMs,
    ) -> Option<(TimestampMs, Sequence)> {
        self.table.expiries.first_from(from_ms)
    }

    /// The highest round that a fair queue has delivered from, for each priority. Stored in the queue's row.
    pub(in crate::queue) fn reached_rounds(&self) -> Vec<RoundRow> {
        self.table.rounds.reached_rows()
    }

    /// Leaves sequences of a queue or topic unused.
    pub(in crate::queue) fn skip_sequences(&mut self, count: u64) {
        self.next_sequence += count;
    }

    /// Moves the cursor of a subscription, and returns its previous position.
    pub(in crate::queue) fn move_cursor(&mut self, to: Sequence) -> Sequence {
        std::mem::replace(&mut self.next_sequence, to)
    }

    /// The oldest message whose state allows evicting it. The next search resumes there.
    pub(in crate::queue) fn first_evictable(
        &mut self,
        is_evictable: impl Fn(SlotState) -> bool,
    ) -> Option<Sequence> {
        let table = &mut self.table;
        let (first, _) =
            table.slots.iter_from(table.evictable_from).find(|(_, slot)| is_evictable(slot.state))?;
        table.evictable_from = first;
        Some(first)
    }

    /// Makes the next search for a message to evict start at the beginning, because other states may be
    /// evictable now.
    pub(in crate::queue) fn reset_evictable(&mut self) {
        self.table.evictable_from = 0;
    }

    /// Takes all messages out, and removes their leases. `may_come_again` says that their sequences may be
    /// used again, because a subscription can seek back.
    pub(in crate::queue) fn take_all(&mut self, consumers: &mut Consumers, may_come_again: bool) -> Self {
        consumers.clear_leases();
        self.leases.clear();
        let mut rest = Self {
            order: self.order,
            next_sequence: self.next_sequence,
            start_sequence: self.start_sequence,
            leases: std::mem::take(&mut self.leases),
            outbox: Outbox::continuing_after(self.outbox.last_number()),
            ..Self::default()
        };
        // If sequences can be reused, each page must be deleted. Otherwise raising the start makes them all
        // garbage.
        if may_come_again {
            rest.table.removed_pages = self.table.all_pages();
        } else {
            rest.start_sequence = rest.next_sequence;
        }
        std::mem::replace(self, rest)
    }

    /// Frees the indexes if the queue is empty. Keeps what the next checkpoint must write.
    pub(in crate::queue) fn shrink(&mut self) {
        if self.len() > 0 {
            return;
        }
        let Self { table, leases, .. } = self;
        table.slots = Default::default();
        table.expiries = Default::default();
        table.delivery_history = Default::default();
        table.notes = Default::default();
        leases.by_token = Default::default();
        leases.deadlines = Default::default();
        self.ungrouped_ready = Default::default();
        self.group_heads = Default::default();
        self.spans = Default::default();
        self.delayed = Default::default();
        self.overtaken = Default::default();
        self.parked = Default::default();
        self.outbox = Outbox::continuing_after(self.outbox.last_number());
        // A topic keeps its group table, because compaction and subscriptions refer to its groups by index.
        if self.offers() {
            self.groups = Groups::default();
        }
    }

    /// Frees a small part of the memory during teardown, ignoring all invariants. Returns `false` if nothing
    /// is left.
    pub(in crate::queue) fn free_some(&mut self) -> bool {
        let mut left = self.table.slots.drop_first_chunk()
            | self.groups.free_some()
            | self.leases.free_some()
            | self.spans.allocated().is_some_and(RecordSpans::free_some);
        for _ in 0..CHUNK {
            left |= self.ungrouped_ready.pop()
                | self.group_heads.pop()
                | self.delayed.allocated().is_some_and(Delayed::pop)
                | self.overtaken.allocated().is_some_and(Overtaken::pop)
                | self.parked.allocated().is_some_and(Parked::pop)
                | self.outbox.allocated().is_some_and(Outbox::pop)
                | self.table.expiries.pop()
                | self.table.rounds.pop()
                | self.table.notes.allocated().is_some_and(notes::Notes::pop)
                | self.table.delivery_history.allocated().is_some_and(DeliveryHistory::pop);
        }
        left
    }

    /// The contribution of all messages, leases and their side tables to the digest.
    pub(in crate::queue) fn hash_sum(&self) -> u64 {
        let MessageTable { hash_sum, expiries, rounds, .. } = &self.table;
        let sums = [
            expiries.hash_sum,
            rounds.hash_sum,
            self.table.notes.if_allocated().map_or(0, |notes| notes.hash_sum),
            self.table.notes.if_allocated().map_or(0, |notes| notes.yields.hash_sum),
            self.leases.hash_sum,
            self.outbox.hash_sum,
            self.spans.hash_sum,
        ];
        sums.into_iter().fold(*hash_sum, u64::wrapping_add)
    }
}
