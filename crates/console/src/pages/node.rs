//! One node: its statistics and, if it is unhealthy, what to do.

use maud::{Html, html};
use phalanx_client::{AccessAction, ConditionKind, NodeResources, NodeStatus};
use phalanx_operator::cluster::{ClusterTrouble, ClusterView};

use super::cluster::{log_share, node_buttons, node_state, resources};
use super::diagnosis;
use crate::html::text::{NO_VALUE, Visible, minute, size, span_or_none, thousands};
use crate::html::widgets::{Tone, banner, card, figures, name};
use crate::web::error::{PageError, PageResult, sentence};
use crate::web::permissions::Permissions;
use crate::web::reply::Page;
use crate::web::request::PageRequest;

pub async fn show(request: &PageRequest) -> PageResult {
    let id = request.params.required_number("node")?;
    let (cluster, permissions) = tokio::join!(request.viewer.cluster(), Permissions::read(request, ""));
    let cluster = cluster?;
    let node = cluster.status.nodes.iter().find(|node| node.node == id);
    let node = node.ok_or_else(|| PageError::Input(format!("The cluster has no node {id}.")))?;
    let content = html! {
        div #head.head data-live {
            h1 { "Node " (id) }
            (node_buttons(request, &cluster, node, permissions.lacks(AccessAction::Cluster)))
        }
        div #findings data-live {
            @for trouble in cluster.troubles() { (advice(&cluster, id, &trouble)) }
        }
        div #choices data-live { @if cluster.lost_nodes().contains(&id) { (choices(&cluster, id)) } }
        div #numbers data-live { @if let Some(resources) = resources(&cluster, id) { (numbers(resources)) } }
        div #facts data-live { (facts(&cluster, node)) }
    };
    Ok(Page::new("cluster", format!("Node {id}"), content).live().into())
}

/// Nothing, if the trouble is not one of this node.
fn advice(cluster: &ClusterView, id: u64, trouble: &ClusterTrouble) -> Html {
    let advice = match *trouble {
        ClusterTrouble::NodeSilent { node } if node == id => {
            let text = html! {
                (diagnosis::silence(cluster, id)) " " (diagnosis::margin(cluster)) " "
                (diagnosis::data_safety_summary(cluster))
            };
            return banner(Tone::Bad, text, html! {});
        }
        ClusterTrouble::ClockWrong { node, .. } if node == id => {
            "It leads no shard until its clock is set. Check its time service."
        }
        ClusterTrouble::DiskNearlyFull { node, .. } if node == id => {
            "It will refuse sends. Give it more space, or let consumers work off the backlog."
        }
        ClusterTrouble::Reported { node, kind: ConditionKind::DiskHangs, .. } if node == id => {
            "It hands over what it leads. Check its disk, and stop no other node meanwhile."
        }
        _ if trouble.node() == Some(id) => "The log of the node says more.",
        _ => return html! {},
    };
    let tone = if trouble.is_critical() { Tone::Bad } else { Tone::Warning };
    banner(tone, html! { (Visible(&sentence(&trouble.to_string()))) " " (advice) }, html! {})
}

fn choices(cluster: &ClusterView, id: u64) -> Html {
    let content = html! {
        dl.facts {
            dt { b { "Wait" } ", if it can start again with its disk" }
            dd {
                "It catches up by itself. "
                @if let Some(at) = cluster.repair_at(id) {
                    "If it is not back by " (minute(at)) ", its replicas are made again on other nodes."
                }
                @else {
                    "No automatic repair is due: that needs a spare node, and a majority for the catalog."
                }
            }
            dt { b { "Replace" } ", if its disk is lost" }
            dd {
                "Say so with the button above, and start the node with an empty data directory. The others "
                "fill it."
            }
            dt { b { "Remove" } ", if it will never come back" }
            dd { "Add another node first, so that each shard keeps the number of its replicas." }
        }
    };
    card("Wait, replace or remove?", html! {}, content)
}

fn numbers(node: &NodeResources) -> Html {
    let memory_bytes = Some(node.memory_bytes).filter(|bytes| *bytes > 0);
    let value = |text: String| html! { (text) };
    figures(&[
        ("Disk free", value(node.disk_free_bytes.map_or_else(|| NO_VALUE.to_owned(), size)), ""),
        ("Log, of its budget", value(log_share(node)), ""),
        ("Memory", value(memory_bytes.map_or_else(|| NO_VALUE.to_owned(), size)), ""),
        ("Connections", value(thousands(node.connections)), ""),
        ("fsync p99", value(span_or_none(node.fsync_p99)), ""),
        ("Commit p99", value(span_or_none(node.commit_p99)), ""),
    ])
}

fn facts(cluster: &ClusterView, node: &NodeStatus) -> Html {
    let texts = [
        ("Zone", node.zone.as_str()),
        ("Machine", cluster.machine(node.node)),
        ("Address for clients", &node.client_address),
        ("Address for nodes", &node.peer_address),
        ("Version", &node.version),
    ];
    let content = html! {
        dl.facts {
            dt { "State" } dd { (node_state(cluster, node)) }
            @if let Some(started) = resources(cluster, node.node).and_then(|resources| resources.started) {
                dt { "Started" } dd { (minute(started)) }
            }
            dt { "Replicas of shards" } dd { (node.replicas) }
            @for (label, text) in texts { @if !text.is_empty() { dt { (label) } dd { (name(text)) } } }
        }
    };
    card("About the node", html! {}, content)
}
