//! The nodes of a cluster and the placement of replicas: their status, and changes that operators ask for.

use std::time::Duration;

use futures::future::join_all;
use phalanx_levels::LEVEL;
use phalanx_proto::health::NodeCondition;
use phalanx_proto::v1::{self, NodeChange};
use phalanx_raft::RaftOptions;
use phalanx_state_machine::catalog::{Catalog, QueueState};
use phalanx_state_machine::command::{
    Balance, Command, CommandKind, GroupRow, MoveQueue, NodeRow, NodeState as Life, RaiseLevel, ReplicaRow,
    SetNode,
};
use phalanx_state_machine::ids::{NodeId, RaftGroupId};
use tonic::Status;

use crate::control::placement::domains::DomainKind;
use crate::control::placement::{arrange, catalog_watch, reconcile, shards};
use crate::convert::{self, id_bytes};
use crate::health;
use crate::identity::read_id;
use crate::replica::CATALOG;
use crate::routing::catalog_reader;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_on_leader;
use crate::status::{self, Reason};

/// Timeout for the catalog's leader to apply a change.
const DECIDE_DEADLINE: Duration = Duration::from_secs(10);

fn read_catalog<R>(state: &NodeState, read: impl FnOnce(&Catalog) -> R) -> Option<R> {
    state.catalog().group.read(|machine| machine.catalog_state().map(read))
}

/// All nodes but those that were removed.
pub(in crate::api) fn nodes(state: &NodeState) -> Vec<v1::NodeStatus> {
    let member_states = read_catalog(state, |catalog| {
        let members = catalog.nodes().filter(|row| row.state() != Life::Removed);
        members
            .map(|row| (row.node, member_state(catalog, row)))
            .collect::<std::collections::BTreeMap<_, _>>()
    });
    let member_states = member_states.unwrap_or_default();
    let nodes = state.peers.all().into_iter().map(|(node, peer)| {
        let (member_state, replicas) = member_states.get(&node).copied().unwrap_or(("up", 0));
        let silent_since_ms = (!peer.is_reachable())
            .then(|| state.clock.wall_ms().saturating_sub(peer.silent_for().as_millis() as u64));
        let place = read_catalog(state, |catalog| {
            catalog.node(node).map(|row| (row.zone.clone(), row.machine.clone()))
        });
        let (zone, machine) = place.flatten().unwrap_or_default();
        v1::NodeStatus {
            node,
            client_address: peer.client_address.clone(),
            peer_address: peer.peer_address.clone(),
            zone,
            machine,
            reachable: peer.is_reachable(),
            state: member_state.to_owned(),
            replicas,
            disk: id_bytes(peer.store),
            version: if node == state.node() { state.config.host.version.clone() } else { peer.version() },
            silent_since_ms: silent_since_ms.unwrap_or(0),
            repair_at_ms: silent_since_ms
                .and_then(|since_ms| repair_at_ms(state, node, since_ms))
                .unwrap_or(0),
        }
    });
    nodes.collect()
}

/// The time at which the replicas of a silent node will be recreated on other nodes. That needs a shard that
/// still has a majority, and a spare node for it. The catalog's leader decides by its own probes, so the time
/// may be off by seconds.
fn repair_at_ms(state: &NodeState, node: NodeId, silent_since_ms: u64) -> Option<u64> {
    let repair_after_ms = state.config.cluster.repair_after_seconds.saturating_mul(1000);
    let is_reachable = |node| state.peers.get(node).is_some_and(|peer| peer.is_reachable());
    let has_majority = |row: &GroupRow| {
        let voters = || row.replicas.iter().filter(|replica| !replica.learner);
        voters().filter(|voter| is_reachable(voter.node)).count() * 2 > voters().count()
    };
    let can_repair = read_catalog(state, |catalog| {
        let can_move = |row: &GroupRow| {
            let is_on = |node| row.replicas.iter().chain(&row.leaving).any(|replica| replica.node == node);
            let is_spare =
                |one: &NodeRow| one.state() == Life::Up && is_reachable(one.node) && !is_on(one.node);
            row.group != CATALOG && is_on(node) && has_majority(row) && catalog.nodes().any(is_spare)
        };
        catalog.group(CATALOG).is_some_and(has_majority) && catalog.groups().any(can_move)
    })?;
    (can_repair && repair_after_ms > 0).then(|| silent_since_ms.saturating_add(repair_after_ms))
}

/// State of a node, in a word, and the number of shard replicas on it.
fn member_state(catalog: &Catalog, row: &NodeRow) -> (&'static str, u32) {
    let is_here = |replica: &&ReplicaRow| replica.node == row.node && catalog.is_on_current_disk(replica);
    let replica_count =
        |group: &GroupRow| group.replicas.iter().chain(&group.leaving).filter(is_here).count();
    let replicas =
        catalog.groups().filter(|group| group.group != CATALOG).map(replica_count).sum::<usize>() as u32;
    let votes = catalog.group(CATALOG).is_some_and(|group| {
        !group.is_settled()
            || group.replicas.iter().any(|replica| replica.node == row.node && !replica.learner)
    });
    let state_name = match row.state() {
        Life::Up => "up",
        Life::Joining => "joining",
        Life::Draining if replicas == 0 && !votes => "drained",
        Life::Draining => "draining",
        Life::Lost => "lost",
        Life::Removed => "removed",
    };
    (state_name, replicas)
}

