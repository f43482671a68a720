//! Converts any AMQP 1.0 message to and from a Phalanx message.
//!
//! Whatever other protocols and filters understand goes where they look for it: into the body, the fields,
//! and string headers. That copy is authoritative, since rules and receivers may change it. The rest stays
//! encoded in one private header. Native clients can write anything there, so malformed content is ignored.

mod application;
mod decimal;
pub mod jms;
mod properties;
#[cfg(test)]
mod tests;
mod typed_text;

use std::collections::BTreeSet;

use bytes::Bytes;
use phalanx_amqp10_wire::{Body, Header, Map, Message as AmqpMessage, Properties, Value};
use phalanx_client::Message;
use phalanx_client::headers::amqp10::{BODY, SECTIONS};
use phalanx_client::headers::types;

use crate::{Condition, Error};
pub use application::{changed_headers, has_many_headers};
pub use properties::id_text;

/// Headers that only duplicate a part of the sections, so they do not count towards a sender's limit.
const COPIES_FOR_FILTERS: [&str; 4] =
    [types::LONG_NAMES, types::LONG_CORRELATION_ID, types::LONG_REPLY_TO, types::LONG_CONTENT_TYPE];

/// `body_sections` are those of `sent`, as they came. Order, times and priority are left to the caller.
///
/// With `takes_many_headers`, which needs feature level 10, filters also see the properties after the first
/// 100, those with long names, and long fields.
pub fn to_native(mut sent: AmqpMessage, body_sections: Bytes, takes_many_headers: bool) -> Message {
    let mut message = match std::mem::replace(&mut sent.body, Body::Empty) {
        Body::Data(mut parts) if parts.len() == 1 => Message::new(parts.remove(0)),
        Body::Value(Value::String(text)) => Message::new(text).header(BODY, "string"),
        Body::Value(Value::Binary(bytes)) => Message::new(bytes).header(BODY, "binary"),
        _ => Message::new(body_sections).header(BODY, "sections"),
    };
    application::store(&mut sent.application_properties, &mut message, takes_many_headers);
    if let Some(properties) = &mut sent.properties {
        properties::store(properties, &mut message);
        if takes_many_headers {
            properties::copy_long_fields(properties, &mut message);
        }
    }
    if let Some(header) = &mut sent.header {
        header.delivery_count = 0;
    }
    sent.header.take_if(|header| *header == Header::default());
    sent.properties.take_if(|properties| *properties == Properties::default());
    if sent != AmqpMessage::default() {
        message.headers.insert(SECTIONS.to_owned(), sent.to_bytes());
    }
    message
}

pub fn from_native(message: &Message) -> AmqpMessage {
    from_native_with(message, "Diagnostic-Id")
}

/// The trace context of another protocol is shown as `trace_property`.
fn from_native_with(message: &Message, trace_property: &str) -> AmqpMessage {
    let kept = message.headers.get(SECTIONS).and_then(|sections| AmqpMessage::decode(sections).ok());
    let mut shown = kept.unwrap_or_default();
    shown.body = marked_body(message).unwrap_or_else(|| Body::Data(vec![message.body.clone()]));
    properties::restore(shown.properties.get_or_insert_default(), message);
    application::restore(&mut shown.application_properties, message, trace_property);
    shown
}

/// Checks the header size of a message as a client sent it. It is not checked again after a gateway has added
/// headers.
pub fn check_header_bytes(message: &Message, bytes_max: usize) -> Result<(), Error> {
    let counted = message.headers.iter().filter(|(name, _)| !COPIES_FOR_FILTERS.contains(&name.as_str()));
    let bytes: usize = counted.map(|(name, value)| name.len() + value.len()).sum();
    if bytes > bytes_max {
        let reason = format!("The properties of the message take {bytes} bytes, at most {bytes_max}.");
        return Err(Error::new(Condition::MessageSizeExceeded, reason));
    }
    Ok(())
}

/// Merges `added` into the annotations, replacing entries with the same key.
pub fn merge_annotations(annotations: &mut Map, added: Map) {
    let keys: BTreeSet<Bytes> = added.iter().map(|(key, _)| key.to_bytes()).collect();
    annotations.0.retain(|(key, _)| !keys.contains(&key.to_bytes()));
    annotations.0.extend(added);
}

/// Round-trips a payload through the stored form, for fuzzing. `None` if it is not a message.
pub fn store_and_restore(payload: &Bytes) -> Option<Bytes> {
    let (sent, body_sections) = AmqpMessage::decode_keeping_body(payload).ok()?;
    Some(from_native(&to_native(sent, body_sections, true)).to_bytes())
}

pub fn text_header<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    str::from_utf8(message.headers.get(name)?).ok()
}

/// `None` also if the body was edited, and no longer is what its header says.
fn marked_body(message: &Message) -> Option<Body> {
    let body = &message.body;
    match text_header(message, BODY)? {
        "string" => Some(Body::Value(str::from_utf8(body).ok()?.into())),
        "binary" => Some(Body::Value(Value::Binary(body.clone()))),
        "sections" if body.is_empty() => Some(Body::Empty),
        "sections" => {
            let (_, sections) = AmqpMessage::decode_keeping_body(body).ok()?;
            (sections.len() == body.len()).then_some(Body::Encoded(sections))
        }
        _ => None,
    }
}
