//! `phalanx cluster ...`: state of the cluster, and changes to its nodes, leaders and placement.

pub mod access;
mod access_apply;
mod access_check;
mod access_deliveries;
mod access_export;
mod access_file;
pub mod audit;
pub mod backup;
mod backup_folder;
pub mod check;
mod check_background;
mod check_discards;
mod check_node;
mod check_queues;
mod queue_balance;
mod resources;
mod scrub;
mod standby;
mod status;
mod upgrade;
pub mod verdict;

use std::time::Duration;

use phalanx_client::{Admin, NodeChange};
use phalanx_operator::cluster::ClusterView;
use serde::Serialize;

use crate::absence::WhenAbsent;
use crate::args::{ClusterCommand, CommonArgs, StatusArgs};
use crate::command::connect_to;
use crate::command::server::recover;
use crate::context::ClusterConnection;
use crate::terminal::output::{Failure, Outcome, note, show};

/// Pause between two status requests while the command waits.
const POLL_PAUSE: Duration = Duration::from_millis(500);
/// After this many statuses in a row that show no drain, somebody must have resumed the node.
const STALE_POLLS_MAX: u32 = 60;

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

/// Runs `phalanx cluster ...`.
pub async fn run(command: ClusterCommand, common: &CommonArgs) -> Outcome {
    match command {
        ClusterCommand::Recover(args) => return recover::run(args, common).await,
        ClusterCommand::Promote { dry_run, force, stop_first_region, rehearsal } => {
            let first = standby::first_region(stop_first_region, rehearsal);
            return standby::promote(dry_run, force, first, common).await;
        }
        ClusterCommand::Upgrade { dry_run, yes } => {
            return Box::pin(upgrade::run(dry_run, yes, common)).await;
        }
        _ => {}
    }
    let mut destination = ClusterConnection::of(common)?;
    let wait = matches!(command, ClusterCommand::Status(StatusArgs { wait: true }));
    if wait && common.timeout.is_none() {
        destination.when_absent = WhenAbsent::NoteAndWait;
    }
    let admin = tokio::select! {
        biased;
        client = connect_to(destination) => client?.admin(),
        shown = standby::show_own_status(wait, common), if matches!(command, ClusterCommand::Status(_)) => {
            return shown;
        }
    };
    run_connected(command, admin, common).await
}

async fn run_connected(command: ClusterCommand, admin: Admin, common: &CommonArgs) -> Outcome {
    match command {
        ClusterCommand::Status(args) => status::run(&admin, args.wait, common).await,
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
            show(common.output, &status::json(&ClusterView::take(&admin).await?), || {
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
            queue_balance::move_queue(&admin, &name, shard, common).await
        }
        ClusterCommand::BalanceQueues { state, queue } => {
            queue_balance::switch(&admin, queue.as_deref(), state == "on", common).await
        }
        ClusterCommand::Scrub { start, wait } => scrub::run(&admin, start, wait, common).await,
        ClusterCommand::AddShards { total } => add_shards(&admin, total, common).await,
        ClusterCommand::ForgetStandby { address } => standby::forget(&admin, &address, common).await,
        // Handled above, because they connect in their own ways, or not at all.
        ClusterCommand::Recover(_) | ClusterCommand::Promote { .. } | ClusterCommand::Upgrade { .. } => {
            Ok(())
        }
    }
}

async fn add_shards(admin: &Admin, total: u64, common: &CommonArgs) -> Outcome {
    let shards = admin.add_shards(total).await?;
    let remark = if shards > total { " already, and none can be removed" } else { "" };
    show(common.output, &serde_json::json!({ "shards": shards }), || {
        format!("the cluster has {shards} shards{remark}")
    })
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
    let mut polls_in_service = 0;
    loop {
        let status = admin.status().await?;
        let Some(row) = status.nodes.iter().find(|row| row.node == node) else { return Ok(()) };
        match row.state.as_str() {
            "draining" => polls_in_service = 0,
            // The responding node may not have applied the change yet.
            "up" | "joining" if polls_in_service < STALE_POLLS_MAX => polls_in_service += 1,
            "up" | "joining" => {
                return Err(Failure::new(format!("node {node} is in service, and not drained")));
            }
            _ => return Ok(()),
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
