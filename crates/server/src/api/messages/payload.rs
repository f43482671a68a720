//! Validates incoming messages and turns them into payloads, and turns stored payloads into deliveries.
//!
//! A *payload* is an encoded `phalanx.v1.Message`, which the state machine stores as opaque bytes. Normally
//! the bytes that arrived are stored and delivered unchanged, without being decoded. The messages of a batch
//! are copied into one shared allocation, so that the network frame can be freed.
//!
//! There are three ways in:
//! - A unary send uses [`check_encoded`] before routing, and [`store_checked`] on the leader.
//! - Streams and appends use [`accept_encoded`] or [`accept_each`], which do both steps in one pass.
//! - Decoded messages, as in transactions, use [`check_messages`] and [`new_messages`].
//!
//! Their `level` is the feature level of the entry that will store the messages. Below that of effective
//! priorities, the header counts for nothing, as on an older node.

use std::fmt;

use bytes::{Bytes, BytesMut};
use phalanx_levels::Feature;
use phalanx_proto::codec::{self, Shaped as _};
use phalanx_proto::encoded::{MessageFields, MessageView};
use phalanx_proto::v1;
use phalanx_state_machine::command::{DeliveryOptions, NewMessage, priority};
use phalanx_state_machine::ids::TimestampMs;
use phalanx_state_machine::limits::MessageLimits;
use phalanx_state_machine::reply::Delivery;
use phalanx_state_machine::wall_clock::WallClock;
use prost::Message as _;
use tonic::Status;

use super::damaged_bodies::{self, Recipient};
use super::limits::{
    ATTRIBUTE_BYTES_MAX, BATCH_BYTES_MAX, BATCH_MESSAGES_MAX, COMPARED_HEADERS_MAX,
    DEDUPLICATION_ID_BYTES_MAX, GROUP_BYTES_MAX, HEADER_NAME_BYTES_MAX, HEADERS_BYTES_MAX, HEADERS_MAX,
    OLDER_HEADERS_MAX, ROUTING_KEY_BYTES_MAX, SEND_MESSAGES_MAX,
};
use crate::convert::{dedup_hash, effective_priority};
use crate::replica::payload_headers;
use crate::replica::payloads::SpilledPayloads;
use crate::routing::catalog_reader::known_level;
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::status;

/// Checks a batch of decoded messages against all limits that do not depend on its queue.
///
/// # Errors
/// `INVALID_ARGUMENT`, with the limit and the actual value.
pub fn check_messages(messages: &[v1::Message]) -> Result<(), Status> {
    check_batch(messages.len(), SEND_MESSAGES_MAX, messages.iter().map(v1::Message::encoded_len).sum())?;
    for (position, message) in messages.iter().enumerate() {
        let headers = message.headers.iter().map(|(name, value)| (name.as_bytes(), &value[..]));
        check_message(position, &message.into(), headers)?;
    }
    Ok(())
}

/// Checks the encoded batch of a unary send to `queue_path` against all limits that do not depend on its
/// queue, and prepares it for [`store_checked`].
///
/// # Errors
/// `INVALID_ARGUMENT`, with the limit and the actual value.
pub fn check_encoded(messages: &mut [Bytes], queue_path: &str) -> Result<(), Status> {
    check_batch(messages.len(), SEND_MESSAGES_MAX, messages.iter().map(Bytes::len).sum())?;
    for (position, encoded) in messages.iter_mut().enumerate() {
        let mut rewritten = None;
        checked_fields(position, encoded, queue_path, &mut rewritten)?;
        if let Some(rewritten) = rewritten {
            *encoded = rewritten;
        }
    }
    Ok(())
}

/// Rejects messages with more or larger headers than the cluster's feature level allows, because older nodes
/// could not pass them on.
///
/// # Errors
/// `INVALID_ARGUMENT`, or `UNAVAILABLE` while this node does not know the feature level.
pub fn check_large_headers<'a>(
    state: &NodeState,
    encoded: impl IntoIterator<Item = &'a Bytes>,
) -> Result<(), Status> {
    // An encoded header takes at least 5 bytes, so smaller messages cannot exceed the older limits.
    let large = encoded.into_iter().enumerate().filter(|(_, one)| one.len() > 5 * OLDER_HEADERS_MAX);
    let mut level = None;
    for (position, encoded) in large {
        level = level.or_else(|| known_level(state));
        if level.is_some_and(|level| Feature::MessageLimits.is_in(level)) {
            break;
        }
        check_older_limits(position, encoded).map_err(|error| match level {
            Some(_) => error,
            None => status::unavailable("this node does not know the catalog yet"),
        })?;
    }
    Ok(())
}

