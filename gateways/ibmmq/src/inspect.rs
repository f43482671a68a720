//! Shows operators the message descriptor, with the field names of the REST API.

use phalanx_client::headers::amqp10::MESSAGE_ID;
use phalanx_gateway::inspect::{InspectedMessage, MessageInspector, MessageProperties, Relation};
use phalanx_gateway_amqp10_kit::message::jms;

use crate::message::StoredMessage;
use crate::message::ids::{self, Position};

pub(crate) struct Inspector;

impl MessageInspector for Inspector {
    fn names(&self) -> &'static [&'static str] {
        &["messageId", "correlationId", "replyTo", "persistence", "priority"]
    }

    fn relation(&self, stored: &InspectedMessage<'_>) -> Relation {
        if stored.has_annotation("ibmmq.") || stored.header(MESSAGE_ID).is_some_and(ids::is_of_put) {
            Relation::Own
        } else if jms::is_foreign(stored.message) {
            Relation::Foreign
        } else {
            Relation::Possible
        }
    }

    fn properties(&self, stored: &InspectedMessage<'_>) -> MessageProperties {
        let mut shown = MessageProperties::default();
        let position = match stored.ids {
            Some(ids) => Position::new(ids, stored.uid, stored.sequence),
            None => Position { queue_uid: stored.uid, sequence: stored.sequence },
        };
        StoredMessage::new(stored.message, position, stored.enqueued_ms).describe_in(&mut shown);
        shown
    }
}
