//! Maps typed AMQP headers to and from Phalanx's untyped headers.

use bytes::Bytes;
use phalanx_client::Message;
pub(super) use phalanx_client::headers::amqp091::{BLIND_KEYS, EXCHANGE, MESSAGE_ID, PROPERTIES};
use phalanx_client::headers::{add_unescaped, stored_name, user_headers};
use phalanx_client::limits::HEADER_NAME_BYTES_MAX;

use crate::codec::{FieldTable, FieldValue};
use crate::limits::READABLE_HEADERS_MAX;

/// The W3C trace context, for which Phalanx has a field.
pub(super) const TRACEPARENT: &str = "traceparent";
/// The delay that a delayed exchange applies, ms. It is negative once that has happened.
pub(super) const DELAY: &str = "x-delay";
/// Headers that RabbitMQ writes, or that must be arrays. If they come from another protocol, consumers get
/// them behind [`ESCAPED`]: they would believe them, or could not publish them again.
pub(super) const OF_BROKER: [&str; 11] = [
    "CC",
    "BCC",
    "x-acquired-count",
    "x-death",
    "x-delivery-count",
    "x-first-death-exchange",
    "x-first-death-queue",
    "x-first-death-reason",
    "x-last-death-exchange",
    "x-last-death-queue",
    "x-last-death-reason",
];
pub(super) const ESCAPED: &str = "escaped-";

/// Copies headers as text, for filters and for other protocols, until all of them have `bytes_max`.
pub(super) fn add_readable(table: &FieldTable, message: &mut Message, bytes_max: usize) {
    let used: usize = message.headers.values().map(Bytes::len).sum();
    let mut room = bytes_max.saturating_sub(used);
    let readable = table.0.iter().filter_map(|(name, value)| {
        let name =
            Some(stored_name(name)).filter(|name| (1..=HEADER_NAME_BYTES_MAX).contains(&name.len()))?;
        Some((name, to_text(value)?))
    });
    for (name, text) in readable.take(READABLE_HEADERS_MAX) {
        if let Some(left) = room.checked_sub(name.len() + text.len()) {
            room = left;
            message.headers.entry(name.into_owned()).or_insert(text);
        }
    }
    add_unescaped(message, READABLE_HEADERS_MAX, bytes_max);
}

/// The headers of a message that another protocol sent; `None` if it has none.
pub(super) fn to_table(message: &Message) -> Option<FieldTable> {
    let mut table = None;
    add_unpublished(message, &mut table);
    if !message.traceparent.is_empty() {
        table.get_or_insert_default().set(TRACEPARENT, message.traceparent.as_str());
    }
    table
}

/// Adds the headers of a message that its publisher's table lacks. A reject, or a program that copies the
/// message, may have set or changed them.
pub(super) fn add_unpublished(message: &Message, table: &mut Option<FieldTable>) {
    for (name, bytes) in user_headers(message) {
        let table = table.get_or_insert_default();
        if table
            .0
            .iter()
            .any(|(published, value)| published == name && to_text(value).as_ref() == Some(bytes))
        {
            continue;
        }
        let value = match str::from_utf8(bytes) {
            Ok(_) => FieldValue::LongString(bytes.clone()),
            Err(_) => FieldValue::ByteArray(bytes.clone()),
        };
        if OF_BROKER.contains(&name) {
            table.0.push((format!("{ESCAPED}{name}"), value));
        } else {
            table.set(name, value);
        }
    }
}

/// `None` for a table, an array and void.
pub(super) fn to_text(value: &FieldValue) -> Option<Bytes> {
    let text = match value {
        FieldValue::LongString(bytes) | FieldValue::ByteArray(bytes) => return Some(bytes.clone()),
        FieldValue::Boolean(value) => value.to_string(),
        FieldValue::F32(number) => number.to_string(),
        FieldValue::F64(number) => number.to_string(),
        FieldValue::Timestamp(seconds) => seconds.to_string(),
        FieldValue::Decimal { scale: 0, unscaled } => unscaled.to_string(),
        FieldValue::Decimal { scale, unscaled } => {
            let scale = usize::from(*scale);
            let mut digits = format!("{unscaled:0width$}", width = scale + 1 + usize::from(*unscaled < 0));
            digits.insert(digits.len() - scale, '.');
            digits
        }
        other => other.as_i64()?.to_string(),
    };
    Some(text.into())
}
