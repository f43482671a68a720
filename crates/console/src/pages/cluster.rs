//! The cluster: nodes with their disks, and a map of where the replicas of each shard are.

use std::time::Duration;

use maud::{Html, html};
use phalanx_client::{AccessAction, NodeResources, NodeStatus, Placement};
use phalanx_operator::cluster::{ClusterView, GroupView};

use super::diagnosis;
use crate::html::text::{NO_VALUE, Visible, counted, percent, size, span_or_none, thousands};
use crate::html::widgets::{Tone, banner, button, card, columns, state, table};
use crate::web::error::PageResult;
use crate::web::permissions::{MissingRight, Permissions};
use crate::web::reply::Page;
use crate::web::request::PageRequest;

const FINDINGS_SHOWN: usize = 6;
/// The page does not wait longer for the standbys.
const STANDBYS_DEADLINE: Duration = Duration::from_secs(2);
/// A longer lag of a standby is a warning, as in the alert.
const STANDBY_LAG_MAX: Duration = Duration::from_secs(60);

pub async fn show(request: &PageRequest) -> PageResult {
    let (cluster, permissions, standbys) =
        tokio::join!(request.viewer.cluster(), Permissions::read(request, ""), standbys(request));
    let cluster = cluster?;
    let missing = permissions.lacks(AccessAction::Cluster);
    let status = &cluster.status;
    let findings = diagnosis::of_cluster(request, &cluster);
    let content = html! {
        div.head {
            div {
                h1 { "Cluster" }
                p.quiet { "Version " (Visible(&status.version)) ", feature level " (status.feature_level) }
            }
            (button("Spread leaders and replicas evenly", &request.link("rebalance"), "", missing))
        }
        div #findings data-live {
            @for (index, finding) in findings.iter().take(FINDINGS_SHOWN).enumerate() {
                (finding.banner(index == 0))
            }
            @if findings.is_empty() {
                @let text = html! {
                    "All nodes answer, and all shards are served."
                    @if status.rebalancing { " Replicas are being spread." }
                };
                (banner(Tone::Well, text, html! {}))
            }
            @if let Some(balance) = cluster.queue_balance() {
                p.quiet {
                    "Balancing of queues: " (Visible(&balance.to_string())) ". "
                    "Idle shards that sleep: " (cluster.sleeping_shards().len()) "."
                }
            }
            @for domain in cluster.critical_domains() {
                p.quiet { "Note: " (Visible(&domain.to_string())) "." }
            }
        }
        div #nodes data-live { (card("Nodes", html! {}, nodes(request, &cluster, missing))) }
        div #standbys data-live { (standbys) }
        div #map data-live { (shard_map(request, &cluster, missing)) }
    };
    Ok(Page::new("cluster", "Cluster", content).live().into())
}

async fn standbys(request: &PageRequest) -> Html {
    let nodes = match tokio::time::timeout(STANDBYS_DEADLINE, request.admin.standbys()).await {
        Ok(Ok(standbys)) => standbys.nodes,
        Ok(Err(error)) if error.is_unsupported() => Vec::new(),
        _ => return html! { p.quiet { "Whether standby nodes follow this cluster is not known now." } },
    };
    let lag = |lag: Option<Duration>| match lag {
        Some(lag) => {
            let tone = if lag > STANDBY_LAG_MAX { Tone::Warning } else { Tone::Well };
            state(tone, &format!("{:.1} s", lag.as_secs_f64()))
        }
        None => state(Tone::Warning, "unknown"),
    };
    let rows = html! {
        @for node in &nodes {
            tr { td { (node.node) } td { (Visible(&node.peer_address)) } td { (lag(node.lag)) } }
        }
    };
    let list = table("Standby nodes", "", columns(&["Node", "Address", "Lag"]), rows);
    html! { @if !nodes.is_empty() { (card("Standby region", html! {}, list)) } }
}

pub fn node_state(cluster: &ClusterView, node: &NodeStatus) -> Html {
    let report = cluster.reports.get(&node.node);
    let is_ready = !report.iter().flat_map(|report| &report.conditions).any(|one| one.kind.ends_readiness());
    match &*node.state {
        _ if cluster.lost_nodes().contains(&node.node) => state(Tone::Bad, "no answer"),
        "up" if !cluster.reports.contains_key(&node.node) => state(Tone::Warning, "no status"),
        "up" if !is_ready => state(Tone::Warning, "not ready"),
        "up" => state(Tone::Well, "up"),
        other => state(Tone::Warning, other),
    }
}

pub fn resources(cluster: &ClusterView, node: u64) -> Option<&NodeResources> {
    cluster.reports.get(&node)?.status.resources.as_ref()
}

