//! Shows operators the properties and `x-death` history of a message, as an AMQP 0-9-1 consumer would get
//! them.

use phalanx_client::headers::amqp091::{EXCHANGE, PROPERTIES};
use phalanx_gateway::inspect::{DeadLetter, InspectedMessage, MessageInspector, MessageProperties, Relation};

use crate::codec::{FieldValue, routing_key};
use crate::message::AmqpMessage;
use crate::topology::arguments::to_json;

pub(crate) struct Inspector;

impl MessageInspector for Inspector {
    fn names(&self) -> &'static [&'static str] {
        &[
            "exchange",
            "routing_key",
            "message_id",
            "type",
            "app_id",
            "user_id",
            "correlation_id",
            "reply_to",
            "content_type",
            "content_encoding",
            "expiration",
            "timestamp",
            "delivery_mode",
            "priority",
            "x-death",
            "headers",
        ]
    }

    fn relation(&self, stored: &InspectedMessage<'_>) -> Relation {
        // A message without properties that came through the default exchange has neither header.
        let is_own = [EXCHANGE, PROPERTIES].iter().any(|name| stored.message.headers.contains_key(*name))
            || stored.message.routing_key == stored.queue;
        if is_own { Relation::Own } else { Relation::Foreign }
    }

    fn properties(&self, stored: &InspectedMessage<'_>) -> MessageProperties {
        let mut shown = MessageProperties::default();
        let message = AmqpMessage::from_message(stored.message.clone(), stored.queue);
        shown.0.push(("exchange".to_owned(), message.exchange.clone().into()));
        shown.add("routing_key", Some(routing_key::text(&message.routing_key)));
        let death = message.last_death().cloned();
        let properties = message.properties;
        shown.add_bytes("message_id", properties.message_id);
        shown.add_bytes("type", properties.kind);
        shown.add_bytes("app_id", properties.app_id);
        shown.add_bytes("user_id", properties.user_id);
        shown.add_bytes("correlation_id", properties.correlation_id);
        shown.add_bytes("reply_to", properties.reply_to);
        shown.add_bytes("content_type", properties.content_type);
        shown.add_bytes("content_encoding", properties.content_encoding);
        shown.add_bytes("expiration", properties.expiration);
        shown.add("timestamp", properties.timestamp);
        shown.add("delivery_mode", properties.delivery_mode);
        shown.add("priority", properties.priority);
        for (name, value) in death.iter().flat_map(|death| &death.0) {
            shown.add(&format!("x-death.{name}"), Some(to_text(value)));
        }
        // Tables and arrays have no copy among the headers of the stored message.
        for (name, value) in properties.headers.iter().flat_map(|headers| &headers.0) {
            if name == "x-death" {
                shown.add(name, Some(to_text(value)));
            } else if !stored.message.headers.contains_key(name) {
                shown.add(&format!("headers.{name}"), Some(to_text(value)));
            }
        }
        shown
    }

    fn dead_letter(
        &self,
        stored: &InspectedMessage<'_>,
        of_nodes: Option<&DeadLetter>,
    ) -> Option<DeadLetter> {
        // A dead-letter exchange removes what nodes have said, so that is the later death.
        if of_nodes.is_some() {
            return None;
        }
        let message = AmqpMessage::from_message(stored.message.clone(), stored.queue);
        let death = message.last_death()?;
        Some(DeadLetter {
            source: death.get("queue")?.as_str()?.to_owned(),
            reason: death.get("reason")?.as_str()?.to_owned(),
            cause: String::new(),
            // `x-death` has the time of the first death for that reason.
            time_ms: Some(stored.enqueued_ms),
        })
    }
}

fn to_text(value: &FieldValue) -> String {
    value.as_str().map_or_else(|| to_json(value).to_string(), str::to_owned)
}
