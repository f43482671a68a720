//! Converts AMQP messages to and from Phalanx messages.
//!
//! The body is unchanged. The content type, correlation id, reply address, routing key and headers go into
//! Phalanx's fields for them, where other protocols find them. If those fields cannot represent everything,
//! one more header holds the properties as they were published, so AMQP consumers get the same bytes.

pub(crate) mod amqp10;
mod dead_letter;
pub(crate) mod encode;
pub(crate) mod frame_limit;
mod headers;
pub(crate) mod stored;

use std::time::Duration;

use bytes::Bytes;
use phalanx_client::Message;
use phalanx_client::headers::amqp10::PRIORITY;
use phalanx_client::headers::amqp091::TRAIL;
use phalanx_client::headers::dead_letter::HISTORY;
use phalanx_client::headers::sqs::TOPIC_MESSAGE_ID;
use phalanx_gateway::Features;
use phalanx_gateway_amqp10_kit::message::text_header;
use phalanx_levels::Feature;

use crate::codec::{FieldTable, FieldValue, Properties, SHORT_STRING_BYTES_MAX, routing_key};
use crate::error::{ReplyError, precondition_failed};
use crate::limits::{EXPIRATION_MS_MAX, PROPERTIES_BYTES_MAX, READABLE_BYTES_MAX};

/// The `delivery_mode` of messages that other protocols sent.
const PERSISTENT: u8 = 2;
/// The name is that of RabbitMQ's plugin for deduplication.
pub(crate) const DEDUPLICATION_HEADER: &str = "x-deduplication-header";
/// Separates the exchange from a non-UTF-8 routing key in the exchange header. This byte never occurs in
/// UTF-8.
const BINARY_KEY_SEPARATOR: u8 = 0xff;

/// A message as it is published and delivered.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AmqpMessage {
    pub(crate) exchange: String,
    /// The routing key, in the representation of [`routing_key`].
    pub(crate) routing_key: String,
    /// The keys that were in the header `BCC`, as bindings see them.
    pub(crate) blind_keys: Vec<String>,
    pub(crate) properties: Properties,
    pub(crate) body: Bytes,
}

impl AmqpMessage {
    /// The further routing keys: those of the header `CC`, and then the blind ones. Removes the header `BCC`,
    /// which consumers must not see.
    pub(crate) fn take_copy_keys(&mut self) -> Result<Vec<String>, ReplyError> {
        let mut keys = Vec::new();
        if let Some(headers) = &mut self.properties.headers {
            keys = keys_in("CC", headers.get("CC"))?;
            let blind = keys_in("BCC", headers.remove("BCC").as_ref())?;
            self.blind_keys.extend(blind.iter().map(|key| routing_key::for_matching(key).into_owned()));
        }
        keys.extend_from_slice(&self.blind_keys);
        Ok(keys)
    }

    /// The id by which a queue with `x-message-deduplication` recognises a duplicate. Empty if there is none.
    pub(crate) fn deduplication_id(&self) -> String {
        // A dead letter that is published again for a retry is no repeat.
        let headers = self.properties.headers.as_ref().filter(|table| table.get("x-death").is_none());
        headers.map(|table| short_header(table, DEDUPLICATION_HEADER)).unwrap_or_default()
    }

    /// The message to store. The caller lowers its priority to what the queue allows.
    pub(crate) fn into_stored(mut self, features: &Features) -> Result<Message, ReplyError> {
        let has_newer_headers = self.properties.message_id.is_some() || !self.blind_keys.is_empty();
        let is_too_new = has_newer_headers && !features.has(Feature::RabbitHeaders);
        if is_too_new {
            self.blind_keys.clear();
        }
        if features.has(Feature::MessageLimits) {
            return self.into_message();
        }
        let mut message = self.into_message_within(PROPERTIES_BYTES_MAX)?;
        if is_too_new {
            message.headers.remove(headers::MESSAGE_ID);
        }
        let bytes_of = |name: &str| message.headers.get(name).map_or(0, Bytes::len);
        let size = bytes_of(headers::PROPERTIES) + bytes_of(headers::BLIND_KEYS);
        if size > PROPERTIES_BYTES_MAX {
            return Err(precondition_failed(format!(
                "size {size} of properties and headers is larger than max size {PROPERTIES_BYTES_MAX}"
            )));
        }
        Ok(message)
    }

    /// Returns the message to store at the newest feature level.
    pub(crate) fn into_message(self) -> Result<Message, ReplyError> {
        self.into_message_within(READABLE_BYTES_MAX)
    }

