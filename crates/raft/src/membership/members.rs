//! Leadership transfers and the replacement of members, performed by the leader.
//!
//! Invariant: openraft is asked for a change only when it can be expected to succeed. A change that it did
//! not finish in time is reported as a timeout, never as rejected, because it may still take effect.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::{ChangeMembers, Instant as _};
use phalanx_state_machine::ids::ReplicaId;
use tokio::time::Instant;

use crate::error::ChangeError;
use crate::group::Group;
use crate::types::{Membership, PeerNode, Types};

/// How long a target may take until it is ready to lead.
const READY_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause between two checks of the target.
const READY_PAUSE: Duration = Duration::from_millis(5);
/// Committed entries that the next leader may lack when leadership is transferred to it.
const LAG_MAX: u64 = 1;
/// How long a new replica may take to catch up, snapshot included.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a change of members may take once the new ones have caught up.
pub(crate) const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

enum Readiness {
    Ready,
    NotYet(&'static str),
}

impl Group {
    /// Transfers leadership to another voter. Finish your proposals first: none is accepted until the next
    /// leader is known, and a transfer cannot be cancelled. It starts only once the target has responded to
    /// one of the last two heartbeats and lacks at most one committed entry.
    ///
    /// # Errors
    /// `Refused`: the target is not ready, and this replica still leads. `Timeout`: the target was asked to
    /// lead and does not do so yet.
    pub fn transfer_leader(&self, to: ReplicaId) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            if to == self.replica() {
                return Ok(());
            }
            let until = Instant::now() + READY_TIMEOUT + self.pace().round();
            loop {
                self.sleep.end();
                let why = match self.readiness(to)? {
                    Readiness::Ready => break,
                    Readiness::NotYet(why) => why,
                };
                if Instant::now() >= until {
                    return Err(ChangeError::Refused(format!("replica {to} {why}")));
                }
                tokio::time::sleep(READY_PAUSE).await;
            }
            let stopped = |_| ChangeError::Stopped { group: self.id() };
            self.raft().trigger().transfer_leader(to).await.map_err(stopped)?;
            let mut leadership = self.leadership();
            let taken = leadership.wait_for(|now| now.leader.is_some_and(|(leader, _)| leader == to));
            match tokio::time::timeout(self.pace().allow(self.options().election_max * 4), taken).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(_)) => Err(ChangeError::Stopped { group: self.id() }),
                Err(_) => Err(ChangeError::Timeout(format!("replica {to} does not lead yet"))),
            }
        })
    }

    fn readiness(&self, to: ReplicaId) -> Result<Readiness, ChangeError> {
        if !self.leadership().borrow().is_leader {
            return Err(self.change_not_leader());
        }
        let metrics = self.raft().metrics().borrow_watched().clone();
        if !metrics.membership_config.voter_ids().any(|voter| voter == to) {
            return Err(ChangeError::Refused(format!("replica {to} has no vote")));
        }
        let answered = metrics.heartbeat.as_ref().and_then(|all| all.get(&to).cloned().flatten());
        let recently = self.pace().allow_link(self.options().heartbeat * 2);
        if answered.is_none_or(|at| at.into_inner().elapsed() > recently) {
            return Ok(Readiness::NotYet("has not answered lately"));
        }
        let matched = metrics.replication.as_ref().and_then(|all| all.get(&to).copied().flatten());
        // Entries in flight do not count: on a slow disk there are always some, and the target waits for
        // them.
        let committed = metrics.local_committed.map_or(0, |id| id.index);
        let lag = committed.saturating_sub(matched.map_or(0, |id| id.index));
        Ok(if lag <= LAG_MAX { Readiness::Ready } else { Readiness::NotYet("lags behind") })
    }

    /// Replaces a voter by a new replica, which first catches up as a learner and then gets the old one's
    /// vote. The new replica's node must open the group under the new replica id meanwhile. A retry continues
    /// where the last call ended.
    ///
    /// # Errors
    /// `Refused`: the request is not valid, and nothing was changed. `Timeout`: the change is not finished,
    /// and may still finish; retry it.
    pub fn replace_replica(
        &self,
        old: ReplicaId,
        new: ReplicaId,
        node: PeerNode,
    ) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            if old == new || old == self.replica() {
                return Err(ChangeError::Refused(
                    "a replica is replaced by another one, and not by itself".to_owned(),
                ));
            }
            let voters = self.status().voters;
            if !voters.contains_key(&old) {
                return match (self.has_vote(new), voters.contains_key(&new)) {
                    (true, _) => Ok(()),
                    (false, true) => Err(ChangeError::Timeout("the new replica gets its vote".to_owned())),
                    (false, false) => {
                        Err(ChangeError::Refused(format!("replica {old} has no vote in group {}", self.id())))
                    }
                };
            }
            // If an earlier change was interrupted (the leader died, or the caller did not wait), both are
            // voters: it only has to be finished.
            if !voters.contains_key(&new) {
                let learn = self.raft().add_learner(new, node, true);
                self.run_change(CATCH_UP_TIMEOUT, "the new replica catches up", learn).await?;
            }
            // The change is relative to the voters at the moment when it is made, because another replica may
            // have been replaced meanwhile.
            let exchange = ChangeMembers::Batch(vec![
                ChangeMembers::AddVoterIds(BTreeSet::from([new])),
                ChangeMembers::RemoveVoters(BTreeSet::from([old])),
            ]);
            let change = self.raft().change_membership(exchange, false);
            self.run_change(CHANGE_TIMEOUT, "the new replica gets its vote", change).await
        })
    }

    /// Replaces a learner with a new replica. It is idempotent.
    ///
    /// # Errors
    /// As [`Self::replace_replica`].
    pub fn replace_learner(
        &self,
        old: ReplicaId,
        new: ReplicaId,
        node: PeerNode,
    ) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            if old == new {
                return Ok(());
            }
            let exchange = ChangeMembers::Batch(vec![
                ChangeMembers::AddNodes(BTreeMap::from([(new, node)])),
                ChangeMembers::RemoveNodes(BTreeSet::from([old])),
            ]);
            self.run_change(
                CHANGE_TIMEOUT,
                "the new replica learns",
                self.raft().change_membership(exchange, true),
            )
            .await
        })
    }

    /// Whether this replica leads, and every voter has stored an entry of its term.
    #[must_use]
    pub fn is_replicated(&self) -> bool {
        let metrics = self.raft().metrics().borrow_watched().clone();
        let matched = |voter: ReplicaId| *metrics.replication.as_ref()?.get(&voter)?;
        let has_term = |voter| matched(voter).is_some_and(|id| id.leader_id.term == metrics.current_term);
        let is_leader = self.leadership().borrow().is_leader;
        is_leader && metrics.membership_config.voter_ids().all(has_term)
    }

    /// Whether a replica is a voter in a committed membership that is not a joint configuration, so that no
    /// later leader can undo it.
    #[must_use]
    pub fn has_vote(&self, replica: ReplicaId) -> bool {
        let metrics = self.raft().metrics().borrow_watched().clone();
        let since = metrics.membership_config.log_id().map(|id| id.index);
        let committed = metrics.local_committed.map(|id| id.index);
        has_final_vote(metrics.membership_config.membership(), since, committed, replica)
    }

    pub(crate) async fn run_change(
        &self,
        limit: Duration,
        what: &str,
        change: impl Future<
            Output = Result<ClientWriteResponse<Types>, RaftError<Types, ClientWriteError<Types>>>,
        >,
    ) -> Result<(), ChangeError> {
        self.sleep.end();
        match tokio::time::timeout(self.pace().allow(limit), change).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(RaftError::Fatal(_))) => Err(ChangeError::Stopped { group: self.id() }),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => {
                Err(self.change_not_leader())
            }
            Ok(Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)))) | Err(_) => {
                Err(ChangeError::Timeout(what.to_owned()))
            }
            Ok(Err(RaftError::APIError(
                error
                @ (ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_)),
            ))) => Err(ChangeError::Refused(error.to_string())),
        }
    }
}

