//! Cluster operations: drain, replace or remove a node, transfer a shard's leadership, and rebalance
//! replicas.

use maud::{Html, html};
use phalanx_client::{AccessAction, NodeChange};
use phalanx_operator::cluster::group_name;

use super::{Confirmation, Done, check_name_field, name_field};
use crate::html::command::ShellCommand;
use crate::web::error::{PageError, PageResult};
use crate::web::params::Choice;
use crate::web::permissions::Permissions;
use crate::web::request::PageRequest;

/// The first column is also the word of the command.
const NODE_CHANGES: [Choice<NodeChange>; 4] = [
    ("drain", "Drain", NodeChange::Drain),
    ("resume", "Resume", NodeChange::Resume),
    ("replace", "Replace the disk of", NodeChange::Replace),
    ("remove", "Remove", NodeChange::Remove),
];

pub async fn ask_change_node(request: &PageRequest) -> PageResult<Confirmation> {
    let node = request.params.required_number("node")?;
    let (word, verb, change) = *request.params.choice("do", &NODE_CHANGES)?;
    let effect = match change {
        NodeChange::Drain => {
            "Its leaderships and replicas move to the other nodes, while all queues go on. Then it can be \
             stopped or removed. This needs enough other nodes for all replicas."
        }
        NodeChange::Resume => "It keeps the replicas that it has, and can get new ones.",
        NodeChange::Replace => {
            "Its present disk counts as lost for good, and is never accepted again. Start the node with an \
             empty data directory afterwards: the others fill it."
        }
        NodeChange::Remove => {
            "It leaves the cluster for good, and its replicas are made again on other nodes. It must be \
             drained or dead."
        }
    };
    let content = html! { p { (effect) } @if is_final(change) { (name_field(&format!("node {node}"))) } };
    let command = request.cluster_command(&format!("cluster {word}")).argument(node);
    let confirmation = confirmation(request, format!("{verb} node {node}"), content, command).await;
    Ok(Confirmation { is_destructive: is_final(change), ..confirmation })
}

pub async fn change_node(request: &PageRequest) -> PageResult<Done> {
    let node = request.params.required_number("node")?;
    let change = request.params.choice("do", &NODE_CHANGES)?.2;
    if is_final(change) {
        check_name_field(request, &format!("node {node}"))?;
    }
    request.admin.change_node(node, change).await?;
    Ok(Done::new(
        html! { "The change of node " (node) " is recorded. This page shows its progress." },
        request.link("cluster"),
    ))
}

pub async fn ask_hand_over(request: &PageRequest) -> PageResult<Confirmation> {
    let group = request.params.required_number("group")?;
    let cluster = request.viewer.cluster().await?;
    let placement = cluster.status.placements.iter().find(|placement| placement.group == group);
    let placement =
        placement.ok_or_else(|| PageError::Input(format!("The cluster has no shard {group}.")))?;
    let silent = cluster.lost_nodes();
    let can_lead = |node: &&u64| Some(**node) != placement.leader_node && !silent.contains(node);
    let followers: Vec<u64> = placement.nodes.iter().filter(can_lead).copied().collect();
    let chosen = request.params.number("node")?.or(followers.first().copied());
    let chosen =
        chosen.ok_or_else(|| PageError::Input("No other node that answers has a replica of it.".into()))?;
    let content = html! {
        p {
            "Calls for " (group_name(group))
            " wait for a moment, and clients find the new leader by themselves."
        }
        label {
            "New leader"
            select name="node" {
                @for node in followers { option value=(node) selected[node == chosen] { "node " (node) } }
            }
        }
    };
    let command = request.cluster_command("cluster transfer-leader").argument(group).argument(chosen);
    Ok(confirmation(request, format!("Hand over {}", group_name(group)), content, command).await)
}

pub async fn hand_over(request: &PageRequest) -> PageResult<Done> {
    let group = request.params.required_number("group")?;
    let node = request.params.required_number("node")?;
    request.admin.transfer_leader(group, node).await?;
    Ok(Done::new(html! { "Node " (node) " leads " (group_name(group)) "." }, request.link("cluster")))
}

pub async fn ask_rebalance(request: &PageRequest) -> PageResult<Confirmation> {
    let content = html! {
        p {
            "Replicas and leaders are spread evenly over zones and nodes, one step at a time. All queues go "
            "on."
        }
    };
    let command = request.cluster_command("cluster rebalance");
    Ok(confirmation(request, "Spread leaders and replicas".to_owned(), content, command).await)
}

pub async fn rebalance(request: &PageRequest) -> PageResult<Done> {
    request.admin.rebalance().await?;
    Ok(Done::new(html! { "Leaders and replicas are being spread." }, request.link("cluster")))
}

fn is_final(change: NodeChange) -> bool {
    matches!(change, NodeChange::Replace | NodeChange::Remove)
}

async fn confirmation(
    request: &PageRequest,
    title: String,
    content: Html,
    command: ShellCommand,
) -> Confirmation {
    let missing = Permissions::read(request, "").await.lacks(AccessAction::Cluster);
    let button = title.clone();
    let back = request.link("cluster");
    Confirmation { section: "cluster", title, content, command, button, is_destructive: false, missing, back }
}
