//! The inputs and outputs of a machine other than commands, replies and effects: log entries, checkpoint
//! rows, and the results of queries.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use phalanx_filter::{Attributes, Fields, Filter, Pattern};
use prost::Message as _;

use crate::command::{Batch, HeaderChanges, QueueKind, Source};
use crate::ids::{Id128, QueueUid, RaftGroupId, Sequence, TimestampMs, Token};
use crate::queue::parse_conditions;
use crate::reply::{LeaveReason, ParkReason, Payload, ReturnReason};
use crate::rows::PastDelivery;

/// One committed entry, decoded.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Log index. It increases strictly, with gaps for Raft's blank and membership entries.
    pub index: u64,
    /// Raft term of the entry.
    pub term: u64,
    /// The commands to apply.
    pub batch: Batch,
}

/// A changed row of the checkpoint. `value` is `None` if the row is to be deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    /// Key within the replica: table, uid, and the row's position in the table. Keys sort as bytes.
    pub key: Bytes,
    /// Encoded row.
    pub value: Option<Bytes>,
}

/// What changed since the last checkpoint, to be written as one atomic batch.
#[derive(Debug, Default)]
pub struct Changes {
    /// At most one change for each key.
    pub rows: Vec<RowChange>,
    /// Key ranges `start..end` whose rows are obsolete. They may be deleted later and in slices: `load`
    /// ignores such rows and reports them again.
    pub garbage: Vec<(Bytes, Bytes)>,
    /// New pages that consist of one large payload. Their keys are not in `rows`. Only
    /// [`Machine::take_split_changes`](super::Machine::take_split_changes) returns any.
    pub split_pages: BTreeMap<Bytes, SplitPage>,
}

impl Changes {
    /// The same changes, with the split pages copied into `rows`.
    #[must_use]
    pub fn joined(mut self) -> Self {
        if self.split_pages.is_empty() {
            return self;
        }
        for (key, page) in std::mem::take(&mut self.split_pages) {
            let value = [&page.head[..], &page.payload[..], &page.tail[..]].concat();
            self.rows.push(RowChange { key, value: Some(value.into()) });
        }
        self.rows.sort_by(|left, right| left.key.cmp(&right.key));
        self
    }
}

/// An encoded page with a single payload, in three parts so that the payload need not be copied.
#[derive(Debug)]
pub struct SplitPage {
    /// The bytes of the row before the payload.
    pub head: Bytes,
    /// The payload. It usually shares memory with the log entry that carried it, so its address shows where
    /// the log stores it.
    pub payload: Bytes,
    /// The bytes of the row after the payload.
    pub tail: Bytes,
}

/// The rows of a checkpoint do not describe a valid machine.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("checkpoint rejected: {0}")]
pub struct LoadError(pub String);

impl From<String> for LoadError {
    fn from(why: String) -> Self {
        Self(why)
    }
}

impl From<&str> for LoadError {
    fn from(why: &str) -> Self {
        Self(why.to_owned())
    }
}

/// Counts, positions and consumers of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct QueueInfo {
    /// Queue, topic, subscription or binding.
    pub kind: QueueKind,
    /// Version of the current settings.
    pub version: u64,
    /// Messages that wait, whether ready or delayed.
    pub ready_count: u64,
    /// How many of `ready_count` are delayed.
    pub delayed_count: u64,
    /// Messages that are parked: no consumer gets them.
    pub parked_count: u64,
    /// Messages in the outbox: on their way to another queue, and not yet confirmed there.
    pub leaving_count: u64,
    /// Messages under a lease.
    pub leased_count: u64,
    /// Payload bytes of waiting and leased messages.
    pub bytes: u64,
    /// The part of `bytes` that is bodies. `None` for a subscription.
    pub body_bytes: Option<u64>,
    /// Ordering groups that have messages.
    pub group_count: u64,
    /// Enqueue time of the oldest message, machine time, ms.
    pub oldest_enqueued_ms: Option<TimestampMs>,
    /// Each priority that has a deliverable message, highest first, with the enqueue time of its first such
    /// message. Each negative one shows as a further 0.
    pub offered: Vec<(u32, TimestampMs)>,
    /// Sequence of the next message.
    pub next_sequence: Sequence,
    /// Token of the next delivery.
    pub next_token: Token,
    /// Idempotent producers that the queue remembers.
    pub producer_count: u64,
    /// Messages ever appended.
    pub sent_total: u64,
    /// Messages ever acknowledged.
    pub acked_total: u64,
    /// Deliveries ever made.
    pub delivered_total: u64,
    /// Deliveries with attempt > 1.
    pub redelivered_total: u64,
    /// Messages that expired, ever.
    pub expired_total: u64,
    /// Messages that became dead letters of another queue, ever.
    pub dead_letter_total: u64,
    /// Messages that were dropped to make room, ever.
    pub dropped_total: u64,
    /// The number of subscriptions. Only for a topic.
    pub subscription_count: u64,
    /// The sequence from which the log has no gaps. Only for a topic.
    pub kept_from: Sequence,
    /// Past messages that have not been checked against the filter yet. Only for a subscription.
    pub unseen_count: u64,
    /// The marks (named positions to seek to), sorted by name. Only for a subscription.
    pub marks: Vec<(String, Sequence)>,
    /// The queue's consumers, with and without a stream.
    pub consumers: Vec<ConsumerInfo>,
}