fn has_final_vote(
    members: &Membership,
    since: Option<u64>,
    committed: Option<u64>,
    replica: ReplicaId,
) -> bool {
    let is_committed = since <= committed;
    matches!(&members.get_joint_config()[..], [voters] if voters.contains(&replica)) && is_committed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_that_may_be_taken_back_is_none_yet() {
        let members = |sets: &[&[u64]]| {
            let sets: Vec<BTreeSet<u64>> = sets.iter().map(|set| set.iter().copied().collect()).collect();
            let nodes: BTreeMap<_, _> =
                sets.iter().flatten().map(|replica| (*replica, PeerNode::default())).collect();
            Membership::new(sets, nodes).unwrap()
        };
        let (before, joint, after) =
            ([1, 2, 3], members(&[&[1, 2, 3], &[1, 2, 33]]), members(&[&[1, 2, 33]]));
        assert!(has_final_vote(&after, Some(9), Some(9), 33));
        assert!(!has_final_vote(&after, Some(9), Some(8), 33), "appended and not committed");
        assert!(!has_final_vote(&joint, Some(8), Some(9), 33), "in the middle of the change");
        assert!(!has_final_vote(&members(&[&before]), Some(1), Some(9), 33));
        assert!(!has_final_vote(&after, Some(9), Some(9), 3));
    }
}
