//! The `properties` section. A value that cannot be restored from its string form, such as a numeric id, is
//! also kept in the encoded section, and is used as long as the string is unchanged.

use std::fmt::Write as _;

use phalanx_amqp10_wire::{Properties, Value};
use phalanx_client::Message;
use phalanx_client::headers::amqp10::{GROUP_ID, MESSAGE_ID, REPLY_TO_GROUP_ID, SUBJECT, TO};
use phalanx_client::headers::types::{LONG_CONTENT_TYPE, LONG_CORRELATION_ID, LONG_REPLY_TO};

use super::{text_header, typed_text};

/// The longest content type, correlation id and reply address that Phalanx takes, bytes.
const FIELD_BYTES_MAX: usize = 1024;

/// Leaves in `properties` what `message` has no place for.
pub(super) fn store(properties: &mut Properties, message: &mut Message) {
    for (name, text) in plain_texts(properties) {
        message.headers.extend(text.take().map(|text| (name.to_owned(), text.into())));
    }
    if let Some(id) = take_id(&mut properties.message_id) {
        message.headers.insert(MESSAGE_ID.to_owned(), id.into());
    }
    message.correlation_id =
        take_id(&mut properties.correlation_id).filter(|id| fits(id)).unwrap_or_default();
    message.reply_to = properties.reply_to.take_if(|address| fits(address)).unwrap_or_default();
    if let Some(content_type) = properties.content_type.take_if(|name| fits(name)) {
        message.content_type = content_type.as_str().to_owned();
    }
}

/// Shows filters what [`store`] has left in the section because of its length.
pub(super) fn copy_long_fields(properties: &Properties, message: &mut Message) {
    for (name, text) in [
        (
            LONG_CORRELATION_ID,
            properties.correlation_id.as_ref().filter(|_| message.correlation_id.is_empty()).map(id_text),
        ),
        (LONG_REPLY_TO, properties.reply_to.clone()),
        (LONG_CONTENT_TYPE, properties.content_type.as_ref().map(|name| name.as_str().to_owned())),
    ] {
        if let Some(text) = text.filter(|text| text.len() > FIELD_BYTES_MAX) {
            message.headers.insert(name.to_owned(), text.into());
        }
    }
}

pub(super) fn restore(properties: &mut Properties, message: &Message) {
    for (name, text) in plain_texts(properties) {
        *text = text_header(message, name).map(str::to_owned);
    }
    let id = text_header(message, MESSAGE_ID);
    if properties.message_id.as_ref().map(id_text).as_deref() != id {
        properties.message_id = id.map(Value::from);
    }
    let id = Some(message.correlation_id.as_str()).filter(|id| !id.is_empty());
    if properties.correlation_id.as_ref().map(id_text).filter(|id| fits(id)).as_deref() != id {
        properties.correlation_id = id.map(Value::from);
    }
    if !message.reply_to.is_empty() {
        properties.reply_to = Some(message.reply_to.clone());
    }
    if !message.content_type.is_empty() {
        properties.content_type = Some(message.content_type.clone().into());
    }
}

fn plain_texts(properties: &mut Properties) -> [(&'static str, &mut Option<String>); 4] {
    [
        (TO, &mut properties.to),
        (SUBJECT, &mut properties.subject),
        (GROUP_ID, &mut properties.group_id),
        (REPLY_TO_GROUP_ID, &mut properties.reply_to_group_id),
    ]
}

/// An empty field is one that is not set.
fn fits(text: &str) -> bool {
    (1..=FIELD_BYTES_MAX).contains(&text.len())
}

fn take_id(id: &mut Option<Value>) -> Option<String> {
    match id.take()? {
        Value::String(text) if fits(&text) => Some(text),
        other => Some(id_text(id.insert(other))),
    }
}

/// A message id or correlation id, as filters and other protocols see it.
pub fn id_text(id: &Value) -> String {
    let (_, bytes) = typed_text::write(id.clone());
    str::from_utf8(&bytes).map_or_else(|_| hex(&bytes), str::to_owned)
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
