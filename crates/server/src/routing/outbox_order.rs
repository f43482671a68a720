//! Keeps the messages of a queue's transactions in order when their way to a target changes (ADR 0100).
//!
//! A transaction sends directly to a target on its shard, and otherwise through that shard's outbox. A move
//! of the target or of the transaction's queue changes the way. The next transaction then waits until the
//! earlier way is empty.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{try_join, try_join_all};
use parking_lot::Mutex;
use phalanx_proto::raft::v1::{AwaitOutboxRequest, OutboxRoute};
use phalanx_state_machine::catalog::{Catalog, QueueEntry};
use phalanx_state_machine::command::{MoveMessages, QueueKind, Transaction};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId, TimestampMs};
use phalanx_state_machine::limits::OUTBOX_PREFIX;
use phalanx_state_machine::machine::{Machine, TransferRoute};
use tonic::Status;

use super::node_state::NodeState;
use super::router::{self, Leader};
use super::{dependencies, target_room};
use crate::net::forward;
use crate::replica::Replica;
use crate::status::{self, Reason};

/// Timeout of the check of a target's room, and of the wait for an outbox, on a fast cluster. The client
/// retries after it.
const STEP_MAX: Duration = Duration::from_millis(400);
/// Timeout of both steps on another shard, on a fast cluster.
const REMOTE_MAX: Duration = Duration::from_secs(1);
/// Maximum number of entries in [`OutboxOrder`]. A forgotten one costs a call to each shard with an outbox.
const CLEARED_COUNT_MAX: usize = 65_536;

/// What this node has learned about moves. They run one at a time, so each entry covers the earlier ones.
#[derive(Default)]
pub(crate) struct OutboxOrder {
    /// For a shard and a target, the id of the newest move to that shard after which the outboxes of the
    /// other shards have delivered what they had for the target.
    cleared: Mutex<BTreeMap<(RaftGroupId, QueueUid), u64>>,
    /// For a shard, the id of the newest move about which it was asked, and its machine time at the first
    /// such question.
    asked: Mutex<BTreeMap<RaftGroupId, (u64, TimestampMs)>>,
}

/// The last messages that a wait on another shard includes. A retry must not wait for later ones, or it would
/// never end while other queues keep that outbox busy.
#[derive(Clone, Copy)]
pub(crate) enum Through {
    /// Those from before the move with this id.
    Move(u64),
    /// Those of this machine time of that shard.
    Time(TimestampMs),
}

/// The outboxes that may still have earlier messages for the targets of a transaction.
#[derive(Default)]
struct EarlierWays {
    local: Vec<TransferRoute>,
    remote: BTreeMap<RaftGroupId, Vec<TransferRoute>>,
    /// The newest move of the transaction's queues.
    migration_id: u64,
}

/// Waits until no message that an earlier transaction of `sources` has sent can arrive after one that takes
/// one of `ways` now. The source of a way is its outbox, or 0 if it is direct.
///
/// # Errors
/// `QUEUE_FULL` if the earlier messages wait for room, or a retryable error.
pub(crate) async fn wait_for_earlier(
    state: &NodeState,
    replica: &Replica,
    sources: &[QueueUid],
    ways: &[TransferRoute],
) -> Result<(), Status> {
    let shard = replica.id();
    let earlier = state
        .catalog()
        .group
        .read(|machine| state.outbox_order.earlier_ways(machine.catalog_state()?, shard, sources, ways));
    let Some(EarlierWays { local, remote, migration_id }) = earlier else { return Ok(()) };
    // A new leader may not have applied the last commits of its predecessor yet.
    if !local.is_empty() && replica.group.read(Machine::term) < replica.group.leadership().borrow().term {
        dependencies::read_index(replica).await?;
    }
    let elsewhere = remote
        .iter()
        .map(|(group, routes)| wait_on_shard(state, *group, routes, Through::Move(migration_id)));
    try_join(wait_until_delivered(state, replica, &local, TimestampMs::MAX), try_join_all(elsewhere)).await?;
    for route in remote.values().flatten() {
        state.outbox_order.note_cleared(shard, route.target, migration_id);
    }
    Ok(())
}

/// Waits until the earlier messages on `routes` have arrived. Their outboxes are on the shard `group`.
///
/// # Errors
/// The same as for [`wait_for_earlier`].
pub(crate) async fn wait_on_shard(
    state: &NodeState,
    group: RaftGroupId,
    routes: &[TransferRoute],
    through: Through,
) -> Result<(), Status> {
    let to_proto = |route: &TransferRoute| OutboxRoute { outbox: route.source, target: route.target };
    let (through_ms, migration_id) = match through {
        Through::Move(id) => (0, id),
        Through::Time(through_ms) => (through_ms, 0),
    };
    let request =
        AwaitOutboxRequest { group, routes: routes.iter().map(to_proto).collect(), through_ms, migration_id };
    let ask = async {
        match router::find_leader_for_node(state, group).await? {
            Leader::Local(replica) => serve(state, &replica, request).await,
            Leader::Remote(remote) => {
                // A leader of an earlier release cannot tell, and must not stop the transactions of other
                // shards.
                forward::node_call_if_known(&remote, REMOTE_MAX, remote.client().await_outbox(request))
                    .await
                    .map(drop)
            }
        }
    };
    match tokio::time::timeout(state.groups.pace().allow(REMOTE_MAX), ask).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) if status::has_reason(&error, Reason::QueueFull) => Err(error),
        // The client must not take the error for a leader hint about its own shard.
        _ => Err(status::unavailable(format!("the outbox of shard {group} may have earlier messages"))),
    }
}