    fn into_message_within(self, readable_bytes_max: usize) -> Result<Message, ReplyError> {
        let Self { exchange, routing_key, blind_keys, properties, body } = self;
        let mut message = Message {
            body,
            routing_key,
            content_type: text(properties.content_type.as_deref()),
            correlation_id: text(properties.correlation_id.as_deref()),
            reply_to: text(properties.reply_to.as_deref()),
            ttl: properties.expiration.as_deref().map(parse_expiration).transpose()?,
            ..Message::default()
        };
        if properties.headers.is_some() || properties != implied_properties(&message) {
            message.headers.insert(headers::PROPERTIES.to_owned(), properties.to_bytes());
        }
        if !blind_keys.is_empty() {
            message.headers.insert(
                headers::BLIND_KEYS.to_owned(),
                serde_json::Value::from(blind_keys).to_string().into(),
            );
        }
        // Set after the comparison, because the stored priority may be lower than the published one.
        message.priority = properties.priority.unwrap_or(0).into();
        if let Some(key) = routing_key::binary(&message.routing_key) {
            let text = String::from_utf8_lossy(&key);
            text[..text.floor_char_boundary(SHORT_STRING_BYTES_MAX)].clone_into(&mut message.routing_key);
            let both = [exchange.as_bytes(), &key].join(&BINARY_KEY_SEPARATOR);
            message.headers.insert(headers::EXCHANGE.to_owned(), both.into());
        } else if !exchange.is_empty() || message.routing_key.is_empty() {
            message.headers.insert(headers::EXCHANGE.to_owned(), exchange.into());
        }
        if let Some(id) = properties.message_id {
            message.headers.insert(headers::MESSAGE_ID.to_owned(), id);
        }
        if let Some(table) = properties.headers {
            message.traceparent = short_header(&table, headers::TRACEPARENT);
            headers::add_readable(&table, &mut message, readable_bytes_max);
        }
        Ok(message)
    }

    /// A stored message of `queue`. One that another protocol sent came through the default exchange.
    pub(crate) fn from_message(mut message: Message, queue: &str) -> Self {
        let converted = amqp10::content_of(&mut message);
        // The API stores any value in these headers, so they may be malformed.
        let mut exchange = message.headers.remove(headers::EXCHANGE);
        if let Some(both) = &mut exchange
            && let Some(at) = both.iter().position(|byte| *byte == BINARY_KEY_SEPARATOR)
            && both.len() - at - 1 <= SHORT_STRING_BYTES_MAX
            && str::from_utf8(&both[at + 1..]).is_err()
        {
            message.routing_key = routing_key::from_bytes(&both.split_off(at)[1..]);
        }
        let exchange = exchange.filter(|name| name.len() <= SHORT_STRING_BYTES_MAX);
        let (properties, body) =
            converted.unwrap_or_else(|| (stored_properties(&mut message), std::mem::take(&mut message.body)));
        let blind_keys = message.headers.get(headers::BLIND_KEYS);
        let has_key = exchange.is_some() || !message.routing_key.is_empty();
        let was_moved = is_moved_dead_letter(&message);
        let mut delivered = Self {
            exchange: text(exchange.as_deref()),
            routing_key: if has_key { message.routing_key } else { queue.to_owned() },
            blind_keys: blind_keys.and_then(|keys| serde_json::from_slice(keys).ok()).unwrap_or_default(),
            properties,
            body,
        };
        if was_moved {
            delivered.restore_route(queue);
        }
        delivered
    }

    /// The first entry of `x-death`.
    pub(crate) fn last_death(&self) -> Option<&FieldTable> {
        self.properties.headers.as_ref()?.get("x-death")?.as_array()?.first()?.as_table()
    }

    /// Back in the queue that it died in, a message has its old exchange and routing key: consumers choose
    /// their handlers by these.
    fn restore_route(&mut self, queue: &str) -> Option<()> {
        let death = self.last_death()?;
        let exchange = death.get("exchange")?.as_str()?;
        let FieldValue::LongString(key) = death.get("routing-keys")?.as_array()?.first()? else {
            return None;
        };
        if death.get("queue")?.as_str()? == queue && exchange.len().max(key.len()) <= SHORT_STRING_BYTES_MAX {
            let routing_key = routing_key::from_bytes(key);
            self.exchange = exchange.to_owned();
            self.routing_key = routing_key;
        }
        Some(())
    }
}

/// Whether somebody has moved the message since it last passed a dead-letter exchange.
pub(crate) fn is_moved_dead_letter(message: &Message) -> bool {
    let Some(history) = message.headers.get(HISTORY) else { return false };
    message.headers.contains_key(TRAIL)
        && String::from_utf8_lossy(history).lines().any(|step| step.split(' ').nth(1) == Some("moved"))
}

