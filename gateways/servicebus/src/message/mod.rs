//! Converts Service Bus messages to and from Phalanx messages. The kit maps any AMQP 1.0 message; the files
//! here add the fields that Service Bus interprets, and those that it sets on delivery.

mod dead_letter;
mod delivered;
mod sent;
pub(crate) mod ttl;

use phalanx_amqp10_wire::Message as AmqpMessage;
use phalanx_gateway_amqp10_kit::message as amqp;

pub(crate) use amqp::changed_headers;
pub(crate) use dead_letter::{DEAD_LETTER_DESCRIPTION, DEAD_LETTER_REASON, with_dead_letter_reason};
pub(crate) use delivered::DeliveryForm;
pub(crate) use sent::to_native;

pub(crate) const PARTITION_KEY: &str = "x-opt-partition-key";
pub(crate) const SCHEDULED_ENQUEUE_TIME: &str = "x-opt-scheduled-enqueue-time";

pub(crate) const SEQUENCE_NUMBER: &str = "x-opt-sequence-number";
pub(crate) const ENQUEUE_SEQUENCE_NUMBER: &str = "x-opt-enqueue-sequence-number";
pub(crate) const ENQUEUED_TIME: &str = "x-opt-enqueued-time";
pub(crate) const LOCKED_UNTIL: &str = "x-opt-locked-until";
pub(crate) const LOCK_TOKEN: &str = "x-opt-lock-token";
const MESSAGE_STATE: &str = "x-opt-message-state";
pub(crate) const DEAD_LETTER_SOURCE: &str = "x-opt-deadletter-source";

/// What only the server says. A client that sends a received message again sends these with it.
const SERVER_ANNOTATIONS: [&str; 7] = [
    SEQUENCE_NUMBER,
    ENQUEUE_SEQUENCE_NUMBER,
    ENQUEUED_TIME,
    LOCKED_UNTIL,
    LOCK_TOKEN,
    MESSAGE_STATE,
    DEAD_LETTER_SOURCE,
];

fn remove_server_annotations(message: &mut AmqpMessage) {
    for annotations in [&mut message.delivery_annotations, &mut message.message_annotations] {
        annotations.0.retain(|(key, _)| {
            // The Python SDK cannot tell a binary key from a symbol, and ignores descriptors.
            let key = key.undescribed();
            let name = key.as_str().or_else(|| str::from_utf8(key.as_binary()?).ok());
            !name.is_some_and(|name| SERVER_ANNOTATIONS.contains(&name))
        });
    }
}

/// When the sender wants the message to appear, ms since 1970. An error names the type that is no time.
fn scheduled_ms(message: &AmqpMessage) -> Result<Option<u64>, &'static str> {
    let Some(time) = message.message_annotations.get(SCHEDULED_ENQUEUE_TIME).filter(|time| !time.is_null())
    else {
        return Ok(None);
    };
    let time_ms = time.as_timestamp().or(time.as_i64()).ok_or(time.type_name())?;
    Ok(time_ms.try_into().ok())
}
