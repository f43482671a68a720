//! Converts a published message for storage.

use phalanx_client::headers::pubsub::LONG_KEYS;
use phalanx_client::headers::stored_name;
use phalanx_client::limits::{GROUP_BYTES_MAX, HEADER_NAME_BYTES_MAX};
use phalanx_client::{Message, TraceParent};
use prost::Message as _;

use super::{ATTRIBUTES_MAX, TRACEPARENT};
use crate::api;

const KEY_BYTES_MAX: usize = 256;
const VALUE_BYTES_MAX: usize = 1024;

/// Checks the limits. The error says what the message has.
pub(crate) fn check(message: &api::PubsubMessage) -> Result<(), String> {
    let api::PubsubMessage { data, attributes, ordering_key, .. } = message;
    if data.is_empty() && attributes.is_empty() {
        return Err("neither data nor an attribute".to_owned());
    }
    if attributes.len() > ATTRIBUTES_MAX {
        return Err(format!("{} attributes, at most {ATTRIBUTES_MAX}", attributes.len()));
    }
    if ordering_key.len() > GROUP_BYTES_MAX {
        return Err(format!("an ordering key of {} bytes, at most {GROUP_BYTES_MAX}", ordering_key.len()));
    }
    for (key, value) in attributes {
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return Err(format!("an attribute key of {} bytes, not 1 to {KEY_BYTES_MAX}", key.len()));
        }
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("{} bytes in the attribute {key}, at most {VALUE_BYTES_MAX}", value.len()));
        }
    }
    Ok(())
}

/// The id and the time are the server's to give, so those of a forwarded message are dropped.
pub(crate) fn to_native(published: api::PubsubMessage) -> Message {
    let mut message = Message::new(published.data).group(published.ordering_key);
    if let Some(Ok(context)) = published.attributes.get(TRACEPARENT).map(|text| text.parse::<TraceParent>()) {
        message.traceparent = context.into();
    }
    let mut long_keys = api::PubsubMessage::default();
    for (key, value) in published.attributes {
        let name = stored_name(&key).into_owned();
        if name.len() <= HEADER_NAME_BYTES_MAX {
            message.headers.insert(name, value.into());
        } else {
            long_keys.attributes.insert(key, value);
        }
    }
    if !long_keys.attributes.is_empty() {
        message.headers.insert(LONG_KEYS.to_owned(), long_keys.encode_to_vec().into());
    }
    message
}
