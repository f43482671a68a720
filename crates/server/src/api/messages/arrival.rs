//! Waits until the messages that a transaction sent through an outbox have arrived at their targets.
//!
//! A transaction commits on one shard. Its messages for other shards enter an outbox queue, and are
//! transferred afterwards. Without the wait (`await_arrival`), the caller's next send could go to the target
//! directly and overtake them. This file also has the checks before the commit that the targets would accept
//! the messages.

use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_proto::v1::{self, PendingArrival};
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{Command, CommandKind, NewMessage, Send, Tick, Transaction};
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::limits::{LARGE_TRANSACTION_QUEUES_MAX, OUTBOX_PREFIX};
use phalanx_state_machine::machine::{Machine, TransferRoute};
use prost::Message as _;
use tokio::time::Instant;
use tonic::Status;

use crate::api::retry::time_left;
use crate::replica::Replica;
use crate::routing::catalog_reader::has_feature;
use crate::routing::node_state::NodeState;
use crate::routing::outbox_order::Through;
use crate::routing::router::{self, LocalQueue};
use crate::routing::{dependencies, outbox_order, target_room};
use crate::{convert, status};

/// Timeout of the check before a commit, and also of the wait after it. Together they stay below the 3 s
/// after which clients would try another node.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// Minimum polling interval. The interval grows to a quarter of the time already waited.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
/// Pause between two questions to the shard that a transaction's queue has left.
const MOVED_PAUSE: Duration = Duration::from_millis(100);

/// The routes from the outbox to each target that the transaction reaches through it.
pub(super) fn routes_of(transaction: &Transaction) -> Vec<TransferRoute> {
    ways_of(transaction).filter(|way| way.source != 0).collect()
}

/// How the transaction reaches each target. The source is the outbox, or 0 for a direct send.
fn ways_of(transaction: &Transaction) -> impl Iterator<Item = TransferRoute> {
    let sent = transaction.sends.iter().map(|send| match send.outbox_target {
        0 => (0, send.uid),
        target => (send.uid, target),
    });
    let staged = transaction.staged.iter().map(|staged| (staged.uid, staged.target));
    sent.chain(staged).map(|(source, target)| TransferRoute { source, target })
}

/// Waits until the transaction cannot overtake the messages of earlier ones with the same queues.
pub(super) async fn wait_for_earlier(
    state: &NodeState,
    replica: &Replica,
    transaction: &Transaction,
) -> Result<(), Status> {
    let settled = transaction.settles.iter().map(|settle| settle.uid);
    let taken = transaction.takes.iter().map(|take| take.uid);
    let sources: Vec<QueueUid> = std::iter::once(transaction.uid).chain(settled).chain(taken).collect();
    let ways: Vec<TransferRoute> = ways_of(transaction).collect();
    outbox_order::wait_for_earlier(state, replica, &sources, &ways).await
}

/// Waits until a plain send to the targets of `sends` cannot overtake the messages of the transactions that
/// have begun with the queue `local`.
pub(super) async fn wait_before_send(
    state: &NodeState,
    local: &LocalQueue,
    namespace: &str,
    sends: &[v1::TransactSend],
) -> Result<(), Status> {
    let mut ways = Vec::new();
    for send in sends {
        let entry = router::find_queue(state, namespace, convert::queue_name("queue", &send.queue)?).await?;
        let targets = entry.parts().map(|(_, uid)| uid).chain([entry.uid]);
        ways.extend(targets.map(|target| TransferRoute { source: 0, target }));
    }
    outbox_order::wait_for_earlier(state, &local.replica, &[local.uid], &ways).await
}

/// Rejects a transaction if a target of its outbox messages is full, deleted or unreachable.
pub(super) async fn check_targets(
    state: &NodeState,
    replica: &Replica,
    transaction: &Transaction,
    deadline: Instant,
) -> Result<(), Status> {
    if !has_feature(state, Feature::LargeTransactions) {
        return Ok(());
    }
    let wanted = replica.group.read(|machine| machine.wanted_room(transaction));
    target_room::check(state, wanted, WAIT_MAX.min(time_left(deadline) / 2)).await
}

