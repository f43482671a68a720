//! System attributes: when a message was sent, by whom, and how often it was received.

use std::collections::BTreeMap;
use std::time::SystemTime;

use phalanx_client::{ReceivedMessage, unix_ms};
use phalanx_gateway::message_ids::{Origin, dead_letter_header};

use super::{body, headers, id};
use crate::auth::sigv4::sha256_hex;
use crate::queue::Arn;
use crate::region::naming::shown;

/// What is known in addition to the message.
pub struct MessageContext {
    /// Whether the queue is a FIFO queue.
    pub is_fifo: bool,
    /// The queue.
    pub queue_arn: Arn,
    /// Where the message was first stored.
    pub origin: Origin,
    /// Who is known to have sent it.
    pub sender: Option<String>,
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
    let estimate_ms = if received.attempt <= 1 { unix_ms(context.now) } else { 0 }.max(received.enqueued_ms);
    let first_received_ms = dead_letter_header(message, headers::DEAD_LETTER_FIRST_DELIVERY_MS)
        .and_then(|time| time.parse().ok())
        .or(received.first_delivered_ms)
        .unwrap_or(estimate_ms);
    let sender = context.sender.as_deref().unwrap_or(&context.queue_arn.account);
    let mut values = BTreeMap::from([
        ("SenderId", sender.to_owned()),
        ("SentTimestamp", context.origin.sent_ms.to_string()),
        ("ApproximateReceiveCount", received.attempt.saturating_add(attempts_before).to_string()),
        ("ApproximateFirstReceiveTimestamp", first_received_ms.to_string()),
    ]);
    let header = |name| message.headers.get(name).map(|value| &value[..]);
    let group = if message.group.is_empty() { header(headers::TENANT) } else { Some(&message.group[..]) };
    let deduplication_id = header(headers::DEDUPLICATION_ID).unwrap_or(message.deduplication_id.as_bytes());
    let dead_letter_source = dead_letter_header(message, headers::DEAD_LETTER_QUEUE)
        .and_then(|name| body::as_text(name.as_bytes()))
        .map(|name| shown(&Arn { resource: name.to_owned(), ..context.queue_arn.clone() }).to_string());
    let optional = [
        ("MessageGroupId", to_group_id(group.unwrap_or_default())),
        ("MessageDeduplicationId", to_deduplication_id(deduplication_id)),
        ("AWSTraceHeader", headers::text(message, headers::TRACE).unwrap_or_default().to_owned()),
        ("DeadLetterQueueSourceArn", dead_letter_source.unwrap_or_default()),
    ];
    values.extend(optional.into_iter().filter(|(_, value)| !value.is_empty()));
    if context.is_fifo {
        values.insert("SequenceNumber", id::sequence_number(received.sequence));
    }
    values
}

/// Other protocols allow any bytes in an ordering key. Where it can, the id stays readable.
fn to_group_id(key: &[u8]) -> String {
    let encoded: String = form_urlencoded::byte_serialize(key).collect();
    if !id::is_group_id(key) && id::is_group_id(encoded.as_bytes()) {
        encoded
    } else {
        to_deduplication_id(key)
    }
}

/// The id itself if SQS allows it, or else its hash. An encoding could give the id of another message.
fn to_deduplication_id(id: &[u8]) -> String {
    if id.is_empty() || id::is_group_id(id) {
        String::from_utf8_lossy(id).into_owned()
    } else {
        sha256_hex(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ordering_key_is_shown_as_it_is_or_encoded_or_as_its_hash() {
        for (key, shown) in [("", ""), ("a/b%", "a/b%"), ("müller 1", "m%C3%BCller+1")] {
            assert_eq!(to_group_id(key.as_bytes()), shown);
        }
        assert_eq!(to_group_id(&[0; 50]), sha256_hex(&[0; 50]));
    }
}
