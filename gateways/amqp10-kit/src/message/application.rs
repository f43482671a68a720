//! Maps `application-properties` to user headers. Their AMQP types are kept in private headers.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use phalanx_amqp10_wire::{Map, Message as AmqpMessage, Value};
use phalanx_client::headers::amqp10::SECTIONS;
use phalanx_client::headers::{stored_name, types, user_headers};
use phalanx_client::limits::HEADER_NAME_BYTES_MAX;
use phalanx_client::{Message, TraceParent};

use super::{COPIES_FOR_FILTERS, text_header, typed_text};

/// Leaves room among the 128 headers of a message for the private ones, also those of a dead letter.
const HEADER_COUNT_MAX: usize = 100;
/// Most user headers at feature level 10, where nodes accept 16,384. The rest is left for private headers.
pub(super) const LARGE_HEADER_COUNT_MAX: usize = 16_000;
/// The properties in which clients carry a trace context.
const TRACE_PROPERTIES: [&str; 2] = ["Diagnostic-Id", "traceparent"];

/// Leaves in `properties` those that cannot be headers.
pub(super) fn store(properties: &mut Map, message: &mut Message, takes_many_headers: bool) {
    let count_max = if takes_many_headers { LARGE_HEADER_COUNT_MAX } else { HEADER_COUNT_MAX };
    let mut long_names = Vec::new();
    let mut type_list = Vec::new();
    let mut count = 0;
    for (key, value) in std::mem::take(properties) {
        let name = key.as_str().map(stored_name).unwrap_or_default();
        let fits = count < count_max && (1..=HEADER_NAME_BYTES_MAX).contains(&name.len());
        if takes_many_headers && name.len() > HEADER_NAME_BYTES_MAX {
            let (type_name, text) = typed_text::write(value.clone());
            for part in [type_name.as_bytes(), name.as_bytes(), &text[..]] {
                long_names.extend_from_slice(&(part.len() as u32).to_be_bytes());
                long_names.extend_from_slice(part);
            }
        }
        if !fits || message.headers.contains_key(&*name) {
            properties.push(key, value);
            continue;
        }
        let (type_name, text) = typed_text::write(value);
        if type_name != typed_text::STRING {
            for part in [type_name.as_bytes(), b" ", &listed_name(&name), b"\n"] {
                type_list.extend_from_slice(part);
            }
        }
        message.headers.insert(name.into_owned(), text);
        count += 1;
    }
    if !long_names.is_empty() {
        message.headers.insert(types::LONG_NAMES.to_owned(), long_names.into());
    }
    // Also if it is empty: without it, filters take a string of digits for a number.
    if count > 0 {
        message.headers.insert(types::LIST.to_owned(), type_list.into());
    }
    let context = |name: &&str| text_header(message, name)?.parse::<TraceParent>().ok();
    if let Some(context) = TRACE_PROPERTIES.iter().find_map(context) {
        message.traceparent = context.to_string();
    }
}

/// Whether a stored message shows more to filters than one that is stored without `takes_many_headers`.
pub fn has_many_headers(message: &Message) -> bool {
    // A reject can add headers at any level. Then the sections may have far more properties than fit.
    let kept = || message.headers.get(SECTIONS).and_then(|sections| AmqpMessage::decode(sections).ok());
    COPIES_FOR_FILTERS.iter().any(|name| message.headers.contains_key(*name))
        || (user_headers(message).count() > HEADER_COUNT_MAX
            && kept().is_none_or(|kept| kept.application_properties.is_empty()))
}

pub(super) fn restore(properties: &mut Map, message: &Message, trace_property: &str) {
    if !properties.is_empty() {
        let names: BTreeSet<&str> = user_headers(message).map(|(name, _)| name).collect();
        properties.0.retain(|(key, _)| !key.as_str().is_some_and(|name| names.contains(name)));
    }
    let types = types_of(message);
    for (name, text) in user_headers(message) {
        let type_name =
            types.get(&*listed_name(&stored_name(name))).and_then(|name| str::from_utf8(name).ok());
        properties.push(name, typed_text::read(type_name.unwrap_or(typed_text::STRING), text));
    }
    if !message.traceparent.is_empty() && TRACE_PROPERTIES.iter().all(|name| properties.get(name).is_none()) {
        properties.push(trace_property, message.traceparent.as_str());
    }
}

/// The headers that set a property of a stored message, whichever type it had before.
pub fn changed_headers(name: &str, value: Value) -> [(String, Bytes); 2] {
    let name = stored_name(name);
    let (type_name, text) = typed_text::write(value);
    [(format!("{}{name}", types::PREFIX), type_name.into()), (name.into_owned(), text)]
}

/// The types of a message's properties, keyed by [`listed_name`].
fn types_of(message: &Message) -> BTreeMap<Cow<'_, [u8]>, &[u8]> {
    let mut types = BTreeMap::new();
    for line in
        message.headers.get(types::LIST).into_iter().flat_map(|list| list.split(|byte| *byte == b'\n'))
    {
        if let Some(space) = line.iter().position(|byte| *byte == b' ') {
            types.insert(Cow::Borrowed(&line[space + 1..]), &line[..space]);
        }
    }
    for (header, type_name) in &message.headers {
        if let Some(name) = header.strip_prefix(types::PREFIX) {
            types.insert(listed_name(name), &type_name[..]);
        }
    }
    types
}

/// UTF-8 never has the byte 0xFF, so it can stand for the line feed.
fn listed_name(name: &str) -> Cow<'_, [u8]> {
    if !name.contains('\n') {
        return name.as_bytes().into();
    }
    name.bytes().map(|byte| if byte == b'\n' { 0xFF } else { byte }).collect()
}
