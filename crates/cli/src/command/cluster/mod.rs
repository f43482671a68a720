//! `phalanx cluster ...`: state of the cluster, and changes to its nodes, leaders and placement.

pub mod access;
mod access_check;
pub mod audit;
pub mod backup;
pub mod check;
mod check_queues;
mod resources;

use std::time::Duration;

use phalanx_client::{Admin, ClusterStatus, GroupStatus, NodeChange, NodeStatus, Placement, Upgrade};
use serde::Serialize;

use crate::args::{ClusterCommand, CommonArgs};
use crate::command::connect;
use crate::command::server::recover;
use crate::messages::print::unix_ms;
use crate::output::{Outcome, note, show, table, thousands};
use resources::{ResourcesByNode, ResourcesJson};

/// Pause between two status requests while the command waits.
const POLL_PAUSE: Duration = Duration::from_millis(500);

/// The cluster, as `--output json` shows it.
#[derive(Serialize)]
struct StatusJson {
    cluster_id: Option<String>,
    /// The node that answered. The rest is the cluster from its point of view.
    node: u64,
    version: String,
    nodes: Vec<NodeJson>,
    groups: Vec<GroupJson>,
    placements: Vec<PlacementJson>,
    rebalancing: bool,
    feature_level: u32,
}

#[derive(Serialize)]
struct NodeJson {
    node: u64,
    client_address: String,
    peer_address: String,
    zone: String,
    reachable: bool,
    state: String,
    replicas: u32,
    disk: Option<String>,
    version: String,
    silent_since_ms: Option<u64>,
    repair_at_ms: Option<u64>,
    /// As that node reports them.
    resources: Option<ResourcesJson>,
}

#[derive(Serialize)]
struct PlacementJson {
    group: u64,
    leader_node: Option<u64>,
    nodes: Vec<u64>,
    learner_nodes: Vec<u64>,
    leaving_nodes: Vec<u64>,
    missing: u32,
    doing: String,
}

/// Result of `cluster drain`, `resume`, `replace` and `remove`.
#[derive(Serialize)]
struct ChangedJson {
    node: u64,
    state: &'static str,
}

/// Result of `cluster transfer-leader`.
#[derive(Serialize)]
struct LeaderJson {
    group: u64,
    leader_node: u64,
}

#[derive(Serialize)]
struct GroupJson {
    group: u64,
    leader_node: Option<u64>,
    term: u64,
    voter_nodes: Vec<u64>,
    applied_index: u64,
    last_index: u64,
    digest: String,
    state: String,
}

/// Runs `phalanx cluster ...`.
pub async fn run(command: ClusterCommand, common: &CommonArgs) -> Outcome {
    if let ClusterCommand::Recover(args) = command {
        return recover::run(args, common).await;
    }
    let admin = connect(common).await?.admin();
    match command {
        ClusterCommand::Status { wait } => show_status(&admin, wait, common).await,
        ClusterCommand::Drain { node, no_wait } => {
            admin.change_node(node, NodeChange::Drain).await?;
            if no_wait {
                return changed(
                    common,
                    node,
                    "draining",
                    "drains: `phalanx cluster status` shows how far it is",
                );
            }
            wait_until_drained(&admin, node).await?;
            changed(common, node, "drained", "is drained: stop it, then run `phalanx cluster remove`")
        }
        ClusterCommand::Resume { node } => {
            admin.change_node(node, NodeChange::Resume).await?;
            changed(common, node, "up", "is back in service")
        }
        ClusterCommand::Replace { node } => {
            admin.change_node(node, NodeChange::Replace).await?;
            changed(common, node, "lost", "can be started with an empty data directory")
        }
        ClusterCommand::Remove { node } => {
            admin.change_node(node, NodeChange::Remove).await?;
            changed(common, node, "removed", "is removed from the cluster")
        }
        ClusterCommand::Rebalance => {
            admin.rebalance().await?;
            let status = admin.status().await?;
            show(common.output, &json(&status, &resources::collect(&admin, &status).await), || {
                "replicas and leaders are being spread evenly: `phalanx cluster status` shows how far it is"
                    .to_owned()
            })
        }
        ClusterCommand::TransferLeader { group, node } => {
            admin.transfer_leader(group, node).await?;
            let led = LeaderJson { group, leader_node: node };
            show(common.output, &led, || format!("node {node} leads group {group}"))
        }
        ClusterCommand::MoveQueue { name, shard } => {
            admin.move_queue(&name, shard).await?;
            let moved = serde_json::json!({ "moved": name, "shard": shard });
            show(common.output, &moved, || format!("{name} is on shard {shard}"))
        }
        ClusterCommand::Upgrade => upgrade(&admin, common).await,
        // Handled above, because it needs no cluster.
        ClusterCommand::Recover(_) => Ok(()),
    }
}

