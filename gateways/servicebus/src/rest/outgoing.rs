//! A delivered message as the headers and the body of a response.

use std::fmt::Write as _;

use bytes::Bytes;
use chrono::DateTime;
use http::{HeaderMap, HeaderName, HeaderValue};
use phalanx_amqp10_wire::{Body, Message, Value};
use phalanx_gateway_amqp10_kit::message::id_text;
use serde_json::Value as Json;

use super::{BROKER_PROPERTIES, is_property};
use crate::Error;
use crate::entity::duration;
use crate::message::{
    DEAD_LETTER_SOURCE, ENQUEUE_SEQUENCE_NUMBER, ENQUEUED_TIME, LOCK_TOKEN, LOCKED_UNTIL, PARTITION_KEY,
    SCHEDULED_ENQUEUE_TIME, SEQUENCE_NUMBER, ttl,
};

/// Broker properties, and the annotations that have them.
const ANNOTATED: [(&str, &str); 8] = [
    ("DeadLetterSource", DEAD_LETTER_SOURCE),
    ("EnqueuedSequenceNumber", ENQUEUE_SEQUENCE_NUMBER),
    ("EnqueuedTimeUtc", ENQUEUED_TIME),
    ("LockToken", LOCK_TOKEN),
    ("LockedUntilUtc", LOCKED_UNTIL),
    ("PartitionKey", PARTITION_KEY),
    ("ScheduledEnqueueTimeUtc", SCHEDULED_ENQUEUE_TIME),
    ("SequenceNumber", SEQUENCE_NUMBER),
];

/// `encoded` is the message as a receiver of AMQP would get it.
pub(super) fn write(encoded: &Bytes) -> Result<(HeaderMap, Bytes), Error> {
    let (message, body_sections) = Message::decode_keeping_body(encoded)?;
    let mut headers = HeaderMap::new();
    add_header(&mut headers, BROKER_PROPERTIES, &ascii(&broker_properties(&message)));
    if let Some(content_type) = message.properties.as_ref().and_then(|fields| fields.content_type.as_ref()) {
        add_header(&mut headers, "content-type", content_type);
    }
    for (name, value) in &message.application_properties {
        if let Some(name) = name.as_str().filter(|name| is_property(&name.to_ascii_lowercase())) {
            add_header(&mut headers, name, &ascii(&json_of(value)));
        }
    }
    let body = match message.body {
        Body::Data(parts) => Bytes::from(parts.concat()),
        Body::Value(Value::String(text)) => Bytes::from(text),
        Body::Value(Value::Binary(bytes)) => bytes,
        _ => body_sections,
    };
    Ok((headers, body))
}

/// Leaves out what HTTP cannot carry, such as a name with a space.
pub(super) fn add_header(headers: &mut HeaderMap, name: &str, value: &str) {
    let value = HeaderValue::from_bytes(value.as_bytes());
    if let (Ok(name), Ok(value)) = (HeaderName::from_bytes(name.as_bytes()), value) {
        let _ = headers.try_append(name, value);
    }
}

fn broker_properties(message: &Message) -> Json {
    let earlier_deliveries = message.header.as_ref().map_or(0, |header| header.delivery_count);
    let time_to_live = ttl::effective(message, None).unwrap_or(duration::NEVER);
    let mut json = serde_json::json!({
        "DeliveryCount": earlier_deliveries.saturating_add(1),
        "EnqueuedSequenceNumber": 0,
        "State": "Active",
        "TimeToLive": time_to_live.as_secs(),
    });
    if time_to_live.subsec_millis() > 0 {
        json["TimeToLive"] = Json::from(time_to_live.as_secs_f64());
    }
    for (name, annotation) in ANNOTATED {
        if let Some(value) =
            message.message_annotations.get(annotation).or(message.delivery_annotations.get(annotation))
        {
            json[name] = json_of(value);
        }
    }
    let properties = message.properties.clone().unwrap_or_default();
    for (name, text) in [
        ("CorrelationId", properties.correlation_id.as_ref().map(id_text)),
        ("Label", properties.subject),
        ("MessageId", properties.message_id.as_ref().map(id_text)),
        ("ReplyTo", properties.reply_to),
        ("ReplyToSessionId", properties.reply_to_group_id),
        ("SessionId", properties.group_id),
        ("To", properties.to),
    ] {
        if let Some(text) = text {
            json[name] = Json::String(text);
        }
    }
    json
}

fn json_of(value: &Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Bool(flag) => Json::Bool(*flag),
        Value::Timestamp(time_ms) => match DateTime::from_timestamp_millis(*time_ms) {
            Some(time) => Json::String(time.format("%a, %d %b %Y %H:%M:%S GMT").to_string()),
            None => Json::from(*time_ms),
        },
        _ => {
            let number = value.as_i64().map(Json::from).or(value.as_f64().map(Json::from));
            number.unwrap_or_else(|| Json::String(id_text(value)))
        }
    }
}

/// Clients decode other bytes of a header in different ways.
fn ascii(json: &Json) -> String {
    let mut text = String::new();
    for unit in json.to_string().encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => text.push(char::from(byte)),
            _ => write!(text, "\\u{unit:04x}").expect("a string takes any text"),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_beyond_ascii_is_not_left_out() {
        let mut headers = HeaderMap::new();
        add_header(&mut headers, "city", "Zürich");
        assert_eq!(headers["city"].as_bytes(), "Zürich".as_bytes());
    }
}
