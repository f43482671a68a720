//! Converts between `phalanx.v1` and the state machine's types, and validates the names and ids that clients
//! send.
//!
//! Invariant: names and ids that pass this validation are within the state machine's limits. The state
//! machine checks the ranges of settings itself.

use bytes::Bytes;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::{PolicyShare, QueueEntry, QueueState};
use phalanx_state_machine::command::priority;
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::limits::OUTBOX_PREFIX;
use phalanx_state_machine::machine::{ConsumerInfo, QueueInfo};
use sha2::{Digest as _, Sha256};
use tonic::Status;

use crate::status;
use annotations::{annotations_to_proto, updated_ms};

mod annotations;
mod declarations;
pub mod settings;
pub mod topics;

pub use annotations::{create_command, update_command};
pub use declarations::declaration_to_proto;
pub use settings::{settings_from_proto, settings_to_proto};

/// Longest namespace or queue name, bytes.
pub const NAME_BYTES_MAX: usize = 255;
/// The namespace of requests that name none.
pub const NAMESPACE_DEFAULT: &str = "default";

/// The namespace of a request.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub fn namespace(text: &str) -> Result<&str, Status> {
    if text.is_empty() { Ok(NAMESPACE_DEFAULT) } else { check_name("namespace", text) }
}

/// The first half of the SHA-256 of a deduplication id. It is stored, so it must never change. It must also
/// be collision-resistant, because a collision would suppress a message.
pub fn dedup_hash(id: &str) -> Option<Id128> {
    if id.is_empty() {
        return None;
    }
    let hash = Sha256::digest(id.as_bytes());
    let half: [u8; 16] = hash[..16].try_into().expect("SHA-256 has 32 bytes");
    Some(Id128::from_bytes(half))
}

/// The feature level by whose rules a queue or topic ranks its messages, in a shard at `level`. One without a
/// declaration may have a backlog that ranks as it was sent, so its new messages must do so too.
pub(crate) fn priority_level(level: u32, is_declared: bool) -> u32 {
    if is_declared { level } else { level.min(phalanx_levels::Feature::EffectivePriorities.level() - 1) }
}

/// The stored form of a message's [effective priority](priority).
#[must_use]
pub fn effective_priority(message: &v1::Message) -> u32 {
    priority::of_message(message.priority, message.headers.get(priority::HEADER).map(|value| &value[..]))
}

/// The hash of a deduplication id in a partitioned queue. Ordering groups may be in different parts, so an id
/// is scoped to its group. This hash is also stored.
#[must_use]
pub fn dedup_hash_in_group(id: Id128, group: &[u8]) -> Id128 {
    let hash = Sha256::new().chain_update(id.to_bytes()).chain_update(group).finalize();
    Id128::from_bytes(hash[..16].try_into().expect("SHA-256 has 32 bytes"))
}

/// Checks the name of a queue.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub fn queue_name<'a>(field: &str, text: &'a str) -> Result<&'a str, Status> {
    check_name(field, text)
}

/// Checks the name of a new queue or topic.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub fn new_queue_name<'a>(field: &str, text: &'a str) -> Result<&'a str, Status> {
    if text.starts_with(OUTBOX_PREFIX) {
        let why =
            format_args!("{OUTBOX_PREFIX} begins the names of queues that transactions make for themselves");
        return Err(status::invalid(field, why));
    }
    check_name(field, text)
}

fn check_name<'a>(field: &str, text: &'a str) -> Result<&'a str, Status> {
    if text.is_empty() {
        return Err(status::invalid(field, "must not be empty"));
    }
    if text.len() > NAME_BYTES_MAX {
        return Err(status::invalid(
            field,
            format_args!("is {} bytes long, at most {NAME_BYTES_MAX}", text.len()),
        ));
    }
    if text.chars().any(char::is_control) {
        return Err(status::invalid(field, "must not hold control characters"));
    }
    Ok(text)
}

/// Reads a 16-byte id that is required.
///
/// # Errors
/// `INVALID_ARGUMENT` when it is absent, of another length, or all zero.
pub fn id(field: &str, bytes: &Bytes) -> Result<Id128, Status> {
    let array: [u8; 16] = bytes
        .as_ref()
        .try_into()
        .map_err(|_| status::invalid(field, format_args!("is {} bytes long, must be 16", bytes.len())))?;
    if array == [0; 16] {
        return Err(status::invalid(field, "must not be all zero"));
    }
    Ok(Id128::from_bytes(array))
}

/// Reads a 16-byte id that may be left out.
///
/// # Errors
/// As [`id`], unless it is empty.
pub fn optional_id(field: &str, bytes: &Bytes) -> Result<Option<Id128>, Status> {
    if bytes.is_empty() { Ok(None) } else { id(field, bytes).map(Some) }
}

