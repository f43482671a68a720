//! The queue balancer. The catalog's leader measures the load of the shards, and moves queues away from
//! overloaded ones.

mod plan;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join, join_all};
use phalanx_levels::Feature;
use phalanx_proto::raft::v1::{LoadRequest, LoadResponse, ShardLoad};
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{BalanceAction, BalanceQueues, CommandKind, GroupRow};
use phalanx_state_machine::ids::{NodeId, RaftGroupId};

use crate::net::forward;
use crate::replica::CATALOG;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::{run_local, run_with_retry};
use crate::routing::router;
use plan::{Planner, ShardSite};

/// Added to the measurement interval for each queue in the cluster, so that measuring takes a bounded share
/// of the time.
const ROUND_PER_QUEUE: Duration = Duration::from_micros(100);
/// Timeout of a `Load` request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until the node stops. `round` is the time between two measurements.
pub async fn run(state: Arc<NodeState>, round: Duration) {
    let balancing = state.catalog().while_leading(|| run_as_leader(&state, round).boxed());
    state.stop.run_until_cancelled(join(balancing, keep_pinning(&state).boxed())).await;
}

/// Handles a `Load` request, for the shards that this node leads.
pub(crate) async fn answer(state: &NodeState, request: LoadRequest) -> LoadResponse {
    let mut shards = Vec::new();
    if request.measures {
        let mut led = state.replicas();
        led.retain(|replica| replica.id() != CATALOG && replica.is_leader());
        let led = led.iter().map(Arc::as_ref).collect();
        shards = state.balancer.meter.lock().await.measure(state.catalog(), led).await;
    }
    LoadResponse { shards, is_backup_running: state.balancer.is_backup_running() }
}

/// Whether any reachable node is making a backup.
pub(super) async fn is_backup_running(state: &NodeState) -> bool {
    ask_all(state, LoadRequest { measures: false }).await.iter().any(|answer| answer.is_backup_running)
}

async fn keep_pinning(state: &NodeState) {
    loop {
        let uid = state.balancer.next_to_pin().await;
        let pin = BalanceQueues { uid, ..BalanceAction::Pin.into() };
        // After a failure, the next transaction asks again.
        _ = run_with_retry(state, CATALOG, CommandKind::BalanceQueues(pin)).await;
    }
}

async fn run_as_leader(state: &NodeState, round: Duration) {
    let mut planner = Planner::default();
    loop {
        let queue_count = read_catalog(state, Catalog::queue_count);
        phalanx_raft::sleep_about(round + ROUND_PER_QUEUE * queue_count as u32).await;
        if !Feature::LiveMoves.is_in(read_catalog(state, Catalog::level)) {
            continue;
        }
        let answers = ask_all(state, LoadRequest { measures: true }).await;
        let may_move = !state.peers.is_any_disk_low() && answers.iter().all(|one| !one.is_backup_running);
        for command in read_catalog(state, |catalog| decide(state, &mut planner, catalog, answers, may_move))
        {
            if let Err(error) = run_local(state.catalog(), CommandKind::BalanceQueues(command).into()).await {
                tracing::debug!(message = error.message(), "the catalog rejected a step of the balancer");
            }
        }
    }
}

fn decide(
    state: &NodeState,
    planner: &mut Planner,
    catalog: &Catalog,
    answers: Vec<LoadResponse>,
    may_move: bool,
) -> Vec<BalanceQueues> {
    let mut by_shard: BTreeMap<_, _> =
        answers.into_iter().flat_map(|answer| answer.shards).map(|one| (one.shard, one)).collect();
    let shards: Option<Vec<ShardLoad>> = catalog.open_shards().iter().map(|id| by_shard.remove(id)).collect();
    // Skip the round: an unknown load must not count as 0, and a running move distorts the loads of two
    // shards.
    let Some(shards) = shards.filter(|_| catalog.migrating().next().is_none()) else {
        planner.skip_round();
        return Vec::new();
    };
    planner.observe(shards);
    let mut commands = Vec::new();
    if let Some(loads) = planner.loads_to_record(catalog.shard_loads()) {
        commands.push(BalanceQueues { loads, ..BalanceAction::RecordLoads.into() });
    }
    let avoided = |uid| catalog.queue(uid).map(|entry| catalog.sibling_shards(entry)).unwrap_or_default();
    if may_move
        && catalog.balances_queues()
        && catalog.groups().all(GroupRow::is_settled)
        && let Some((uid, shard)) = planner.next_move(&sites(state, catalog), &avoided)
    {
        let queue = catalog.queue(uid).map(|entry| entry.name.as_str());
        tracing::info!(queue, uid, to = shard, "the balancer moves a queue");
        commands.push(BalanceQueues { uid, shard, ..BalanceAction::Move.into() });
    }
    commands
}

fn sites(state: &NodeState, catalog: &Catalog) -> BTreeMap<RaftGroupId, ShardSite> {
    let site_of = |row: &GroupRow| {
        let mut nodes: Vec<NodeId> = row.replicas.iter().map(|replica| replica.node).collect();
        nodes.sort_unstable();
        let room_bytes = nodes.iter().filter_map(|node| state.health.room_bytes(*node)).min();
        (row.group, ShardSite { nodes, room_bytes })
    };
    catalog.groups().map(site_of).collect()
}

fn read_catalog<R: Default>(state: &NodeState, read: impl FnOnce(&Catalog) -> R) -> R {
    state.catalog().group.read(|machine| machine.catalog_state().map(read)).unwrap_or_default()
}

async fn ask_all(state: &NodeState, request: LoadRequest) -> Vec<LoadResponse> {
    let calls: Vec<_> = state.peers.nodes().into_iter().map(|node| ask(state, node, request)).collect();
    join_all(calls).await.into_iter().flatten().collect()
}

async fn ask(state: &NodeState, node: NodeId, request: LoadRequest) -> Option<LoadResponse> {
    if node == state.node() {
        return Some(answer(state, request).await);
    }
    state.peers.get(node).filter(|peer| peer.is_reachable())?;
    let remote = router::connect_to(state, node).ok()?;
    forward::node_call(&remote, REQUEST_TIMEOUT, remote.client().load(request)).await.ok()
}
