//! Edited moves: transactions that replace one message by an edited copy in another queue.
//!
//! Such a transaction *takes* the original, which removes it by sequence without a delivery, and sends the
//! copy with `moved` set. The copy arrives as a moved message does: its target may be a single subscription,
//! and its delay, time to live and deduplication id have no effect. This file also prepares the takes of all
//! other transactions.

use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{DeleteMessages, DeliveryOptions, NewMessage, QueueKind};
use tokio::time::Instant;
use tonic::Status;

use super::{pull_waiting, queue_target};
use crate::auth::authorize;
use crate::auth::caller::Caller;
use crate::convert;
use crate::leader_tasks::dead_letter_headers;
use crate::routing::catalog_reader::check_supported;
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, LocalQueue};
use crate::status::{self, Reason};

/// The namespace and the name of a subscription's topic. The name is empty if the topic was deleted.
pub(in crate::api) fn topic_of(subscription: &QueueEntry) -> (&str, &str) {
    match &subscription.topic {
        Some(topic) => (topic.namespace.as_str(), topic.name.as_str()),
        None => (subscription.namespace.as_str(), subscription.name.rsplit_once('/').unwrap_or_default().0),
    }
}

/// Validates a request that has a moved send, and authorizes the send. The messages of a subscription are
/// stored in its topic, so for a subscription the caller needs the permission to publish to that topic.
pub(super) async fn admit(
    state: &NodeState,
    caller: &Caller,
    request: &v1::TransactRequest,
) -> Result<(), Status> {
    let send = match (&request.settles[..], &request.sends[..]) {
        ([take], [send]) if take.taken.len() == 1 && send.messages.len() == 1 => Some(send),
        _ => None,
    };
    let Some(send) = send.filter(|send| !send.mandatory && !request.stage && request.cancels.is_empty())
    else {
        return Err(status::invalid("sends.moved", "is for a transaction that only replaces one message"));
    };
    check_supported(state, Feature::EditedMoves, "sends.moved")?;
    let namespace = convert::namespace(&request.namespace)?;
    // Errors about the target come after this check, so that they reveal nothing to a caller without
    // permission.
    let admit_named = || state.admit(caller, &authorize::TRANSACT, &queue_target(namespace, &send.queue));
    let entry = match router::find_queue_at_leader(state, namespace, &send.queue).await {
        Ok(entry) if entry.kind() == QueueKind::Subscription => entry,
        Ok(entry) if entry.kind() == QueueKind::Binding => {
            admit_named()?;
            return Err(status::invalid("queue", "must be a queue, a topic or a subscription"));
        }
        Err(error) if !status::has_reason(&error, Reason::QueueNotFound) => return Err(error),
        _ => return admit_named(),
    };
    let (topic_namespace, topic) = topic_of(&entry);
    if topic.is_empty() {
        admit_named()?;
        return Err(status::invalid("queue", "is a subscription whose topic was deleted"));
    }
    state.admit(caller, &authorize::TRANSACT, &queue_target(topic_namespace, topic))?;
    if router::find_queue_at_leader(state, topic_namespace, topic).await?.settings.compact {
        return Err(status::invalid("queue", "is a subscription of a compacted topic"));
    }
    Ok(())
}

/// Marks a message as moved. Like a real move, it keeps the priority and drops the other delivery options.
pub(super) fn as_moved(message: NewMessage) -> NewMessage {
    let priority = message.options.as_ref().map_or(0, |options| options.priority);
    NewMessage {
        payload: dead_letter_headers::mark_moved(&message.payload),
        group: message.group,
        dedup_hash: None,
        options: (priority != 0)
            .then(|| Box::new(DeliveryOptions { priority, ..DeliveryOptions::default() })),
    }
}

/// Validates a take, and converts it to a command.
///
/// A take must have no consumer id. That makes a node which does not know takes reject the request, instead
/// of performing only its sends.
pub(super) async fn prepare_take(
    state: &NodeState,
    local: &LocalQueue,
    entry: &QueueEntry,
    take: &v1::TransactSettle,
    deadline: Instant,
) -> Result<DeleteMessages, Status> {
    if !(take.consumer_id.is_empty()
        && take.acked.is_empty()
        && take.rejected.is_empty()
        && take.kept.is_empty()
        && take.items.is_empty()
        && take.held_group_state.is_none())
    {
        return Err(status::invalid("settles.taken", "cannot be combined with a consumer or its deliveries"));
    }
    if take.uid != 0 && take.uid != entry.uid {
        return Err(status::queue_not_found(&entry.namespace, &entry.name));
    }
    // A subscription can remove only messages that it has pulled from its topic.
    if entry.kind() == QueueKind::Subscription && check_supported(state, Feature::EditedMoves, "").is_ok() {
        pull_waiting(&LocalQueue::of_entry(&local.replica, entry), deadline).await?;
    }
    Ok(DeleteMessages { uid: entry.uid, sequences: take.taken.clone(), end_reason: 0 })
}
