//! Commands of consumers: attach, detach, receive and settle.

use bytes::Bytes;

#[cfg(doc)]
use super::CommandKind;
use super::{AckOrder, GroupMode, HeaderChanges};
use crate::books::EndReason;
use crate::ids::{Id128, QueueUid, Sequence, Token};

/// See [`CommandKind::Receive`]. A retried request gets the same leases again, as far as they are live. An
/// empty result is remembered only with `remember_empty`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Receive {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The consumer that will hold the leases.
    #[prost(message, required, tag = "2")]
    pub consumer: Id128,
    /// Identifies the call, so that it can be retried.
    #[prost(message, required, tag = "3")]
    pub request: Id128,
    /// Maximum number of messages.
    #[prost(uint32, tag = "4")]
    pub messages_max: u32,
    /// Maximum number of payload bytes; the first message always fits.
    #[prost(uint64, tag = "5")]
    pub bytes_max: u64,
    /// Lease, ms; 0 = the queue's.
    #[prost(uint64, tag = "6")]
    pub lease_ms: u64,
    /// Remember the result even if it is empty. The client gets this result, so a late duplicate of the
    /// command must not lease anything.
    #[prost(bool, tag = "7")]
    pub remember_empty: bool,
    /// The messages are not delivered again, unless the consumer returns them.
    #[prost(bool, tag = "8")]
    pub auto_ack: bool,
    /// Take only the parked messages with these sequences; at most 1,024. Empty = take what is ready.
    #[prost(uint64, repeated, tag = "9")]
    pub sequences: Vec<Sequence>,
    /// How long the request is remembered, ms, if that is longer than usual.
    #[prost(uint64, tag = "10")]
    pub remember_ms: u64,
    /// Rejected with `HoldLost` unless the consumer holds a group.
    #[prost(bool, tag = "11")]
    pub held: bool,
    /// With `sequences`: a parked message is deferred again when it is returned or its lease ends.
    #[prost(bool, tag = "12")]
    pub keep_deferred: bool,
    /// With `sequences`: also takes ready messages, unless their group holds them back.
    #[prost(bool, tag = "13")]
    pub include_ready: bool,
    /// A message that has used up its attempts becomes a dead letter when such a receive comes to it, and not
    /// when a lease of such a receive ends.
    #[prost(bool, tag = "30")]
    pub dead_letter_at_receive: bool,
    /// A retry of the request starts its live leases again.
    #[prost(bool, tag = "31")]
    pub renew_on_repeat: bool,
    /// With `sequences`: a deferred message keeps its expiry, and expires now if that has passed.
    #[prost(bool, tag = "32")]
    pub expire_deferred: bool,
    /// How ordering groups bind the consumer.
    #[prost(enumeration = "GroupMode", tag = "60")]
    pub group_mode: i32,
    /// Its failed messages go behind those that wait, in place of the queue's back-off.
    #[prost(bool, tag = "61")]
    pub returns_last: bool,
}

impl Receive {
    /// `sequences` that name no message. Such a receive is still rejected, retried or remembered.
    pub const NO_MESSAGES: [Sequence; 1] = [0];
}

