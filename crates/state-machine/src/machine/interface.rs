//! Inputs and outputs of a machine besides commands, replies and effects.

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
    /// Log index; rises strictly, with gaps (blank and membership entries).
    pub index: u64,
    /// Raft term of the entry.
    pub term: u64,
    /// What to do.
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
    /// Key ranges `start..end` whose rows have no meaning any more. They may be deleted later, in slices:
    /// `load` ignores such rows and reports them again.
    pub garbage: Vec<(Bytes, Bytes)>,
    /// New pages that consist of one large payload, by keys that `rows` does not have. Only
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

/// An encoded page, in parts that spare a copy of its only payload.
#[derive(Debug)]
pub struct SplitPage {
    /// What the row has before the payload.
    pub head: Bytes,
    /// It mostly shares the memory of the entry that has brought it, which tells where the log has it.
    pub payload: Bytes,
    /// What the row has after the payload.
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
    /// Version of the settings in force.
    pub version: u64,
    /// Messages that wait, ready or delayed.
    pub ready_count: u64,
    /// Of those, messages that wait for a time.
    pub delayed_count: u64,
    /// Messages that are parked: no consumer gets them.
    pub parked_count: u64,
    /// Messages on their way to another queue that have not arrived there.
    pub leaving_count: u64,
    /// Messages under a lease.
    pub leased_count: u64,
    /// Payload bytes, waiting and leased.
    pub bytes: u64,
    /// Ordering groups that have messages.
    pub group_count: u64,
    /// Enqueue time of the oldest message, machine time, ms.
    pub oldest_enqueued_ms: Option<TimestampMs>,
    /// The priorities of which a message could be delivered now, highest first, each with the enqueue time of
    /// its first such message.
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
    /// Of a topic: its subscriptions.
    pub subscription_count: u64,
    /// Of a topic: from this sequence on no message is missing.
    pub kept_from: Sequence,
    /// Of a subscription: past messages that have not been compared with its conditions yet.
    pub unseen_count: u64,
    /// Of a subscription: its marks, by name, with their positions.
    pub marks: Vec<(String, Sequence)>,
    /// Its consumers, with and without a stream.
    pub consumers: Vec<ConsumerInfo>,
}

/// The numbers of [`QueueInfo`] that take no time to look up, so that monitoring can ask for those of every
/// queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueNumbers<'a> {
    /// Uid of the queue.
    pub uid: QueueUid,
    /// Namespace of the queue.
    pub namespace: &'a str,
    /// Name of the queue. That of a subscription or binding contains its topic's.
    pub name: &'a str,
    /// Messages that wait, ready or delayed.
    pub ready_count: u64,
    /// Of those, messages that wait for a time.
    pub delayed_count: u64,
    /// Messages that are parked: no consumer gets them.
    pub parked_count: u64,
    /// Messages on their way to another queue that have not arrived there.
    pub leaving_count: u64,
    /// Messages under a lease.
    pub leased_count: u64,
    /// Payload bytes of all these.
    pub bytes: u64,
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

/// Past messages that the leader has to compare with a subscription's conditions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayTask {
    /// The subscription.
    pub uid: QueueUid,
    /// Version of its settings.
    pub version: u64,
    /// Its topic and its conditions.
    pub source: Source,
    /// The first message.
    pub from: Sequence,
    /// The sequence behind the last message.
    pub end: Sequence,
}

impl ReplayTask {
    /// The parsed conditions of the subscription.
    ///
    /// # Errors
    /// If they do not parse. Those of an existing subscription always do.
    pub fn conditions(&self) -> Result<Conditions, String> {
        let (pattern, filter) = parse_conditions(&self.source)?;
        Ok(Conditions { pattern, filter })
    }
}

/// The way of messages between two queues: from a binding to its target, or from a queue to where its dead
/// letters or moved messages go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransferRoute {
    /// The binding, queue or subscription that the messages come from.
    pub source: QueueUid,
    /// The queue or topic that they go to.
    pub target: QueueUid,
}

