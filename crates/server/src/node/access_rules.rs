//! Keeps this node's table of access rules in sync with the catalog.

use std::sync::Arc;
use std::time::Duration;

use crate::auth::access::{AccessControl, rules_digest};
use crate::replica::{CATALOG, Replica};
use crate::routing::catalog_reader;
use crate::routing::node_state::NodeState;

/// Interval between checks whether this node has caught up with the rules of the catalog's leader.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(200);
/// Timeout for a linearizable read of the catalog.
const CATCH_UP_DEADLINE: Duration = Duration::from_secs(2);

/// Reloads the rules whenever they or the names of objects change, until the node stops.
pub(super) async fn follow(access: Arc<AccessControl>, catalog: Arc<Replica>) {
    while catalog.wait_until(|machine| access.is_behind(machine).then_some(())).await.is_some() {
        access.load_rules(&catalog.group);
    }
}

/// Waits until the local rules equal those of the catalog's leader.
pub(super) async fn catch_up(state: Arc<NodeState>) {
    let all = async {
        while !has_caught_up(&state).await {
            tokio::time::sleep(CATCH_UP_PAUSE).await;
        }
        state.access.mark_current();
    };
    state.stop.run_until_cancelled(all).await;
}

async fn has_caught_up(state: &NodeState) -> bool {
    let catalog = state.catalog();
    if catalog.is_leader() {
        let is_known = catalog_reader::linearize(catalog, CATCH_UP_DEADLINE).await.is_ok();
        return is_known && state.access.loaded_digest() == catalog.group.read(rules_digest);
    }
    let Some(leader) = state.peers.serving_leader(CATALOG).await else { return false };
    let Some(response) = state.peers.ask_leadership(leader, CATALOG).await else { return false };
    // A node of an older version sends no digest.
    response.access_digest.is_none_or(|digest| digest == state.access.loaded_digest())
}