/// The id of a message that no client of AMQP 0-9-1 has published: its sender's, or else the `given` one.
pub(crate) fn foreign_id(message: &Message, given: impl FnOnce() -> Option<String>) -> Option<Bytes> {
    if message.headers.contains_key(headers::PROPERTIES) || message.headers.contains_key(headers::EXCHANGE) {
        return None;
    }
    let of_sender = message.headers.get(headers::MESSAGE_ID).or(message.headers.get(TOPIC_MESSAGE_ID));
    let of_sender = of_sender.filter(|id| id.len() <= SHORT_STRING_BYTES_MAX);
    // With a routing key, it may have been published to the default exchange.
    of_sender.cloned().or_else(|| message.routing_key.is_empty().then(given)?.map(Bytes::from))
}

fn keys_in(header: &str, value: Option<&FieldValue>) -> Result<Vec<String>, ReplyError> {
    let Some(value) = value else { return Ok(Vec::new()) };
    let values = value
        .as_array()
        .ok_or_else(|| precondition_failed(format!("invalid message: header '{header}' must be an array")))?;
    // RabbitMQ, too, ignores values of other types.
    let keys = values.iter().filter_map(|value| match value {
        FieldValue::LongString(bytes) => Some(routing_key::from_bytes(bytes)),
        _ => None,
    });
    Ok(keys.collect())
}

fn stored_properties(message: &mut Message) -> Properties {
    let mut properties = match message.headers.remove(headers::PROPERTIES).map(Properties::decode) {
        Some(Ok(mut published)) => {
            headers::add_unpublished(message, &mut published.headers);
            published
        }
        _ => implied_properties(message),
    };
    amqp10::add_annotations(message, &mut properties.headers);
    properties
}

/// The properties that follow from the fields of a message.
fn implied_properties(message: &Message) -> Properties {
    let short = |text: &str| {
        (1..=SHORT_STRING_BYTES_MAX).contains(&text.len()).then(|| Bytes::copy_from_slice(text.as_bytes()))
    };
    // AMQP 1.0 keeps the priority there if it counts less in the queue.
    let sent = text_header(message, PRIORITY).and_then(|digits| digits.parse().ok());
    Properties {
        content_type: short(&message.content_type),
        correlation_id: short(&message.correlation_id),
        reply_to: short(&message.reply_to),
        headers: headers::to_table(message),
        delivery_mode: Some(PERSISTENT),
        priority: sent.or(u8::try_from(message.priority).ok()).filter(|priority| *priority > 0),
        ..Properties::default()
    }
}

/// Empty unless the header is a short text.
fn short_header(table: &FieldTable, name: &str) -> String {
    let value = table.get(name).and_then(headers::to_text);
    text(value.as_deref().filter(|value| value.len() <= SHORT_STRING_BYTES_MAX))
}

/// Empty unless the bytes are UTF-8.
fn text(bytes: Option<&[u8]>) -> String {
    bytes.and_then(|bytes| str::from_utf8(bytes).ok()).unwrap_or_default().to_owned()
}

fn parse_expiration(digits: &[u8]) -> Result<Duration, ReplyError> {
    let digits = String::from_utf8_lossy(digits);
    match digits.parse() {
        Ok(ttl_ms @ 0..=EXPIRATION_MS_MAX) => Ok(Duration::from_millis(ttl_ms)),
        _ => Err(precondition_failed(format!(
            "invalid expiration '{digits}': must be whole milliseconds from 0 to {EXPIRATION_MS_MAX}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blind_keys_are_stored_in_a_header_that_consumers_do_not_get() {
        let published =
            AmqpMessage { blind_keys: vec!["audit".into(), String::new()], ..AmqpMessage::default() };
        let stored = published.clone().into_message().unwrap();
        assert_eq!(
            stored.headers[headers::BLIND_KEYS],
            include_str!("../../tests/golden/blind-keys.json").trim_end()
        );
        assert_eq!(AmqpMessage::from_message(stored, "q"), published);
    }

    #[test]
    fn a_routing_key_that_is_no_text_is_stored_beside_the_exchange() {
        let golden = include_bytes!("../../tests/golden/exchange-with-binary-key.bin");
        for (key, header, text) in
            [(&b"red.\xff\xfe"[..], &golden[..], "red.\u{fffd}\u{fffd}"), (b"red", b"events", "red")]
        {
            let routing_key = routing_key::from_bytes(key);
            let published = AmqpMessage { exchange: "events".into(), routing_key, ..AmqpMessage::default() };
            let stored = published.clone().into_message().unwrap();
            assert_eq!((&stored.headers[headers::EXCHANGE][..], &stored.routing_key[..]), (header, text));
            assert_eq!(AmqpMessage::from_message(stored, "q"), published);
        }
    }
}