/// See [`CommandKind::Attach`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Attach {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Identity of the consumer. It stays the same over reconnects.
    #[prost(message, required, tag = "2")]
    pub consumer: Id128,
    /// Increases with each attach of this consumer. A lower one than the attached one is rejected.
    #[prost(uint64, tag = "3")]
    pub incarnation: u64,
    /// Name of the consumer for listings; may be empty.
    #[prost(string, tag = "4")]
    pub name: String,
    /// Window: the maximum number of messages in flight.
    #[prost(uint32, tag = "5")]
    pub window_messages: u32,
    /// Window: the maximum number of payload bytes in flight; one message is always allowed.
    #[prost(uint64, tag = "6")]
    pub window_bytes: u64,
    /// Lease, ms; 0 = the queue's.
    #[prost(uint64, tag = "7")]
    pub lease_ms: u64,
    /// Tokens that the client still has. Its other live leases are delivered again, with the same token and
    /// attempt.
    #[prost(message, repeated, tag = "8")]
    pub in_flight: Vec<TokenRange>,
    /// Consumers with a higher priority get messages first; on a `single_active` queue all of them.
    #[prost(uint32, tag = "9")]
    pub priority: u32,
    /// The messages are not delivered again, unless the consumer returns them.
    #[prost(bool, tag = "10")]
    pub auto_ack: bool,
    /// The consumer is the only one for as long as it has a stream or may reconnect.
    #[prost(bool, tag = "11")]
    pub exclusive: bool,
    /// Its leases last until their deadlines when its stream breaks.
    #[prost(bool, tag = "12")]
    pub keep_leases: bool,
    /// Rejected with `HoldLost` unless the consumer holds a group.
    #[prost(bool, tag = "13")]
    pub held: bool,
    /// The first credit of the stream; absent = only the window limits it. Leases that are delivered again
    /// use it, too, and may exceed it; those of a receive with `keep_deferred` are not delivered again.
    #[prost(message, optional, tag = "14")]
    pub credit: Option<Credit>,
    /// Earlier streams have brought all deliveries up to this token: they need not be in `in_flight`.
    #[prost(uint64, tag = "15")]
    pub received_through: Token,
    /// It has a selector, and gets only what [`CommandKind::AssignSelected`] names.
    #[prost(bool, tag = "16")]
    pub selective: bool,
    /// What the consumer's process has received, if it says so.
    #[prost(message, optional, boxed, tag = "17")]
    pub progress: Option<Box<ConsumerProgress>>,
    /// Maximum number of messages in flight of one ordering group; 0 = no limit.
    #[prost(uint32, tag = "18")]
    pub group_window: u32,
    /// With `keep_leases`: deliveries that have no receipt are released soon after the stream breaks.
    #[prost(bool, tag = "19")]
    pub receipts: bool,
    /// The minimum reconnect grace period, whatever the queue's `resume_ms` is.
    #[prost(uint64, tag = "20")]
    pub resume_min_ms: u64,
    /// It has [retired](SetWindow::retire), or does so now. Rejected unless the queue knows the consumer.
    #[prost(bool, tag = "50")]
    pub retired: bool,
    /// Subtracted from `priority`, so that a consumer can rank below the default.
    #[prost(uint32, tag = "51")]
    pub negative_priority: u32,
    /// How ordering groups bind the consumer.
    #[prost(enumeration = "GroupMode", tag = "60")]
    pub group_mode: i32,
    /// Its failed messages go behind those that wait, in place of the queue's back-off.
    #[prost(bool, tag = "61")]
    pub returns_last: bool,
}

/// Proves that an auto-acknowledged message has not reached its consumer, so that it may be sent again.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct ConsumerProgress {
    /// The incarnation of the first attach of the process.
    #[prost(uint64, tag = "1")]
    pub first_incarnation: u64,
    /// The token of the last delivery that the process has received; 0 = none.
    #[prost(uint64, tag = "2")]
    pub last_token: Token,
}

/// See [`CommandKind::Detach`]. Does nothing if another incarnation is attached. A retry renews the grace of
/// a consumer with [`Attach::resume_min_ms`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Detach {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The consumer.
    #[prost(message, required, tag = "2")]
    pub consumer: Id128,
    /// The incarnation of its stream.
    #[prost(uint64, tag = "3")]
    pub incarnation: u64,
    /// The consumer closed the stream itself: its leases end now. Otherwise they wait for it for `resume_ms`.
    #[prost(bool, tag = "4")]
    pub clean: bool,
    /// In place of a detach: the process that the consumer's id names is gone, so its consumers' leases end.
    #[prost(bool, tag = "5")]
    pub process_gone: bool,
    /// Whether the queue waits for the consumer as for one that is present.
    #[prost(enumeration = "DetachWait", tag = "6")]
    pub wait: i32,
}

/// What a [`Detach`] says about the return of its consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum DetachWait {
    /// The client has ended the stream, or may be gone.
    None = 0,
    /// The node has ended the stream of a live client, which will attach again.
    Begin = 1,
    /// In place of a detach: the process that the consumer's id names does not respond, so the queue stops
    /// waiting for its consumers. They keep their leases.
    EndForProcess = 2,
}

/// See [`CommandKind::SetWindow`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct SetWindow {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The consumer.
    #[prost(message, required, tag = "2")]
    pub consumer: Id128,
    /// The incarnation of its stream.
    #[prost(uint64, tag = "3")]
    pub incarnation: u64,
    /// Maximum number of messages in flight; 0 pauses delivery.
    #[prost(uint32, tag = "4")]
    pub window_messages: u32,
    /// Maximum number of payload bytes in flight.
    #[prost(uint64, tag = "5")]
    pub window_bytes: u64,
    /// The stream gets no more messages. It keeps its leases, and no longer counts as a consumer.
    #[prost(bool, tag = "6")]
    pub retire: bool,
}

/// How much a stream may be sent, settled or not. Both numbers count from its attach, so they do not depend
/// on what is on its way. The window applies as well.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Credit {
    /// Deliveries.
    #[prost(uint64, tag = "1")]
    pub messages: u64,
    /// Payload bytes. The last delivery may go beyond them.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
}