/// Checks a message against the header limits below feature level 10 ([`Feature::MessageLimits`]).
fn check_older_limits(position: usize, encoded: &Bytes) -> Result<(), Status> {
    const BYTES_MAX: usize = MessageLimits::at(0).headers_bytes;
    let has_few = |view: MessageView<'_>| view.headers().count() <= OLDER_HEADERS_MAX;
    if encoded.len() <= BYTES_MAX && MessageView::parse(encoded).is_some_and(has_few) {
        return Ok(());
    }
    codec::check(encoded, v1::Message::SHAPE)?;
    // A message that cannot be decoded is rejected by the other checks.
    let headers = v1::Message::decode(encoded.clone()).unwrap_or_default().headers;
    let bytes: usize = headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    let field = || Field { position, name: "headers" };
    at_most(field(), "count below feature level 10", headers.len(), OLDER_HEADERS_MAX)?;
    at_most(field(), "bytes together below feature level 10", bytes, BYTES_MAX)
}

/// Checks the bodies of a batch that has passed [`check_encoded`] against the queue's size limit, and copies
/// the messages for the state machine.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub fn store_checked(messages: &[Bytes], body_bytes_max: u64, level: u32) -> Result<Vec<NewMessage>, Status> {
    let mut buffer = BytesMut::with_capacity(messages.iter().map(Bytes::len).sum());
    let mut stored = Vec::with_capacity(messages.len());
    for (position, encoded) in messages.iter().enumerate() {
        let view = view_of(encoded)?;
        check_body(position, view.fields.body.len(), body_bytes_max)?;
        buffer.extend_from_slice(encoded);
        stored.push(new_message(&view.fields, priority_of_view(&view, level), buffer.split().freeze()));
    }
    Ok(stored)
}

/// Validates one encoded message, and returns its view and the bytes to store.
///
/// If the encoding has anything that the checks would miss, such as unknown fields or a duplicate header, the
/// message is decoded and encoded again. `rewritten` then owns the bytes to store.
fn checked_fields<'a>(
    position: usize,
    encoded: &'a Bytes,
    queue_path: &str,
    rewritten: &'a mut Option<Bytes>,
) -> Result<(MessageView<'a>, &'a Bytes), Status> {
    let (view, encoded) = match MessageView::parse(encoded) {
        Some(view) if view.has_distinct_headers(COMPARED_HEADERS_MAX) => (view, encoded),
        _ => {
            codec::check(encoded, v1::Message::SHAPE)?;
            let message = v1::Message::decode(encoded.clone())
                .map_err(|error| status::invalid(&format!("messages[{position}]"), error))?;
            let rewritten = &*rewritten.insert(message.encode_to_vec().into());
            (view_of(rewritten)?, rewritten)
        }
    };
    check_message(position, &view.fields, view.headers())?;
    verify_checksum(position, &view.fields, queue_path)?;
    Ok((view, encoded))
}

fn view_of(checked: &[u8]) -> Result<MessageView<'_>, Status> {
    MessageView::parse(checked).ok_or_else(|| status::internal("a checked message cannot be read"))
}

fn check_body(position: usize, bytes: usize, bytes_max: u64) -> Result<(), Status> {
    at_most(
        Field { position, name: "body" },
        "bytes",
        bytes,
        usize::try_from(bytes_max).unwrap_or(usize::MAX),
    )
}

/// The error for a batch without messages.
pub(super) fn empty_batch() -> Status {
    status::invalid("messages", "must hold at least one message")
}

fn check_batch(count: usize, count_max: usize, bytes: usize) -> Result<(), Status> {
    if count == 0 {
        return Err(empty_batch());
    }
    at_most("messages", "count", count, count_max)?;
    // A single message may exceed the size of a batch. Its queue's limit on bodies applies instead.
    if count > 1 {
        at_most("messages", "bytes together", bytes, BATCH_BYTES_MAX)?;
    }
    Ok(())
}

/// Checks that messages with a checksum have arrived unchanged, and at the queue that they were meant for.
/// `queue_path` is `namespace/queue`.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub fn verify_checksums(messages: &[v1::Message], queue_path: impl FnOnce() -> String) -> Result<(), Status> {
    if messages.iter().all(|message| message.checksum.is_none()) {
        return Ok(());
    }
    let to = queue_path();
    messages
        .iter()
        .enumerate()
        .try_for_each(|(position, message)| verify_checksum(position, &message.into(), &to))
}

fn verify_checksum(position: usize, message: &MessageFields<'_>, queue_path: &str) -> Result<(), Status> {
    if message.checksum.is_none() {
        return Ok(());
    }
    let invalid_field =
        |name, why: fmt::Arguments<'_>| Err(status::invalid(&Field { position, name }.to_string(), why));
    if message.sent_to != queue_path {
        return invalid_field(
            "sent_to",
            format_args!("{:?}, but it came to {queue_path:?}", message.sent_to),
        );
    }
    if !message.is_intact() {
        return invalid_field(
            "checksum",
            format_args!("does not match the message: it was changed on its way"),
        );
    }
    Ok(())
}

