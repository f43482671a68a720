//! Conditions of replicas that only their finder knows of, such as damage. [`crate::health`] adds them to
//! those that it sees by itself.
//!
//! Invariant: at most one for each group and kind.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use phalanx_proto::health::{ConditionKind, NodeCondition};
use phalanx_state_machine::ids::RaftGroupId;

/// See the module.
#[derive(Debug, Default)]
pub struct ReportedConditions(Mutex<BTreeMap<(RaftGroupId, ConditionKind), NodeCondition>>);

impl ReportedConditions {
    /// Reports a condition of this node's replica until it is cleared. What follows from it depends on its
    /// kind: a [damaged](ConditionKind::Damaged) replica hands over its leadership, and its node is not
    /// ready. `details` is a clause for people, and replaces the earlier one.
    pub fn report(&self, group: RaftGroupId, kind: ConditionKind, details: &str) {
        self.0.lock().insert((group, kind), NodeCondition::of_replica(kind, group).with_details(details));
    }

    /// Ends a condition, if there is one.
    pub fn clear(&self, group: RaftGroupId, kind: ConditionKind) {
        self.0.lock().remove(&(group, kind));
    }

    /// Ends all conditions of a replica that has left this node.
    pub fn forget(&self, group: RaftGroupId) {
        self.0.lock().retain(|(of_group, _), _| *of_group != group);
    }

    /// Whether a replica has this condition.
    #[must_use]
    pub fn has(&self, group: RaftGroupId, kind: ConditionKind) -> bool {
        self.0.lock().contains_key(&(group, kind))
    }

    /// All of them, ordered by group.
    #[must_use]
    pub fn all(&self) -> Vec<NodeCondition> {
        self.0.lock().values().cloned().collect()
    }
}
