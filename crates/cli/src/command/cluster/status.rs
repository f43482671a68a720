//! `phalanx cluster status`: the cluster's health, and its nodes, placements and replicas as one node sees
//! them.

use phalanx_client::{
    Admin, ClusterStatus, ConditionKind, CriticalDomain, GroupStatus, NodeStatus, Placement,
};
use phalanx_operator::cluster::{ClusterTrouble, ClusterView};
use phalanx_proto::health::HEALTHY;
use serde::Serialize;

use super::resources::{self, ResourcesJson};
use super::verdict::{Verdict, one_line};
use super::{POLL_PAUSE, group_name, node_list, report_progress, standby};
use crate::args::CommonArgs;
use crate::terminal::messages::print::unix_ms;
use crate::terminal::output::{Failure, Outcome, show, table, thousands};

/// The cluster, as `--output json` shows it.
#[derive(Serialize)]
pub(super) struct StatusJson {
    /// Health of the whole cluster, as `phalanx check` reports it.
    health: Verdict,
    cluster_id: Option<String>,
    /// The node that responded. The other fields are the cluster from its point of view.
    node: u64,
    version: String,
    nodes: Vec<NodeJson>,
    groups: Vec<GroupJson>,
    placements: Vec<PlacementJson>,
    rebalancing: bool,
    queue_balance: Option<serde_json::Value>,
    feature_level: u32,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    standbys: Vec<serde_json::Value>,
    critical_domains: Vec<CriticalDomainJson>,
    sleeping_shards: Vec<u64>,
}

#[derive(Serialize)]
struct CriticalDomainJson {
    kind: String,
    name: String,
    groups: Vec<u64>,
}

#[derive(Serialize)]
struct NodeJson {
    node: u64,
    client_address: String,
    peer_address: String,
    zone: String,
    machine: String,
    reachable: bool,
    state: String,
    replicas: u32,
    disk: Option<String>,
    version: String,
    silent_since_ms: Option<u64>,
    repair_at_ms: Option<u64>,
    /// Resource usage, as that node reports it.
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

/// Prints the status, and then fails if a Raft group is unavailable. Container health checks rely on that.
pub(super) async fn run(admin: &Admin, wait: bool, common: &CommonArgs) -> Outcome {
    let mut cluster = ClusterView::take(admin).await?;
    let mut last_note = String::new();
    while let Some(why) = wait_reason(&cluster).filter(|_| wait) {
        report_progress(&mut last_note, why);
        tokio::time::sleep(POLL_PAUSE).await;
        cluster = ClusterView::take(admin).await?;
    }
    let standbys = match admin.standbys().await {
        Err(error) if error.is_unsupported() => phalanx_client::Standbys::default(),
        standbys => standbys?,
    };
    let all = StatusJson { standbys: standby::nodes_json(&standbys), ..json(&cluster) };
    show(common.output, &all, || text(&cluster) + &standby::nodes_text(&standbys))?;
    match cluster.troubles().iter().find(|trouble| matches!(trouble, ClusterTrouble::NotServed { .. })) {
        Some(trouble) => Err(Failure::new(format!("{trouble} (start the missing nodes again)"))),
        None => Ok(()),
    }
}

/// What `--wait` waits for; `None` when the next node may stop.
fn wait_reason(cluster: &ClusterView) -> Option<String> {
    let trouble = || cluster.troubles().iter().find(|trouble| trouble.delays_restart()).map(one_line);
    // The responding node may not have noticed yet that a voter is gone.
    let silent = || {
        let node = cluster.groups().into_iter().find_map(|group| group.silent.first().copied())?;
        Some(format!("node {node} does not answer"))
    };
    pending_change(&cluster.status).or_else(trouble).or_else(silent)
}

/// The status of the responding node, with only those leaders that a quorum confirms.
fn confirmed_status(cluster: &ClusterView) -> ClusterStatus {
    let mut status = cluster.status.clone();
    let groups = cluster.groups();
    let leader = |group: u64| groups.iter().find(|view| view.group == group)?.leader_node;
    for placement in &mut status.placements {
        placement.leader_node = leader(placement.group);
    }
    // A follower takes a moment to notice that its leader is gone, and one on an older node never does.
    for row in status.groups.iter_mut().filter(|row| row.leader_node.is_some() && leader(row.group).is_none())
    {
        row.leader_node = None;
        if row.state == HEALTHY {
            ConditionKind::NoLeader.text().clone_into(&mut row.state);
        }
    }
    status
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

fn text(cluster: &ClusterView) -> String {
    let status = &confirmed_status(cluster);
    let resources = &resources::collect(cluster);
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
            cluster.machine(node.node).to_owned(),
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
    let mut notes: String =
        cluster.critical_domains().iter().map(|domain| format!("note: {domain}\n")).collect();
    notes.extend(cluster.queue_balance().map(|balance| format!("balancing of queues: {balance}\n")));
    if let count @ 1.. = cluster.sleeping_shards().len() {
        notes += &format!("idle shards that sleep: {count}\n");
    }
    let id = status.cluster_id.map(|id| id.to_string()).unwrap_or_default();
    let rebalancing = if status.rebalancing { "; replicas and leaders are being spread evenly" } else { "" };
    format!(
        "cluster {id}, feature level {}, as node {} sees it{rebalancing}\n{}\n{notes}{}{}\n{}\n\
         its own replicas\n{}",
        status.feature_level,
        status.node,
        Verdict::of(cluster).line(),
        table(
            &[
                "node",
                "clients",
                "peers",
                "zone",
                "state",
                "reachable",
                "replicas",
                "leads",
                "version",
                "machine"
            ],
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

pub(super) fn json(cluster: &ClusterView) -> StatusJson {
    let status = confirmed_status(cluster);
    let resources = resources::collect(cluster);
    let node = |node: &NodeStatus| NodeJson {
        node: node.node,
        client_address: node.client_address.clone(),
        peer_address: node.peer_address.clone(),
        zone: node.zone.clone(),
        machine: cluster.machine(node.node).to_owned(),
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
    let domain = |domain: &CriticalDomain| CriticalDomainJson {
        kind: domain.kind.clone(),
        name: domain.name.clone(),
        groups: domain.groups.clone(),
    };
    StatusJson {
        health: Verdict::of(cluster),
        cluster_id: status.cluster_id.map(|id| id.to_string()),
        node: status.node,
        version: status.version.clone(),
        nodes: status.nodes.iter().map(node).collect(),
        groups: status.groups.iter().map(group).collect(),
        placements: status.placements.iter().map(placement).collect(),
        rebalancing: status.rebalancing,
        queue_balance: cluster.queue_balance().map(super::queue_balance::to_json),
        feature_level: status.feature_level,
        standbys: Vec::new(),
        critical_domains: cluster.critical_domains().iter().map(domain).collect(),
        sleeping_shards: cluster.sleeping_shards().into_iter().collect(),
    }
}
