//! The broker properties of a message, and the reasons of dead letters, in the words of Service Bus.

use phalanx_amqp10_wire::{Message as AmqpMessage, Value};
use phalanx_client::headers::{amqp10, amqp091, servicebus, sqs};
use phalanx_gateway::inspect::{DeadLetter, InspectedMessage, MessageInspector, MessageProperties, Relation};
use phalanx_gateway_amqp10_kit::message::id_text;
use phalanx_gateway_amqp10_kit::stored_names::DEAD_LETTER_SUFFIX;

use crate::message::{DEAD_LETTER_DESCRIPTION, DEAD_LETTER_REASON, with_dead_letter_reason};

pub(crate) struct Inspector;

impl MessageInspector for Inspector {
    fn names(&self) -> &'static [&'static str] {
        &[
            "MessageId",
            "SequenceNumber",
            "Subject",
            "SessionId",
            "PartitionKey",
            "CorrelationId",
            "To",
            "ReplyTo",
            "ReplyToSessionId",
            "ContentType",
            "DeadLetterReason",
            "DeadLetterErrorDescription",
        ]
    }

    fn id_names(&self) -> &'static [&'static str] {
        &["MessageId"]
    }

    fn relation(&self, stored: &InspectedMessage<'_>) -> Relation {
        // The other gateways that store an id leave a further mark.
        let has = |name| stored.message.headers.contains_key(name);
        let was_sent_here =
            has(amqp10::MESSAGE_ID) && !has(amqp10::DELIVERY_MODE) && !has(amqp091::PROPERTIES);
        let is_own = was_sent_here
            || stored.has_annotation("servicebus.")
            || stored.queue.ends_with(DEAD_LETTER_SUFFIX);
        if is_own { Relation::Own } else { Relation::Foreign }
    }

    fn properties(&self, stored: &InspectedMessage<'_>) -> MessageProperties {
        let mut shown = MessageProperties::default();
        let mut message = with_dead_letter_reason(stored.message);
        let properties = message.properties.take().unwrap_or_default();
        let given_id =
            || stored.header(sqs::TOPIC_MESSAGE_ID).map(str::to_owned).or_else(|| stored.given_id());
        shown.add("MessageId", properties.message_id.as_ref().map(id_text).or_else(given_id));
        shown.add("SequenceNumber", Some(stored.sequence));
        shown.add("Subject", properties.subject);
        shown.add("SessionId", properties.group_id);
        shown.add("PartitionKey", stored.header(servicebus::PARTITION_KEY));
        shown.add("CorrelationId", properties.correlation_id.as_ref().map(id_text));
        shown.add("To", properties.to);
        shown.add("ReplyTo", properties.reply_to);
        shown.add("ReplyToSessionId", properties.reply_to_group_id);
        shown.add("ContentType", properties.content_type);
        for name in [DEAD_LETTER_REASON, DEAD_LETTER_DESCRIPTION] {
            shown.add(name, text(&message, name));
        }
        shown
    }

    fn dead_letter(
        &self,
        stored: &InspectedMessage<'_>,
        of_nodes: Option<&DeadLetter>,
    ) -> Option<DeadLetter> {
        let of_nodes = of_nodes?;
        let message = with_dead_letter_reason(stored.message);
        Some(DeadLetter {
            reason: text(&message, DEAD_LETTER_REASON)?.to_owned(),
            cause: text(&message, DEAD_LETTER_DESCRIPTION).unwrap_or_default().to_owned(),
            ..of_nodes.clone()
        })
    }
}

fn text<'a>(message: &'a AmqpMessage, name: &str) -> Option<&'a str> {
    message.application_properties.get(name).and_then(Value::as_str).filter(|text| !text.is_empty())
}