async fn show_status(admin: &Admin, wait: bool, common: &CommonArgs) -> Outcome {
    let mut status = admin.status().await?;
    let mut last_note = String::new();
    while let Some(why) = pending_change(&status).filter(|_| wait) {
        report_progress(&mut last_note, why);
        tokio::time::sleep(POLL_PAUSE).await;
        status = admin.status().await?;
    }
    let resources = resources::collect(admin, &status).await;
    show(common.output, &json(&status, &resources), || text(&status, &resources))
}

#[derive(Serialize)]
struct UpgradeJson {
    feature_level: u32,
    newest_level: u32,
    older_nodes: Vec<u64>,
}

async fn upgrade(admin: &Admin, common: &CommonArgs) -> Outcome {
    let Upgrade { feature_level, newest_level, older_nodes } = admin.upgrade().await?;
    let json = UpgradeJson { feature_level, newest_level, older_nodes };
    show(common.output, &json, || {
        if feature_level == newest_level {
            return format!(
                "the cluster is at feature level {feature_level}, the newest that its nodes know"
            );
        }
        format!(
            "the cluster is at feature level {feature_level}; for level {newest_level} these nodes need the newer version: {}",
            node_list(&json.older_nodes)
        )
    })
}

/// What is still being changed; `None` when the cluster has settled.
fn pending_change(status: &ClusterStatus) -> Option<String> {
    let moving = status.placements.iter().find(|placement| {
        placement.missing > 0 || !placement.doing.is_empty() || !placement.leaving_nodes.is_empty()
    });
    let node =
        status.nodes.iter().find(|node| ["joining", "draining", "lost"].contains(&node.state.as_str()));
    match (moving, node) {
        (Some(placement), _) if placement.doing.is_empty() => {
            Some(format!("group {} lacks {} replicas", group_name(placement.group), placement.missing))
        }
        (Some(placement), _) => Some(format!("group {}: {}", group_name(placement.group), placement.doing)),
        (None, Some(node)) => Some(format!("node {} is {}", node.node, node.state)),
        (None, None) => status.rebalancing.then(|| "replicas and leaders are being spread evenly".to_owned()),
    }
}

/// Reports on standard error what the command waits for, whenever that changes.
fn report_progress(last_note: &mut String, now: String) {
    if *last_note != now {
        note(&now);
        *last_note = now;
    }
}

fn changed(common: &CommonArgs, node: u64, state: &'static str, text: &str) -> Outcome {
    show(common.output, &ChangedJson { node, state }, || format!("node {node} {text}"))
}

