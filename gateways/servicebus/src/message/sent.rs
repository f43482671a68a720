//! Converts an incoming message for storage.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use phalanx_amqp10_wire::{Message as AmqpMessage, Value};
use phalanx_client::headers::servicebus;
use phalanx_client::{Message, unix_ms};
use phalanx_gateway_amqp10_kit::service_bus::deduplication_id;

use super::{PARTITION_KEY, SCHEDULED_ENQUEUE_TIME, amqp, remove_server_annotations, scheduled_ms, ttl};
use crate::entity::{EngineSettings, Entity, EntityKind};
use crate::{Error, sessions};

/// All sections but the body, as in Azure.
const PROPERTIES_BYTES_MAX: usize = 64 * 1024;

/// What `entity` stores for an encoded message.
pub(crate) fn to_native(
    entity: &Entity,
    payload: &Bytes,
    takes_many_headers: bool,
    enqueues_when_due: bool,
) -> Result<Message, Error> {
    let (mut sent, body_sections) = AmqpMessage::decode_keeping_body(payload)?;
    let properties_bytes = payload.len() - body_sections.len();
    remove_server_annotations(&mut sent);
    let scheduled_ms = scheduled_ms(&sent)
        .map_err(|found| Error::argument(format!("{SCHEDULED_ENQUEUE_TIME} is a timestamp, not {found}.")))?;
    let deliver_at = scheduled_ms.map(|time_ms| SystemTime::UNIX_EPOCH + Duration::from_millis(time_ms));
    let enters_later = enqueues_when_due && deliver_at.is_some_and(|time| time > SystemTime::now());
    // The engine gives a scheduled message the limit that its topic has when it is due.
    let is_capped_later = enters_later
        && matches!(&entity.settings, EngineSettings::Topic(topic) if topic.extra.message_ttl.is_some());
    // A queue applies its own limit. That of a topic must travel with the message to the subscriptions.
    let topic_ttl =
        entity.properties.default_ttl.filter(|_| entity.kind == EntityKind::Topic && !is_capped_later);
    let ttl = ttl::effective(&sent, topic_ttl);
    if let Some(ttl) = ttl.filter(|_| ttl == topic_ttl) {
        ttl::write(&mut sent, ttl, unix_ms(SystemTime::now()));
    }
    let session_id = sent.properties.as_ref().and_then(|properties| properties.group_id.as_deref());
    if session_id.is_none() && entity.properties.requires_session {
        let name = &entity.address;
        return Err(Error::not_allowed(format!(
            "'{name}' requires sessions, but the message has no SessionId."
        )));
    }
    let group = session_id.map(sessions::group_of).unwrap_or_default();
    let partition_key = take_partition_key(&mut sent);

    let mut message = amqp::to_native(sent, body_sections, takes_many_headers);
    message.group = group;
    message.ttl = ttl;
    message.deliver_at = deliver_at;
    message.headers.extend(partition_key.map(|key| (servicebus::PARTITION_KEY.to_owned(), key)));
    if entity.properties.requires_duplicate_detection {
        message.deduplication_id =
            deduplication_id(&message, entity.properties.enable_partitioning).unwrap_or_default();
    }
    // What fits as it was sent is taken, although its stored form is larger.
    if properties_bytes > PROPERTIES_BYTES_MAX {
        amqp::check_header_bytes(&message, PROPERTIES_BYTES_MAX)?;
    }
    Ok(if enters_later { message.enqueue_when_due() } else { message })
}

fn take_partition_key(sent: &mut AmqpMessage) -> Option<Bytes> {
    let Value::String(key) = sent.message_annotations.get(PARTITION_KEY)? else { return None };
    let key = Bytes::from(key.clone());
    sent.message_annotations.remove(PARTITION_KEY);
    Some(key)
}
