//! Typed headers of AMQP as the plain headers of Phalanx, and back.

use bytes::Bytes;
use phalanx_client::Message;

use crate::codec::{FieldTable, FieldValue};
use crate::limits::{PROPERTIES_BYTES_MAX, READABLE_HEADERS_MAX};

/// The properties as they were published. Stored.
pub(super) const PROPERTIES: &str = "amqp-properties";
/// The exchange that the message was published to. Stored.
pub(super) const EXCHANGE: &str = "amqp-exchange";
/// The W3C trace context, for which Phalanx has a field.
pub(super) const TRACEPARENT: &str = "traceparent";
/// Begin the headers that nodes and other gateways write. A publisher must not forge them.
const RESERVED_PREFIXES: [&str; 3] = ["phalanx-", "sqs-", "sns-"];

/// Copies headers as text, for filters and for other protocols, as far as the limits of a message allow.
pub(super) fn add_readable(table: FieldTable, message: &mut Message) {
    let used: usize = message.headers.values().map(Bytes::len).sum();
    let mut room = PROPERTIES_BYTES_MAX.saturating_sub(used);
    let readable = table.0.into_iter().filter(|(name, _)| is_of_application(name));
    for (name, text) in
        readable.filter_map(|(name, value)| Some((name, to_text(&value)?))).take(READABLE_HEADERS_MAX)
    {
        if let Some(left) = room.checked_sub(name.len() + text.len()) {
            room = left;
            message.headers.entry(name).or_insert(text);
        }
    }
}

/// The headers of a message that another protocol sent; `None` if it has none.
pub(super) fn to_table(message: &Message) -> Option<FieldTable> {
    let typed = |bytes: &Bytes| match str::from_utf8(bytes) {
        Ok(_) => FieldValue::LongString(bytes.clone()),
        Err(_) => FieldValue::ByteArray(bytes.clone()),
    };
    let headers = message.headers.iter().filter(|(name, _)| is_of_application(name));
    let mut table = FieldTable(headers.map(|(name, bytes)| (name.clone(), typed(bytes))).collect());
    if !message.traceparent.is_empty() {
        table.set(TRACEPARENT, message.traceparent.as_str());
    }
    (!table.0.is_empty()).then_some(table)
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

fn is_of_application(name: &str) -> bool {
    !["", PROPERTIES, EXCHANGE].contains(&name)
        && !RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}
