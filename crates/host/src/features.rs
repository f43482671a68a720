//! Tells the gateways and the console of a node what its cluster can do.

use std::sync::Arc;
use std::time::Duration;

use phalanx_gateway::Features;
use phalanx_server::RunningNode;

use crate::Services;

/// Longest wait for an empty catalog to be filled, before gateways start with the level of the node's plan.
const CATALOG_WAIT_MAX: Duration = Duration::from_millis(2_500);

impl Services {
    /// The features of the node's cluster. They rise with the node's copy of the catalog, so they have risen
    /// when `phalanx cluster upgrade` returns.
    ///
    /// This needs no quorum. While the catalog is empty, the plan has the level at which the node has joined.
    pub(crate) async fn follow_features_of(&self, node: &RunningNode) -> Features {
        let peers = Arc::downgrade(&node.state().peers);
        let supported_level = move || peers.upgrade().map_or(0, |peers| peers.supported_level());
        let features = Features::of_node(node.state().identity.plan.level, supported_level);
        let catalog = Arc::clone(node.state().catalog());
        if !features.is_complete() {
            // The cluster may have been upgraded since, and clients do not retry what a low level refuses.
            let filled = catalog.wait_until(|machine| machine.catalog_state()?.cluster());
            let _ = tokio::time::timeout(CATALOG_WAIT_MAX, filled).await;
        }
        let level = catalog.group.read(|machine| Some(machine.catalog_state()?.level()));
        features.raise(level.unwrap_or_default());
        let followed = features.clone();
        self.spawn(async move {
            let complete = catalog.wait_until(|machine| {
                followed.raise(machine.catalog_state()?.level());
                followed.is_complete().then_some(())
            });
            complete.await;
        });
        features
    }
}
