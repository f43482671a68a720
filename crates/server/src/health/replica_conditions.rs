//! The health conditions of one replica.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use phalanx_proto::health::{ConditionKind, NodeCondition};
use phalanx_raft::ReplicaProgress;
use phalanx_state_machine::ids::{RaftGroupId, replica_slot};

use super::{Lag, NodeHealth, concerns, is_majority};
use crate::replica::{CATALOG, Replica};

/// A follower without a heartbeat for this long has no leader. An election would have ended by then.
const LEADER_SILENCE_MAX: Duration = Duration::from_secs(2);

/// Whether, according to its node's conditions, an open replica leads with a quorum or has contact with its
/// leader.
#[must_use]
pub fn has_leader(conditions: &[NodeCondition], group: RaftGroupId) -> bool {
    !concerns(conditions, group, |kind| matches!(kind, ConditionKind::NoLeader | ConditionKind::NoQuorum))
}

/// The replica's problem with leadership, or `None` if it leads with a quorum or has contact with its leader.
pub(super) fn leader_problem(replica: &Replica, progress: &ReplicaProgress) -> Option<ConditionKind> {
    let leadership = replica.group.leadership().borrow().clone();
    let silence_max = replica.group.pace().allow_link(LEADER_SILENCE_MAX);
    let hears = progress.leader_silent_for.is_some_and(|silence| silence < silence_max);
    match leadership.leader {
        _ if leadership.is_leader => None,
        Some((leader, _)) if leader == replica.group.replica() => Some(ConditionKind::NoQuorum),
        // Only for voters: a new replica cannot name its leader until a snapshot has brought it the
        // membership.
        None if progress.is_voter => Some(ConditionKind::NoLeader),
        _ => (!hears).then_some(ConditionKind::NoLeader),
    }
}

impl NodeHealth {
    /// Adds the conditions of this node's replica of a group. `replicas` are in the order of their groups.
    pub(super) fn add_replica_conditions(
        &self,
        group: RaftGroupId,
        replicas: &[Arc<Replica>],
        conditions: &mut Vec<NodeCondition>,
    ) {
        let condition = |kind| NodeCondition::of_replica(kind, group);
        // A repair explains why a replica is closed, has no vote, or lags.
        let is_repaired = self.reported.has(group, ConditionKind::Damaged);
        let position = replicas.binary_search_by_key(&group, |replica| replica.id());
        let Ok(replica) = position.map(|at| &replicas[at]) else {
            return conditions.extend((!is_repaired).then(|| condition(ConditionKind::NotOpen)));
        };
        if replica.diverged_index.load(Ordering::Relaxed) > 0 {
            conditions.push(condition(ConditionKind::Diverged));
        }
        if replica.group.is_silent() {
            conditions.push(condition(ConditionKind::ReplicaSilent));
        }
        let progress = replica.group.progress();
        let is_behind = self.lag_of(replica) == Lag::Behind;
        conditions.extend(match leader_problem(replica, &progress) {
            Some(kind) => Some(condition(kind)),
            None if replica.is_leader() && self.cannot_commit(replica) => {
                Some(condition(ConditionKind::NoQuorum))
            }
            None if is_repaired => None,
            None if !progress.is_voter && !is_learner(replicas, replica) => {
                let no_vote = condition(ConditionKind::NoVote);
                Some(if is_behind { no_vote.with_details(ConditionKind::CatchingUp.text()) } else { no_vote })
            }
            None => is_behind.then(|| condition(ConditionKind::CatchingUp)),
        });
        if group != CATALOG && replica.is_leader() && self.lacks_space(replica) {
            conditions.push(condition(ConditionKind::NoSpace));
        }
    }

    /// Whether a hung log prevents commits. The heartbeat quorum does not show that, because a leader counts
    /// itself even while its own log stores nothing.
    fn cannot_commit(&self, leader: &Replica) -> bool {
        let stores = |node| node != self.node && self.peers.get(node).is_some_and(|peer| peer.is_reachable());
        self.log_hangs() && !is_majority(leader, stores)
    }
}

/// Whether a replica is meant to be a learner. All nodes have a replica of the catalog, but not all are
/// voters.
fn is_learner(replicas: &[Arc<Replica>], replica: &Replica) -> bool {
    // The catalog does not know the successors of damaged replicas, which keep their slot.
    let slot = replica_slot(replica.group.replica());
    replicas.first().is_some_and(|catalog| {
        catalog.group.read(|machine| {
            let row = machine.catalog_state().and_then(|catalog| catalog.group(replica.id()));
            row.is_some_and(|row| {
                row.replicas.iter().any(|one| replica_slot(one.replica) == slot && one.learner)
            })
        })
    })
}
