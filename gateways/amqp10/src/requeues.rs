//! In a classic queue, a released delivery is an attempt, but RabbitMQ leaves it out of `delivery-count`. So
//! a header says how many of the attempts were such requeues. Below feature level 11, quorum queues have it
//! too.

use phalanx_client::headers::amqp10::REQUEUES;
use phalanx_client::{HeaderChanges, Message};
use phalanx_gateway_amqp10_kit::message::text_header;

/// A dead letter keeps the header, but starts without attempts. So it holds only for this sequence and time.
pub(crate) fn count(message: &Message, sequence: u64, enqueued_ms: u64) -> u32 {
    let Some(text) = text_header(message, REQUEUES) else { return 0 };
    text.strip_prefix(&format!("{sequence} {enqueued_ms} ")).and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// The change that stores a count, and its bytes.
pub(crate) fn change(count: u32, sequence: u64, enqueued_ms: u64) -> (HeaderChanges, usize) {
    let text = format!("{sequence} {enqueued_ms} {count}");
    let bytes = text.len();
    (HeaderChanges::new().set(REQUEUES, text), bytes)
}
