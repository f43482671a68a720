//! The system attributes of a message, and the dead letters of SNS.

use phalanx_client::headers::sqs::{
    DEDUPLICATION_ID, SENDER, SUBJECT, TENANT, TOPIC, TOPIC_MESSAGE_ID, TRACE, TYPES,
};
use phalanx_gateway::inspect::{DeadLetter, InspectedMessage, MessageInspector, MessageProperties, Relation};
use phalanx_gateway::message_ids::Origin;

use crate::message::id::sequence_number;
use crate::queue::name;
use crate::region::naming::plain;
use crate::sns::notification::Failure;

pub(crate) struct Inspector;

impl MessageInspector for Inspector {
    fn names(&self) -> &'static [&'static str] {
        &[
            "MessageId",
            "SentTimestamp",
            "MessageGroupId",
            "MessageDeduplicationId",
            "SequenceNumber",
            "AWSTraceHeader",
            "TopicArn",
            "Subject",
            "Sns",
        ]
    }

    fn id_names(&self) -> &'static [&'static str] {
        &["MessageId"]
    }

    fn has_made(&self, queue: &phalanx_client::Queue) -> bool {
        crate::objects::is_of_sqs(queue)
    }

    fn relation(&self, stored: &InspectedMessage<'_>) -> Relation {
        if [SENDER, TYPES, TENANT, TRACE, TOPIC].iter().any(|name| stored.message.headers.contains_key(*name))
            || stored.has_annotation("sqs.")
        {
            Relation::Own
        } else if !stored.is_in_topic && name::is_valid(&plain(stored.queue)) {
            Relation::Possible
        } else {
            Relation::Foreign
        }
    }

    fn properties(&self, stored: &InspectedMessage<'_>) -> MessageProperties {
        let mut shown = MessageProperties::default();
        let message = stored.message;
        let published_id = stored.header(TOPIC_MESSAGE_ID);
        if stored.is_in_topic {
            shown.add("MessageId", published_id.map(str::to_owned).or_else(|| stored.given_id()));
        } else {
            shown.add("MessageId", stored.given_id());
            shown.add("Sns.MessageId", published_id);
        }
        let sent_ms = Origin::first(message).map_or(stored.enqueued_ms, |origin| origin.sent_ms);
        shown.add("SentTimestamp", Some(sent_ms));
        let group = Some(&message.group).filter(|group| !group.is_empty()).or(message.headers.get(TENANT));
        shown.add_bytes("MessageGroupId", group.cloned());
        shown.add(
            "MessageDeduplicationId",
            stored.header(DEDUPLICATION_ID).or(Some(&message.deduplication_id)),
        );
        shown.add("SequenceNumber", name::is_fifo(stored.queue).then(|| sequence_number(stored.sequence)));
        shown.add("AWSTraceHeader", stored.header(TRACE));
        shown.add("TopicArn", stored.header(TOPIC));
        shown.add("Subject", stored.header(SUBJECT));
        shown
    }

    fn dead_letter(
        &self,
        stored: &InspectedMessage<'_>,
        of_nodes: Option<&DeadLetter>,
    ) -> Option<DeadLetter> {
        let Failure { backlog, reason, cause } =
            Failure::of(stored.message).filter(|_| of_nodes.is_none())?;
        Some(DeadLetter { source: backlog, reason, cause, time_ms: Some(stored.enqueued_ms) })
    }
}
