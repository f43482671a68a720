//! The outbox of transactions: the internal queue through which a shard sends messages to other shards.
//!
//! A transaction stores such messages in the outbox in its own log entry, and `leader_tasks::outbox`
//! transfers them afterwards. Each namespace gets an outbox on a shard when it first needs one.

use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{
    Command, CommandKind, CreateQueue, DeliveryOptions, NewMessage, QueueKind, QueueSettings,
};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::limits::{BODY_BYTES_MAX, OUTBOX_PREFIX};
use phalanx_state_machine::reply::Rejection;
use tokio::time::Instant;
use tonic::Status;

use crate::api::retry::time_left;
use crate::replica::CATALOG;
use crate::routing::catalog_reader::check_supported;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_on_leader;
use crate::routing::router::{self, LocalQueue};
use crate::status::{self, Reason};

/// Delay before an outbox that is being created is looked up again.
const LOOKUP_RETRY_DELAY: Duration = Duration::from_millis(10);

/// The candidate name with this `number`, counted from 1, for the outbox of `shard`.
pub(super) fn outbox_name(shard: RaftGroupId, number: u32) -> String {
    if number == 1 { format!("{OUTBOX_PREFIX}{shard}") } else { format!("{OUTBOX_PREFIX}{shard}.{number}") }
}

/// Validates the messages of a send to another shard, and strips their delivery options except the priority.
/// Delay, expiry and deduplication must take effect in the target rather than in the outbox, so the transfer
/// reads them from the payload.
pub(super) fn prepare_for_outbox(
    state: &NodeState,
    send: &v1::TransactSend,
    to: &QueueEntry,
    messages: Vec<NewMessage>,
) -> Result<Vec<NewMessage>, Status> {
    let is_moved_back = send.moved && to.kind() == QueueKind::Subscription;
    if !is_moved_back && !matches!(to.kind(), QueueKind::Queue | QueueKind::Topic) {
        return Err(status::invalid("queue", "a subscription takes no messages: publish to its topic"));
    }
    if send.mandatory {
        return Err(status::invalid(
            "mandatory",
            "is not supported for a queue or topic on another shard than the deliveries",
        ));
    }
    let is_delayed = |options: &DeliveryOptions| {
        options.delay_ms.is_some_and(|delay_ms| delay_ms > 0) || options.deliver_at_ms > 0
    };
    let blocks_group = to.settings.strict && !to.settings.group_delay_skip;
    if blocks_group && messages.iter().filter_map(|message| message.options.as_deref()).any(is_delayed) {
        return Err(status::invalid("delay_ms", "a strict queue does not support per-message delays"));
    }
    if messages.iter().any(|message| message.dedup_hash.is_some()) {
        check_supported(state, Feature::TransactionTargets, "a deduplication_id for another shard")?;
    }
    let priority_only = |message: &NewMessage| {
        let priority = message.options.as_ref().map_or(0, |options| options.priority);
        (priority != 0).then(|| Box::new(DeliveryOptions { priority, ..DeliveryOptions::default() }))
    };
    Ok(messages
        .into_iter()
        .map(|message| NewMessage { options: priority_only(&message), dedup_hash: None, ..message })
        .collect())
}

/// Returns the uid of this shard's outbox in `namespace`. A missing outbox is created, colocated with
/// `home_queue`.
pub(super) async fn find_or_create_outbox(
    state: &NodeState,
    local: &LocalQueue,
    namespace: &str,
    home_queue: &str,
    deadline: Instant,
) -> Result<QueueUid, Status> {
    let id = local.replica.id();
    let mut number = 1;
    loop {
        let name = outbox_name(id, number);
        let mut error = match router::find_queue(state, namespace, &name).await {
            Ok(entry) if entry.group == id && entry.kind() == QueueKind::Queue => return Ok(entry.uid),
            // A restore, or a move of the home queue during the creation, has put it on another shard.
            Ok(_) => {
                number += 1;
                continue;
            }
            Err(error) => error,
        };
        if status::has_reason(&error, Reason::QueueNotFound) {
            match create_outbox(state, id, (namespace, name), home_queue, deadline).await {
                Ok(_) => continue,
                Err(why) => error = why,
            }
        }
        // Other calls may be creating it at the same time.
        let is_transient = [Reason::QueueNotReady, Reason::AlreadyExists]
            .into_iter()
            .any(|why| status::has_reason(&error, why));
        if !is_transient || time_left(deadline).is_zero() {
            return Err(error);
        }
        tokio::time::sleep(LOOKUP_RETRY_DELAY).await;
    }
}

async fn create_outbox(
    state: &NodeState,
    shard: RaftGroupId,
    (namespace, name): (&str, String),
    home_queue: &str,
    deadline: Instant,
) -> Result<u64, Status> {
    // The outbox goes where its home queue is now. Without this check, every name would land there.
    if router::find_queue_at_leader(state, namespace, home_queue).await?.group != shard {
        return Err(status::from_rejection(&Rejection::Moved));
    }
    let settings = QueueSettings { body_bytes_max: BODY_BYTES_MAX, ..QueueSettings::default() };
    let namespace = namespace.to_owned();
    let colocate_with = home_queue.to_owned();
    let create = CreateQueue { namespace, name, settings, colocate_with, ..CreateQueue::default() };
    run_on_leader(state, CATALOG, Command::from(CommandKind::CreateQueue(create)), time_left(deadline)).await
}