/// The counters of [`QueueInfo`] that are cheap enough for monitoring to read them for every queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueNumbers<'a> {
    /// Uid of the queue.
    pub uid: QueueUid,
    /// Namespace of the queue.
    pub namespace: &'a str,
    /// Name of the queue. The name of a subscription or binding includes its topic's name.
    pub name: &'a str,
    /// Messages that wait, whether ready or delayed.
    pub ready_count: u64,
    /// How many of `ready_count` are delayed.
    pub delayed_count: u64,
    /// Messages that are parked: no consumer gets them.
    pub parked_count: u64,
    /// Messages in the outbox: on their way to another queue, and not yet confirmed there.
    pub leaving_count: u64,
    /// Messages under a lease.
    pub leased_count: u64,
    /// Payload bytes of the messages in all states.
    pub bytes: u64,
    /// The part of `bytes` that is bodies. `None` for a subscription.
    pub body_bytes: Option<u64>,
    /// Enqueue time of the oldest message, machine time, ms.
    pub oldest_enqueued_ms: Option<TimestampMs>,
    /// Messages ever appended.
    pub sent_total: u64,
    /// Messages ever acknowledged.
    pub acked_total: u64,
    /// Deliveries ever made.
    pub delivered_total: u64,
    /// Deliveries with attempt > 1.
    pub redelivered_total: u64,
    /// Messages that became dead letters of another queue, ever.
    pub dead_letter_total: u64,
}

/// A range of past messages that the leader must read and check against a subscription's pattern and filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayTask {
    /// The subscription.
    pub uid: QueueUid,
    /// Version of the subscription's settings.
    pub version: u64,
    /// The subscription's topic, pattern and filter.
    pub source: Source,
    /// Sequence of the first message.
    pub from: Sequence,
    /// End of the range, exclusive.
    pub end: Sequence,
}

impl ReplayTask {
    /// Parses the pattern and filter of the subscription.
    ///
    /// # Errors
    /// If they do not parse, which cannot happen for an existing subscription.
    pub fn conditions(&self) -> Result<Conditions, String> {
        let (pattern, filter) = parse_conditions(&self.source)?;
        Ok(Conditions { pattern, filter })
    }
}

/// A source and a target between which messages are transferred: a binding and what it feeds, or a queue and
/// the destination of its dead letters or moved messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransferRoute {
    /// The binding, queue or subscription that the messages come from.
    pub source: QueueUid,
    /// The queue or topic that the messages go to.
    pub target: QueueUid,
}

/// The next messages to transfer on a route.
#[derive(Clone, Debug, PartialEq)]
pub struct OutboxPage {
    /// The binding, queue or subscription that the messages come from.
    pub source: QueueUid,
    /// The queue or topic that the messages go to.
    pub target: QueueUid,
    /// The queue or topic that stores the payloads, by sequence.
    pub payload_uid: QueueUid,
    /// Name of `source`.
    pub source_name: String,
    /// The messages, in the order of their numbers.
    pub messages: Vec<OutboxMessage>,
}

/// A message that waits for its transfer.
#[derive(Clone, Debug, PartialEq)]
pub struct OutboxMessage {
    /// The transfer number, strictly increasing on each route. The target remembers the last one that it
    /// accepted, and so ignores retries.
    pub number: u64,
    /// The message's sequence in the topic or queue that stores it.
    pub sequence: Sequence,
    /// The ordering key.
    pub group: Bytes,
    /// The payload, or where to read it.
    pub payload: Payload,
    /// Not to be delivered before this machine time, ms; 0 = no delay.
    pub deliver_at_ms: TimestampMs,
    /// Expires at this machine time, ms; 0 = never.
    pub expires_ms: TimestampMs,
    /// Whether the message waits for a wall-clock time. If so, `deliver_at_ms` and `expires_ms` are
    /// wall-clock times.
    pub by_wall_clock: bool,
    /// Messages with a higher priority are delivered first.
    pub priority: u32,
    /// Why the message left its queue; `None` for a message of a binding.
    pub transfer_info: Option<TransferInfo>,
}

