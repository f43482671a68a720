//! How a protocol shows stored messages to operators. No gateway needs to run for this.
//!
//! Native clients can write any header, so everything that is read here is untrusted input.

use std::fmt::Display;

use bytes::Bytes;
use phalanx_client::{Annotations, Message, Queue};

use crate::message_ids::MessageIds;

/// Objects of the kind with this name are the queues to which a gateway itself brings dead letters.
pub const DEAD_LETTER_QUEUE_KIND: &str = "dead-letter-queue";

/// Reads messages as the clients of one protocol see them.
pub trait MessageInspector: Sync {
    /// The names of its properties, up to their first dot. Filters with other names are left to the nodes.
    fn names(&self) -> &'static [&'static str];

    /// The names of the properties whose values may be derived from [`InspectedMessage::ids`].
    fn id_names(&self) -> &'static [&'static str] {
        &[]
    }

    /// Whether it is one of this protocol's messages.
    fn relation(&self, stored: &InspectedMessage<'_>) -> Relation;

    /// The properties of a message that is not [`Relation::Foreign`].
    fn properties(&self, stored: &InspectedMessage<'_>) -> MessageProperties;

    /// The last death of a message that is [`Relation::Own`]. `None`: `of_nodes` says it all.
    fn dead_letter(
        &self,
        _stored: &InspectedMessage<'_>,
        _of_nodes: Option<&DeadLetter>,
    ) -> Option<DeadLetter> {
        None
    }

    /// Whether its clients have made a queue that has no [owner](crate::Gateway::owner_of).
    fn has_made(&self, _queue: &Queue) -> bool {
        false
    }

    /// Whether the empty body of a record is a value, which must not delete its key.
    fn has_empty_value(&self, _record: &Message) -> bool {
        false
    }

    /// Unpacks a batch like [`Gateway::unpack`](crate::Gateway::unpack), with the offset and the time of each
    /// record.
    fn records(&self, _message: &Message) -> Option<Box<dyn Iterator<Item = PackedRecord> + Send>> {
        None
    }

    /// Unpacks a batch into exactly the messages that the gateway would have stored for its records, one for
    /// each offset. Unlike those of [`Self::records`], each fits into a topic with this limit on bodies.
    fn stored_records(
        &self,
        _message: &Message,
        _body_bytes_max: usize,
    ) -> Option<Box<dyn Iterator<Item = Message> + Send>> {
        None
    }
}

/// What a protocol has to do with a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    /// Nothing.
    Foreign,
    /// The protocol's clients may have sent the message, but they leave no trace. Shown only if no other
    /// protocol owns the message.
    Possible,
    /// The protocol's clients have sent the message, or have created its queue.
    Own,
}

/// A message, and where it is.
pub struct InspectedMessage<'a> {
    /// The message. Its body may be truncated.
    pub message: &'a Message,
    /// Name of the queue, subscription or topic.
    pub queue: &'a str,
    /// Whether that is a topic.
    pub is_in_topic: bool,
    /// The annotations of the queue.
    pub annotations: &'a Annotations,
    /// The uid of the queue.
    pub uid: u64,
    /// The uid of the topic for a standalone subscription, and otherwise equal to `uid`.
    pub topic_uid: u64,
    /// The sequence of the message.
    pub sequence: u64,
    /// When it was stored here, ms since 1970.
    pub enqueued_ms: u64,
    /// `None`: they are unknown.
    pub ids: Option<&'a MessageIds>,
}

/// Names and values, in the protocol's order.
#[derive(Default)]
pub struct MessageProperties(pub Vec<(String, Bytes)>);

/// Where a dead letter comes from, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeadLetter {
    /// The queue or subscription that it goes back to.
    pub source: String,
    /// The reason, in the protocol's own wording. Dead letters are grouped by it.
    pub reason: String,
    /// Details; may be empty.
    pub cause: String,
    /// When it left its source, ms since 1970.
    pub time_ms: Option<u64>,
}

/// One of the records that a message holds.
pub struct PackedRecord {
    /// The record's offset relative to that of the message.
    pub offset_delta: u64,
    /// The time that its sender gave it, ms since 1970.
    pub time_ms: Option<u64>,
    /// Key, value and headers.
    pub message: Message,
}

impl InspectedMessage<'_> {
    /// A header, if it is text.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.message.headers.get(name)?).ok()
    }

    /// Whether the key of one of the queue's annotations begins like this.
    #[must_use]
    pub fn has_annotation(&self, prefix: &str) -> bool {
        self.annotations.keys().any(|key| key.starts_with(prefix))
    }

    /// The id that gateways give a message whose sender gave it none.
    #[must_use]
    pub fn given_id(&self) -> Option<String> {
        Some(self.ids?.of_received(self.uid, self.sequence, self.message))
    }
}

impl MessageProperties {
    /// Adds a property, unless it is missing or empty.
    pub fn add(&mut self, name: &str, value: Option<impl Display>) {
        self.add_bytes(name, value.map(|value| value.to_string().into()));
    }

    /// Adds a property whose value need not be a string, unless it is missing or empty.
    pub fn add_bytes(&mut self, name: &str, value: Option<Bytes>) {
        self.0.extend(value.filter(|value| !value.is_empty()).map(|value| (name.to_owned(), value)));
    }
}
