//! Reconciles a group's members with the desired ones. The leader takes one step for each call.
//!
//! New replicas start as learners, and become voters once they have caught up. Only then are old voters
//! demoted. A leader that is to be removed first transfers its leadership.
//!
//! Invariants: after each step, a majority of the voters is caught up and responsive. Each step is derived
//! from the actual membership, so that another leader can continue where this one stopped.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use openraft::ChangeMembers;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use phalanx_state_machine::ids::ReplicaId;

use crate::error::ChangeError;
use crate::group::Group;
use crate::membership::members::CHANGE_TIMEOUT;
use crate::types::PeerNode;

/// Entries that a replica may lack and still count as caught up: under load, some are always in flight.
const LAG_ENTRIES_MAX: u64 = 256;

/// A desired member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetReplica {
    /// The replica.
    pub replica: ReplicaId,
    /// Its node.
    pub node: PeerNode,
    /// Whether it has a vote; if not, it is a learner.
    pub votes: bool,
    /// Whether a leader that leaves may hand over to it. An unfit node would hand the group straight back.
    pub may_lead: bool,
}

/// The result of one step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeStep {
    /// The members are the desired ones, and that is committed.
    Done,
    /// A step was taken, or is being waited for, as the string describes. Call again.
    Working(String),
}

/// The actual members, and how far each has got.
#[derive(Clone, Debug, Default)]
struct MembershipView {
    own: ReplicaId,
    is_joint: bool,
    is_committed: bool,
    voters: BTreeSet<ReplicaId>,
    members: BTreeMap<ReplicaId, PeerNode>,
    /// The number of entries that each member lacks. Members that have not responded recently are omitted.
    lag: BTreeMap<ReplicaId, u64>,
}

/// The next step.
#[derive(Clone, Debug, PartialEq, Eq)]
enum NextStep {
    Done,
    Wait(String),
    /// Leave the joint configuration of an interrupted change, which drops its old voters.
    FinishChange,
    AddLearners(BTreeMap<ReplicaId, PeerNode>),
    UpdateAddresses(BTreeMap<ReplicaId, PeerNode>),
    /// Transfer leadership to one of these.
    TransferLeadership(Vec<ReplicaId>),
    SetVoters(BTreeSet<ReplicaId>),
    RemoveLearners(BTreeSet<ReplicaId>),
}

impl MembershipView {
    fn is_caught_up(&self, replica: ReplicaId) -> bool {
        replica == self.own || self.lag.get(&replica).is_some_and(|lag| *lag <= LAG_ENTRIES_MAX)
    }

    fn next(&self, target: &[TargetReplica]) -> NextStep {
        if !self.is_committed {
            return NextStep::Wait("a change of members is being committed".to_owned());
        }
        if self.is_joint {
            return NextStep::FinishChange;
        }
        let nodes = |pick: &dyn Fn(&TargetReplica) -> bool| -> BTreeMap<ReplicaId, PeerNode> {
            target.iter().filter(|one| pick(one)).map(|one| (one.replica, one.node.clone())).collect()
        };
        let missing = nodes(&|one| !self.members.contains_key(&one.replica));
        if !missing.is_empty() {
            return NextStep::AddLearners(missing);
        }
        let moved = nodes(&|one| self.members.get(&one.replica) != Some(&one.node));
        if !moved.is_empty() {
            return NextStep::UpdateAddresses(moved);
        }
        let votes: BTreeSet<ReplicaId> =
            target.iter().filter(|one| one.votes).map(|one| one.replica).collect();
        if votes == self.voters {
            let obsolete: BTreeSet<ReplicaId> = self
                .members
                .keys()
                .filter(|member| target.iter().all(|one| one.replica != **member))
                .copied()
                .collect();
            return if obsolete.is_empty() { NextStep::Done } else { NextStep::RemoveLearners(obsolete) };
        }
        self.next_vote(votes, target)
    }

    fn next_vote(&self, mut votes: BTreeSet<ReplicaId>, target: &[TargetReplica]) -> NextStep {
        if let Some(new) = votes.difference(&self.voters).find(|new| !self.is_caught_up(**new)) {
            let node = self.members.get(new).map_or(0, |peer| peer.node);
            return NextStep::Wait(match self.lag.get(new) {
                Some(lag) => format!("node {node} copies: {lag} entries to go"),
                None => format!("the new replica on node {node} does not respond"),
            });
        }
        if !votes.contains(&self.own) {
            let may_lead = |voter: &ReplicaId| target.iter().any(|one| one.replica == *voter && one.may_lead);
            let successors: Vec<_> = votes.intersection(&self.voters).copied().filter(may_lead).collect();
            if !successors.is_empty() {
                return NextStep::TransferLeadership(successors);
            }
            // None of the new voters can lead yet, so this replica stays a voter in addition to them.
            votes.insert(self.own);
            if votes == self.voters {
                return NextStep::Wait("no other replica is fit to lead".to_owned());
            }
        }
        let caught_up = votes.iter().filter(|voter| self.is_caught_up(**voter)).count();
        if caught_up * 2 <= votes.len() {
            return NextStep::Wait(format!(
                "only {caught_up} of the {} intended voters have caught up",
                votes.len()
            ));
        }
        NextStep::SetVoters(votes)
    }
}

