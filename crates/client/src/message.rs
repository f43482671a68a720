//! Messages, as producers send them and consumers receive them.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use phalanx_proto::encoded::{MessageFields, MessageView};
use phalanx_proto::{checksum, v1};
use prost::Message as _;

use crate::encoded_message::EncodedMessage;
use crate::router::QueueKey;

/// A message, which consists of a body, headers and fields.
///
/// ```
/// use phalanx_client::Message;
///
/// let message = Message::new("three anvils").group("customer-17").header("tenant", "acme");
/// assert_eq!(&message.body[..], b"three anvils");
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The payload, which the server does not interpret. At most 1 MiB, unless the queue allows more.
    pub body: Bytes,
    /// Application-defined headers. Subscription filters can match on them.
    pub headers: BTreeMap<String, Bytes>,
    /// The media type of the body, such as `application/json`. Only its length is checked.
    pub content_type: String,
    /// The ordering key, or empty for none. Messages with the same key form an ordering group: they are
    /// settled in order, and only one consumer at a time has messages of the group in flight.
    pub group: Bytes,
    /// The deduplication id, or empty for none. At most 256 bytes. The queue drops a message whose id it has
    /// already seen within its deduplication window.
    pub deduplication_id: String,
    /// An application-defined id that matches a reply to its request.
    pub correlation_id: String,
    /// The queue to which the receiving application should send its reply.
    pub reply_to: String,
    /// The W3C trace context.
    pub traceparent: String,
    /// The routing key, which a topic matches against the patterns of its subscriptions. It consists of words
    /// separated by dots, and has at most 255 bytes.
    pub routing_key: String,
    /// How long the message stays hidden from consumers after it is sent. `None` uses the queue's setting.
    /// Never set in a received message, so that forwarding the message does not delay it again.
    pub delay: Option<Duration>,
    /// The time, by the cluster's clock, until which the message stays hidden from consumers. If `delay` is
    /// also set, the later time applies. Never set in a received message.
    pub deliver_at: Option<SystemTime>,
    /// The time to live, counted from when the message first becomes deliverable. `None` uses the queue's
    /// setting; if both are set, the shorter one applies. Never set in a received message.
    pub ttl: Option<Duration>,
    /// The priority, from 0 to 255. Messages with a higher priority are delivered first, but priority never
    /// changes the order within an ordering group.
    pub priority: u32,
}

