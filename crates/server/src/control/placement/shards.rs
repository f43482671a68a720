//! Adds shards to a running cluster, and opens each for queues once it is fully replicated.
//!
//! The nodes that a new shard's row names initialize its Raft group on their own: see `catalog_watch`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_levels::Feature;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{
    AddShards, Command, CommandKind, NewShard, NodeState as Life, OpenShard,
};
use tonic::Status;

use super::reconcile::placement_input;
use crate::config::SHARDS_MAX;
use crate::replica::CATALOG;
use crate::routing::catalog_reader::check_supported;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_on_leader;
use crate::status;

/// Timeout for the catalog to record a change.
const RECORD_DEADLINE: Duration = Duration::from_secs(5);
/// Interval between checks of the catalog.
const CHECK_PAUSE: Duration = Duration::from_millis(500);
/// Maximum number of shards that are initialized at a time. Hundreds of concurrent elections would disturb
/// the shards that are serving.
const FOUNDING_MAX: usize = 16;

/// Runs while this node leads the catalog, until the node stops.
pub async fn run(state: Arc<NodeState>) {
    let work = state.catalog().while_leading(|| run_as_leader(&state));
    state.stop.run_until_cancelled(work).await;
}

/// Adds the next batch of shards towards `total`, and waits until this node's copy of the catalog has them.
///
/// # Errors
/// When `total` is out of range, too few nodes respond, or the feature level is too low. It is safe to retry.
pub async fn grow_to(state: &NodeState, total: u64) -> Result<(), Status> {
    if !(1..=SHARDS_MAX).contains(&total) {
        return Err(status::invalid("total", format!("is {total}, must be 1 to {SHARDS_MAX}")));
    }
    check_supported(state, Feature::AddedShards, "adding shards")?;
    let input = placement_input(state).ok_or_else(|| status::unavailable("the cluster is being founded"))?;
    let last = input.groups.keys().next_back().copied().unwrap_or(CATALOG);
    let founding = input.groups.values().filter(|row| !row.is_open()).count();
    let total = total.min(last + FOUNDING_MAX.saturating_sub(founding) as u64);
    if total <= last {
        return Ok(());
    }
    // If a shard has too few nodes, the catalog rejects it and says how many it needs.
    let mut placed = input.nodes_for_new_shards((total - last) as usize).into_iter();
    let shards = (last + 1..=total).map(|group| NewShard { group, nodes: placed.next().unwrap_or_default() });
    let command = Command::from(CommandKind::AddShards(AddShards { shards: shards.collect() }));
    run_on_leader(state, CATALOG, command, RECORD_DEADLINE).await?;
    tracing::info!(total, "shards were added");
    let known = state.catalog().wait_until(|machine| machine.catalog_state()?.group(total).map(drop));
    let known = tokio::time::timeout(state.groups.pace().allow(RECORD_DEADLINE), known).await.ok().flatten();
    known.ok_or_else(|| status::unavailable("the shards were added, but this node has not heard of them yet"))
}

async fn run_as_leader(state: &NodeState) {
    loop {
        phalanx_raft::sleep_about(CHECK_PAUSE).await;
        let work = state.catalog().group.read(|machine| {
            machine.catalog_state().map(|catalog| (wanted_total(catalog), founding_shards(catalog)))
        });
        let (wanted, founding) = work.unwrap_or_default();
        if let Some(total) = wanted.filter(|_| may_add_automatically(state))
            && let Err(error) = grow_to(state, total).await
        {
            tracing::debug!(total, message = error.message(), "no shards were added yet");
        }
        for shards in founding.chunks(FOUNDING_MAX) {
            join_all(shards.iter().map(|shard| open_if_replicated(state, *shard))).await;
        }
    }
}

/// Whether shards may be added automatically. They cannot be removed, so every node has a veto. The operator
/// might have set `cluster.shards` in the configuration of just one node.
fn may_add_automatically(state: &NodeState) -> bool {
    let is_member = |node| {
        let life = state.catalog().group.read(|machine| Some(machine.catalog_state()?.node(node)?.state()));
        matches!(life, Some(Life::Up | Life::Draining))
    };
    let mut others = state.peers.others().into_iter().filter(|(node, _)| is_member(*node));
    state.config.cluster.auto_shards
        && others.all(|(_, peer)| peer.capacity().allows_new_shards == Some(true))
}

/// The number of shards to grow to, which is one per node, or `None` if there are enough. The initial number
/// applies until a disk joins.
fn wanted_total(catalog: &Catalog) -> Option<u64> {
    let up = || catalog.nodes().filter(|row| row.state() == Life::Up);
    let has_joined = up().any(|row| row.slots_above > 0);
    Some(up().count() as u64).filter(|nodes| has_joined && *nodes > catalog.last_shard())
}

fn founding_shards(catalog: &Catalog) -> Vec<OpenShard> {
    let rows = catalog.groups().filter(|row| !row.is_open() && row.is_settled());
    rows.map(|row| OpenShard { group: row.group, epoch: row.epoch }).collect()
}

async fn open_if_replicated(state: &NodeState, shard: OpenShard) {
    let group_id = shard.group;
    let Some(leader) = state.peers.ask_leader(group_id).await else { return };
    if !state.peers.ask_leadership(leader, group_id).await.is_some_and(|answer| answer.is_replicated) {
        return;
    }
    match run_on_leader(state, CATALOG, Command::from(CommandKind::OpenShard(shard)), RECORD_DEADLINE).await {
        Ok(_) => tracing::info!(group_id, "a new shard is open for queues"),
        Err(error) => tracing::debug!(group_id, message = error.message(), "a new shard is not open yet"),
    }
}
