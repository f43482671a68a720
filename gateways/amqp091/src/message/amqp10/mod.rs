//! Converts messages between AMQP 1.0 and 0-9-1, by the rules of RabbitMQ 4.
//!
//! A message is stored in its sender's format, and converted for each receiver of the other protocol. So
//! receivers of the same protocol lose nothing, even behind a dead-letter exchange.

mod annotations;
mod properties;
pub(crate) mod values;

use bytes::Bytes;
use phalanx_amqp10_wire::{Body, Map, Message as Amqp10Message, Value};
use phalanx_client::Message;
use phalanx_client::headers::amqp10::{
    ANNOTATIONS, BODY, GROUP_ID, REPLY_TO_GROUP_ID, SECTIONS, SUBJECT, TO,
};
use phalanx_client::headers::{dead_letter, types};
use phalanx_gateway_amqp10_kit::message::{
    changed_headers, has_many_headers, jms, merge_annotations, text_header,
};

use super::frame_limit::fit_into_frame;
use super::headers::{DELAY, EXCHANGE, PROPERTIES};
use super::{AmqpMessage, is_moved_dead_letter};
use crate::codec::{FieldTable, FieldValue, Properties, routing_key};
use crate::error::{ReplyError, precondition_failed};

/// The `type` of a message whose body is encoded sections.
const ENCODED_BODY: &str = "amqp-1.0";

pub(crate) fn is_from_amqp10(stored: &Message) -> bool {
    !jms::is_foreign(stored)
}

/// What exchanges see of a message of AMQP 1.0.
pub(crate) fn as_published(message: &Message, exchange: &str, key: &str) -> AmqpMessage {
    let properties = properties::from_sections(&jms::restore(message));
    AmqpMessage {
        exchange: exchange.to_owned(),
        routing_key: key.to_owned(),
        properties,
        ..AmqpMessage::default()
    }
}

/// Stores in `message` how it was routed.
pub(crate) fn mark_routed(message: &mut Message, routed: AmqpMessage) -> Result<(), ReplyError> {
    let delay = routed.properties.headers.as_ref().and_then(|headers| headers.get(DELAY));
    if let Some(delay_ms @ ..0) = delay.and_then(FieldValue::as_i64) {
        let mut sent = jms::restore(message);
        mark_delayed(&mut sent, delay_ms);
        *message = store(sent, message)?;
    }
    // RabbitMQ does not hold a message back for an earlier one of its group.
    message.group.clear();
    // It reads only the `ttl` of the header, also one of 0, and passes `absolute-expiry-time` on.
    message.ttl = routed.properties.expiration.as_deref().map(super::parse_expiration).transpose()?;
    // It knows neither `x-opt-delivery-time` nor `x-opt-delivery-delay`.
    message.delay = None;
    message.deliver_at = None;
    set_route(message, routed);
    Ok(())
}

/// Writes into the sections of `message` what a dead-letter exchange has changed in `headers`, which are
/// those of `stored` in AMQP 0-9-1.
pub(super) fn record_death(stored: &Message, headers: &FieldTable, message: &mut Message) {
    let kept = stored.headers.get(SECTIONS).and_then(|sections| Amqp10Message::decode(sections).ok());
    if kept.is_none() && !is_from_amqp10(stored) {
        return;
    }
    let mut sections = kept.unwrap_or_default();
    // Clients discard a message that says that it has expired.
    if let Some(header) = &mut sections.header {
        header.ttl = None;
    }
    if let Some(properties) = &mut sections.properties {
        properties.absolute_expiry_time = None;
    }
    if let Some(Ok(Value::Map(added))) = stored.headers.get(ANNOTATIONS).map(Value::decode) {
        merge_annotations(&mut sections.message_annotations, added);
    }
    // Azure's SDKs expect annotations of simple types, so their messages get these only on delivery.
    if is_from_amqp10(stored) {
        annotations::record_deaths(&mut sections.message_annotations, headers);
        if let Some(delay_ms @ ..0) = headers.get(DELAY).and_then(FieldValue::as_i64) {
            mark_delayed(&mut sections, delay_ms);
            if stored.headers.contains_key(DELAY) {
                message.headers.extend(changed_headers(DELAY, delay_ms.into()));
            }
        }
    }
    message.headers.insert(SECTIONS.to_owned(), sections.to_bytes());
}

