//! Converts messages with the semantics of JMS and the AMQP standard: priority, expiry, delay and group take
//! effect.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use phalanx_amqp10_wire::{Body, Message as AmqpMessage, Value};
use phalanx_client::headers::amqp10::{
    ANNOTATIONS, CREATION_TIME, DELIVERY_MODE, GROUP_ID, GROUP_SEQUENCE, PRIORITY, USER_ID,
};
use phalanx_client::headers::{dead_letter, priority, types};
use phalanx_client::{Message, unix_ms};

use super::application::LARGE_HEADER_COUNT_MAX;
use super::{merge_annotations, text_header};
use crate::{Condition, Error};

pub const DEFAULT_PRIORITY: u8 = 4;
const PRIORITY_MAX: u8 = 31;
const PERSISTENT: &str = "PERSISTENT";
const NON_PERSISTENT: &str = "NON_PERSISTENT";
pub const DELIVERY_TIME: &str = "x-opt-delivery-time";
const DELIVERY_DELAY: &str = "x-opt-delivery-delay";
const MESSAGE_TYPE: &str = "x-opt-jms-msg-type";
const TEXT_MESSAGE: i8 = 5;

/// The caller has checked `user-id`. `body_sections` are needed unless the body is one string or binary.
pub fn to_native(
    mut sent: AmqpMessage,
    body_sections: Bytes,
    takes_many_headers: bool,
) -> Result<Message, Error> {
    if sent.application_properties.len() > LARGE_HEADER_COUNT_MAX {
        let reason = format!("A message has at most {LARGE_HEADER_COUNT_MAX} properties.");
        return Err(Error::new(Condition::MessageSizeExceeded, reason));
    }
    let now_ms = unix_ms(SystemTime::now());
    let delay_ms = annotated_ms(&sent, DELIVERY_DELAY)?;
    let due_ms = annotated_ms(&sent, DELIVERY_TIME)?.filter(|due_ms| *due_ms > now_ms);
    let hidden_ms = delay_ms.max(due_ms.map(|due_ms| due_ms - now_ms)).unwrap_or(0);
    // AMQP counts from the send, and a queue from the end of the delay.
    let ttl_ms = lifetime_ms(&sent, now_ms).map(|ttl_ms| ttl_ms.saturating_sub(hidden_ms).max(1));

    // They are meant for one hop.
    sent.delivery_annotations.0.clear();
    let header = sent.header.get_or_insert_default();
    header.first_acquirer = false;
    let mode = if std::mem::take(&mut header.durable) { PERSISTENT } else { NON_PERSISTENT };
    let priority = header.priority.unwrap_or(DEFAULT_PRIORITY).min(PRIORITY_MAX);
    let properties = sent.properties.get_or_insert_default();
    let user_id = properties.user_id.take();
    let numbers = [
        (CREATION_TIME, properties.creation_time),
        (GROUP_SEQUENCE, properties.group_sequence.map(|number| number.cast_signed().into())),
    ];

    let mut message = super::to_native(sent, body_sections, takes_many_headers).header(DELIVERY_MODE, mode);
    message.headers.extend(user_id.map(|user| (USER_ID.to_owned(), user)));
    for (name, number) in numbers {
        if let Some(number) = number {
            add_number(&mut message, name, number);
        }
    }
    message.group = message.headers.get(GROUP_ID).cloned().unwrap_or_default();
    message.priority = priority.into();
    message.ttl = ttl_ms.map(Duration::from_millis);
    message.delay = delay_ms.map(Duration::from_millis);
    message.deliver_at = due_ms.map(|due_ms| SystemTime::UNIX_EPOCH + Duration::from_millis(due_ms));
    Ok(message)
}

/// Lets selectors see the JMS headers of a message that Service Bus stores. Its priority gets no effect.
pub fn add_selector_fields(sent: &AmqpMessage, message: &mut Message, with_priority: bool) {
    let header = sent.header.as_ref();
    let mode = if header.is_some_and(|header| header.durable) { PERSISTENT } else { NON_PERSISTENT };
    message.headers.insert(DELIVERY_MODE.to_owned(), Bytes::from(mode));
    if with_priority {
        let priority = header.and_then(|header| header.priority).unwrap_or(DEFAULT_PRIORITY);
        add_number(message, PRIORITY, i64::from(priority));
    }
    let Some(properties) = &sent.properties else { return };
    if let Some(time_ms) = properties.creation_time {
        add_number(message, CREATION_TIME, time_ms);
    }
    if let Some(number) = properties.group_sequence {
        add_number(message, GROUP_SEQUENCE, i64::from(number.cast_signed()));
    }
}