pub fn log_share(resources: &NodeResources) -> String {
    percent(resources.log_bytes as f64 / resources.log_bytes_max.max(1) as f64)
}

/// What can be done with a node in its state.
pub fn node_buttons(
    request: &PageRequest,
    cluster: &ClusterView,
    node: &NodeStatus,
    missing: MissingRight,
) -> Html {
    let changes: &[(&str, &str, &str)] = match &*node.state {
        _ if cluster.lost_nodes().contains(&node.node) => {
            &[("replace", "Its disk is lost …", "danger"), ("remove", "Remove …", "danger")]
        }
        "draining" => &[("resume", "Resume …", "")],
        "drained" => &[("resume", "Resume …", ""), ("remove", "Remove …", "danger")],
        _ => &[("drain", "Drain …", "")],
    };
    let link = |word: &str| request.link("change-node").with("node", node.node).with("do", word);
    html! { @for (word, label, style) in changes { (button(label, &link(word), style, missing)) " " } }
}

fn nodes(request: &PageRequest, cluster: &ClusterView, missing: MissingRight) -> Html {
    let groups = cluster.groups();
    let rows = html! {
        @for node in &cluster.status.nodes {
            @let resources = resources(cluster, node.node);
            @let numbers = [
                resources.map(log_share),
                resources.and_then(|resources| resources.disk_free_bytes).map(size),
                resources.map(|resources| span_or_none(resources.fsync_p99)),
                resources.map(|resources| span_or_none(resources.commit_p99)),
            ];
            tr {
                td { a href=(request.link("node").with("node", node.node)) { "Node\u{a0}" (node.node) } }
                td { @if node.zone.is_empty() { (NO_VALUE) } @else { (Visible(&node.zone)) } }
                td { (node_state(cluster, node)) }
                td { (groups.iter().filter(|group| group.leader_node == Some(node.node)).count()) }
                @for number in numbers { td { (number.as_deref().unwrap_or(NO_VALUE)) } }
                td { (node_buttons(request, cluster, node, missing)) }
            }
        }
    };
    let head = html! {
        (columns(&["Node", "Zone", "State", "Leads", "Log", "Disk free", "fsync p99", "Commit p99"])) th {
            span.unseen { "Actions" }
        }
    };
    table("Nodes", "n4", head, rows)
}

fn shard_map(request: &PageRequest, cluster: &ClusterView, missing: MissingRight) -> Html {
    let groups = cluster.groups();
    let lost = cluster.lost_nodes();
    let head = html! {
        th { "Shard" }
        @for node in &cluster.status.nodes { th { "Node " (node.node) } }
        th { "Behind" }
        th { span.unseen { "Action" } }
    };
    let rows = html! {
        @for placement in &cluster.status.placements {
            @let view = groups.iter().find(|view| view.group == placement.group);
            tr {
                td {
                    @if placement.group == 0 { "catalog" } @else { (placement.group) }
                    " " small { (Visible(&placement.doing)) }
                }
                @for node in &cluster.status.nodes {
                    td { (role(placement, view, node.node, lost.contains(&node.node))) }
                }
                td { (view.map_or_else(|| NO_VALUE.to_owned(), |view| thousands(view.lag))) }
                td.end {
                    (button(
                        "Hand over …",
                        &request.link("hand-over").with("group", placement.group),
                        "",
                        missing,
                    ))
                }
            }
        }
    };
    let shards = counted(cluster.status.placements.len().saturating_sub(1) as u64, "shard");
    card(
        "Replicas",
        html! { span.quiet { (shards) "; behind: log entries that the slowest replica lacks" } },
        table("Replicas of each shard", "map", head, rows),
    )
}

fn role(placement: &Placement, view: Option<&GroupView>, node: u64, is_lost: bool) -> Html {
    let has_replica = [&placement.nodes, &placement.learner_nodes, &placement.leaving_nodes]
        .iter()
        .any(|nodes| nodes.contains(&node));
    let problem = view.and_then(|view| view.unhealthy.iter().find(|(unhealthy, _)| *unhealthy == node));
    html! {
        @if !has_replica {} @else if is_lost { (state(Tone::Bad, "no answer")) }
        @else if let Some((_, problem)) = problem { (state(Tone::Warning, problem)) }
        @else if view.is_some_and(|view| view.leader_node == Some(node)) { b { "leads" } }
        @else if placement.leaving_nodes.contains(&node) { span.quiet { "leaves" } }
        @else if placement.learner_nodes.contains(&node) { span.quiet { "learns" } }
        @else { span.quiet { "follows" } }
    }
}
