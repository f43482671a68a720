//! Translates the cluster's dead-letter reasons into the wording of Service Bus.

use phalanx_amqp10_wire::{Message as AmqpMessage, Value};
use phalanx_client::Message;
use phalanx_client::headers::dead_letter::{ATTEMPTS, CAUSE, QUEUE, REASON};
use phalanx_gateway::message_ids::{Origin, dead_letter_header};

use super::DEAD_LETTER_SOURCE;

pub(crate) const DEAD_LETTER_REASON: &str = "DeadLetterReason";
pub(crate) const DEAD_LETTER_DESCRIPTION: &str = "DeadLetterErrorDescription";

pub(super) struct DeadLetter<'a> {
    pub(super) origin: Origin,
    queue: &'a str,
    reason: &'a str,
    cause: Option<&'a str>,
    attempts: u32,
}

/// A message as it was sent, and with what its receivers are told if it is a dead letter.
pub(crate) fn with_dead_letter_reason(message: &Message) -> AmqpMessage {
    let mut shown = super::amqp::from_native(message);
    if let Some(dead_letter) = DeadLetter::of(message) {
        dead_letter.describe_in(&mut shown);
    }
    shown
}

impl<'a> DeadLetter<'a> {
    pub(super) fn of(message: &'a Message) -> Option<Self> {
        Some(Self {
            origin: Origin::of_dead_letter(message)?,
            queue: dead_letter_header(message, QUEUE)?,
            reason: dead_letter_header(message, REASON)?,
            cause: dead_letter_header(message, CAUSE),
            attempts: dead_letter_header(message, ATTEMPTS)?.parse().ok()?,
        })
    }

    /// The deliveries that failed in its source. The one that ended with a reject is not among them.
    pub(super) fn delivery_count(&self) -> u32 {
        self.attempts.saturating_sub(u32::from(self.reason == "rejected"))
    }

    pub(super) fn describe_in(&self, shown: &mut AmqpMessage) {
        shown.message_annotations.push(Value::symbol(DEAD_LETTER_SOURCE), self.queue);
        let properties = &mut shown.application_properties;
        let (reason, description) = match self.reason {
            "max-deliveries" => (
                "MaxDeliveryCountExceeded",
                format!("Message could not be consumed after {} delivery attempts.", self.attempts),
            ),
            "expired" => ("TTLExpiredException", "The message expired and was dead lettered.".to_owned()),
            "overflow" => ("MaxEntitySizeExceeded", "The entity or its target was full.".to_owned()),
            "not-forwarded" => {
                ("MaxTransferHopCountExceeded", "The message could not be forwarded.".to_owned())
            }
            "no-target" => {
                ("ForwardingTargetUnavailable", "The entity to forward to is deleted or disabled.".to_owned())
            }
            "no-group" => ("Session id is null.", "The entity requires sessions.".to_owned()),
            "filter-failed" => (
                "FilterException",
                "A rule met a division by zero, an overflow, or types that do not go together.".to_owned(),
            ),
            "rejected" => {
                // A receiver of Service Bus has set the properties itself. Others give a cause.
                if let Some(cause) = self.cause.filter(|_| properties.get(DEAD_LETTER_REASON).is_none()) {
                    properties.push(DEAD_LETTER_REASON, cause);
                }
                return;
            }
            other => (other, self.cause.unwrap_or_default().to_owned()),
        };
        properties.insert(DEAD_LETTER_REASON, reason);
        properties.insert(DEAD_LETTER_DESCRIPTION, description);
    }
}
