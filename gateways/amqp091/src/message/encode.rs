//! The fast path that encodes a typical publish directly from its frames.
//!
//! Invariant: it produces the same bytes as encoding the result of
//! [`AmqpMessage::into_message`](super::AmqpMessage::into_message). Any message that the broker must change
//! or reject is left to that function.

use std::borrow::Cow;

use phalanx_client::headers::stored_name;
use phalanx_client::{EncodedMessage, MessageFields};

use super::{DEDUPLICATION_HEADER, PERSISTENT, headers, parse_expiration};
use crate::codec::SHORT_STRING_BYTES_MAX;
use crate::codec::properties_view::PropertiesView;
use crate::codec::run::PublishView;
use crate::limits::{PROPERTIES_BYTES_MAX, READABLE_HEADERS_MAX};

/// Headers that have a meaning for routing.
const ROUTING_HEADERS: [&str; 4] = ["CC", "BCC", "x-delay", DEDUPLICATION_HEADER];
/// Room for the headers of most messages, so that their list need not grow.
const HEADERS_EXPECTED: usize = 12;

/// A publish that is stored as it came.
pub(crate) struct PlainPublish<'a> {
    pub(crate) properties: PropertiesView<'a>,
    fields: MessageFields<'a>,
    /// Sorted by name.
    headers: Vec<(&'a str, Cow<'a, [u8]>)>,
    traceparent: Option<Cow<'a, [u8]>>,
}

impl<'a> PlainPublish<'a> {
    pub(crate) fn read(publish: &PublishView<'a>) -> Option<Self> {
        // A longer one stands for a key that is not UTF-8.
        if publish.routing_key.len() > SHORT_STRING_BYTES_MAX {
            return None;
        }
        let mut stored = Vec::with_capacity(HEADERS_EXPECTED);
        let mut traceparent = None;
        let properties = PropertiesView::read(publish.properties, |name, text| {
            if name == headers::TRACEPARENT {
                traceparent.get_or_insert_with(|| text.clone());
            }
            stored.extend(text.map(|text| (name, text)));
            let keeps_name = !name.is_empty() && stored_name(name).len() == name.len();
            (keeps_name && !ROUTING_HEADERS.contains(&name) && stored.len() <= READABLE_HEADERS_MAX)
                .then_some(())
        })?;
        let mut fields = MessageFields::default();
        fields.body = publish.body;
        fields.routing_key = publish.routing_key;
        fields.content_type = text(properties.content_type);
        fields.correlation_id = text(properties.correlation_id);
        fields.reply_to = text(properties.reply_to);
        if let Some(digits) = properties.expiration {
            fields.ttl_ms = (parse_expiration(digits).ok()?.as_millis() as u64).max(1);
        }
        let in_fields = [fields.content_type, fields.correlation_id, fields.reply_to];
        let are_implied = properties.delivery_mode == Some(PERSISTENT)
            && properties.count == 1 + in_fields.iter().filter(|text| !text.is_empty()).count();
        if !are_implied {
            stored.push((headers::PROPERTIES, publish.properties.into()));
        }
        if !publish.exchange.is_empty() || publish.routing_key.is_empty() {
            stored.push((headers::EXCHANGE, publish.exchange.as_bytes().into()));
        }
        stored.extend(properties.message_id.map(|id| (headers::MESSAGE_ID, id.into())));
        stored.sort_unstable_by_key(|(name, _)| *name);
        let are_distinct = stored.is_sorted_by(|one, next| one.0 != next.0);
        let plain = Self { properties, fields, headers: stored, traceparent: traceparent.flatten() };
        (are_distinct && plain.header_bytes() <= PROPERTIES_BYTES_MAX).then_some(plain)
    }

    /// `priority` is the one that the message has in its queue.
    pub(crate) fn encode(&self, priority: u32) -> EncodedMessage {
        let mut fields = self.fields;
        fields.priority = priority;
        fields.traceparent =
            text(self.traceparent.as_deref().filter(|text| text.len() <= SHORT_STRING_BYTES_MAX));
        EncodedMessage::new(&fields, self.headers.iter().map(|(name, value)| (*name, &**value)))
    }

    fn header_bytes(&self) -> usize {
        self.headers.iter().map(|(name, value)| name.len() + value.len()).sum()
    }
}

/// Empty unless the bytes are UTF-8.
fn text(bytes: Option<&[u8]>) -> &str {
    bytes.and_then(|bytes| str::from_utf8(bytes).ok()).unwrap_or_default()
}