/// Lets a result of [`to_native`] with the priority `default` rank with the messages of other protocols that
/// have none, and one with a lower priority behind them. Receivers and selectors see the priority unchanged.
pub fn align_priority(message: &mut Message, default: u8) {
    let default = u32::from(default);
    if default > 0 && message.priority <= default {
        let value = format!("{} {}", message.priority, i64::from(message.priority) - i64::from(default));
        message.headers.insert(priority::EFFECTIVE.to_owned(), value.into());
    }
}

/// Takes the effect from the priority of a result of [`to_native`]. Receivers and selectors still see it.
pub fn ignore_priority(message: &mut Message) {
    message.headers.remove(priority::EFFECTIVE);
    let priority = std::mem::take(&mut message.priority);
    add_number(message, PRIORITY, priority.into());
}

/// Restores a message like [`restore`]. A text body from another protocol becomes a `TextMessage`.
pub fn from_native(message: &Message) -> AmqpMessage {
    let mut shown = restore(message);
    if matches!(shown.body, Body::Data(_))
        && let Some(text) = foreign_text(message)
    {
        shown.body = Body::Value(text.into());
        shown.message_annotations.insert(Value::symbol(MESSAGE_TYPE), TEXT_MESSAGE);
    }
    shown
}

/// The message as it was sent. The body of another protocol is a `data` section.
pub fn restore(message: &Message) -> AmqpMessage {
    let mut shown = super::from_native_with(message, "traceparent");
    shown.delivery_annotations.0.clear();
    if let Some(Ok(Value::Map(added))) = message.headers.get(ANNOTATIONS).map(Value::decode) {
        merge_annotations(&mut shown.message_annotations, added);
    }
    let header = shown.header.get_or_insert_default();
    let properties = shown.properties.get_or_insert_default();
    header.durable = text_header(message, DELIVERY_MODE) != Some(NON_PERSISTENT);
    if is_foreign(message) {
        header.priority.get_or_insert(message.priority as u8);
    }
    // The sections may have one too, but Service Bus does not check it.
    properties.user_id = message.headers.get(USER_ID).cloned();
    if properties.group_id.is_none() && !message.group.is_empty() {
        properties.group_id = Some(String::from_utf8_lossy(&message.group).into_owned());
    }
    // JMS clients discard what has expired, so they could not read such dead letters.
    if message.headers.contains_key(dead_letter::REASON) {
        header.ttl = None;
        properties.absolute_expiry_time = None;
    }
    shown
}

/// Whether it was stored by something other than [`to_native`].
pub fn is_foreign(message: &Message) -> bool {
    !matches!(text_header(message, DELIVERY_MODE), Some(PERSISTENT | NON_PERSISTENT))
}

fn annotated_ms(sent: &AmqpMessage, name: &str) -> Result<Option<u64>, Error> {
    let Some(value) = sent.message_annotations.get(name).filter(|value| !value.is_null()) else {
        return Ok(None);
    };
    match value.as_timestamp().or(value.as_i64()) {
        Some(time_ms) => Ok(time_ms.try_into().ok()),
        None => {
            Err(Error::argument(format!("{name} is a number of milliseconds, not {}.", value.type_name())))
        }
    }
}

/// `ttl` comes first, because it does not depend on the sender's clock. Clients write 0 for none.
fn lifetime_ms(sent: &AmqpMessage, now_ms: u64) -> Option<u64> {
    let ttl_ms = sent.header.as_ref().and_then(|header| header.ttl).filter(|ttl_ms| *ttl_ms > 0);
    ttl_ms.map(u64::from).or_else(|| {
        let end_ms = sent.properties.as_ref()?.absolute_expiry_time.filter(|end_ms| *end_ms > 0)?;
        Some(end_ms.cast_unsigned().saturating_sub(now_ms))
    })
}

/// A copy for selectors, which cannot read the encoded sections.
fn add_number(message: &mut Message, name: &str, number: i64) {
    message.headers.insert(name.to_owned(), number.to_string().into());
    let list = message.headers.entry(types::LIST.to_owned()).or_default();
    *list = [&list[..], b"long ", name.as_bytes(), b"\n"].concat().into();
}

fn foreign_text(message: &Message) -> Option<&str> {
    if !is_foreign(message) {
        return None;
    }
    let text = str::from_utf8(&message.body).ok()?;
    let content_type = message.content_type.to_ascii_lowercase();
    let (media_type, parameters) = content_type.split_once(';').unwrap_or((&content_type, ""));
    let media_type = media_type.trim();
    let is_text = if media_type.is_empty() {
        !text.bytes().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace())
    } else {
        media_type.starts_with("text/")
            || matches!(media_type.rsplit(['/', '+']).next(), Some("json" | "xml"))
    };
    let is_utf8 = !parameters.contains("charset") || parameters.contains("utf-8");
    (is_text && is_utf8).then_some(text)
}