/// The next messages to transfer on a route.
#[derive(Clone, Debug, PartialEq)]
pub struct OutboxPage {
    /// The binding, queue or subscription that they come from.
    pub source: QueueUid,
    /// The queue or topic that they go to.
    pub target: QueueUid,
    /// The queue or topic that stores the payloads, by sequence.
    pub payload_uid: QueueUid,
    /// Name of `source`.
    pub source_name: String,
    /// In the order of their numbers.
    pub messages: Vec<OutboxMessage>,
}

/// A message that waits for its transfer.
#[derive(Clone, Debug, PartialEq)]
pub struct OutboxMessage {
    /// Strictly rising on each route. The target remembers the last one that it took.
    pub number: u64,
    /// Its sequence in the topic or queue that stores it.
    pub sequence: Sequence,
    /// The ordering key.
    pub group: Bytes,
    /// The payload, or where to read it.
    pub payload: Payload,
    /// Not to be delivered before this machine time, ms; 0 = no delay.
    pub deliver_at_ms: TimestampMs,
    /// Expires at this machine time, ms; 0 = never.
    pub expires_ms: TimestampMs,
    /// The message waits for a time of day: both times above are times of day.
    pub by_wall_clock: bool,
    /// Messages with a higher priority are delivered first.
    pub priority: u32,
    /// Why it left its queue; `None` for a message of a binding.
    pub transfer_info: Option<TransferInfo>,
}

/// Why and when a message left a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferInfo {
    /// Why it left.
    pub reason: LeaveReason,
    /// When it left, machine time, ms.
    pub left_ms: TimestampMs,
    /// How often it was delivered there.
    pub attempts: u32,
    /// It was parked there and then redriven, or leaves as a retry. Its count of hops begins anew.
    pub redriven: bool,
    /// When it came into that queue, machine time, ms.
    pub enqueued_ms: TimestampMs,
    /// See [`SettleItem::reject_details`](crate::command::SettleItem::reject_details); empty = none.
    pub reject_details: Bytes,
    /// Name of the consumer whose lease ended in this dead letter; empty = none.
    pub last_holder: String,
    /// When its first attempt in this queue began, machine time, if that is known.
    pub first_delivered_ms: Option<TimestampMs>,
    /// To be applied to the headers in the payload.
    pub header_changes: Option<Arc<HeaderChanges>>,
}

/// The conditions of a subscription: which messages it takes.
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
    /// Its name, for listings.
    pub name: String,
    /// It has a stream, and has not retired.
    pub is_attached: bool,
    /// Messages in flight: its live leases.
    pub in_flight: u32,
    /// Its window, messages.
    pub window_messages: u32,
    /// On a `single_active` queue: the consumer with the highest priority gets the messages.
    pub priority: u32,
    /// It is on standby: another consumer of the `single_active` queue gets the messages.
    pub is_standby: bool,
}

/// Which messages of a queue to read without delivering them.
#[derive(Clone, Copy, Debug)]
pub struct PeekQuery<'a> {
    /// The first sequence to read.
    pub from: Sequence,
    /// Only messages with this ordering key.
    pub group: Option<&'a [u8]>,
    /// Most messages on the page; at least 1.
    pub count_max: usize,
    /// Most bytes on the page, see [`PeekedMessage::bytes`]; one message is always allowed.
    pub bytes_max: u64,
}

/// Narrows a [`PeekQuery`], and gives its direction.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeekScope<'a> {
    /// By falling sequence; [`PeekQuery::from`] 0 then stands for the newest message.
    pub newest_first: bool,
    /// Only messages in this state.
    pub state: Option<StateFilter>,
    /// Only messages with these sequences, which must rise; empty: any.
    pub sequences: &'a [Sequence],
}

/// A state that messages are selected by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateFilter {
    /// See [`MessageState::Ready`].
    Ready,
    /// Waits for a time, by either clock.
    Delayed,
    /// See [`MessageState::Leased`].
    Leased,
    /// See [`MessageState::Parked`].
    Parked,
}

/// Messages of a queue, read without delivering them, in the order that was asked for.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MessagePage {
    /// May be empty although there are more: the work for a page is bounded.
    pub messages: Vec<PeekedMessage>,
    /// First sequence of the next page; `None`: there are no more.
    pub next: Option<Sequence>,
}