/// The replicas of every group, and what its leader does about them.
pub(in crate::api) async fn placements(state: &NodeState) -> Vec<v1::Placement> {
    let rows = read_catalog(state, |catalog| {
        let copies =
            catalog.replicas_per_shard().min(catalog.nodes().filter(|row| row.state() == Life::Up).count());
        catalog
            .groups()
            .map(|row| (row.clone(), if row.group == CATALOG { 0 } else { copies }))
            .collect::<Vec<_>>()
    });
    let conditions = state.conditions();
    join_all(rows.iter().flatten().map(|(row, copies)| placement(state, row, *copies, &conditions))).await
}

async fn placement(
    state: &NodeState,
    row: &GroupRow,
    copies: usize,
    conditions: &[NodeCondition],
) -> v1::Placement {
    let group = row.group;
    let known_leader = state.replica(group).and_then(|shard| shard.group.leadership().borrow().leader);
    let leader = match known_leader {
        Some((_, node)) => health::has_leader(conditions, group).then_some(node),
        // Followers go on naming a dead leader until there is another one.
        None => {
            let answers = |node: &NodeId| state.peers.get(*node).is_some_and(|peer| peer.contact().answers());
            state.peers.ask_leader(group).await.filter(answers)
        }
    };
    let nodes = |learner: bool| -> Vec<NodeId> {
        row.replicas.iter().filter(|replica| replica.learner == learner).map(|replica| replica.node).collect()
    };
    let votes = nodes(false);
    let unreachable =
        votes.iter().filter(|node| !state.peers.get(**node).is_some_and(|peer| peer.is_reachable()));
    // With an even number of copies, the last one would not help to tolerate more failures: it is not
    // missing.
    let missing_votes = if copies % 2 == 1 { copies.saturating_sub(votes.len()) } else { 0 };
    v1::Placement {
        group,
        missing: (unreachable.count() + missing_votes) as u32,
        learner_nodes: nodes(true),
        leaving_nodes: row.leaving.iter().map(|replica| replica.node).collect(),
        leader_node: leader.unwrap_or(0),
        doing: match (row.is_settled(), row.is_open()) {
            (true, true) => String::new(),
            (true, false) => "is new, and takes no queues yet".to_owned(),
            (false, _) => membership_step(state, group, leader).await,
        },
        nodes: votes,
    }
}

/// What a group's leader does about its members, as it reports it.
async fn membership_step(state: &NodeState, group: RaftGroupId, leader: Option<NodeId>) -> String {
    let step = match leader {
        Some(node) if node == state.node() => state.membership_steps.lock().get(&group).cloned(),
        Some(node) => state.peers.ask_leadership(node, group).await.map(|word| word.doing),
        None => None,
    };
    step.filter(|word| !word.is_empty()).unwrap_or_else(|| "waits for its turn".to_owned())
}

pub(in crate::api) fn feature_level(state: &NodeState) -> u32 {
    read_catalog(state, Catalog::level).unwrap_or(1)
}

/// Raises the feature level to the highest one that all nodes support.
pub(in crate::api) async fn upgrade(state: &NodeState) -> Result<v1::UpgradeResponse, Status> {
    let asked = state.peers.nodes().into_iter().map(|node| async move {
        if node == state.node() {
            return (node, Some(LEVEL));
        }
        let answer = state.peers.hello(node, catalog_watch::hello_request(state)).await;
        (node, answer.map(|answer| answer.level.max(1)))
    });
    let mut levels = Vec::new();
    for (node, level) in join_all(asked).await {
        levels.push((node, level.ok_or_else(|| {
            status::new(
                Reason::PeerUnreachable,
                format!("node {node} does not answer: the cluster is upgraded when all nodes run the new version"),
            )
        })?));
    }
    let newest = levels.iter().map(|(_, level)| *level).max().unwrap_or(LEVEL).max(LEVEL);
    let level = levels.iter().map(|(_, level)| *level).min().unwrap_or(1).min(LEVEL);
    let older_nodes = levels.iter().filter(|(_, level)| *level < newest).map(|(node, _)| *node).collect();
    if level > crate::api::cluster::members::feature_level(state) {
        // The leader may be an older node, which does not check this.
        let checked = read_catalog(state, |catalog| catalog.check_upgrade(level));
        checked.transpose().map_err(|rejection| status::from_rejection(&rejection))?;
        let command = Command::from(CommandKind::RaiseLevel(RaiseLevel { level }));
        run_on_leader(state, CATALOG, command, DECIDE_DEADLINE).await?;
        // The other nodes learn the level from the next heartbeat, and the caller may go to any of them.
        tokio::time::sleep(state.groups.pace().allow_link(2 * RaftOptions::default().heartbeat)).await;
        tracing::warn!(level, "the feature level was raised: no node can go back to an older version");
    }
    Ok(v1::UpgradeResponse {
        feature_level: level.max(crate::api::cluster::members::feature_level(state)),
        newest_level: newest,
        older_nodes,
    })
}

