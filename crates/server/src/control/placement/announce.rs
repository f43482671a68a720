//! Keeps this node's addresses, zone and machine in the catalog up to date.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{Command, CommandKind, JoinNode, NodeState as Life};

use crate::replica::CATALOG;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_on_leader;

/// Timeout for the catalog's leader to store the row.
const ANNOUNCE_DEADLINE: Duration = Duration::from_secs(5);
/// Interval between checks. One check is not enough: the local catalog is stale at first, and the zone and
/// the feature level may change later.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the node stops. While `zone` is unknown, the catalog keeps the previous zone.
pub async fn run(state: Arc<NodeState>, zone: Arc<OnceLock<String>>) {
    let work = async {
        let is_listed = state.catalog().wait_until(|machine| {
            (machine.catalog_state()?.node(state.node())?.disk_id == state.identity.store_id).then_some(())
        });
        if is_listed.await.is_none() {
            return;
        }
        loop {
            let update =
                state.catalog().group.read(|machine| update(&state, machine.catalog_state()?, zone.get()));
            if let Some(update) = update {
                let command = Command::from(CommandKind::JoinNode(update));
                match run_on_leader(&state, CATALOG, command, ANNOUNCE_DEADLINE).await {
                    Ok(_) => tracing::info!("updated this node's addresses in the catalog"),
                    Err(error) => {
                        tracing::info!(
                            message = error.message(),
                            "failed to update this node's addresses in the catalog: will retry"
                        );
                    }
                }
            }
            phalanx_raft::sleep_about(CHECK_INTERVAL).await;
        }
    };
    state.stop.run_until_cancelled(work).await;
}

/// The command that updates this node's row, or `None` if the row is up to date.
fn update(state: &NodeState, catalog: &Catalog, zone: Option<&String>) -> Option<JoinNode> {
    let row = catalog.node(state.node()).filter(|row| row.disk_id == state.identity.store_id)?;
    let machine = if Feature::AutoBalance.is_in(catalog.level()) { state.config.machine() } else { "" };
    let join = JoinNode {
        node: row.node,
        disk_id: row.disk_id,
        client_address: state.config.client_address(),
        peer_address: state.config.peer_address(),
        zone: zone.unwrap_or(&row.zone).clone(),
        machine: machine.to_owned(),
        is_new: false,
    };
    let is_right = [&row.client_address, &row.peer_address, &row.zone, &row.machine]
        == [&join.client_address, &join.peer_address, &join.zone, &join.machine];
    (!is_right && !matches!(row.state(), Life::Lost | Life::Removed)).then_some(join)
}