impl Message {
    /// Creates a message with the given body, no headers and default fields.
    #[must_use]
    pub fn new(body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..Self::default() }
    }

    /// Sets the ordering key.
    #[must_use]
    pub fn group(mut self, key: impl Into<Bytes>) -> Self {
        self.group = key.into();
        self
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }

    /// Sets the content type.
    #[must_use]
    pub fn content_type(mut self, value: impl Into<String>) -> Self {
        self.content_type = value.into();
        self
    }

    /// Sets the deduplication id.
    #[must_use]
    pub fn deduplication_id(mut self, value: impl Into<String>) -> Self {
        self.deduplication_id = value.into();
        self
    }

    /// Sets the correlation id.
    #[must_use]
    pub fn correlation_id(mut self, value: impl Into<String>) -> Self {
        self.correlation_id = value.into();
        self
    }

    /// Sets the queue to which the reply should be sent.
    #[must_use]
    pub fn reply_to(mut self, value: impl Into<String>) -> Self {
        self.reply_to = value.into();
        self
    }

    /// Sets the W3C trace context.
    #[must_use]
    pub fn traceparent(mut self, value: impl Into<String>) -> Self {
        self.traceparent = value.into();
        self
    }

    /// Sets the routing key, by which a topic routes the message to its subscriptions.
    #[must_use]
    pub fn routing_key(mut self, value: impl Into<String>) -> Self {
        self.routing_key = value.into();
        self
    }

    /// Hides the message from consumers for `delay`. Zero overrides the queue's default delay, and makes the
    /// message available immediately.
    #[must_use]
    pub fn delay(mut self, delay: Duration) -> Self {
        self.delay = Some(delay);
        self
    }

    /// Makes a message with a `delay` or `deliver_at` enter its queue or topic only when it is due, as if it
    /// were sent at that time.
    ///
    /// The message then gets a new sequence behind the backlog, and reaches the subscriptions that match at
    /// that time. Below feature level 10, and in a compacted topic, it keeps its position like any other
    /// delayed message.
    #[must_use]
    pub fn enqueue_when_due(self) -> Self {
        self.header(crate::headers::schedule::ENQUEUE_WHEN_DUE, Bytes::new())
    }

    /// Lets later messages of the same ordering group overtake a message with a `delay` or `deliver_at`,
    /// regardless of the settings of its queue or subscription.
    ///
    /// With a `ttl` of 1 ms, such a message expires without being delivered. It has no effect below feature
    /// level 10.
    #[must_use]
    pub fn allow_overtaking(self) -> Self {
        self.header(crate::headers::schedule::ALLOW_OVERTAKING, Bytes::new())
    }

    /// Hides the message from consumers until `time`.
    #[must_use]
    pub fn deliver_at(mut self, time: SystemTime) -> Self {
        self.deliver_at = Some(time);
        self
    }

    /// Sets the time to live, at least 1 ms. It is counted from when the message first becomes deliverable.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Sets the priority: 0 (default) to 255 (delivered first).
    #[must_use]
    pub fn priority(mut self, priority: u32) -> Self {
        self.priority = priority;
        self
    }

    /// Returns the size that counts towards producer and consumer windows: the body plus headers and fields,
    /// in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.body.len()
            + self.headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
            + self.content_type.len()
            + self.group.len()
            + self.deduplication_id.len()
            + self.correlation_id.len()
            + self.reply_to.len()
            + self.traceparent.len()
            + self.routing_key.len()
    }
}

macro_rules! from_body {
    ($($body:ty),*) => {$(
        impl From<$body> for Message {
            fn from(body: $body) -> Self {
                Self::new(body)
            }
        }
    )*};
}
from_body!(Bytes, Vec<u8>, String, &'static str, &'static [u8]);

impl Message {
    #[doc(hidden)]
    #[must_use]
    pub fn into_wire(self) -> v1::Message {
        v1::Message {
            body: self.body,
            headers: self.headers.into_iter().collect(),
            content_type: self.content_type,
            group: self.group,
            deduplication_id: self.deduplication_id,
            correlation_id: self.correlation_id,
            reply_to: self.reply_to,
            traceparent: self.traceparent,
            routing_key: self.routing_key,
            delay_ms: self.delay.map(to_millis),
            deliver_at_ms: self.deliver_at.map_or(0, nonzero_unix_ms),
            ttl_ms: self.ttl.map_or(0, |ttl| to_millis(ttl).max(1)),
            priority: self.priority,
            checksum: None,
            sent_to: String::new(),
        }
    }

    /// Converts the message to protobuf, with a checksum if the destination `queue` is given.
    pub(crate) fn into_wire_for(self, queue: Option<&QueueKey>) -> v1::Message {
        let mut message = self.into_wire();
        if let Some(queue) = queue {
            message.sent_to = format!("{}/{}", queue.namespace, queue.name);
            message.checksum = Some(checksum::of(&message.sent_to, &message.body));
        }
        message
    }