/// Moves a queue to another shard if the request names one, and returns the shard on which it is.
pub(in crate::api) async fn move_queue(
    state: &NodeState,
    request: v1::MoveQueueRequest,
) -> Result<v1::MoveQueueResponse, Status> {
    let namespace = convert::namespace(&request.namespace)?.to_owned();
    let name = convert::queue_name("name", &request.name)?.to_owned();
    if request.shard > 0 {
        if let Err(lag) = crate::routing::standbys::check_lag_ms(state) {
            // Naming the present shard cancels a move, which needs no standby.
            let entry = catalog_reader::find_entry(state, &namespace, &name, DECIDE_DEADLINE).await?;
            if entry.is_some_and(|entry| entry.group != request.shard) {
                return Err(lag);
            }
        }
        let namespace = namespace.clone();
        let name = name.clone();
        let command = CommandKind::MoveQueue(MoveQueue { namespace, name, shard: request.shard });
        run_on_leader(state, CATALOG, Command::from(command), DECIDE_DEADLINE).await?;
    }
    let entry = catalog_reader::find_entry(state, &namespace, &name, DECIDE_DEADLINE).await?;
    let entry = entry.ok_or_else(|| status::queue_not_found(&namespace, &name))?;
    Ok(v1::MoveQueueResponse {
        shard: entry.group,
        moving: entry.migration.is_some()
            || entry.previous_shard.is_some()
            || entry.state() == QueueState::Creating,
        failure: entry.move_failure,
    })
}

/// The zones and machines whose loss would stop groups.
pub(in crate::api) fn critical_domains(state: &NodeState) -> Vec<v1::CriticalDomain> {
    let input = reconcile::placement_input(state).unwrap_or_default();
    let domains = input.critical_domains().into_iter().map(|((kind, name), groups)| {
        let kind = match kind {
            DomainKind::Machine => "machine",
            DomainKind::Zone => "zone",
        };
        v1::CriticalDomain { kind: kind.to_owned(), name: name.to_owned(), groups }
    });
    domains.collect()
}

/// Drains, resumes, removes or replaces a node. The catalog decides whether that is possible.
pub(in crate::api) async fn change_node(
    state: &NodeState,
    request: &v1::ChangeNodeRequest,
) -> Result<(), Status> {
    let node = request.node;
    let change = request.change();
    let store = match read_id(&request.disk) {
        None if !request.disk.is_empty() => return Err(status::invalid("disk", "is malformed")),
        store => store,
    };
    let is_reachable =
        node == state.node() || state.peers.hello(node, catalog_watch::hello_request(state)).await.is_some();
    let new_state = match change {
        NodeChange::Unspecified => return Err(status::invalid("change", "is missing")),
        NodeChange::Drain => Life::Draining,
        NodeChange::Resume => Life::Up,
        NodeChange::Remove => Life::Removed,
        NodeChange::Replace if is_reachable => {
            return Err(status::new(
                Reason::Invalid,
                format!("node {node} answers, and has its disk: stop it first, or drain it"),
            ));
        }
        NodeChange::Replace => Life::Lost,
    };
    let command = SetNode { node, state: new_state.into(), is_dead: !is_reachable, disk_id: store };
    run_on_leader(state, CATALOG, Command::from(CommandKind::SetNode(command)), DECIDE_DEADLINE).await?;
    tracing::warn!(node, change = change.as_str_name(), "the state of a node was changed");
    Ok(())
}

/// Transfers the leadership of a group to a node.
pub(in crate::api) async fn transfer_leader(
    state: &NodeState,
    group: RaftGroupId,
    node: NodeId,
) -> Result<(), Status> {
    if read_catalog(state, |catalog| catalog.group(group).is_none()).unwrap_or(false) {
        return Err(status::invalid("group", format!("there is no shard {group}")));
    }
    arrange::transfer_leadership(state, group, node).await?;
    state.peers.own_presence().hold_leaders();
    Ok(())
}

/// Takes a step toward `total` shards.
pub(in crate::api) async fn add_shards(
    state: &NodeState,
    total: u64,
) -> Result<v1::AddShardsResponse, Status> {
    shards::grow_to(state, total).await?;
    let response = read_catalog(state, |catalog| v1::AddShardsResponse {
        total: catalog.last_shard(),
        founding: catalog.groups().filter(|row| !row.is_open()).map(|row| row.group).collect(),
    });
    response.ok_or_else(|| status::unavailable("this node does not know the catalog yet"))
}

/// Asks for an even distribution of replicas and leaders.
pub(in crate::api) async fn rebalance(state: &NodeState) -> Result<(), Status> {
    let command = Command::from(CommandKind::Balance(Balance { begin: true }));
    run_on_leader(state, CATALOG, command, DECIDE_DEADLINE).await.map(drop)
}
