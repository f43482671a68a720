//! `phalanx cluster scrub`: the progress and the findings of each node's scrubber.

use std::collections::BTreeMap;
use std::time::SystemTime;

use phalanx_client::{Admin, ConditionKind, NodeReport, ScrubStatus};
use phalanx_operator::cluster::ClusterView;
use serde::Serialize;

use super::{POLL_PAUSE, group_name, report_progress};
use crate::args::CommonArgs;
use crate::terminal::messages::print::unix_ms;
use crate::terminal::output::{Failure, Outcome, duration, note, show, table, thousands};

#[derive(Serialize)]
struct ScrubJson {
    nodes: Vec<NodeJson>,
    /// Nodes that do not respond, or run a version without a scrubber.
    silent_nodes: Vec<u64>,
}

#[derive(Serialize)]
struct NodeJson {
    node: u64,
    passes: u64,
    running: bool,
    read_bytes: u64,
    total_bytes: u64,
    finished_ms: Option<u64>,
    found: u64,
    repaired: u64,
    pending: u64,
    findings: Vec<FindingJson>,
    unreadable_count: u64,
    unreadable: Vec<UnreadableJson>,
}

#[derive(Serialize)]
struct FindingJson {
    time_ms: u64,
    group: Option<u64>,
    text: String,
}

#[derive(Serialize)]
struct UnreadableJson {
    namespace: String,
    queue: String,
    sequence: u64,
    lost: bool,
}

pub(super) async fn run(admin: &Admin, start: bool, wait: bool, common: &CommonArgs) -> Outcome {
    let mut cluster = ClusterView::take(admin).await?;
    if start {
        let mut awaited = BTreeMap::new();
        for (node, _) in statuses(&cluster) {
            awaited.insert(node, admin.start_scrub(node).await?);
        }
        cluster = ClusterView::take(admin).await?;
        let mut last_note = String::new();
        while wait
            && let Some(pending_work) =
                awaited.iter().find_map(|(node, pass)| pending_work(&cluster, *node, *pass))
        {
            report_progress(&mut last_note, pending_work);
            tokio::time::sleep(POLL_PAUSE).await;
            cluster = ClusterView::take(admin).await?;
        }
    }
    let json = json(&cluster);
    for node in &json.silent_nodes {
        note(&format!("node {node} does not answer, or runs an older version"));
    }
    show(common.output, &json, || text(&json))?;
    let is_healthy = json.nodes.iter().all(|node| node.pending == 0 && node.unreadable_count == 0);
    if is_healthy && json.silent_nodes.is_empty() { Ok(()) } else { Err(Failure::silent(1)) }
}

fn statuses(cluster: &ClusterView) -> impl Iterator<Item = (u64, &ScrubStatus)> {
    cluster.reports.iter().filter_map(|(node, report)| Some((*node, report.scrub.as_ref()?)))
}

/// What a node is still working on; `None` if waiting longer would not help.
fn pending_work(cluster: &ClusterView, node: u64, pass: u64) -> Option<String> {
    let NodeReport { scrub, conditions, .. } = cluster.reports.get(&node)?;
    let scrub = scrub.as_ref()?;
    // A node that has restarted in the meantime has read everything at startup, and counts passes from 0
    // again.
    let has_restarted = scrub.passes + u64::from(scrub.is_running) + 1 < pass;
    if scrub.passes < pass && !has_restarted {
        return Some(format!(
            "node {node} has read {} % of its data",
            percent(scrub.read_bytes, scrub.total_bytes) / 10 * 10
        ));
    }
    let is_stuck = conditions
        .iter()
        .any(|one| matches!(one.kind, ConditionKind::Unrepaired | ConditionKind::MessagesLost));
    (scrub.pending > 0 && !is_stuck).then(|| format!("node {node} repairs what it has found"))
}

/// Data that is written during a pass may take it beyond its total.
fn percent(read_bytes: u64, total_bytes: u64) -> u64 {
    (read_bytes.saturating_mul(100) / total_bytes.max(1)).min(99)
}

fn json(cluster: &ClusterView) -> ScrubJson {
    let nodes: Vec<NodeJson> = statuses(cluster).map(|(node, scrub)| node_json(node, scrub)).collect();
    let members = cluster.status.nodes.iter().filter(|row| row.state != "removed").map(|row| row.node);
    let silent_nodes = members.filter(|node| nodes.iter().all(|one| one.node != *node)).collect();
    ScrubJson { nodes, silent_nodes }
}

fn node_json(node: u64, scrub: &ScrubStatus) -> NodeJson {
    let findings = scrub.findings.iter().map(|finding| FindingJson {
        time_ms: unix_ms(finding.time),
        group: finding.group,
        text: finding.text.clone(),
    });
    let unreadable = scrub.unreadable.iter().map(|message| UnreadableJson {
        namespace: message.namespace.clone(),
        queue: message.queue.clone(),
        sequence: message.sequence,
        lost: message.is_lost,
    });
    NodeJson {
        node,
        passes: scrub.passes,
        running: scrub.is_running,
        read_bytes: scrub.read_bytes,
        total_bytes: scrub.total_bytes,
        finished_ms: scrub.finished.map(unix_ms),
        found: scrub.found,
        repaired: scrub.repaired,
        pending: scrub.pending,
        findings: findings.collect(),
        unreadable_count: scrub.unreadable_count,
        unreadable: unreadable.collect(),
    }
}

fn text(json: &ScrubJson) -> String {
    let now_ms = unix_ms(SystemTime::now());
    let ago = |time_ms: u64| format!("{} ago", duration(now_ms.saturating_sub(time_ms) / 1000 * 1000));
    let row = |node: &NodeJson| {
        let running = format!("reads, at {} %", percent(node.read_bytes, node.total_bytes));
        let counts =
            [node.passes, node.found, node.repaired, node.pending, node.unreadable_count].map(thousands);
        let state = [
            node.node.to_string(),
            if node.running { running } else { "waits".to_owned() },
            node.finished_ms.map_or("never".to_owned(), ago),
        ];
        state.into_iter().chain(counts).collect()
    };
    let head = ["node", "scrubber", "last pass", "passes", "found", "repaired", "pending", "unreadable"];
    let mut lines = vec![table(&head, json.nodes.iter().map(row).collect())];
    for node in &json.nodes {
        for finding in &node.findings {
            let place = finding.group.map_or(String::new(), |group| format!(", {}", group_name(group)));
            lines.push(format!("node {}{place}, {}: {}", node.node, ago(finding.time_ms), finding.text));
        }
        for message in &node.unreadable {
            let fate = if message.lost { "is lost" } else { "cannot be read now" };
            let UnreadableJson { namespace, queue, sequence, .. } = message;
            lines.push(format!(
                "node {}: message {sequence} of {queue} in namespace {namespace} {fate}",
                node.node
            ));
        }
        let unnamed = node.unreadable_count.saturating_sub(node.unreadable.len() as u64);
        lines.extend((unnamed > 0).then(|| format!("node {}: and {} more", node.node, thousands(unnamed))));
    }
    lines.join("\n")
}