/// The bytes of an id, as they are sent.
#[must_use]
pub fn id_bytes(id: Id128) -> Bytes {
    Bytes::copy_from_slice(&id.to_bytes())
}

/// Converts a queue's catalog row to the API's type.
#[must_use]
pub fn queue_to_proto(entry: &QueueEntry) -> v1::Queue {
    v1::Queue {
        declaration: Some(declaration_to_proto(entry)),
        namespace: entry.namespace.clone(),
        name: entry.name.clone(),
        uid: entry.uid,
        shard: entry.group,
        version: entry.version,
        settings: Some(settings_to_proto(&entry.settings)),
        created_ms: entry.created_ms,
        state: state_text(entry).to_owned(),
        policies: entry.policies.iter().map(policy_to_proto).collect(),
        annotations: annotations_to_proto(entry),
        updated_ms: updated_ms(entry),
        owner: entry.owner.clone(),
        colocated_with: entry.colocated_with,
    }
}

fn policy_to_proto(share: &PolicyShare) -> v1::AppliedPolicy {
    v1::AppliedPolicy {
        name: share.name.clone(),
        precedence: share.precedence,
        settings: Some(settings_to_proto(&share.settings)),
    }
}

pub(crate) fn state_text(entry: &QueueEntry) -> &'static str {
    match QueueState::try_from(entry.state) {
        _ if entry.is_arriving() => "live",
        Ok(QueueState::Creating) => "creating",
        Ok(QueueState::Live) => "live",
        Ok(QueueState::Deleting) => "deleting",
        Ok(QueueState::Unspecified) | Err(_) => "unknown",
    }
}

/// Converts a queue's state to the API's type.
#[must_use]
pub fn queue_info_to_proto(
    entry: &QueueEntry,
    info: QueueInfo,
    now_ms: u64,
    leader_node: u64,
) -> v1::QueueInfo {
    v1::QueueInfo {
        queue: Some(queue_to_proto(entry)),
        ready: info.ready_count,
        leased: info.leased_count,
        delayed: info.delayed_count,
        bytes: info.bytes,
        body_bytes: info.body_bytes,
        groups: info.group_count,
        oldest_age_ms: info.oldest_enqueued_ms.map_or(0, |oldest| now_ms.saturating_sub(oldest)),
        next_sequence: info.next_sequence,
        producers: info.producer_count,
        sent_total: info.sent_total,
        acked_total: info.acked_total,
        delivered_total: info.delivered_total,
        redelivered_total: info.redelivered_total,
        consumers: info.consumers.into_iter().map(consumer_to_proto).collect(),
        leader_node,
        unseen: info.unseen_count,
        marks: info.marks.into_iter().map(|(name, sequence)| v1::Mark { name, sequence }).collect(),
        expired_total: info.expired_total,
        dropped_total: info.dropped_total,
        last_consumer: None,
        last_consumer_left_ms: 0,
        is_ending: false,
        parts: Vec::new(),
        parked: info.parked_count,
        leaving: info.leaving_count,
        dead_lettered_total: info.dead_letter_total,
        priorities: info
            .offered
            .into_iter()
            .map(|(priority, enqueued_ms)| v1::PriorityInfo {
                priority,
                oldest_age_ms: now_ms.saturating_sub(enqueued_ms),
            })
            .collect(),
    }
}

fn consumer_to_proto(consumer: ConsumerInfo) -> v1::ConsumerInfo {
    v1::ConsumerInfo {
        consumer_id: id_bytes(consumer.consumer),
        name: consumer.name,
        attached: consumer.is_attached,
        in_hand: consumer.in_flight,
        window_messages: consumer.window_messages,
        priority: consumer.priority,
        stands_by: consumer.is_standby,
        ..v1::ConsumerInfo::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_outside_the_contract_are_refused() {
        assert_eq!(namespace("").unwrap(), "default");
        assert!(queue_name("queue", "").is_err());
        assert!(queue_name("queue", "a\nb").is_err());
        assert!(queue_name("queue", &"x".repeat(256)).is_err());
        assert_eq!(queue_name("queue", "größe.1").unwrap(), "größe.1");
    }

    #[test]
    fn ids_are_sixteen_bytes_and_not_zero() {
        assert!(id("id", &Bytes::from_static(&[1; 15])).is_err());
        assert!(id("id", &Bytes::from_static(&[0; 16])).is_err());
        assert_eq!(id_bytes(id("id", &Bytes::from_static(&[7; 16])).unwrap()), Bytes::from_static(&[7; 16]));
        assert!(optional_id("id", &Bytes::new()).unwrap().is_none());
    }
}
