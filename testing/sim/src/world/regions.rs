//! What a world with a standby region needs in addition.

use super::World;
use crate::nemesis::FaultTarget as _;

impl World {
    /// Starts a node with an empty disk.
    pub fn restart_empty(&mut self, node: u64) {
        self.kill(node);
        self.nodes[node as usize - 1].erase();
        self.start(node);
    }

    /// Whether these nodes are members of a cluster, and have the same replicas in the same state.
    pub fn are_identical(&self, nodes: &[u64]) -> bool {
        let state_of = |node: &u64| {
            let replicas = self.nodes[*node as usize - 1].node()?.replicas();
            let statuses = replicas.iter().map(|replica| replica.group.status());
            Some(statuses.map(|one| (one.group, one.applied, one.digest)).collect::<Vec<_>>())
        };
        let first = state_of(&nodes[0]);
        first.is_some() && nodes.iter().all(|node| state_of(node) == first)
    }
}
