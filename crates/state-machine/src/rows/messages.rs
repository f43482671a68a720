//! The checkpoint rows of messages and their leases.

use bytes::Bytes;

use super::RecordSpan;
use crate::command::HeaderChanges;
use crate::ids::{Id128, QueueUid, Sequence, TimestampMs};
use crate::reply::{LeaveReason, ParkReason, ReturnReason};

/// Messages of one chunk of 64 sequences that were in the queue at a checkpoint. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PageRow {
    /// The messages, in sequence order.
    #[prost(message, repeated, tag = "1")]
    pub messages: Vec<PageMessage>,
    /// Sequence of the first message, as in the key.
    #[prost(uint64, tag = "2")]
    pub first: Sequence,
}

/// A message in a page. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PageMessage {
    /// Sequence minus the page's first.
    #[prost(uint32, tag = "1")]
    pub offset: u32,
    /// The encoded message; opaque.
    #[prost(bytes = "bytes", tag = "2")]
    pub payload: Bytes,
    /// Ordering key.
    #[prost(bytes = "bytes", tag = "3")]
    pub group: Bytes,
    /// When it was sent, machine time.
    #[prost(uint64, tag = "4")]
    pub enqueued_ms: TimestampMs,
    /// Compacted topics only: the message deletes its ordering key, since it has no body.
    #[prost(bool, tag = "5")]
    pub is_tombstone: bool,
    /// Messages with a higher priority are delivered first.
    #[prost(uint32, tag = "6")]
    pub priority: u32,
    /// Topics only: the records that the message holds. Most messages have none.
    #[prost(message, optional, boxed, tag = "7")]
    pub span: Option<Box<RecordSpan>>,
    /// It was settled when its page was written again, and only holds its place. The page's state row says
    /// so, too.
    #[prost(bool, tag = "8")]
    pub is_settled: bool,
    /// Stands for the payload, if no good copy of that was left.
    #[prost(message, optional, boxed, tag = "9")]
    pub lost: Option<Box<LostBody>>,
}

/// What the digest and the limits of a queue need of a payload that is lost. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LostBody {
    /// Hash of all that never changes in the message.
    #[prost(fixed64, tag = "1")]
    pub hash: u64,
    /// Length of the payload, bytes.
    #[prost(uint32, tag = "2")]
    pub bytes: u32,
    /// The part of `bytes` that was the body.
    #[prost(uint32, tag = "3")]
    pub body_bytes: u32,
}

/// What has changed in a page since it was written. Without this row: nothing. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PageStateRow {
    /// Bit n: the message at offset n is settled.
    #[prost(fixed64, tag = "1")]
    pub settled: u64,
    /// Live messages that are not just ready for their first delivery.
    #[prost(message, repeated, tag = "2")]
    pub messages: Vec<MessageStateRow>,
}

/// The state of a message that was delivered before, is delayed, or was overtaken. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MessageStateRow {
    /// Sequence minus the page's first.
    #[prost(uint32, tag = "1")]
    pub offset: u32,
    /// Deliveries that were attempts or may have been, a live lease included.
    #[prost(uint32, tag = "2")]
    pub attempts: u32,
    /// `ReturnReason` of the last lease that ended.
    #[prost(uint32, tag = "3")]
    pub reason: u32,
    /// It is delayed until then; absent: it is not delayed.
    #[prost(uint64, optional, tag = "4")]
    pub due_ms: Option<TimestampMs>,
    /// Later messages of its group may overtake it.
    #[prost(bool, tag = "5")]
    pub overtaken: bool,
    /// When it expires; 0 = never.
    #[prost(uint64, tag = "6")]
    pub expires_ms: TimestampMs,
    /// Whether the message is parked, so that no consumer gets it.
    #[prost(bool, tag = "7")]
    pub parked: bool,
    /// Fair queues only: hash of the message's priority and `fair_by` header; 0 = none.
    #[prost(fixed64, tag = "8")]
    pub tenant: u64,
    /// Fair queues only: messages of earlier rounds are delivered first; 0 = the message cannot be delivered
    /// now, and is in none.
    #[prost(uint64, tag = "9")]
    pub round: u64,
    /// Its last attempts, oldest first.
    #[prost(message, repeated, tag = "10")]
    pub past_deliveries: Vec<PastDelivery>,
    /// It waits for a wall-clock time: `due_ms` is one, and so is `expires_ms` meanwhile.
    #[prost(bool, tag = "11")]
    pub by_wall_clock: bool,
    /// How many of `attempts` do not count yet, because the consumer was lost with other messages in flight.
    #[prost(uint32, tag = "20")]
    pub unproven_attempts: u32,
    /// How often its consumer was lost since a consumer last settled it, at most 3.
    #[prost(uint32, tag = "21")]
    pub suspicion: u32,
    /// Whether the message was parked and then redriven.
    #[prost(bool, tag = "22")]
    pub redriven: bool,
    /// Why it is parked, if it is.
    #[prost(enumeration = "ParkReason", tag = "23")]
    pub park_reason: i32,
    /// Where it goes, if it is on its way to another queue.
    #[prost(message, optional, tag = "15")]
    pub outbox_entry: Option<OutboxRow>,
    /// What consumers have changed in its headers.
    #[prost(message, optional, boxed, tag = "24")]
    pub header_changes: Option<Box<HeaderChanges>>,
    /// The mark of a scheduled message. Never set in a subscription.
    #[prost(enumeration = "ScheduleMark", tag = "25")]
    pub schedule_mark: i32,
    /// Set if it is delayed only to let other messages pass.
    #[prost(message, optional, tag = "60")]
    pub yielded: Option<YieldRow>,
    /// Whether a release has said that an application has seen it.
    #[prost(bool, tag = "87")]
    pub seen: bool,
}

