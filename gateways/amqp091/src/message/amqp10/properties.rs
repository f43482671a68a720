//! Maps AMQP 0-9-1 properties to and from the AMQP 1.0 sections that precede the body.

use std::collections::BTreeSet;

use bytes::Bytes;
use phalanx_amqp10_wire::{Header, Message as Amqp10Message, Properties as Amqp10Properties, Value};
use phalanx_gateway_amqp10_kit::message::id_text;
use phalanx_gateway_amqp10_kit::rabbitmq::{Address, encode_segment};

use super::annotations;
use super::values::{UUID_PREFIX, from_field, text_or_binary, to_field, to_ms, to_table};
use crate::codec::{FieldTable, FieldValue, Properties, SHORT_STRING_BYTES_MAX};
use crate::message::PERSISTENT;
use crate::message::headers::{ESCAPED, OF_BROKER};

pub(super) fn from_sections(sent: &Amqp10Message) -> Properties {
    let header = sent.header.clone().unwrap_or_default();
    let none = Amqp10Properties::default();
    let given = sent.properties.as_ref().unwrap_or(&none);
    let mut headers = to_table(&sent.application_properties);
    for (name, _) in headers.0.iter_mut().filter(|(name, _)| OF_BROKER.contains(&name.as_str())) {
        name.insert_str(0, ESCAPED);
    }
    annotations::add_to_headers(&sent.message_annotations, &mut headers);
    Properties {
        content_type: given.content_type.as_deref().and_then(short),
        content_encoding: given.content_encoding.as_deref().and_then(short),
        delivery_mode: header.durable.then_some(PERSISTENT),
        priority: header.priority,
        message_id: short_id(given.message_id.as_ref(), "x-message-id", &mut headers),
        correlation_id: short_id(given.correlation_id.as_ref(), "x-correlation-id", &mut headers),
        reply_to: given.reply_to.as_deref().and_then(|address| match Address::parse_v2(address) {
            Ok(Some(Address::Queue(name))) => short(&name),
            _ => short(address),
        }),
        expiration: header.ttl.map(|ttl_ms| ttl_ms.to_string().into()),
        timestamp: given.creation_time.and_then(|time_ms| (time_ms / 1_000).try_into().ok()),
        kind: sent.message_annotations.get(annotations::TYPE).and_then(Value::as_str).and_then(short),
        user_id: given.user_id.clone().filter(|user| (1..=SHORT_STRING_BYTES_MAX).contains(&user.len())),
        app_id: given.group_id.as_deref().and_then(short),
        cluster_id: None,
        headers: Some(headers).filter(|headers| !headers.0.is_empty()),
    }
}

/// `header` has what the queue knows of earlier deliveries.
pub(super) fn to_sections(published: &Properties, header: Header) -> Amqp10Message {
    let text = |bytes: &Option<Bytes>| String::from_utf8(bytes.as_ref()?.to_vec()).ok();
    let mut shown = Amqp10Message {
        header: Some(Header {
            durable: published.delivery_mode == Some(PERSISTENT),
            priority: published.priority,
            ttl: text(&published.expiration).and_then(|digits| digits.parse().ok()),
            ..header
        }),
        properties: Some(Amqp10Properties {
            message_id: published.message_id.as_ref().map(typed_id),
            correlation_id: published.correlation_id.as_ref().map(typed_id),
            user_id: published.user_id.clone(),
            reply_to: text(&published.reply_to).map(|queue| format!("/queues/{}", encode_segment(&queue))),
            content_type: text(&published.content_type).map(Into::into),
            content_encoding: text(&published.content_encoding).map(Into::into),
            creation_time: published.timestamp.map(to_ms),
            group_id: text(&published.app_id),
            ..Amqp10Properties::default()
        }),
        ..Amqp10Message::default()
    };
    // A table may have a name twice, and a map may not.
    let mut seen = BTreeSet::new();
    for (name, field) in
        published.headers.iter().flat_map(|table| &table.0).filter(|&(name, _)| seen.insert(name))
    {
        match annotations::from_header(name, field) {
            Some((key, value)) => shown.message_annotations.push(key, value),
            // Application properties have simple types only.
            None if matches!(field, FieldValue::Array(_) | FieldValue::Table(_)) => {}
            None => shown.application_properties.push(name.as_str(), from_field(field)),
        }
    }
    if let Some(kind) = &published.kind {
        shown.message_annotations.insert(Value::symbol(annotations::TYPE), text_or_binary(kind));
    }
    shown
}

fn short(text: &str) -> Option<Bytes> {
    (text.len() <= SHORT_STRING_BYTES_MAX).then(|| Bytes::copy_from_slice(text.as_bytes()))
}

/// An id that is no short text goes into the header `name`.
fn short_id(id: Option<&Value>, name: &str, headers: &mut FieldTable) -> Option<Bytes> {
    let id = id?;
    let text = match id {
        Value::Binary(_) => None,
        Value::Uuid(_) => short(&format!("{UUID_PREFIX}{}", id_text(id))),
        _ => short(&id_text(id)),
    };
    if text.is_none() {
        headers.set(name, to_field(id));
    }
    text
}

fn typed_id(id: &Bytes) -> Value {
    let uuid = || {
        let text = str::from_utf8(id).ok()?.strip_prefix(UUID_PREFIX)?;
        let uuid = Value::Uuid(u128::from_str_radix(&text.replace('-', ""), 16).ok()?.to_be_bytes());
        id_text(&uuid).eq_ignore_ascii_case(text).then_some(uuid)
    };
    uuid().unwrap_or_else(|| text_or_binary(id))
}
