//! Messages, and the commands that send, move and remove them.

use bytes::Bytes;

#[cfg(doc)]
use super::CommandKind;
use super::{HeldState, Settle};
use crate::books::EndReason;
use crate::ids::{Id128, QueueUid, Sequence, TimestampMs};

/// See [`CommandKind::DeleteMessages`]. Messages in flight stay. Of a subscription only parked messages can
/// be deleted: the others belong to its topic.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeleteMessages {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The messages to delete.
    #[prost(uint64, repeated, tag = "2")]
    pub sequences: Vec<Sequence>,
    /// How the books count them, if not as deleted. Cancellations and transactions ignore it.
    #[prost(enumeration = "EndReason", tag = "85")]
    pub end_reason: i32,
}

/// See [`CommandKind::MoveMessages`]. Messages in flight stay. A subscription must have pulled them, and
/// below [`Feature::SubscriptionMoves`](phalanx_levels::Feature::SubscriptionMoves) parked them.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MoveMessages {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The queue, topic or subscription that they go to, on any shard.
    #[prost(uint64, tag = "2")]
    pub target: QueueUid,
    /// The messages to move, in the order in which they go.
    #[prost(uint64, repeated, tag = "3")]
    pub sequences: Vec<Sequence>,
}

/// See [`CommandKind::Redrive`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Redrive {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The parked messages to offer again; empty = the first ones, as many as one entry may.
    #[prost(uint64, repeated, tag = "2")]
    pub sequences: Vec<Sequence>,
}

/// When a message is delivered, when it expires, and its priority. Options that are left out follow the
/// queue's settings.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DeliveryOptions {
    /// Delay after the send, ms; 0 = none, even if the queue has a `delay_ms`.
    #[prost(uint64, optional, tag = "1")]
    pub delay_ms: Option<u64>,
    /// Not to be delivered before this wall-clock time, ms; 0 = no such time. With a delay, the later of the
    /// two counts.
    #[prost(uint64, tag = "2")]
    pub deliver_at_ms: TimestampMs,
    /// Time to live after the message is first offered, ms; 0 = none. If the queue has a `ttl_ms` as well,
    /// the shorter one counts.
    #[prost(uint64, tag = "3")]
    pub ttl_ms: u64,
    /// Expires at this machine time, ms; 0 = never. Used for messages that come from another queue. It is a
    /// wall-clock time if the message waits for one.
    #[prost(uint64, tag = "4")]
    pub expires_ms: TimestampMs,
    /// The [effective priority](super::priority); at most [`PRIORITY_MAX`](crate::limits::PRIORITY_MAX).
    /// Messages with a higher one are delivered first.
    #[prost(uint32, tag = "5")]
    pub priority: u32,
}

/// A new message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NewMessage {
    /// Body, headers and everything else that the machine does not read; opaque (an encoded
    /// `phalanx.v1.Message`).
    #[prost(bytes = "bytes", tag = "1")]
    pub payload: Bytes,
    /// The ordering key; empty = none.
    #[prost(bytes = "bytes", tag = "2")]
    pub group: Bytes,
    /// Hash of the deduplication id, if the message has one.
    #[prost(message, optional, tag = "3")]
    pub dedup_hash: Option<Id128>,
    /// The delay, expiry and priority. Boxed, because most messages have none.
    #[prost(message, optional, boxed, tag = "4")]
    pub options: Option<Box<DeliveryOptions>>,
}

/// See [`CommandKind::Send`]: all of `messages`, in order, or none.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Send {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The idempotent producer, if any. It comes with a `producer_sequence`.
    #[prost(message, optional, tag = "2")]
    pub producer: Option<Id128>,
    /// The producer's sequence number. It starts at 1, and increases by one with each send to this queue.
    #[prost(uint64, tag = "3")]
    pub producer_sequence: u64,
    /// For a send without a producer: identifies it, so that a retry does not send again.
    #[prost(message, optional, tag = "4")]
    pub request: Option<Id128>,
    /// At least one message.
    #[prost(message, repeated, tag = "5")]
    pub messages: Vec<NewMessage>,
    /// To a topic: the send is rejected unless every message matches a subscription.
    #[prost(bool, tag = "6")]
    pub mandatory: bool,
    /// The queue or topic on another shard that the messages are for: the queue of this send is only their
    /// outbox. 0 = none.
    #[prost(uint64, tag = "7")]
    pub outbox_target: QueueUid,
    /// To a topic: the caller, whom the books name if a message has no route. Empty if that is unknown. From
    /// [`Feature::UnroutedExamples`](phalanx_levels::Feature::UnroutedExamples) on, as is the next field.
    #[prost(string, tag = "8")]
    pub sender: String,
    /// To a topic: the caller may speak for others, so the books believe the origins that its messages state.
    #[prost(bool, tag = "9")]
    pub states_origin: bool,
}

/// See [`CommandKind::Transaction`]. Rejected as a whole if one of its leases is over or one of its sends is
/// rejected.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Transaction {
    /// The queue that remembers the transaction: one of those below.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// See [`Send::producer`].
    #[prost(message, optional, tag = "2")]
    pub producer: Option<Id128>,
    /// See [`Send::producer_sequence`].
    #[prost(uint64, tag = "3")]
    pub producer_sequence: u64,
    /// See [`Send::request`].
    #[prost(message, optional, tag = "4")]
    pub request: Option<Id128>,
    /// The settles: at most one for each queue and consumer, with only single tokens and no extensions.
    #[prost(message, repeated, tag = "5")]
    pub settles: Vec<Settle>,
    /// The sends: at most one for each queue, or for each target of an outbox. They have no producer or
    /// request id.
    #[prost(message, repeated, tag = "6")]
    pub sends: Vec<Send>,
    /// Messages that are removed without a delivery; at most one item for each queue. All of them must be
    /// there and not in flight. From [`Feature::Take`](phalanx_levels::Feature::Take) on.
    #[prost(message, repeated, tag = "7")]
    pub takes: Vec<DeleteMessages>,
    /// New states of held groups. All the holds must be live.
    #[prost(message, repeated, tag = "8")]
    pub held_states: Vec<HeldState>,
    /// Like [`CommandKind::CancelScheduled`]. All of the messages must still be scheduled.
    #[prost(message, repeated, tag = "9")]
    pub cancels: Vec<DeleteMessages>,
    /// Messages that earlier entries have put into an outbox queue, and that now leave it as sent ones. All
    /// must be ready. From [`Feature::LargeTransactions`](phalanx_levels::Feature::LargeTransactions) on.
    #[prost(message, repeated, tag = "20")]
    pub staged: Vec<MoveMessages>,
}

impl Transaction {
    /// A send with the ids by which a retry of the transaction is recognised.
    #[must_use]
    pub fn repetition_key(&self) -> Send {
        let Self { uid, producer, producer_sequence, request, .. } = *self;
        Send { uid, producer, producer_sequence, request, ..Send::default() }
    }
}
