//! Converts topics, subscriptions and bindings between `phalanx.v1` and the catalog's rows.

use phalanx_proto::v1;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{TopicPosition, TopicPositionKind};
use phalanx_state_machine::machine::{Conditions, Fields, PeekedMessage, QueueInfo};
use phalanx_state_machine::wall_clock::WallClock;
use tonic::Status;

use super::annotations::{annotations_to_proto, updated_ms};
use super::settings::{subscription_settings_to_proto, topic_settings_to_proto};
use super::{queue_name, state_text};
use crate::status;

pub use super::settings::{subscription_settings_from_proto, topic_settings_from_proto};

/// Whether a stored message meets the conditions.
pub fn meets(conditions: &Conditions, message: v1::Message, seen: &PeekedMessage, wall: WallClock) -> bool {
    let fields = Fields {
        group: message.group,
        content_type: message.content_type.into(),
        correlation_id: message.correlation_id.into(),
        reply_to: message.reply_to.into(),
        deduplication_id: message.deduplication_id.into(),
        priority: message.priority,
        ttl_ms: message.ttl_ms,
        deliver_at_ms: message.deliver_at_ms,
        sent_at_ms: wall.wall_ms(seen.enqueued_ms),
        sequence: seen.sequence,
        body_bytes: message.body.len() as u64,
    };
    conditions.matches(&message.routing_key, &message.headers.into_iter().collect(), fields)
}

/// A position in a topic's log, as clients write it.
///
/// # Errors
/// `INVALID_ARGUMENT` when it is missing.
pub fn position_from_proto(field: &str, place: Option<v1::Place>) -> Result<TopicPosition, Status> {
    let kind = match place.and_then(|place| place.kind) {
        Some(v1::place::Kind::Earliest(_)) => TopicPositionKind::Earliest(true),
        Some(v1::place::Kind::Latest(_)) => TopicPositionKind::Latest(true),
        Some(v1::place::Kind::Sequence(sequence)) => TopicPositionKind::Sequence(sequence),
        Some(v1::place::Kind::TimeMs(time_ms)) => TopicPositionKind::Time(time_ms),
        Some(v1::place::Kind::Mark(name)) => TopicPositionKind::Mark(name),
        Some(v1::place::Kind::Backlog(_)) => {
            return Err(status::invalid(field, "only a subscription can take a backlog"));
        }
        None => {
            return Err(status::invalid(
                field,
                "must say where: earliest, latest, a sequence, a time or a mark",
            ));
        }
    };
    Ok(TopicPosition { kind: Some(kind) })
}

/// The name of a subscription or a binding among the queues: `topic/name`.
///
/// # Errors
/// `INVALID_ARGUMENT`, also when the two together are too long.
pub fn full_name(topic: &str, name: &str) -> Result<String, Status> {
    queue_name("name", name)?;
    if name.contains('/') {
        return Err(status::invalid("name", "of a subscription or a binding must not hold a slash"));
    }
    let full = format!("{topic}/{name}");
    if full.len() > super::NAME_BYTES_MAX {
        let text = format!(
            "topic and name have {} bytes together, at most {}",
            full.len() - 1,
            super::NAME_BYTES_MAX - 1
        );
        return Err(status::invalid("name", text));
    }
    Ok(full)
}

/// Converts a topic's catalog row to the API's type.
#[must_use]
pub fn topic_to_proto(entry: &QueueEntry) -> v1::Topic {
    v1::Topic {
        declaration: Some(super::declaration_to_proto(entry)),
        namespace: entry.namespace.clone(),
        name: entry.name.clone(),
        uid: entry.uid,
        shard: entry.group,
        version: entry.version,
        settings: Some(topic_settings_to_proto(&entry.settings)),
        created_ms: entry.created_ms,
        state: state_text(entry).to_owned(),
        annotations: annotations_to_proto(entry),
        updated_ms: updated_ms(entry),
        colocated_with: entry.colocated_with,
    }
}

/// Converts a topic's state to the API's type.
#[must_use]
pub fn topic_info_to_proto(
    entry: &QueueEntry,
    info: &QueueInfo,
    now_ms: u64,
    leader_node: u64,
) -> v1::TopicInfo {
    v1::TopicInfo {
        topic: Some(topic_to_proto(entry)),
        stored: info.ready_count,
        bytes: info.bytes,
        oldest_age_ms: info.oldest_enqueued_ms.map_or(0, |oldest| now_ms.saturating_sub(oldest)),
        subscriptions: info.subscription_count,
        next_sequence: info.next_sequence,
        producers: info.producer_count,
        published_total: info.sent_total,
        leader_node,
        first_sequence: info.kept_from,
        scheduled: info.delayed_count,
    }
}

/// Converts a subscription's catalog row to the API's type.
#[must_use]
pub fn subscription_to_proto(entry: &QueueEntry) -> v1::Subscription {
    // The catalog makes sure that a subscription's own name has no slash.
    let (topic, name) = entry.name.rsplit_once('/').unwrap_or_default();
    let source = entry.source.clone().unwrap_or_default();
    v1::Subscription {
        declaration: Some(super::declaration_to_proto(entry)),
        namespace: entry.namespace.clone(),
        topic: topic.to_owned(),
        name: name.to_owned(),
        queue: entry.name.clone(),
        source: entry
            .topic
            .as_ref()
            .map(|topic| v1::TopicName { namespace: topic.namespace.clone(), name: topic.name.clone() }),
        topic_uid: source.topic,
        uid: entry.uid,
        shard: entry.group,
        version: entry.version,
        settings: Some(subscription_settings_to_proto(&entry.settings)),
        pattern: source.pattern,
        filter: source.filter,
        created_ms: entry.created_ms,
        state: state_text(entry).to_owned(),
        annotations: annotations_to_proto(entry),
        updated_ms: updated_ms(entry),
    }
}

/// Converts a binding's catalog row to the API's type.
#[must_use]
pub fn binding_to_proto(entry: &QueueEntry) -> v1::Binding {
    let (topic, name) = entry.name.rsplit_once('/').unwrap_or_default();
    let source = entry.source.clone().unwrap_or_default();
    v1::Binding {
        namespace: entry.namespace.clone(),
        topic: topic.to_owned(),
        name: name.to_owned(),
        target: entry.target.clone(),
        uid: entry.uid,
        shard: entry.group,
        version: entry.version,
        pattern: source.pattern,
        filter: source.filter,
        created_ms: entry.created_ms,
        state: state_text(entry).to_owned(),
        annotations: annotations_to_proto(entry),
        updated_ms: updated_ms(entry),
    }
}

/// State of a binding whose target is gone.
pub const TARGET_DELETED: &str = "target-deleted";

/// Converts a binding's state to the API's type.
#[must_use]
pub fn binding_info_to_proto(binding: v1::Binding, info: &QueueInfo, now_ms: u64) -> v1::BindingInfo {
    v1::BindingInfo {
        target_gone: binding.state == TARGET_DELETED,
        binding: Some(binding),
        waiting: info.ready_count,
        waiting_bytes: info.bytes,
        oldest_age_ms: info.oldest_enqueued_ms.map_or(0, |oldest| now_ms.saturating_sub(oldest)),
        carried_total: info.acked_total,
        unseen: info.unseen_count,
    }
}