/// Rejects messages for an outbox if one of them is a duplicate that must roll back its transaction. The
/// check must precede the commit: once the message arrives, the target can only drop it.
pub(super) async fn check_duplicates(
    state: &NodeState,
    replica: &Replica,
    outbox: QueueUid,
    target: &QueueEntry,
    messages: &[NewMessage],
    deadline: Instant,
) -> Result<(), Status> {
    let messages: Vec<NewMessage> = messages.iter().filter_map(id_to_check).collect();
    if messages.is_empty() || !has_feature(state, Feature::DedupOptions) {
        return Ok(());
    }
    // An application may be retrying a commit whose outcome it did not learn, and whose ids are still on
    // their way to the log or to the target. The `Tick` flushes the log, and the wait flushes the outbox.
    replica.batcher.enqueue(Command::from(CommandKind::Tick(Tick {})), deadline)?.await?;
    let route = TransferRoute { source: outbox, target: target.uid };
    if wait(replica, &[route], deadline).await.is_some() {
        return Err(status::unavailable("the messages of an earlier commit have not reached their target"));
    }
    let send = Send { uid: target.uid, messages, ..Send::default() };
    target_room::check_unique(state, target.group, &send, WAIT_MAX.min(time_left(deadline) / 2)).await
}

/// Reduces a message to the fields that the duplicate check needs. Returns `None` unless the message asks for
/// a rollback if it is a duplicate.
fn id_to_check(message: &NewMessage) -> Option<NewMessage> {
    let id = message.dedup_hash?;
    let mut headers = v1::Message::decode(message.payload.clone()).ok()?.headers;
    if !headers.contains_key("phalanx-dedup-roll-back") {
        return None;
    }
    headers.retain(|name, _| name.starts_with("phalanx-dedup-"));
    let payload = v1::Message { headers, ..v1::Message::default() }.encode_to_vec().into();
    Some(NewMessage { payload, group: message.group.clone(), dedup_hash: Some(id), options: None })
}

/// Waits until the messages on `routes` have arrived. Call it right after the commit. Returns `None` if all
/// have arrived, and otherwise a `PendingArrival` with which the client can continue to wait.
pub(super) async fn wait(
    replica: &Replica,
    routes: &[TransferRoute],
    deadline: Instant,
) -> Option<PendingArrival> {
    let pending = PendingArrival {
        outbox_uid: routes.first()?.source,
        target_uids: routes.iter().map(|route| route.target).collect(),
        committed_ms: replica.group.read(Machine::now_ms),
    };
    poll(replica, pending, deadline).await
}

/// Continues the wait of an earlier call, which may have been served by another node.
pub(super) async fn wait_again(
    state: &NodeState,
    replica: &Replica,
    namespace: &str,
    pending: &PendingArrival,
    deadline: Instant,
) -> Result<Option<PendingArrival>, Status> {
    // `pending` comes from the client, so verify that it names an outbox of this namespace.
    let group = state.catalog().group.read(|machine| {
        let row = machine.catalog_state()?.queue(pending.outbox_uid)?;
        (row.namespace == namespace && row.name.starts_with(OUTBOX_PREFIX)).then_some(row.group)
    });
    let Some(group) = group.filter(|_| pending.target_uids.len() <= LARGE_TRANSACTION_QUEUES_MAX) else {
        return Err(status::invalid("arriving", "is not from a commit in this namespace"));
    };
    // The transaction's queue has moved since the commit, and has left the outbox behind.
    if group != replica.id() {
        let routes: Vec<TransferRoute> = pending_routes(pending).collect();
        let through = Through::Time(pending.committed_ms);
        if outbox_order::wait_on_shard(state, group, &routes, through).await.is_ok() {
            return Ok(None);
        }
        // The client asks again at once.
        tokio::time::sleep(MOVED_PAUSE.min(time_left(deadline) / 2)).await;
        return Ok(Some(pending.clone()));
    }
    // A new leader that has not applied the commit yet would find the outbox empty.
    dependencies::read_index(replica).await?;
    Ok(poll(replica, pending.clone(), deadline).await)
}

/// Polls until the messages have left the outbox, or returns `pending` at the timeout. It uses at most half
/// of the remaining time, so that the response arrives before the call's deadline.
async fn poll(replica: &Replica, pending: PendingArrival, deadline: Instant) -> Option<PendingArrival> {
    let began = Instant::now();
    let end = began + WAIT_MAX.min(time_left(deadline) / 2);
    while replica.group.read(|machine| is_waiting(machine, &pending)) {
        if Instant::now() >= end {
            return Some(pending);
        }
        tokio::time::sleep_until(end.min(Instant::now() + POLL_INTERVAL_MIN.max(began.elapsed() / 4))).await;
    }
    None
}

/// Whether the outbox still has a message for one of the targets. Messages that were sent after the commit do
/// not count.
fn is_waiting(machine: &Machine, pending: &PendingArrival) -> bool {
    pending_routes(pending)
        .any(|route| outbox_order::first_waiting(machine, route, pending.committed_ms).is_some())
}

fn pending_routes(pending: &PendingArrival) -> impl Iterator<Item = TransferRoute> {
    pending.target_uids.iter().map(|target| TransferRoute { source: pending.outbox_uid, target: *target })
}