/// A message of AMQP 1.0 with the deaths and the route of `letter`, which is its form in AMQP 0-9-1.
pub(super) fn rebuild_dead_letter(stored: &Message, mut letter: AmqpMessage) -> Result<Message, ReplyError> {
    let mut sent = jms::restore(stored);
    if let Some(headers) = &letter.properties.headers {
        annotations::record_deaths(&mut sent.message_annotations, headers);
        if let Some(delay_ms @ ..0) = headers.get(DELAY).and_then(FieldValue::as_i64) {
            mark_delayed(&mut sent, delay_ms);
        }
    }
    let priority = letter.properties.priority.unwrap_or(0).into();
    let mut message = Message { priority, delay: None, deliver_at: None, ..store(sent, stored)? };
    if !is_converted(stored) {
        // It was sent to a plain name. Consumers of AMQP 0-9-1 get it as they did before its death.
        fit_into_frame(&mut letter.properties);
        message.headers.insert(PROPERTIES.to_owned(), letter.properties.to_bytes());
    }
    set_route(&mut message, letter);
    Ok(message)
}

/// The properties and the body of a message that was sent to one of RabbitMQ's addresses.
pub(super) fn content_of(stored: &mut Message) -> Option<(Properties, Bytes)> {
    if !is_converted(stored) {
        return None;
    }
    // It would hide the time to live, which `x-death` records.
    stored.headers.remove(dead_letter::REASON);
    let sent = jms::restore(stored);
    let mut properties = properties::from_sections(&sent);
    let body = data_of(&sent.body).unwrap_or_else(|| {
        properties.kind = Some(ENCODED_BODY.into());
        sent.body.to_bytes()
    });
    Some((properties, body))
}

/// Adds what receivers of AMQP 1.0 have said with the outcome `modified`.
pub(super) fn add_annotations(stored: &Message, headers: &mut Option<FieldTable>) {
    if let Some(Ok(Value::Map(added))) = stored.headers.get(ANNOTATIONS).map(Value::decode) {
        annotations::add_to_headers(&added, headers.get_or_insert_default());
    }
}

/// `delivery` is what a receiver at a plain name would get.
pub(crate) fn convert_delivery(queue: &str, stored: &Message, delivery: &mut Amqp10Message) {
    let has_exchange = stored.headers.contains_key(EXCHANGE);
    let is_published = has_exchange || stored.headers.contains_key(PROPERTIES) || stored.routing_key == queue;
    let mut exchange = text_header(stored, EXCHANGE).unwrap_or_default().to_owned();
    if is_published && !is_from_amqp10(stored) && has_sections(stored) {
        // It was sent to Service Bus, and has passed a dead-letter exchange.
        if let Some(headers) = AmqpMessage::from_message(stored.clone(), queue).properties.headers {
            annotations::record_deaths(&mut delivery.message_annotations, &headers);
        }
    } else if is_published && !is_from_amqp10(stored) {
        let published = AmqpMessage::from_message(stored.clone(), queue);
        *delivery = Amqp10Message {
            body: body_of(&published),
            ..properties::to_sections(&published.properties, delivery.header.take().unwrap_or_default())
        };
        exchange = published.exchange;
        // As headers, the annotations of outcomes have lost their types.
        if let Some(Ok(Value::Map(added))) = stored.headers.get(ANNOTATIONS).map(Value::decode) {
            merge_annotations(&mut delivery.message_annotations, added);
        }
    }
    let key = if has_exchange || !stored.routing_key.is_empty() { &stored.routing_key } else { queue };
    let moved = is_moved_dead_letter(stored).then(|| AmqpMessage::from_message(stored.clone(), queue));
    let (exchange, key) = match &moved {
        Some(moved) => (moved.exchange.clone(), routing_key::text(&moved.routing_key)),
        None => (exchange, key.into()),
    };
    let route = Map::new()
        .with(Value::symbol(annotations::EXCHANGE), exchange)
        .with(Value::symbol(annotations::ROUTING_KEY), &*key);
    merge_annotations(&mut delivery.message_annotations, route);
    if delivery.message_annotations.get(annotations::DEATHS).is_some() {
        let header = delivery.header.get_or_insert_default();
        header.first_acquirer = false;
        // The reject was a failed delivery, although the count of the present queue starts at 0.
        if delivery.message_annotations.get("x-last-death-reason").and_then(Value::as_str) == Some("rejected")
        {
            header.delivery_count = header.delivery_count.max(1);
        }
    }
}

