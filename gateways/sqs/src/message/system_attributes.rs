//! What the service says about a message: when it was sent, by whom, how often it was received.

use std::collections::BTreeMap;
use std::time::SystemTime;

use phalanx_client::ReceivedMessage;

use super::origin::{Origin, dead_letter_header};
use super::{headers, id};
use crate::queue::Arn;

/// What is known beside the message.
pub struct MessageContext {
    /// Whether the queue is a FIFO queue.
    pub is_fifo: bool,
    /// The queue.
    pub queue_arn: Arn,
    /// Where the message was first stored.
    pub origin: Origin,
    /// The time of the receive.
    pub now: SystemTime,
}

/// All system attributes of a received message.
#[must_use]
pub fn read(received: &ReceivedMessage, context: &MessageContext) -> BTreeMap<&'static str, String> {
    let message = &received.message;
    // The count goes on in the dead-letter queue.
    let attempts_before: u32 = dead_letter_header(message, headers::DEAD_LETTER_ATTEMPTS)
        .and_then(|count| count.parse().ok())
        .unwrap_or(0);
    let now_ms =
        context.now.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
    // Phalanx does not keep the time of the first delivery.
    let first_received_ms = if received.attempt <= 1 { now_ms } else { 0 }.max(received.enqueued_ms);
    let sender = headers::text(message, headers::SENDER).unwrap_or(&context.queue_arn.account);
    let mut values = BTreeMap::from([
        ("SenderId", sender.to_owned()),
        ("SentTimestamp", context.origin.sent_ms.to_string()),
        ("ApproximateReceiveCount", received.attempt.saturating_add(attempts_before).to_string()),
        ("ApproximateFirstReceiveTimestamp", first_received_ms.to_string()),
    ]);
    let group = String::from_utf8_lossy(&message.group);
    let group =
        if group.is_empty() { headers::text(message, headers::TENANT).unwrap_or_default() } else { &group };
    let deduplication_id =
        headers::text(message, headers::DEDUPLICATION_ID).unwrap_or(&message.deduplication_id);
    let dead_letter_source = dead_letter_header(message, headers::DEAD_LETTER_QUEUE)
        .map(|name| Arn { resource: name.to_owned(), ..context.queue_arn.clone() }.to_string());
    let optional = [
        ("MessageGroupId", group.to_owned()),
        ("MessageDeduplicationId", deduplication_id.to_owned()),
        ("AWSTraceHeader", headers::text(message, headers::TRACE).unwrap_or_default().to_owned()),
        ("DeadLetterQueueSourceArn", dead_letter_source.unwrap_or_default()),
    ];
    values.extend(optional.into_iter().filter(|(_, value)| !value.is_empty()));
    if context.is_fifo {
        values.insert("SequenceNumber", id::sequence_number(received.sequence));
    }
    values
}