/// What a queue or topic says of a delayed message. Stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum ScheduleMark {
    /// The message is due, or was never delayed.
    Unmarked = 0,
    /// Subscriptions have it, and their topic keeps it until it is due.
    Pending = 1,
    /// Nobody gets it under this sequence. Only in a topic.
    Cancelled = 2,
    /// The message enters its queue or topic when it is due.
    Scheduled = 3,
    /// It was scheduled, and waits for [`EnqueueDue`](crate::command::EnqueueDue).
    Due = 4,
}

impl ScheduleMark {
    /// Whether the message has yet to enter its queue or topic.
    pub(crate) fn enters_later(self) -> bool {
        matches!(self, Self::Scheduled | Self::Due)
    }

    /// Whether a topic holds the message for this mark.
    pub(crate) fn is_held(self) -> bool {
        self == Self::Pending || self.enters_later()
    }
}

/// The place of a failed message behind those that waited. Lower ones are offered first. Stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct YieldRow {
    /// Messages with lower sequences go first.
    #[prost(uint64, tag = "1")]
    pub end_sequence: Sequence,
    /// Token of the delivery that has failed.
    #[prost(uint64, tag = "2")]
    pub token: u64,
}

/// A past delivery that ended without settling the message. Stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PastDelivery {
    /// The consumer that had it.
    #[prost(message, required, tag = "1")]
    pub consumer: Id128,
    /// Name of the consumer, for listings.
    #[prost(string, tag = "2")]
    pub name: String,
    /// When it was delivered, machine time.
    #[prost(uint64, tag = "3")]
    pub delivered_ms: TimestampMs,
    /// When the lease ended, machine time.
    #[prost(uint64, tag = "4")]
    pub ended_ms: TimestampMs,
    /// Why the lease ended.
    #[prost(enumeration = "ReturnReason", tag = "5")]
    pub reason: i32,
    /// If the deliveries before this one were forgotten: when the first of them began. Otherwise 0.
    #[prost(uint64, tag = "6")]
    pub first_delivered_ms: TimestampMs,
}

/// Where a message goes that leaves its queue, and why. Stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OutboxRow {
    /// Its number in the outbox, strictly increasing. The target remembers the last one that it took.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The queue or topic that it goes to.
    #[prost(uint64, tag = "2")]
    pub target: QueueUid,
    /// Why it left.
    #[prost(enumeration = "LeaveReason", tag = "3")]
    pub reason: i32,
    /// When it left, machine time.
    #[prost(uint64, tag = "4")]
    pub left_ms: TimestampMs,
    /// See [`SettleItem::reject_details`](crate::command::SettleItem::reject_details); empty = none.
    #[prost(bytes = "bytes", tag = "5")]
    pub reject_details: Bytes,
    /// Name of the consumer whose lease ended in this dead letter; empty = none.
    #[prost(string, tag = "6")]
    pub last_holder: String,
}

/// The live leases of 64 consecutive tokens. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LeaseRow {
    /// The leases, in token order.
    #[prost(message, repeated, tag = "1")]
    pub leases: Vec<LeaseItem>,
}

/// A lease. Stored.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct LeaseItem {
    /// Token minus the chunk's first.
    #[prost(uint32, tag = "1")]
    pub offset: u32,
    /// Sequence of the message.
    #[prost(uint64, tag = "2")]
    pub sequence: Sequence,
    /// End of the lease, exclusive, machine time.
    #[prost(uint64, tag = "3")]
    pub deadline_ms: TimestampMs,
    /// Number of the consumer that has it.
    #[prost(uint64, tag = "4")]
    pub consumer: u64,
    /// Length of the lease when it began, ms.
    #[prost(uint32, tag = "5")]
    pub lease_ms: u32,
    /// When the lease began, machine time.
    #[prost(uint64, tag = "6")]
    pub delivered_ms: TimestampMs,
}

impl LeaseItem {
    /// Flag in `lease_ms`: the lease does not hold the group of its message, which is overtaken.
    pub(crate) const APART: u32 = 1 << 27;
    /// Flag in `lease_ms`: its ack waits for the earlier messages of the group.
    pub(crate) const ACK_WAITS: u32 = 1 << 28;
    /// Flag in `lease_ms`: the message is deferred again when it comes back.
    pub(crate) const KEEPS_DEFERRED: u32 = 1 << 29;
    /// Flag in `lease_ms`: if this is the last attempt, the next receive makes the message a dead letter.
    pub(crate) const DEAD_LETTER_AT_RECEIVE: u32 = 1 << 26;
}
