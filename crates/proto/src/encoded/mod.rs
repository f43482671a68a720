//! Writes and reads an encoded [`v1::Message`] without building one, so that a message is encoded once on its
//! way from a sender to the log, and no step builds a map of its headers.

#[cfg(test)]
mod tests;
mod view;
mod write;

use bytes::Bytes;
use prost::Message as _;
use tonic::Status;
pub use view::{Headers, MessageView};

use crate::any_message::{self, AnyMessage, UnaryMessage};
use crate::codec::{Shape, Shaped};
use crate::v1;

/// The borrowed fields of a [`v1::Message`], except its headers. Each has the same meaning as in that type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MessageFields<'a> {
    /// The payload.
    pub body: &'a [u8],
    /// The media type of the body.
    pub content_type: &'a str,
    /// The ordering key.
    pub group: &'a [u8],
    /// Suppresses duplicates.
    pub deduplication_id: &'a str,
    /// Connects a reply to its request.
    pub correlation_id: &'a str,
    /// The queue that expects a reply.
    pub reply_to: &'a str,
    /// The W3C trace context.
    pub traceparent: &'a str,
    /// The routing key, which the patterns of subscriptions match.
    pub routing_key: &'a str,
    /// How long the message stays hidden. `None`: the queue's setting.
    pub delay_ms: Option<u64>,
    /// The message stays hidden until this time since 1970. 0: not set.
    pub deliver_at_ms: u64,
    /// The time to live. 0: not set.
    pub ttl_ms: u64,
    /// The priority, 0 to 255.
    pub priority: u32,
    /// The [checksum](crate::checksum) of `sent_to` and the body.
    pub checksum: Option<u32>,
    /// The queue that the message was first sent to. Set only together with a checksum.
    pub sent_to: &'a str,
}

impl MessageFields<'_> {
    /// Whether the message fits its checksum, or has none.
    #[must_use]
    pub fn is_intact(&self) -> bool {
        self.checksum.is_none_or(|sum| sum == crate::checksum::of(self.sent_to, self.body))
    }
}

impl<'a> From<&'a v1::Message> for MessageFields<'a> {
    fn from(message: &'a v1::Message) -> Self {
        Self {
            body: &message.body,
            content_type: &message.content_type,
            group: &message.group,
            deduplication_id: &message.deduplication_id,
            correlation_id: &message.correlation_id,
            reply_to: &message.reply_to,
            traceparent: &message.traceparent,
            routing_key: &message.routing_key,
            delay_ms: message.delay_ms,
            deliver_at_ms: message.deliver_at_ms,
            ttl_ms: message.ttl_ms,
            priority: message.priority,
            checksum: message.checksum,
            sent_to: &message.sent_to,
        }
    }
}

/// The key of each field: its number and its wire type. All fit one byte.
mod key {
    const LENGTH: u8 = 2;
    const FIXED32: u8 = 5;

    pub(super) const BODY: u8 = 1 << 3 | LENGTH;
    pub(super) const HEADER: u8 = 2 << 3 | LENGTH;
    pub(super) const CONTENT_TYPE: u8 = 3 << 3 | LENGTH;
    pub(super) const GROUP: u8 = 4 << 3 | LENGTH;
    pub(super) const DEDUPLICATION_ID: u8 = 5 << 3 | LENGTH;
    pub(super) const CORRELATION_ID: u8 = 6 << 3 | LENGTH;
    pub(super) const REPLY_TO: u8 = 7 << 3 | LENGTH;
    pub(super) const TRACEPARENT: u8 = 8 << 3 | LENGTH;
    pub(super) const ROUTING_KEY: u8 = 9 << 3 | LENGTH;
    pub(super) const DELAY: u8 = 10 << 3;
    pub(super) const DELIVER_AT: u8 = 11 << 3;
    pub(super) const TTL: u8 = 12 << 3;
    pub(super) const PRIORITY: u8 = 13 << 3;
    pub(super) const CHECKSUM: u8 = 14 << 3 | FIXED32;
    pub(super) const SENT_TO: u8 = 15 << 3 | LENGTH;

    pub(super) const HEADER_NAME: u8 = 1 << 3 | LENGTH;
    pub(super) const HEADER_VALUE: u8 = 2 << 3 | LENGTH;
}

/// A [`v1::SendRequest`] whose messages stay encoded. Both have the same bytes on the wire.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct EncodedSendRequest {
    /// The namespace of the queue.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// A queue, or a topic.
    #[prost(string, tag = "2")]
    pub queue: String,
    /// The messages, each an encoded [`v1::Message`].
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub messages: Vec<Bytes>,
    /// Lets the queue recognise a retry.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
    /// If set, a topic rejects the batch unless every message matches a subscription.
    #[prost(bool, tag = "5")]
    pub mandatory: bool,
    /// A queue with a higher uid stores nothing, and replies with its uid.
    #[prost(uint64, optional, tag = "6")]
    pub queue_uid: Option<u64>,
}

impl From<v1::SendRequest> for EncodedSendRequest {
    fn from(request: v1::SendRequest) -> Self {
        let v1::SendRequest { namespace, queue, messages, request_id, mandatory, queue_uid } = request;
        let messages = messages.iter().map(|message| message.encode_to_vec().into()).collect();
        Self { namespace, queue, messages, request_id, mandatory, queue_uid }
    }
}

impl TryFrom<EncodedSendRequest> for v1::SendRequest {
    type Error = Status;

    fn try_from(request: EncodedSendRequest) -> Result<Self, Status> {
        let data = request.encode_to_vec();
        crate::codec::check(&data, Self::SHAPE)?;
        Self::from_bytes(data.into())
    }
}

impl Shaped for EncodedSendRequest {
    const SHAPE: &'static Shape =
        &Shape { bytes: size_of::<Self>(), parts: &[(3, &Shape { bytes: size_of::<Bytes>(), parts: &[] })] };
}

impl UnaryMessage for EncodedSendRequest {
    fn from_bytes(data: Bytes) -> Result<Self, Status> {
        any_message::decode(data)
    }

    fn into_any(self) -> AnyMessage {
        AnyMessage::new(self)
    }

    fn to_any(&self) -> AnyMessage {
        self.clone().into_any()
    }
}