/// See [`CommandKind::SetCredit`]. Only for a stream that was attached with credit.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct SetCredit {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The consumer.
    #[prost(message, required, tag = "2")]
    pub consumer: Id128,
    /// The incarnation of its stream.
    #[prost(uint64, tag = "3")]
    pub incarnation: u64,
    /// The new limit. It replaces the previous one, and may be lower.
    #[prost(message, required, tag = "4")]
    pub credit: Credit,
    /// The credit for messages that cannot be used at once is given up. Leads to `Effect::Drained`.
    #[prost(bool, tag = "5")]
    pub drain: bool,
}

/// The tokens `first..=last`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TokenRange {
    /// The lowest token.
    #[prost(uint64, tag = "1")]
    pub first: Token,
    /// The highest token, inclusive.
    #[prost(uint64, tag = "2")]
    pub last: Token,
}

/// What a settle does with its tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum SettleAction {
    /// Not set: rejected.
    Unspecified = 0,
    /// The message is done and is removed.
    Ack = 1,
    /// The message returns to its position, after `delay_ms`.
    Nack = 2,
    /// The message can never be processed: it goes to the dead-letter target, or is dropped if there is none.
    Reject = 3,
    /// The consumer needs more time: the deadline becomes now + `lease_ms`.
    Extend = 4,
    /// The consumer has not started on the message: it returns at once, and the delivery is not an attempt.
    /// The result is that of a nack.
    Release = 5,
    /// The message is parked until a consumer asks for its sequence. The result is that of a nack.
    Defer = 6,
    /// The body cannot be read: the message is parked, and the delivery is not an attempt. Only a leader
    /// proposes this, from [`Feature::LostBodies`](phalanx_levels::Feature::LostBodies) on. The result is
    /// that of a nack.
    ParkDamaged = 7,
}

/// One action on some of the consumer's deliveries.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SettleItem {
    /// The action.
    #[prost(enumeration = "SettleAction", tag = "1")]
    pub action: i32,
    /// The tokens. In a range, tokens that are not the caller's are skipped silently.
    #[prost(message, repeated, tag = "2")]
    pub tokens: Vec<TokenRange>,
    /// All live tokens of the caller in this queue up to this one; 0 = not used.
    #[prost(uint64, tag = "3")]
    pub up_to: Token,
    /// Nack: delay until the next delivery, ms; at most 12 h. 0 = the queue's back-off. Also for a release
    /// by a consumer whose group mode keeps leases.
    #[prost(uint64, tag = "4")]
    pub delay_ms: u64,
    /// Extend: the new lease, ms; 0 = as long as the first one.
    #[prost(uint64, tag = "5")]
    pub lease_ms: u64,
    /// In a transaction, with a single token: the new state of the message's group, which comes with each of
    /// its deliveries. Empty = remove the state.
    #[prost(bytes = "bytes", optional, tag = "6")]
    pub group_state: Option<Bytes>,
    /// Ack or nack of a single token: the delivery, in case its lease has ended.
    #[prost(message, optional, tag = "7")]
    pub late: Option<LateAck>,
    /// Reject: goes into the outbox with the dead letter; opaque (an encoded `phalanx.v1.RejectDetails`).
    #[prost(bytes = "bytes", optional, tag = "8")]
    pub reject_details: Option<Bytes>,
    /// Nack, release, defer or reject of a single token: the message has these changes from now on.
    #[prost(message, optional, boxed, tag = "9")]
    pub header_changes: Option<Box<HeaderChanges>>,
    /// Defer: no consumer will ask for the message, so it is parked as failed.
    #[prost(bool, tag = "86")]
    pub failed: bool,
    /// Release: the application has seen the message, so its next delivery is a redelivery.
    #[prost(bool, tag = "87")]
    pub seen: bool,
    /// Ack: what it does while an earlier message of its group is unsettled.
    #[prost(enumeration = "AckOrder", tag = "60")]
    pub ack_order: i32,
    /// Ack: how the books count the message, if not as acknowledged.
    #[prost(enumeration = "EndReason", tag = "85")]
    pub end_reason: i32,
    /// Reject: the message leaves as expired, unless the queue waits for another consumer.
    #[prost(bool, tag = "300")]
    pub expired: bool,
}

/// Names a delivery whose lease the machine may have forgotten.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LateAck {
    /// The sequence of the delivered message.
    #[prost(uint64, tag = "1")]
    pub sequence: Sequence,
    /// The attempt of the delivery. A message that has had more attempts stays.
    #[prost(uint32, tag = "2")]
    pub attempt: u32,
}

/// See [`CommandKind::Settle`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Settle {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The consumer that has the tokens. A token of another one gets `LeaseOver`.
    #[prost(message, required, tag = "2")]
    pub consumer: Id128,
    /// The actions, applied in order.
    #[prost(message, repeated, tag = "3")]
    pub items: Vec<SettleItem>,
}
