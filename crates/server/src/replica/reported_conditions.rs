//! Health conditions of replicas that cannot be polled, such as damage found by a read. The code that finds
//! one reports it here, and [`crate::health`] adds it to the conditions that it detects itself.
//!
//! Invariant: there is at most one condition for each group and kind.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use phalanx_proto::health::{ConditionKind, NodeCondition};
use phalanx_state_machine::ids::RaftGroupId;

/// The conditions that were reported for this node's replicas and not yet cleared.
#[derive(Debug, Default)]
pub struct ReportedConditions(Mutex<BTreeMap<(RaftGroupId, ConditionKind), NodeCondition>>);

impl ReportedConditions {
    /// Reports a condition of this node's replica until it is cleared. The consequences depend on its kind: a
    /// [damaged](ConditionKind::Damaged) replica transfers its leadership, and its node is not ready.
    /// `details` is a human-readable clause, and replaces that of an earlier report.
    pub fn report(&self, group: RaftGroupId, kind: ConditionKind, details: &str) {
        self.0.lock().insert((group, kind), NodeCondition::of_replica(kind, group).with_details(details));
    }

    /// Clears a condition, if it was reported.
    pub fn clear(&self, group: RaftGroupId, kind: ConditionKind) {
        self.0.lock().remove(&(group, kind));
    }

    /// Clears all conditions of a replica that has left this node.
    pub fn forget(&self, group: RaftGroupId) {
        self.0.lock().retain(|(of_group, _), _| *of_group != group);
    }

    /// Whether a replica has this condition.
    #[must_use]
    pub fn has(&self, group: RaftGroupId, kind: ConditionKind) -> bool {
        self.0.lock().contains_key(&(group, kind))
    }

    /// All reported conditions, ordered by group.
    #[must_use]
    pub fn all(&self) -> Vec<NodeCondition> {
        self.0.lock().values().cloned().collect()
    }
}
