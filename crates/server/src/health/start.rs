//! Decides when a node first becomes ready, which is when the next node of a rolling restart may stop.
//!
//! Becoming ready is stricter than staying ready. A node that has just started must prove that it takes part
//! in its groups. Later, the same symptom may be a peer's fault, which must not take healthy nodes out of
//! service.

use std::sync::Arc;

use phalanx_proto::health::{ConditionKind, NodeCondition};
use phalanx_state_machine::ids::RaftGroupId;

use super::{Lag, NodeHealth, describe};
use crate::replica::{CATALOG, Replica};

impl NodeHealth {
    /// What the node is waiting for before it becomes ready, if anything.
    pub(super) fn startup_blocker(
        &self,
        replicas: &[Arc<Replica>],
        conditions: &[NodeCondition],
    ) -> Option<String> {
        // Damage is reported first, because it explains why a replica is not open or not a voter.
        if let Some(damage) = conditions.iter().find(|condition| condition.kind == ConditionKind::Damaged) {
            return Some(describe(damage));
        }
        if !self.history.lock().is_open {
            return Some("it is opening its replicas".to_owned());
        }
        if !self.peers.has_probed() {
            return Some("it is looking for the other nodes".to_owned());
        }
        let others = self.peers.others();
        if let Some((node, _)) = others.iter().find(|(_, peer)| peer.contact().owes_hello()) {
            return Some(format!("node {node} does not reach it yet"));
        }
        let is_obstacle = |condition: &&NodeCondition| {
            let is_awaited = condition.group.is_some_and(|group| self.can_be_served(group));
            condition.kind.ends_readiness() || condition.kind.waits_for_group() && is_awaited
        };
        if let Some(condition) = conditions.iter().find(is_obstacle) {
            return Some(describe(condition));
        }
        let hosted = self.peers.groups_on(self.node);
        let mut awaited = replicas
            .iter()
            .filter(|replica| hosted.contains(&replica.id()) && self.can_be_served(replica.id()));
        if let Some(behind) = awaited.find(|replica| self.lag_of(replica) != Lag::CaughtUp) {
            return Some(format!("group {}: catching up", behind.id()));
        }
        // Gateways reject every login until the rules are current, and some clients do not retry a login.
        let awaits_rules = self.access.check_rules_are_current().is_err() && self.can_be_served(CATALOG);
        awaits_rules.then(|| "it is waiting for the current access rules".to_owned())
    }

    /// Whether a majority of a group's nodes respond. A group without a majority must not keep this node from
    /// serving its other groups.
    fn can_be_served(&self, group: RaftGroupId) -> bool {
        let nodes = self.peers.nodes_of_group(group);
        let answers =
            |node| node == self.node || self.peers.get(node).is_some_and(|peer| peer.contact().answers());
        nodes.iter().filter(|node| answers(**node)).count() * 2 > nodes.len()
    }
}