/// Waits until a node has no replicas, and reports the progress on standard error.
async fn wait_until_drained(admin: &Admin, node: u64) -> Outcome {
    let mut last_note = String::new();
    loop {
        let status = admin.status().await?;
        let Some(row) = status.nodes.iter().find(|row| row.node == node) else { return Ok(()) };
        if row.state != "draining" {
            return Ok(());
        }
        let moving = status.placements.iter().find(|placement| !placement.doing.is_empty());
        let moving =
            moving.map_or(String::new(), |now| format!("; {}: {}", group_name(now.group), now.doing));
        report_progress(
            &mut last_note,
            format!("node {node} drains: {} replicas to go{moving}", row.replicas),
        );
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

fn group_name(group: u64) -> String {
    if group == 0 { "0 (catalog)".to_owned() } else { group.to_string() }
}

fn node_list(nodes: &[u64]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// The table of placements: where replicas belong, what is missing, and what is being done.
fn placements(status: &ClusterStatus) -> String {
    let row = |placement: &Placement| {
        let mut nodes = node_list(&placement.nodes);
        if !placement.learner_nodes.is_empty() {
            nodes.push_str(&format!(" (without a vote: {})", node_list(&placement.learner_nodes)));
        }
        if !placement.leaving_nodes.is_empty() {
            nodes.push_str(&format!(" (leaving: {})", node_list(&placement.leaving_nodes)));
        }
        let missing = if placement.missing == 0 { String::new() } else { placement.missing.to_string() };
        let leader = placement.leader_node.map_or("none".to_owned(), |leader| leader.to_string());
        vec![group_name(placement.group), leader, nodes, missing, placement.doing.clone()]
    };
    let head = ["group", "leader", "replicas on", "missing", "what is being done"];
    table(&head, status.placements.iter().map(row).collect())
}

fn text(status: &ClusterStatus, resources: &ResourcesByNode) -> String {
    let node = |node: &NodeStatus| {
        let leads = status.placements.iter().filter(|group| group.leader_node == Some(node.node)).count();
        vec![
            node.node.to_string(),
            node.client_address.clone(),
            node.peer_address.clone(),
            node.zone.clone(),
            node.state.clone(),
            if node.reachable { "yes" } else { "NO" }.to_owned(),
            node.replicas.to_string(),
            leads.to_string(),
            node.version.clone(),
        ]
    };
    let group = |group: &GroupStatus| {
        let voters: Vec<String> = group.voter_nodes.iter().map(ToString::to_string).collect();
        vec![
            group_name(group.group),
            group.leader_node.map_or("none".to_owned(), |leader| leader.to_string()),
            group.term.to_string(),
            voters.join(" "),
            format!("{} / {}", thousands(group.applied_index), thousands(group.last_index)),
            group.state.clone(),
        ]
    };
    let id = status.cluster_id.map(|id| id.to_string()).unwrap_or_default();
    let rebalancing = if status.rebalancing { "; replicas and leaders are being spread evenly" } else { "" };
    format!(
        "cluster {id}, feature level {}, as node {} sees it{rebalancing}\n{}{}\n{}\nits own replicas\n{}",
        status.feature_level,
        status.node,
        table(
            &["node", "clients", "peers", "zone", "state", "reachable", "replicas", "leads", "version"],
            status.nodes.iter().map(node).collect()
        ),
        resources::text(status, resources),
        placements(status),
        table(
            &["group", "leader", "term", "on nodes", "applied / last index", "state"],
            status.groups.iter().map(group).collect()
        ),
    )
}

fn json(status: &ClusterStatus, resources: &ResourcesByNode) -> StatusJson {
    let node = |node: &NodeStatus| NodeJson {
        node: node.node,
        client_address: node.client_address.clone(),
        peer_address: node.peer_address.clone(),
        zone: node.zone.clone(),
        reachable: node.reachable,
        state: node.state.clone(),
        replicas: node.replicas,
        disk: node.disk.map(|disk| disk.to_string()),
        version: node.version.clone(),
        silent_since_ms: node.silent_since.map(unix_ms),
        repair_at_ms: node.repair_at.map(unix_ms),
        resources: resources.get(&node.node).map(ResourcesJson::from),
    };
    let placement = |placement: &Placement| PlacementJson {
        group: placement.group,
        leader_node: placement.leader_node,
        nodes: placement.nodes.clone(),
        learner_nodes: placement.learner_nodes.clone(),
        leaving_nodes: placement.leaving_nodes.clone(),
        missing: placement.missing,
        doing: placement.doing.clone(),
    };
    let group = |group: &GroupStatus| GroupJson {
        group: group.group,
        leader_node: group.leader_node,
        term: group.term,
        voter_nodes: group.voter_nodes.clone(),
        applied_index: group.applied_index,
        last_index: group.last_index,
        // JSON numbers lose bits beyond 2^53.
        digest: format!("{:016x}", group.digest),
        state: group.state.clone(),
    };
    StatusJson {
        cluster_id: status.cluster_id.map(|id| id.to_string()),
        node: status.node,
        version: status.version.clone(),
        nodes: status.nodes.iter().map(node).collect(),
        groups: status.groups.iter().map(group).collect(),
        placements: status.placements.iter().map(placement).collect(),
        rebalancing: status.rebalancing,
        feature_level: status.feature_level,
    }
}