/// Whether the message has parts that only its form in AMQP 1.0 can show.
fn has_sections(stored: &Message) -> bool {
    [SECTIONS, BODY, SUBJECT, TO, GROUP_ID, REPLY_TO_GROUP_ID, types::LIST]
        .iter()
        .any(|name| stored.headers.contains_key(*name))
}

pub(super) fn is_converted(stored: &Message) -> bool {
    is_from_amqp10(stored)
        && stored.headers.contains_key(EXCHANGE)
        && !stored.headers.contains_key(PROPERTIES)
}

pub(super) fn set_route(message: &mut Message, routed: AmqpMessage) {
    message.routing_key = routing_key::text(&routed.routing_key).into_owned();
    message.headers.insert(EXCHANGE.to_owned(), routed.exchange.into());
}

fn mark_delayed(sent: &mut Amqp10Message, delay_ms: i64) {
    let entries = sent.message_annotations.0.iter_mut().chain(&mut sent.application_properties.0);
    for (_, value) in entries.filter(|(key, _)| key.as_str() == Some(DELAY)) {
        *value = delay_ms.into();
    }
}

fn store(sent: Amqp10Message, before: &Message) -> Result<Message, ReplyError> {
    let sections = if let Body::Encoded(sections) = &sent.body { sections.clone() } else { Bytes::new() };
    jms::to_native(sent, sections, has_many_headers(before))
        .map_err(|error| precondition_failed(error.description))
}

/// `None` unless the body is `data` sections.
fn data_of(body: &Body) -> Option<Bytes> {
    match body {
        Body::Empty => Some(Bytes::new()),
        Body::Data(parts) if parts.len() == 1 => Some(parts[0].clone()),
        Body::Data(parts) => Some(parts.concat().into()),
        Body::Encoded(sections) => match Amqp10Message::decode(sections).ok()?.body {
            Body::Data(parts) => Some(parts.concat().into()),
            _ => None,
        },
        Body::Sequence(_) | Body::Value(_) => None,
    }
}

fn body_of(published: &AmqpMessage) -> Body {
    if published.properties.kind.as_deref() == Some(ENCODED_BODY.as_bytes())
        && let Ok((_, sections)) = Amqp10Message::decode_keeping_body(&published.body)
        && sections.len() == published.body.len()
    {
        return Body::Encoded(sections);
    }
    Body::Data(vec![published.body.clone()])
}

#[cfg(test)]
mod expiry_tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_the_ttl_of_the_header_expires_a_message() {
        for ttl_ms in [None, Some(0), Some(5_000)] {
            let mut sent = Amqp10Message::default();
            sent.header.get_or_insert_default().ttl = ttl_ms;
            sent.properties.get_or_insert_default().absolute_expiry_time = Some(1);
            let mut message = store(sent, &Message::default()).unwrap();
            let routed = as_published(&message, "", "q");
            mark_routed(&mut message, routed).unwrap();
            assert_eq!(message.ttl, ttl_ms.map(|ttl_ms| Duration::from_millis(ttl_ms.into())));
        }
    }
}
