//! Text and JSON forms of messages. `json_message` reads the JSON form.

pub use phalanx_client::unix_ms;
use phalanx_client::{Delivery, Message};
use phalanx_formats::escape::{escape, escape_body, escape_line};
use phalanx_operator::messages::body::{DECOMPRESSED_BYTES_MAX, decompress};
use phalanx_operator::messages::json::{attributes, text_or_null};
pub use phalanx_operator::messages::json::{message, text_or_base64};
use phalanx_operator::messages::{MessageView, Property};
use serde_json::{Map, Value, json};

use crate::terminal::output::{Failure, OutputFormat};

const PAGE_BYTES_MAX: usize = 1 << 20;

/// Adds a message to a page, with a newline: its bare body, a JSON line that begins with `fields`, or what
/// `text` writes for people. A message into which a gateway has packed records is added record by record.
pub fn write(
    page: &mut Vec<u8>,
    message: &Message,
    output: OutputFormat,
    fields: &dyn Fn() -> Map<String, Value>,
    text: &dyn Fn(&mut Vec<u8>, &Message),
) -> Result<(), Failure> {
    match phalanx_host::PROTOCOLS.unpack(message) {
        Some(mut records) => records.try_for_each(|record| write_one(page, &record, output, fields, text)),
        None => write_one(page, message, output, fields, text),
    }
}

fn write_one(
    page: &mut Vec<u8>,
    message: &Message,
    output: OutputFormat,
    fields: &dyn Fn() -> Map<String, Value>,
    text: &dyn Fn(&mut Vec<u8>, &Message),
) -> Result<(), Failure> {
    match output {
        OutputFormat::Raw => page.extend_from_slice(&message.body),
        OutputFormat::Json => {
            let mut object = fields();
            self::message(&mut object, message);
            serde_json::to_writer(&mut *page, &object).map_err(|error| Failure::new(error.to_string()))?;
        }
        OutputFormat::Table => text(page, message),
    }
    page.push(b'\n');
    Ok(())
}

/// Formats a delivery: as a line for people, as a JSON line, or as its bare body and a newline.
pub fn delivery(delivery: &Delivery, output: OutputFormat, headers: bool) -> Result<Vec<u8>, Failure> {
    record_of(delivery, delivery.message(), output, headers)
}

/// Formats one of the records that a delivery holds, like [`delivery`].
pub fn record_of(
    delivery: &Delivery,
    record: &Message,
    output: OutputFormat,
    headers: bool,
) -> Result<Vec<u8>, Failure> {
    let mut page = Vec::new();
    let text = |page: &mut Vec<u8>, message: &Message| {
        let attempt = delivery.attempt();
        let again = (attempt > 1).then(|| format!("attempt {attempt}"));
        describe(page, delivery.sequence(), again.as_slice(), message, headers);
        if headers && !delivery.group_state().is_empty() {
            let state = escape(delivery.group_state(), false);
            page.extend_from_slice(format!("\n    group state: {state}").as_bytes());
        }
    };
    write(&mut page, record, output, &|| delivery_fields(delivery), &text)?;
    Ok(page)
}

/// Writes sequence, notes, group and body in one line. With `headers`, the other fields follow, one per line.
pub fn describe(page: &mut Vec<u8>, sequence: u64, notes: &[String], message: &Message, headers: bool) {
    let mut parts = vec![format!("#{sequence}")];
    parts.extend(notes.iter().map(|note| escape_line(note)));
    if !message.group.is_empty() {
        parts.push(format!("group {}", escape(&message.group, false)));
    }
    parts.push(escape_body(&message.body));
    page.extend_from_slice(parts.join("  ").as_bytes());
    if headers {
        details(page, message);
    }
}

/// As [`describe`], with what the protocols say about the message. A compressed body is shown as its content.
pub fn describe_viewed(
    page: &mut Vec<u8>,
    sequence: u64,
    notes: &[String],
    message: &Message,
    view: &MessageView,
    headers: bool,
) {
    let mut notes = notes.to_vec();
    notes.extend(view.dead_letter.as_ref().map(|letter| format!("{} in {}", letter.reason, letter.source)));
    let mut shown = message.clone();
    if let Some(content) = decompress(&message.body, view, DECOMPRESSED_BYTES_MAX) {
        notes.push(format!("{}{}", content.encoding, if content.is_whole { "" } else { ", in part" }));
        shown.body = content.bytes;
    }
    shown.headers = view.headers(message).map(|(name, value)| (name.clone(), value.clone())).collect();
    describe(page, sequence, &notes, &shown, headers);
    for Property { protocol, name, value } in view.properties.iter().filter(|_| headers && view.is_recognized)
    {
        if !attributes(message).iter().any(|(field, text)| field == name && value == text) {
            page.extend(
                format!("\n    {}.{}: {}", protocol.name, escape_line(name), escape(value, false)).bytes(),
            );
        }
    }
}

/// Prints a page before it is complete, since decompressed bodies may be far larger than what was read.
pub fn flush_if_large(page: &mut Vec<u8>) {
    if page.len() >= PAGE_BYTES_MAX {
        crate::terminal::output::print_bytes(page, false);
        page.clear();
    }
}

/// Writes headers and other fields, one per line.
pub(super) fn details(page: &mut Vec<u8>, message: &Message) {
    let headers = message.headers.iter().map(|(name, value)| (name.as_str(), escape(value, false)));
    let attributes = attributes(message).into_iter().filter(|(_, value)| !value.is_empty());
    let attributes = attributes.map(|(name, value)| (name, escape_line(value)));
    let priority = (message.priority != 0).then(|| ("priority", message.priority.to_string()));
    for (name, value) in attributes.chain(priority).chain(headers) {
        page.extend_from_slice(format!("\n    {}: {value}", escape_line(name)).as_bytes());
    }
}

fn delivery_fields(delivery: &Delivery) -> Map<String, Value> {
    let mut object = Map::new();
    object.insert("sequence".to_owned(), json!(delivery.sequence()));
    object.insert("token".to_owned(), json!(delivery.token()));
    object.insert("attempt".to_owned(), json!(delivery.attempt()));
    object.insert("enqueued_ms".to_owned(), json!(unix_ms(delivery.enqueued())));
    text_or_null(&mut object, "group_state", delivery.group_state());
    object
}