/// The path of a field of one message in a batch. It is formatted only for an error, to keep allocations off
/// the hot path.
#[derive(Clone, Copy)]
struct Field {
    position: usize,
    name: &'static str,
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "messages[{}].{}", self.position, self.name)
    }
}

fn check_message<'a>(
    position: usize,
    message: &MessageFields<'_>,
    headers: impl Iterator<Item = (&'a [u8], &'a [u8])>,
) -> Result<(), Status> {
    let field = |name| Field { position, name };
    let mut count = 0;
    let mut bytes = 0;
    for (name, value) in headers {
        if name.is_empty() {
            return Err(status::invalid(&field("headers").to_string(), "a name must not be empty"));
        }
        at_most(field("headers"), "bytes of one name", name.len(), HEADER_NAME_BYTES_MAX)?;
        bytes += name.len() + value.len();
        count += 1;
    }
    at_most(field("headers"), "count", count, HEADERS_MAX)?;
    at_most(field("headers"), "bytes together", bytes, HEADERS_BYTES_MAX)?;
    for (name, bytes, bytes_max) in [
        ("group", message.group.len(), GROUP_BYTES_MAX),
        ("routing_key", message.routing_key.len(), ROUTING_KEY_BYTES_MAX),
        ("deduplication_id", message.deduplication_id.len(), DEDUPLICATION_ID_BYTES_MAX),
        ("content_type", message.content_type.len(), ATTRIBUTE_BYTES_MAX),
        ("correlation_id", message.correlation_id.len(), ATTRIBUTE_BYTES_MAX),
        ("reply_to", message.reply_to.len(), ATTRIBUTE_BYTES_MAX),
        ("traceparent", message.traceparent.len(), ATTRIBUTE_BYTES_MAX),
        ("sent_to", message.sent_to.len(), ATTRIBUTE_BYTES_MAX),
    ] {
        at_most(field(name), "bytes", bytes, bytes_max)?;
    }
    Ok(())
}

/// Checks that `actual` does not exceed `max`. `what` names the quantity in the error.
///
/// # Errors
/// `INVALID_ARGUMENT`, with both numbers.
pub fn at_most(field: impl fmt::Display, what: &str, actual: usize, max: usize) -> Result<(), Status> {
    if actual <= max {
        return Ok(());
    }
    Err(status::invalid(&field.to_string(), format_args!("{what}: {actual}, at most {max}")))
}

/// Checks a stream's batch of encoded messages against all limits, and copies them for the state machine.
/// `queue_path` is `namespace/queue`. A stream's batch holds at most [`BATCH_MESSAGES_MAX`] messages, and a
/// unary send at most [`SEND_MESSAGES_MAX`].
///
/// # Errors
/// `INVALID_ARGUMENT`, with the limit and the actual value.
pub fn accept_encoded(
    messages: Vec<Bytes>,
    queue_path: &str,
    body_bytes_max: u64,
    level: u32,
) -> Result<Vec<NewMessage>, Status> {
    check_batch(messages.len(), BATCH_MESSAGES_MAX, messages.iter().map(Bytes::len).sum())?;
    accept_each(messages, queue_path, false, level, |position, body_bytes| {
        check_body(position, body_bytes, body_bytes_max)
    })
}

/// Like [`accept_encoded`], without the limits of a batch. `check_body` is called with the position of each
/// message and the size of its body.
///
/// With `shares_frame` the messages are not copied, and keep their frame alive. Use that only for frames that
/// this process has encoded: a client could pad its frames, and so hold more memory than its command is
/// charged for.
///
/// # Errors
/// `INVALID_ARGUMENT`, or the error of `check_body`.
pub fn accept_each(
    messages: Vec<Bytes>,
    queue_path: &str,
    shares_frame: bool,
    level: u32,
    mut check_body: impl FnMut(usize, usize) -> Result<(), Status>,
) -> Result<Vec<NewMessage>, Status> {
    let copied_bytes = if shares_frame { 0 } else { messages.iter().map(Bytes::len).sum() };
    let mut buffer = BytesMut::with_capacity(copied_bytes);
    let mut accepted = Vec::with_capacity(messages.len());
    for (position, encoded) in messages.into_iter().enumerate() {
        let mut rewritten = None;
        let (view, encoded) = checked_fields(position, &encoded, queue_path, &mut rewritten)?;
        check_body(position, view.fields.body.len())?;
        let payload = if shares_frame {
            encoded.clone()
        } else {
            buffer.extend_from_slice(encoded);
            buffer.split().freeze()
        };
        accepted.push(new_message(&view.fields, priority_of_view(&view, level), payload));
    }
    Ok(accepted)
}