/// Serves [`wait_on_shard`] for a shard that this node leads.
pub(crate) async fn serve(
    state: &NodeState,
    replica: &Replica,
    request: AwaitOutboxRequest,
) -> Result<(), Status> {
    dependencies::read_index(replica).await?;
    let from_proto = |route: &OutboxRoute| TransferRoute { source: route.outbox, target: route.target };
    let routes: Vec<TransferRoute> = request.routes.iter().map(from_proto).collect();
    let through_ms = match request {
        AwaitOutboxRequest { migration_id: 0, through_ms: 0, .. } => TimestampMs::MAX,
        AwaitOutboxRequest { migration_id: 0, through_ms, .. } => through_ms,
        AwaitOutboxRequest { migration_id, .. } => {
            state.outbox_order.first_asked_ms(replica.id(), migration_id, replica.group.read(Machine::now_ms))
        }
    };
    wait_until_delivered(state, replica, &routes, through_ms).await
}

/// The next message of a route, if it has entered the outbox no later than `through_ms`.
pub(crate) fn first_waiting(
    machine: &Machine,
    route: TransferRoute,
    through_ms: TimestampMs,
) -> Option<MoveMessages> {
    let first = machine.outbox_page(route, 1, 0)?.messages.pop()?;
    let waiting =
        || MoveMessages { uid: route.source, target: route.target, sequences: vec![first.sequence] };
    (first.transfer_info.as_ref()?.left_ms <= through_ms).then(waiting)
}

/// Waits for the messages that are on `routes` now, and have entered their outbox no later than `through_ms`.
async fn wait_until_delivered(
    state: &NodeState,
    replica: &Replica,
    routes: &[TransferRoute],
    through_ms: TimestampMs,
) -> Result<(), Status> {
    let (through_ms, wanted) = replica.group.read(|machine| {
        let staged = routes.iter().filter_map(|route| first_waiting(machine, *route, through_ms)).collect();
        (
            through_ms.min(machine.now_ms()),
            machine.wanted_room(&Transaction { staged, ..Transaction::default() }),
        )
    });
    if wanted.is_empty() {
        return Ok(());
    }
    let pace = state.groups.pace();
    // Callers go on with other work when a target is full, but would retry a timeout until their deadline.
    if let Err(error) = Box::pin(target_room::check(state, wanted, pace.allow_link(STEP_MAX))).await
        && status::has_reason(&error, Reason::QueueFull)
    {
        return Err(error);
    }
    let delivered = replica.wait_until(|machine| {
        routes.iter().all(|route| first_waiting(machine, *route, through_ms).is_none()).then_some(())
    });
    let delivered = tokio::time::timeout(pace.allow(STEP_MAX), delivered).await.ok().flatten();
    delivered
        .ok_or_else(|| status::unavailable("the messages of an earlier commit have not reached their target"))
}

impl OutboxOrder {
    /// `None` if there are none, which is so while the namespace has no outbox.
    fn earlier_ways(
        &self,
        catalog: &Catalog,
        shard: RaftGroupId,
        sources: &[QueueUid],
        ways: &[TransferRoute],
    ) -> Option<EarlierWays> {
        let home = catalog.root_of(*sources.first()?)?;
        let rows = sources.iter().filter_map(|uid| catalog.queue(*uid));
        let migration_id = rows.map(|row| row.last_migration_id).max().filter(|_| !ways.is_empty())?;
        // Colocated queues move together, so they have never needed an outbox.
        let may_be_elsewhere = |target| {
            catalog.root_of(target).is_none_or(|row| row.colocation_uid() != home.colocation_uid())
                && self.cleared.lock().get(&(shard, target)).copied().unwrap_or(0) < migration_id
        };
        let mut earlier = EarlierWays { migration_id, ..EarlierWays::default() };
        for outbox in outboxes(catalog, &home.namespace) {
            for way in ways.iter().filter(|way| way.source != outbox.uid) {
                let route = TransferRoute { source: outbox.uid, target: way.target };
                if outbox.group == shard {
                    earlier.local.push(route);
                } else if migration_id != 0 && may_be_elsewhere(way.target) {
                    earlier.remote.entry(outbox.group).or_default().push(route);
                }
            }
        }
        (!earlier.local.is_empty() || !earlier.remote.is_empty()).then_some(earlier)
    }

    /// A machine time of `shard` after the move. It is the same for each retry.
    fn first_asked_ms(&self, shard: RaftGroupId, migration_id: u64, now_ms: TimestampMs) -> TimestampMs {
        let mut asked = self.asked.lock();
        let newest = asked.entry(shard).or_default();
        if newest.0 < migration_id {
            *newest = (migration_id, now_ms);
        }
        newest.1
    }

    fn note_cleared(&self, shard: RaftGroupId, target: QueueUid, migration_id: u64) {
        let mut cleared = self.cleared.lock();
        if cleared.len() >= CLEARED_COUNT_MAX {
            cleared.clear();
        }
        let newest = cleared.entry((shard, target)).or_default();
        *newest = migration_id.max(*newest);
    }
}

fn outboxes<'a>(catalog: &'a Catalog, namespace: &'a str) -> impl Iterator<Item = &'a QueueEntry> {
    catalog
        .names_after(namespace, OUTBOX_PREFIX)
        .take_while(|name| name.starts_with(OUTBOX_PREFIX))
        .filter_map(move |name| catalog.lookup(namespace, name))
        .filter(|row| row.kind() == QueueKind::Queue)
}
