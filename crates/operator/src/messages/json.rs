//! The JSON form of a message, which `phalanx send --json` reads.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_client::Message;
use serde_json::{Map, Value, json};

/// Adds the fields of a message; an absent one is `null`. Bodies and headers that are UTF-8 text are in
/// `NAME`, others in `NAME_base64`.
pub fn message(object: &mut Map<String, Value>, message: &Message) {
    text_or_base64(object, "body", &message.body);
    text_or_null(object, "group", &message.group);
    for (name, text) in attributes(message) {
        text_or_null(object, name, text.as_bytes());
    }
    object.insert("priority".to_owned(), json!(message.priority));
    let mut headers = Map::new();
    for (name, header) in &message.headers {
        header_or_property(&mut headers, name, header);
    }
    let headers = if headers.is_empty() { Value::Null } else { Value::Object(headers) };
    object.insert("headers".to_owned(), headers);
}

/// Like [`text_or_base64`], for a name that a sender has chosen, and that may itself end in `_base64`.
pub(crate) fn header_or_property(object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    if !name.ends_with("_base64") {
        return text_or_base64(object, name, bytes);
    }
    // The text alone would be read as the encoded value of another name. Programs read it under its own name,
    // so it stays there unless such a value needs that name.
    object.insert(format!("{name}_base64"), json!(STANDARD.encode(bytes)));
    if let Ok(text) = str::from_utf8(bytes) {
        object.entry(name).or_insert_with(|| json!(text));
    }
}

/// The string fields of a message, with their names.
#[must_use]
pub fn attributes(message: &Message) -> [(&'static str, &str); 6] {
    [
        ("content_type", message.content_type.as_str()),
        ("deduplication_id", &message.deduplication_id),
        ("correlation_id", &message.correlation_id),
        ("reply_to", &message.reply_to),
        ("traceparent", &message.traceparent),
        ("routing_key", &message.routing_key),
    ]
}

/// Like [`text_or_base64`], but `null` if it is empty, which means absent.
pub fn text_or_null(object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    if bytes.is_empty() {
        object.insert(name.to_owned(), Value::Null);
    } else {
        text_or_base64(object, name, bytes);
    }
}

/// Adds bytes as `NAME` if they are UTF-8 text, otherwise as `NAME_base64`.
pub fn text_or_base64(object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => object.insert(name.to_owned(), json!(text)),
        Err(_) => object.insert(format!("{name}_base64"), json!(STANDARD.encode(bytes))),
    };
}