/// Checks the bodies of decoded messages against the queue's size limit, and encodes the messages for the
/// state machine.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub fn new_messages(
    messages: &[v1::Message],
    body_bytes_max: u64,
    level: u32,
) -> Result<Vec<NewMessage>, Status> {
    for (position, message) in messages.iter().enumerate() {
        check_body(position, message.body.len(), body_bytes_max)?;
    }
    let mut buffer = BytesMut::with_capacity(messages.iter().map(v1::Message::encoded_len).sum());
    let encoded = messages.iter().map(|message| {
        message.encode_raw(&mut buffer);
        let heeds_header = Feature::EffectivePriorities.is_in(level);
        let priority = if heeds_header { effective_priority(message) } else { message.priority };
        new_message(&message.into(), priority, buffer.split().freeze())
    });
    Ok(encoded.collect())
}

fn priority_of_view(view: &MessageView<'_>, level: u32) -> u32 {
    if !Feature::EffectivePriorities.is_in(level) {
        return view.fields.priority;
    }
    let header = view.headers().find(|(name, _)| *name == priority::HEADER.as_bytes());
    priority::of_message(view.fields.priority, header.map(|(_, value)| value))
}

fn new_message(fields: &MessageFields<'_>, priority: u32, payload: Bytes) -> NewMessage {
    NewMessage {
        payload,
        group: Bytes::copy_from_slice(fields.group),
        dedup_hash: dedup_hash(fields.deduplication_id),
        options: delivery_options(fields, priority),
    }
}

/// Extracts the delay, expiry and priority of a message. Returns `None` for the usual message that sets none.
fn delivery_options(message: &MessageFields<'_>, priority: u32) -> Option<Box<DeliveryOptions>> {
    let MessageFields { delay_ms, deliver_at_ms, ttl_ms, .. } = *message;
    let options = DeliveryOptions { delay_ms, deliver_at_ms, ttl_ms, expires_ms: 0, priority };
    (options != DeliveryOptions::default()).then(|| Box::new(options))
}

/// Converts deliveries to their wire format, in order, and reads spilled payloads from disk. `deadline_ms` is
/// still in machine time, and the caller must convert it.
///
/// A delivery whose message was removed is omitted, because its lease is gone too. So is a delivery whose
/// body no replica has: its message is parked.
///
/// # Errors
/// `UNAVAILABLE` if the checkpoint could not be read. The leases remain, and the client retries.
pub async fn deliveries_to_proto(
    local: &LocalQueue,
    recipient: Recipient,
    mut deliveries: Vec<Delivery>,
) -> Result<Vec<v1::Delivery>, Status> {
    let spilled = deliveries.iter().filter(|one| one.payload.is_spilled()).map(|one| one.sequence).collect();
    let mut read = SpilledPayloads::read(&local.replica.group, local.uid, spilled).await;
    if read.is_incomplete() {
        // This case is rare. Boxing keeps its state out of the future of every delivery.
        Box::pin(damaged_bodies::recover_or_park(local, recipient, &mut deliveries, &mut read)).await?;
    }
    let now_ms = local.replica.clock.now_ms();
    let wall = local.replica.clock.wall_clock();
    let leased_count = deliveries.len();
    let converted = deliveries.into_iter().filter_map(|delivery| {
        let mut message = read.bytes_of(delivery.sequence, delivery.payload.clone())?;
        if let Some(changes) = &delivery.header_changes {
            message = payload_headers::changed(&message, changes);
        }
        if let Some(traces) = &local.replica.traces {
            traces.delivered(local.uid, &delivery, &message, now_ms);
        }
        Some(delivery_to_proto(delivery, message, now_ms, wall))
    });
    let converted: Vec<_> = converted.collect();
    // If the queue has moved to another shard, the bodies are gone from here but the leases live on.
    // `NOT_LEADER` sends the client to the new shard, which delivers them.
    if converted.len() < leased_count
        && local.replica.group.read(|machine| machine.is_closed_or_moved(local.uid))
    {
        return Err(local.replica.not_leader());
    }
    Ok(converted)
}

fn delivery_to_proto(
    delivery: Delivery,
    message: Bytes,
    now_ms: TimestampMs,
    wall: WallClock,
) -> v1::Delivery {
    v1::Delivery {
        token: delivery.token,
        sequence: delivery.sequence,
        attempt: delivery.attempt,
        deadline_ms: delivery.deadline_ms,
        enqueued_ms: wall.wall_ms(delivery.enqueued_ms),
        expires_ms: if delivery.expires_ms == 0 { 0 } else { wall.wall_ms(delivery.expires_ms) },
        redelivery: delivery.redelivery.map_or(0, |reason| reason as i32),
        message: Some(message),
        lease_left_ms: delivery.deadline_ms.saturating_sub(now_ms),
        group_state: delivery.group_state.map(|state| *state).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests;