    /// Borrows the body and all fields except the headers, for
    /// [`EncodedMessage::new`](crate::EncodedMessage::new).
    #[must_use]
    pub fn fields(&self) -> MessageFields<'_> {
        let mut fields = MessageFields::default();
        fields.body = &self.body;
        fields.content_type = &self.content_type;
        fields.group = &self.group;
        fields.deduplication_id = &self.deduplication_id;
        fields.correlation_id = &self.correlation_id;
        fields.reply_to = &self.reply_to;
        fields.traceparent = &self.traceparent;
        fields.routing_key = &self.routing_key;
        fields.delay_ms = self.delay.map(to_millis);
        fields.deliver_at_ms = self.deliver_at.map_or(0, nonzero_unix_ms);
        fields.ttl_ms = millis_or_default(self.ttl);
        fields.priority = self.priority;
        fields
    }

    /// Iterates over the headers as name-value pairs, for
    /// [`EncodedMessage::new`](crate::EncodedMessage::new).
    pub fn header_pairs(&self) -> impl Iterator<Item = (&str, &[u8])> + Clone {
        self.headers.iter().map(|(name, value)| (name.as_str(), &value[..]))
    }

    /// Encodes the message for a producer's batch.
    pub(crate) fn encode(self, checksum_for: Option<&QueueKey>) -> Bytes {
        EncodedMessage::from(&self).into_wire_for(checksum_for)
    }

    /// Decodes the message of a delivery. Returns `None` if it does not match its checksum.
    pub(crate) fn decode(encoded: Bytes) -> Result<Option<Self>, prost::DecodeError> {
        if let Some(view) = MessageView::parse(&encoded) {
            return Ok(view.fields.is_intact().then(|| Self::from_view(&view, &encoded)));
        }
        let message = v1::Message::decode(encoded)?;
        Ok(MessageFields::from(&message).is_intact().then(|| Self::from_wire(message)))
    }

    /// Like [`from_wire`](Self::from_wire), for a view of `encoded`.
    pub(crate) fn from_view(view: &MessageView<'_>, encoded: &Bytes) -> Self {
        let fields = &view.fields;
        let mut headers = BTreeMap::new();
        for (name, value) in view.headers() {
            headers.insert(String::from_utf8_lossy(name).into_owned(), encoded.slice_ref(value));
        }
        Self {
            body: encoded.slice_ref(fields.body),
            headers,
            content_type: fields.content_type.to_owned(),
            group: encoded.slice_ref(fields.group),
            deduplication_id: fields.deduplication_id.to_owned(),
            correlation_id: fields.correlation_id.to_owned(),
            reply_to: fields.reply_to.to_owned(),
            traceparent: fields.traceparent.to_owned(),
            routing_key: fields.routing_key.to_owned(),
            delay: None,
            deliver_at: None,
            ttl: None,
            priority: fields.priority,
        }
    }

    pub(crate) fn from_wire(message: v1::Message) -> Self {
        Self {
            body: message.body,
            headers: message.headers.into_iter().collect(),
            content_type: message.content_type,
            group: message.group,
            deduplication_id: message.deduplication_id,
            correlation_id: message.correlation_id,
            reply_to: message.reply_to,
            traceparent: message.traceparent,
            routing_key: message.routing_key,
            delay: None,
            deliver_at: None,
            ttl: None,
            priority: message.priority,
        }
    }
}

pub(crate) fn to_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Converts an optional duration to a request field, in which 0 means the default.
pub(crate) fn millis_or_default(time: Option<Duration>) -> u64 {
    time.map_or(0, |time| to_millis(time).max(1))
}

/// Milliseconds since the Unix epoch. Earlier times become 1, because 0 means that no time is set.
pub(crate) fn nonzero_unix_ms(time: SystemTime) -> u64 {
    crate::unix_ms(time).max(1)
}

/// The result of sending one message, which is now on disk on a majority of the replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    /// The message's position in the queue. For a duplicate, it is the position of the original. It is 0 if a
    /// transaction sent the message to another shard, where it has not arrived yet.
    pub sequence: u64,
    /// Whether the message was dropped as a duplicate, because the queue had seen its deduplication id.
    pub duplicate: bool,
    /// The number of subscriptions that matched, summed over all messages of the batch. Only topics set it.
    pub matched: u64,
}

/// The result of [`Client::send_with_receipt`](crate::Client::send_with_receipt).
#[derive(Clone, Debug, Eq)]
#[non_exhaustive]
pub struct SendReceipt {
    /// One result for each message, in order.
    pub sent: Vec<Sent>,
    /// The uid of the queue or topic that stored the messages. `None` if the node runs version 0.1.
    pub queue_uid: Option<u64>,
    /// Whether the queue remembered the request id and stored nothing, so that this is the result of an
    /// earlier attempt. With [`Client::with_send_guard`](crate::Client::with_send_guard), it is `false` if
    /// that attempt may have been one of the same call.
    pub is_repeated: bool,
}

