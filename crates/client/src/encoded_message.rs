//! Messages in the encoding in which nodes store them, for gateways and other high-volume translators.

use std::fmt;

use bytes::Bytes;
use phalanx_proto::encoded::{MessageFields, MessageView};
use phalanx_proto::{checksum, parts};

use crate::message::Message;
use crate::router::QueueKey;

/// A pre-encoded message for [`Client::send_encoded`](crate::Client::send_encoded). It is encoded only once,
/// however often it is sent, and its clones share the bytes.
///
/// ```
/// use phalanx_client::{EncodedMessage, Message, MessageFields};
///
/// let mut fields = MessageFields::default();
/// fields.body = b"three anvils";
/// let encoded = EncodedMessage::new(&fields, [("tenant", &b"acme"[..])]);
/// assert_eq!(encoded.to_message(), Message::new("three anvils").header("tenant", "acme"));
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct EncodedMessage(Bytes);

impl EncodedMessage {
    /// Encodes a message from borrowed fields and headers, with a single allocation.
    pub fn new<'h, H>(fields: &MessageFields<'_>, headers: H) -> Self
    where
        H: IntoIterator<Item = (&'h str, &'h [u8])> + Clone,
    {
        let mut buffer = Vec::with_capacity(fields.encoded_len(headers.clone()));
        fields.encode(headers, &mut buffer);
        Self(buffer.into())
    }

    /// Returns the size of the message on the wire and in a queue, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.0.len()
    }

    /// Returns a zero-copy view of the message's fields and headers.
    ///
    /// # Panics
    /// Never panics in practice, because only this crate encodes the bytes.
    #[must_use]
    pub fn view(&self) -> MessageView<'_> {
        MessageView::parse(&self.0).expect("the encoder writes the form that has a view")
    }

    /// Decodes the message as a consumer would receive it, that is, without its delay and time to live.
    #[must_use]
    pub fn to_message(&self) -> Message {
        Message::from_view(&self.view(), &self.0)
    }

    /// Returns a message with the same headers and the given fields.
    #[must_use]
    pub fn with_fields(&self, fields: &MessageFields<'_>) -> Self {
        let as_text = |(name, value)| (str::from_utf8(name).unwrap_or_default(), value);
        Self::new(fields, self.view().headers().map(as_text))
    }

    /// Returns the part, counted from 1, to which the message is routed in a partitioned queue of `count`
    /// parts. Returns `None` if it can go to any part.
    #[must_use]
    pub fn part(&self, count: u32) -> Option<u32> {
        let fields = self.view().fields;
        parts::of_message(fields.group, fields.deduplication_id, count)
    }

    /// Returns the encoded bytes, with a checksum if the destination `queue` is given.
    pub(crate) fn into_wire_for(self, queue: Option<&QueueKey>) -> Bytes {
        let Some(queue) = queue else { return self.0 };
        let sent_to = format!("{}/{}", queue.namespace, queue.name);
        let mut fields = self.view().fields;
        fields.checksum = Some(checksum::of(&sent_to, fields.body));
        fields.sent_to = &sent_to;
        self.with_fields(&fields).0
    }
}

impl From<&Message> for EncodedMessage {
    fn from(message: &Message) -> Self {
        Self::new(&message.fields(), message.header_pairs())
    }
}

impl fmt::Debug for EncodedMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncodedMessage").field("size", &self.size()).finish_non_exhaustive()
    }
}