/// Messages that wait for a time, the next due first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DelayedPage {
    /// May be empty although there are more: the work for a page is bounded.
    pub messages: Vec<PeekedMessage>,
    /// The last position that was read: the next page begins behind it, see
    /// [`Machine::delayed_page`](super::Machine::delayed_page). `None`: there are no more.
    pub next: Option<(TimestampMs, Sequence)>,
}

/// A message that was read without delivering it.
#[derive(Clone, Debug, PartialEq)]
pub struct PeekedMessage {
    /// Its position in the queue.
    pub sequence: Sequence,
    /// When it was sent, machine time, ms.
    pub enqueued_ms: TimestampMs,
    /// Attempts so far, the present delivery included.
    pub attempts: u32,
    /// Further deliveries that may have been attempts: see `queue/delivery/suspects.rs`.
    pub unproven_attempts: u32,
    /// Why its last lease ended; `None`: no lease has ended yet.
    pub return_reason: Option<ReturnReason>,
    /// Its past attempts, oldest first: at most the last
    /// [`PAST_DELIVERIES_MAX`](crate::limits::PAST_DELIVERIES_MAX), and fewer if the queue has reached its
    /// limit for all messages.
    pub past_deliveries: Vec<PastDelivery>,
    /// What it waits for, or who has it.
    pub state: MessageState,
    /// Why it is parked, if it is. `Deferred` also under a lease that keeps it deferred.
    pub park_reason: ParkReason,
    /// It is in flight, and the end of its lease removes it.
    pub is_auto_ack: bool,
    /// When it expires, machine time, ms; `None` while it is leased. A time of day while the message waits
    /// for one.
    pub expires_ms: Option<TimestampMs>,
    /// The payload, or where to read it.
    pub payload: Payload,
    /// To be applied to the headers in the payload.
    pub header_changes: Option<Arc<HeaderChanges>>,
}

impl PeekedMessage {
    /// Its size in an answer, bytes: the payload, changed headers and the past deliveries.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let changed = self.header_changes.as_deref().map_or(0, HeaderChanges::bytes);
        let past: u64 = self.past_deliveries.iter().map(|past| past.encoded_len() as u64).sum();
        self.payload.len() + changed + past
    }
}

/// What a message waits for, or who has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessageState {
    /// Waits for a consumer, or behind the earlier messages of its group.
    Ready,
    /// Waits for a time.
    Delayed {
        /// Machine time, ms.
        until_ms: TimestampMs,
    },
    /// Waits for a time of day.
    DelayedByWallClock {
        /// Time of day, ms.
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
        /// The consumer that has it.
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
    /// Its name, for listings.
    pub name: String,
}

/// A page of a queue's ordering groups that have messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupPage {
    /// Unless the oldest were asked for: in an internal order that changes of the queue do not disturb.
    pub groups: Vec<GroupInfo>,
    /// The last position that was read: the next page begins behind it. `None`: there are no more.
    pub next: Option<u64>,
}

/// A page of the ordering keys that have messages or a state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupKeyPage {
    /// May be empty although there are more: the work for a page is bounded.
    pub keys: Vec<GroupKey>,
    /// Where the next page begins; opaque. `None`: there are no more.
    pub next: Option<Bytes>,
}

/// An ordering key that has messages or a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupKey {
    /// The ordering key.
    pub key: Bytes,
    /// When a holder set its present state, time of day, ms; 0 = none did.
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
    /// Of those, under a lease.
    pub leased_count: u64,
    /// Sequence of its first message.
    pub first_sequence: Sequence,
    /// Enqueue time of its first message, machine time, ms.
    pub oldest_enqueued_ms: TimestampMs,
    /// The consumer that holds the group or its leases, if any.
    pub holder: Option<Holder>,
}

/// What a machine replicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineKind {
    /// Group 0: which queues exist, and where.
    Catalog,
    /// A shard: queues and their messages. A checkpoint names its group, and rows of another one are refused.
    Shard(RaftGroupId),
}