/// Leaves out `is_repeated`, because programs compare the receipt of a retry with that of the first attempt.
impl PartialEq for SendReceipt {
    fn eq(&self, other: &Self) -> bool {
        self.sent == other.sent && self.queue_uid == other.queue_uid
    }
}

impl SendReceipt {
    pub(crate) fn from_wire(response: &v1::SendResponse, messages: usize) -> Self {
        Self {
            sent: sent_results(response, messages).collect(),
            queue_uid: Some(response.queue_uid).filter(|uid| *uid != 0),
            is_repeated: response.repeated,
        }
    }
}

/// Expands the server's response for a batch into one [`Sent`] for each message.
pub(crate) fn sent_results(response: &v1::SendResponse, messages: usize) -> impl Iterator<Item = Sent> + '_ {
    let mut duplicates = response.duplicates.iter().peekable();
    let mut next = response.first_sequence;
    let matched = response.matched;
    (0..messages).map(move |position| match duplicates.next_if(|d| d.position as usize == position) {
        Some(duplicate) => Sent { sequence: duplicate.original_sequence, duplicate: true, matched },
        None => {
            let sequence = next;
            // Sequence 0 means that the batch is in transit to another shard, so no positions are known.
            next += u64::from(next != 0);
            Sent { sequence, duplicate: false, matched }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_skip_the_duplicates_of_a_batch() {
        let response = v1::SendResponse {
            first_sequence: 10,
            count: 2,
            duplicates: vec![v1::Duplicate { position: 1, original_sequence: 3 }],
            ..v1::SendResponse::default()
        };
        let sent: Vec<(u64, bool)> = sent_results(&response, 3).map(|s| (s.sequence, s.duplicate)).collect();
        assert_eq!(sent, [(10, false), (3, true), (11, false)]);
    }

    #[test]
    fn times_are_for_the_queue_and_not_for_whoever_receives_the_message() {
        let time = SystemTime::UNIX_EPOCH + Duration::from_millis(1_500);
        let message = Message::new("body").delay(Duration::ZERO).deliver_at(time).ttl(Duration::ZERO);
        let wire = message.into_wire();
        assert_eq!((wire.delay_ms, wire.deliver_at_ms, wire.ttl_ms), (Some(0), 1_500, 1));
        assert_eq!(Message::from_wire(wire), Message::new("body"));
        let long_ago = SystemTime::UNIX_EPOCH - Duration::from_secs(1);
        assert_eq!(Message::new("body").deliver_at(long_ago).into_wire().deliver_at_ms, 1);
    }

    #[test]
    fn a_message_is_the_same_after_the_wire() {
        let message = Message::new("body")
            .group("g")
            .header("a", "1")
            .content_type("text/plain")
            .deduplication_id("d")
            .correlation_id("c")
            .reply_to("r")
            .traceparent("t")
            .routing_key("k")
            .priority(31);
        assert_eq!(Message::from_wire(message.clone().into_wire()), message);
        assert_eq!(Message::decode(message.clone().encode(None)), Ok(Some(message)));
    }

    #[test]
    fn s13_a_message_that_was_changed_on_its_way_is_told_from_one_that_was_not() {
        let queue = QueueKey { namespace: "shop".into(), name: "orders".into() };
        let message = Message::new("three anvils").header("a", "1");
        let sealed = message.clone().encode(Some(&queue));
        assert_eq!(Message::decode(sealed.clone()), Ok(Some(message)));
        let at = sealed.windows(6).position(|part| part == b"anvils").unwrap();
        let mut changed = sealed.to_vec();
        changed[at] ^= 1;
        assert_eq!(Message::decode(changed.into()), Ok(None));
    }
}