impl Group {
    /// Takes one step toward exactly these members.
    ///
    /// # Errors
    /// See [`ChangeError`]. It is always safe to call again.
    pub fn arrange<'a>(
        &'a self,
        target: &'a [TargetReplica],
    ) -> BoxFuture<'a, Result<ChangeStep, ChangeError>> {
        Box::pin(async move {
            if !self.leadership().borrow().is_leader {
                return Err(self.change_not_leader());
            }
            if !target.iter().any(|one| one.votes) {
                return Err(ChangeError::Refused("a group needs a replica with a vote".to_owned()));
            }
            self.sleep.end();
            let (what, change) = match self.view().next(target) {
                NextStep::Done => return Ok(ChangeStep::Done),
                NextStep::Wait(why) => return Ok(ChangeStep::Working(why)),
                NextStep::TransferLeadership(successors) => return self.transfer_to_any(successors).await,
                NextStep::FinishChange => {
                    ("a change of members is finished", ChangeMembers::AddVoterIds(BTreeSet::new()))
                }
                NextStep::AddLearners(nodes) => {
                    ("new replicas begin to copy", ChangeMembers::AddNodes(nodes))
                }
                NextStep::UpdateAddresses(nodes) => {
                    ("replicas are reached elsewhere", ChangeMembers::SetNodes(nodes))
                }
                NextStep::SetVoters(votes) => ("other replicas vote", ChangeMembers::ReplaceAllVoters(votes)),
                NextStep::RemoveLearners(obsolete) => {
                    ("old replicas leave", ChangeMembers::RemoveNodes(obsolete))
                }
            };
            tracing::info!(group_id = self.id(), ?change, what);
            // A replica that loses its vote stays a learner until the next step, because it may be wanted as
            // one.
            self.run_change(CHANGE_TIMEOUT, what, self.raft().change_membership(change, true)).await?;
            Ok(ChangeStep::Working(what.to_owned()))
        })
    }

    async fn transfer_to_any(&self, successors: Vec<ReplicaId>) -> Result<ChangeStep, ChangeError> {
        let mut last = ChangeError::Refused("nobody can lead".to_owned());
        for successor in successors {
            match self.transfer_leader(successor).await {
                Ok(()) => return Ok(ChangeStep::Working("leadership was handed over".to_owned())),
                Err(error @ (ChangeError::Refused(_) | ChangeError::Timeout(_))) => last = error,
                Err(error) => return Err(error),
            }
        }
        Err(last)
    }

    fn view(&self) -> MembershipView {
        let metrics = self.raft().metrics().borrow_watched().clone();
        let since = metrics.membership_config.log_id().map(|id| id.index);
        let members = metrics.membership_config.membership();
        let configs = members.get_joint_config();
        let last_index = metrics.last_log_index.unwrap_or(0);
        let recently = self.sleep.lease();
        let answered = metrics
            .heartbeat
            .iter()
            .flatten()
            .filter(|(_, at)| at.as_ref().is_some_and(|at| at.into_inner().elapsed() <= recently));
        let matched = |replica: &ReplicaId| {
            let id = metrics.replication.as_ref().and_then(|all| all.get(replica).copied().flatten());
            id.map_or(0, |id| id.index)
        };
        MembershipView {
            own: self.replica(),
            is_joint: configs.len() > 1,
            is_committed: since <= metrics.local_committed.map(|id| id.index),
            voters: configs.last().cloned().unwrap_or_default(),
            members: members.nodes().map(|(replica, peer)| (*replica, peer.clone())).collect(),
            lag: answered
                .map(|(replica, _)| (*replica, last_index.saturating_sub(matched(replica))))
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(node: u64) -> PeerNode {
        PeerNode { node, address: format!("n{node}:7520") }
    }

    /// Replicas have the number of their node. A second replica on node 2 is 12.
    fn wanted(voters: &[u64], learners: &[u64]) -> Vec<TargetReplica> {
        let one = |replica: &u64, votes| TargetReplica {
            replica: *replica,
            node: peer(replica % 10),
            votes,
            may_lead: true,
        };
        voters
            .iter()
            .map(|one_| one(one_, true))
            .chain(learners.iter().map(|one_| one(one_, false)))
            .collect()
    }

    fn view(own: u64, voters: &[u64], learners: &[u64]) -> MembershipView {
        let members = voters.iter().chain(learners);
        MembershipView {
            own,
            is_joint: false,
            is_committed: true,
            voters: voters.iter().copied().collect(),
            members: members.clone().map(|replica| (*replica, peer(replica % 10))).collect(),
            lag: members.map(|replica| (*replica, 0)).collect(),
        }
    }

    #[test]
    fn a_leader_that_leaves_hands_over_only_to_a_fit_node() {
        let mut target = wanted(&[2, 3], &[]);
        let view = view(1, &[1, 2, 3], &[]);
        target[0].may_lead = false;
        assert_eq!(view.next(&target), NextStep::TransferLeadership(vec![3]));
        target[1].may_lead = false;
        assert!(matches!(view.next(&target), NextStep::Wait(_)));
    }

    /// Takes steps until nothing changes any more. The replicas in `down` never answer.
    fn run_steps(
        mut view: MembershipView,
        wanted: &[TargetReplica],
        down: &[u64],
    ) -> (Vec<BTreeSet<u64>>, NextStep) {
        let mut voters = vec![view.voters.clone()];
        for _ in 0..20 {
            view.lag = view.members.keys().filter(|one| !down.contains(one)).map(|one| (*one, 0)).collect();
            match view.next(wanted) {
                NextStep::AddLearners(nodes) | NextStep::UpdateAddresses(nodes) => view.members.extend(nodes),
                NextStep::TransferLeadership(successors) => {
                    view.own = *successors
                        .iter()
                        .find(|successor| !down.contains(successor))
                        .expect("somebody can lead");
                }
                NextStep::SetVoters(next) => view.voters = next,
                NextStep::RemoveLearners(obsolete) => {
                    view.members.retain(|member, _| !obsolete.contains(member))
                }
                NextStep::FinishChange => view.is_joint = false,
                end @ (NextStep::Done | NextStep::Wait(_)) => return (voters, end),
            }
            if voters.last() != Some(&view.voters) {
                voters.push(view.voters.clone());
            }
        }
        panic!("it never ends: {view:?}");
    }

    #[test]
    fn new_replica_takes_the_place_of_a_dead_one_in_one_change_of_votes() {
        let (voters, end) = run_steps(view(1, &[1, 2, 3], &[]), &wanted(&[1, 12, 3], &[]), &[2]);
        assert_eq!(end, NextStep::Done);
        assert_eq!(voters, [BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 12, 3])]);
    }

    #[test]
    fn leader_that_is_to_go_hands_over_first_or_stays_until_another_can_lead() {
        let (voters, end) = run_steps(view(1, &[1, 2, 3], &[]), &wanted(&[2, 3, 4], &[]), &[]);
        assert_eq!((voters.len(), end), (2, NextStep::Done));
        let (voters, end) = run_steps(view(1, &[1], &[]), &wanted(&[4], &[]), &[]);
        assert_eq!(end, NextStep::Done);
        assert_eq!(voters, [BTreeSet::from([1]), BTreeSet::from([1, 4]), BTreeSet::from([4])]);
    }

    #[test]
    fn nobody_votes_before_it_is_level_and_no_majority_is_given_up() {
        let mut behind = view(1, &[1], &[2, 3]);
        behind.lag = BTreeMap::from([(2, 0), (3, LAG_ENTRIES_MAX + 1)]);
        assert!(
            matches!(behind.next(&wanted(&[1, 2, 3], &[])), NextStep::Wait(why) if why.contains("node 3"))
        );
        behind.lag.remove(&3);
        assert!(
            matches!(behind.next(&wanted(&[1, 2, 3], &[])), NextStep::Wait(why) if why.contains("node 3"))
        );
        // Of the voters {1, 2}, only 1 has caught up.
        let mut weak = view(1, &[1, 2, 3], &[]);
        weak.lag.remove(&2);
        assert!(
            matches!(weak.next(&wanted(&[1, 2], &[])), NextStep::Wait(why) if why.contains("only 1 of the 2"))
        );
    }

    #[test]
    fn who_is_to_learn_only_keeps_learning_and_who_is_not_wanted_is_forgotten() {
        let (_, end) = run_steps(view(1, &[1, 2, 3, 4], &[]), &wanted(&[1, 2, 3], &[4]), &[]);
        assert_eq!(end, NextStep::Done);
        let shrunk = view(1, &[1, 2, 3], &[4, 12]).next(&wanted(&[1, 2, 3], &[4]));
        assert_eq!(shrunk, NextStep::RemoveLearners(BTreeSet::from([12])));
    }

    #[test]
    fn change_in_the_middle_is_finished_before_another_begins() {
        let mut joint = view(1, &[1, 2, 3], &[]);
        joint.is_joint = true;
        assert_eq!(joint.next(&wanted(&[1, 2, 4], &[])), NextStep::FinishChange);
        joint.is_committed = false;
        assert!(matches!(joint.next(&wanted(&[1, 2, 4], &[])), NextStep::Wait(_)));
    }
}