/// Why and when a message left a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferInfo {
    /// Why the message left.
    pub reason: LeaveReason,
    /// When the message left, machine time, ms.
    pub left_ms: TimestampMs,
    /// The number of delivery attempts in the source queue.
    pub attempts: u32,
    /// Whether the message was parked and then redriven, or leaves as a retry. Its hop count then restarts.
    pub redriven: bool,
    /// When the message entered the source queue, machine time, ms.
    pub enqueued_ms: TimestampMs,
    /// See [`SettleItem::reject_details`](crate::command::SettleItem::reject_details); empty = none.
    pub reject_details: Bytes,
    /// Name of the consumer whose lease ended in this dead letter; empty = none.
    pub last_holder: String,
    /// When the first attempt in the source queue began, machine time, if known.
    pub first_delivered_ms: Option<TimestampMs>,
    /// Changes that the reader must apply to the headers in the payload.
    pub header_changes: Option<Arc<HeaderChanges>>,
}

/// A parsed routing-key pattern and header filter, which together select messages.
#[derive(Debug)]
pub struct Conditions {
    pattern: Option<Pattern>,
    filter: Option<Filter>,
}

impl Conditions {
    /// Parses a pattern over routing keys and an expression over headers. An empty one matches every message.
    ///
    /// # Errors
    /// If one of them does not parse.
    pub fn parse(pattern: &str, filter: &str) -> Result<Self, String> {
        let source = Source { pattern: pattern.to_owned(), filter: filter.to_owned(), ..Source::default() };
        let (pattern, filter) = parse_conditions(&source)?;
        if filter.as_ref().is_some_and(Filter::makes_copies) {
            return Err("filter: only subscriptions and bindings can `copy`".into());
        }
        if filter.as_ref().is_some_and(|filter| filter.options().dead_letters) {
            return Err("filter: only subscriptions can `use dead_letters`".into());
        }
        Ok(Self { pattern, filter })
    }

    /// Whether a message meets the conditions.
    #[must_use]
    pub fn matches(&self, routing_key: &str, headers: &BTreeMap<String, Bytes>, fields: Fields) -> bool {
        let attributes = Attributes::new(routing_key, headers).with_fields(fields);
        self.pattern.as_ref().is_none_or(|pattern| pattern.matches(routing_key))
            && self.filter.as_ref().is_none_or(|filter| filter.matches(&attributes))
    }
}

/// A consumer of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerInfo {
    /// Identity of the consumer.
    pub consumer: Id128,
    /// The consumer's name, for listings.
    pub name: String,
    /// Whether the consumer has a stream and has not retired.
    pub is_attached: bool,
    /// The number of messages in flight, that is, of live leases.
    pub in_flight: u32,
    /// The consumer's window (prefetch limit), in messages.
    pub window_messages: u32,
    /// The consumer's priority. On a `single_active` queue, the highest priority gets all messages.
    pub priority: u32,
    /// Whether another consumer of the `single_active` queue is the active one.
    pub is_standby: bool,
}

/// Which messages of a queue to read without delivering them.
#[derive(Clone, Copy, Debug)]
pub struct PeekQuery<'a> {
    /// The first sequence to read.
    pub from: Sequence,
    /// Only messages with this ordering key.
    pub group: Option<&'a [u8]>,
    /// Maximum number of messages on the page; at least 1.
    pub count_max: usize,
    /// Maximum size of the page, counted by [`PeekedMessage::bytes`]. One message is always allowed.
    pub bytes_max: u64,
}

/// Narrows a [`PeekQuery`], and gives its direction.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeekScope<'a> {
    /// Read in descending order. A [`PeekQuery::from`] of 0 then means the newest message.
    pub newest_first: bool,
    /// Only messages in this state.
    pub state: Option<StateFilter>,
    /// Only messages with these sequences, which must be sorted; empty = any.
    pub sequences: &'a [Sequence],
}

/// The message state that a peek selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateFilter {
    /// See [`MessageState::Ready`].
    Ready,
    /// Delayed until a machine time or a wall-clock time.
    Delayed,
    /// See [`MessageState::Leased`].
    Leased,
    /// See [`MessageState::Parked`].
    Parked,
}

/// Messages of a queue, read without delivering them, in the order that was asked for.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MessagePage {
    /// The messages. May be empty although more follow, because the work for one page is bounded.
    pub messages: Vec<PeekedMessage>,
    /// First sequence of the next page; `None`: there are no more.
    pub next: Option<Sequence>,
}

/// A page of delayed messages, the next one due first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DelayedPage {
    /// The messages. May be empty although more follow, because the work for one page is bounded.
    pub messages: Vec<PeekedMessage>,
    /// The last position that was read, to pass to [`Machine::delayed_page`](super::Machine::delayed_page)
    /// for the next page. `None` on the last page.
    pub next: Option<(TimestampMs, Sequence)>,
}

