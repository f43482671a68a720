//! What a dead letter keeps when a relay sends it on.
//!
//! A relay must not build its copy from its own protocol's view of a message: that view has none of the
//! types, ids and fields that other protocols keep in private headers. It starts from the stored message
//! instead, and changes only what its original changes. User headers stay escaped, so none becomes private.

use phalanx_client::Message;
use phalanx_client::headers::{REGISTRY, amqp10, amqp091, dead_letter, servicebus};
use phalanx_client::limits::LARGE_HEADERS_BYTES_MAX;

use crate::message_ids::Origin;

/// The owners in the registry whose headers are all about one send, or one stay in a queue.
const OWNERS_OF_ONE_STAY: [&str; 3] = ["dead_letter", "schedule", "deduplication"];
/// The headers of gateways that say how a message came to its last queue, or what happened to it there.
const HEADERS_OF_ONE_STAY: [&str; 10] = [
    amqp091::TRAIL,
    amqp091::DELAYED_ROUTE,
    amqp091::SERVED,
    amqp091::RETRIES,
    amqp10::REQUEUES,
    amqp10::PUBLISHER,
    amqp10::TOPIC_COPY,
    amqp10::TREE_KEY,
    servicebus::SCHEDULE_TICKET,
    servicebus::TTL_MS,
];
/// Headers of a copy before it is addressed. Nodes accept 16,384.
const HEADERS_MAX: usize = 16_384 - 32;
/// Header names and values of a copy before it is addressed, bytes. The rest of what nodes accept is for its
/// route and its ids.
const HEADERS_BYTES_MAX: usize = LARGE_HEADERS_BYTES_MAX * 3 / 2 - 64 * 1024;

/// The dead letter as its sender's protocol has stored it, without its times and its deduplication id.
///
/// The result keeps its [first origin](Origin::first), and so the id that its sender was given. Storing it
/// needs [`Feature::CarriedHeaders`](phalanx_levels::Feature::CarriedHeaders).
#[must_use]
pub fn carry_over(letter: &Message) -> Message {
    let mut message = Message { delay: None, deliver_at: None, ttl: None, ..letter.clone() };
    message.deduplication_id.clear();
    let owners = REGISTRY.iter().filter(|reservation| OWNERS_OF_ONE_STAY.contains(&reservation.owner));
    for name in owners.flat_map(|reservation| reservation.names).chain(&HEADERS_OF_ONE_STAY) {
        message.headers.remove(*name);
    }
    // All messages that a full queue has refused have the sequence 0, so they would share one id.
    match Origin::first(letter).filter(|origin| origin.sequence > 0) {
        Some(Origin { queue_uid, sequence, sent_ms }) => {
            message.header(dead_letter::FIRST_ORIGIN, format!("{queue_uid} {sequence} {sent_ms}"))
        }
        None => message,
    }
}

/// Whether nodes still accept this copy when a relay has added the headers with its route and its ids.
#[must_use]
pub fn has_room_for_relay(copy: &Message) -> bool {
    let bytes: usize = copy.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    copy.headers.len() <= HEADERS_MAX && bytes <= HEADERS_BYTES_MAX
}

/// Whether relays add a user header of this name, to tell where a dead letter has been. In a protocol that
/// allows few headers, these must not push out the sender's own.
#[must_use]
pub fn is_relay_note(name: &str) -> bool {
    name.starts_with("x-first-death-") || name.starts_with("x-last-death-")
}
