//! The message that a dead-letter exchange publishes.
//!
//! It is the stored one with RabbitMQ's changes, so that receivers of its sender's protocol get all else as
//! it was sent. The header with the properties gets only what no other header has: deliveries add the rest.

use std::collections::BTreeSet;

use phalanx_client::Message;
use phalanx_client::headers::amqp10::ANNOTATIONS;
use phalanx_gateway::Features;
use phalanx_gateway::relay::{carry_over, has_room_for_relay};
use phalanx_levels::Feature;

use super::headers::{BLIND_KEYS, DELAY, EXCHANGE, OF_BROKER, PROPERTIES, to_text};
use super::{AmqpMessage, amqp10, foreign_id, stored_properties};
use crate::codec::{FieldTable, FieldValue};
use crate::error::ReplyError;

impl AmqpMessage {
    /// The message to store for this form of `stored`, which has its new deaths and its new route.
    pub(crate) fn into_dead_letter(
        self,
        stored: &Message,
        features: &Features,
    ) -> Result<Message, ReplyError> {
        if features.has(Feature::CarriedHeaders) {
            let message = self.clone().applied_to(stored)?;
            if has_room_for_relay(&message) {
                return Ok(message);
            }
        }
        // A message that is built anew has fewer headers, because it lacks those of other protocols.
        let message = if amqp10::is_from_amqp10(stored) {
            amqp10::rebuild_dead_letter(stored, self)?
        } else {
            self.into_stored(features)?
        };
        Ok(message.group(stored.group.clone()))
    }

    fn applied_to(mut self, stored: &Message) -> Result<Message, ReplyError> {
        let mut message = carry_over(stored);
        // What receivers have added becomes part of the message, so that it cannot hide a later death.
        message.headers.remove(ANNOTATIONS);
        message.priority = self.properties.priority.unwrap_or(0).into();
        let mut table = self.properties.headers.take().unwrap_or_default();
        amqp10::record_death(stored, &table, &mut message);
        if !amqp10::is_converted(stored) {
            let earlier = table_without_user_headers(stored);
            let names: BTreeSet<&str> = earlier.0.iter().map(|(name, _)| name.as_str()).collect();
            table.0.retain(|(name, _)| {
                names.contains(name.as_str()) || OF_BROKER.contains(&name.as_str()) || name == DELAY
            });
            if !amqp10::is_from_amqp10(stored) {
                update_readable(stored, &earlier, &table, &mut message);
            }
            self.properties.headers = Some(table);
            self.properties.message_id = self.properties.message_id.or_else(|| foreign_id(stored, || None));
            message.headers.insert(PROPERTIES.to_owned(), self.properties.to_bytes());
        }
        if amqp10::is_from_amqp10(stored) {
            amqp10::set_route(&mut message, self);
            return Ok(message);
        }
        let Self { exchange, routing_key, blind_keys, .. } = self;
        let mut route = Self { exchange, routing_key, blind_keys, ..Self::default() }.into_message()?;
        message.routing_key = route.routing_key;
        for name in [EXCHANGE, BLIND_KEYS] {
            message.headers.remove(name);
            message.headers.extend(route.headers.remove_entry(name));
        }
        Ok(message)
    }
}

/// The headers that consumers get in addition to the user headers of the stored message.
fn table_without_user_headers(stored: &Message) -> FieldTable {
    let mut bare = Message::default().traceparent(stored.traceparent.clone());
    for name in [PROPERTIES, ANNOTATIONS] {
        bare.headers.extend(stored.headers.get(name).map(|value| (name.to_owned(), value.clone())));
    }
    stored_properties(&mut bare).headers.unwrap_or_default()
}

/// Shows filters and other protocols the headers that the broker or an annotation has changed.
fn update_readable(stored: &Message, earlier: &FieldTable, table: &FieldTable, message: &mut Message) {
    let is_changed = |(name, _): &&(String, FieldValue)| match stored.headers.get(name) {
        None => OF_BROKER.contains(&name.as_str()),
        // A sender of another protocol may use the broker's names. Consumers get its headers escaped.
        Some(text) if OF_BROKER.contains(&name.as_str()) => {
            earlier.get(name).and_then(to_text).as_ref() == Some(text)
        }
        Some(_) => true,
    };
    // Of several headers with one name, the first counts.
    for (name, value) in table.0.iter().rev().filter(|(name, _)| name.starts_with("x-")).filter(is_changed) {
        match to_text(value) {
            Some(text) => message.headers.insert(name.clone(), text),
            None => message.headers.remove(name),
        };
    }
}