/// A message that was read without delivering it.
#[derive(Clone, Debug, PartialEq)]
pub struct PeekedMessage {
    /// The message's position in the queue.
    pub sequence: Sequence,
    /// When the message was sent, machine time, ms.
    pub enqueued_ms: TimestampMs,
    /// Attempts so far, including the current delivery.
    pub attempts: u32,
    /// Further deliveries that do not count yet, because their consumer was lost with other messages in
    /// flight: see `queue/delivery/suspects.rs`.
    pub unproven_attempts: u32,
    /// Why the message's last lease ended; `None` if no lease has ended yet.
    pub return_reason: Option<ReturnReason>,
    /// Past attempts, oldest first: at most the last
    /// [`PAST_DELIVERIES_MAX`](crate::limits::PAST_DELIVERIES_MAX), and fewer if the queue has reached its
    /// limit for all messages.
    pub past_deliveries: Vec<PastDelivery>,
    /// The message's current state.
    pub state: MessageState,
    /// Why the message is parked, if it is. Also `Deferred` during a lease that keeps it deferred.
    pub park_reason: ParkReason,
    /// Whether the message is in flight with auto-ack, so that the end of its lease removes it.
    pub is_auto_ack: bool,
    /// When the message expires, machine time, ms; `None` while it is leased. This is a wall-clock time while
    /// the message waits for one.
    pub expires_ms: Option<TimestampMs>,
    /// The payload, or where to read it.
    pub payload: Payload,
    /// Changes that the reader must apply to the headers in the payload.
    pub header_changes: Option<Arc<HeaderChanges>>,
}

impl PeekedMessage {
    /// The message's size in a response, bytes: its payload, changed headers and past deliveries.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let changed = self.header_changes.as_deref().map_or(0, HeaderChanges::bytes);
        let past: u64 = self.past_deliveries.iter().map(|past| past.encoded_len() as u64).sum();
        self.payload.len() + changed + past
    }
}

/// The state of a message, as a peek shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessageState {
    /// Waits for a consumer, or behind the earlier messages of its group.
    Ready,
    /// Delayed until a machine time.
    Delayed {
        /// When the message is due, machine time, ms.
        until_ms: TimestampMs,
    },
    /// Delayed until a wall-clock time.
    DelayedByWallClock {
        /// When the message is due, wall-clock time, ms.
        until_ms: TimestampMs,
    },
    /// Parked: no consumer gets it.
    Parked,
    /// On its way to another queue. It stays in this one until it has arrived.
    Leaving,
    /// Leased to a consumer.
    Leased {
        /// Token of the delivery.
        token: Token,
        /// The consumer that holds the lease.
        holder: Option<Holder>,
        /// Beginning of the lease, machine time, ms.
        delivered_ms: TimestampMs,
        /// End of the lease, machine time, ms.
        deadline_ms: TimestampMs,
    },
}

/// The consumer that holds a message or a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// Identity of the consumer.
    pub consumer: Id128,
    /// The consumer's name, for listings.
    pub name: String,
}

/// A page of a queue's ordering groups that have messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupPage {
    /// The groups. Unless the oldest were requested, they are in an internal order that stays stable while
    /// the queue changes.
    pub groups: Vec<GroupInfo>,
    /// The last position that was read; the next page starts after it. `None` on the last page.
    pub next: Option<u64>,
}

/// A page of the ordering keys that have messages or a state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupKeyPage {
    /// The keys. May be empty although more follow, because the work for one page is bounded.
    pub keys: Vec<GroupKey>,
    /// An opaque cursor for the next page; `None` on the last page.
    pub next: Option<Bytes>,
}

/// An ordering key that has messages or a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupKey {
    /// The ordering key.
    pub key: Bytes,
    /// When a holder set the current state, wall-clock time, ms; 0 if no holder did.
    pub state_updated_ms: TimestampMs,
    /// Messages with that key, in any state.
    pub message_count: u64,
}

/// An ordering group. A `strict` queue has one, without a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupInfo {
    /// The ordering key.
    pub key: Bytes,
    /// Messages with that key, leased ones included.
    pub message_count: u64,
    /// How many of `message_count` are leased.
    pub leased_count: u64,
    /// Sequence of the group's first message.
    pub first_sequence: Sequence,
    /// Enqueue time of the group's first message, machine time, ms.
    pub oldest_enqueued_ms: TimestampMs,
    /// The consumer that holds the group or its leases, if any.
    pub holder: Option<Holder>,
}

/// What a machine replicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineKind {
    /// Group 0: which queues exist, and where.
    Catalog,
    /// A shard: queues and their messages. A checkpoint records its group, and loading another group's rows
    /// fails.
    Shard(RaftGroupId),
}
