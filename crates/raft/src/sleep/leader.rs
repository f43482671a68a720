//! The leader's side of sleeping: decides when an idle group stops its heartbeats, and checks in each round
//! that it still may. Instead of heartbeats it sends *claims*, which name its term and last entry.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{Instant as _, ServerState};
use phalanx_proto::raft::v1::SleepClaim;
use phalanx_state_machine::ids::ReplicaId;
use tokio::time::Instant;

use super::rounds::ClaimsByAddress;
use super::{Metrics, Phase, State, settled_entry};
use crate::group::Group;
use crate::types::{LogId, log_id, vote};

/// How long a group must be idle before it sleeps, in leases. More than one, so that a leader that has
/// stopped its heartbeats for a leadership transfer is not mistaken for an idle one.
const IDLE_LEASES: u32 = 2;

/// What a leader claims, and who has accepted it.
pub(super) struct Claims {
    last: LogId,
    since: Instant,
    followers: Vec<Follower>,
}

struct Follower {
    replica: ReplicaId,
    address: Arc<str>,
    is_voter: bool,
    /// When the newest claim that it has accepted was made.
    accepted_at: Option<Instant>,
}

/// One round of a replica that is awake: begins to send claims if it leads and has been idle for long enough.
pub(super) fn watch_idle(group: &Group, idle: Option<(LogId, Instant)>, now: Instant) -> Phase {
    let metrics = group.sleep.metrics.borrow_watched();
    let lease = group.sleep.lease();
    let Some(last) = led_entry(&metrics).filter(|last| are_all_caught_up(&metrics, *last, lease)) else {
        return Phase::Awake { idle: None };
    };
    let since = idle.filter(|(entry, _)| *entry == last).map_or(now, |(_, since)| since);
    if now < since + lease * IDLE_LEASES {
        return Phase::Awake { idle: Some((last, since)) };
    }
    let members = &metrics.membership_config;
    let others = members.nodes().filter(|(replica, _)| **replica != metrics.id);
    let followers = others.map(|(replica, peer)| Follower {
        replica: *replica,
        address: peer.address.as_str().into(),
        is_voter: members.voter_ids().any(|voter| voter == *replica),
        accepted_at: None,
    });
    Phase::Leading(Claims { last, since: now, followers: followers.collect() })
}

/// Records a follower's response to a claim that was made at `made_at`.
pub(super) fn record_response(group: &Group, claim: &SleepClaim, made_at: Instant, is_accepted: bool) {
    let mut state = group.sleep.state.lock();
    let State { phase: Phase::Leading(claims), vouched } = &mut *state else { return };
    if claims.last != log_id(claim.term, claim.index) || made_at < claims.since {
        return;
    }
    if !is_accepted {
        return group.sleep.end_locked(&mut state);
    }
    if let Some(follower) = claims.followers.iter_mut().find(|one| one.replica == claim.to_replica) {
        follower.accepted_at = Some(made_at);
    }
    if let Some(at) = claims.quorum_accepted_at() {
        *vouched = Some((vote(claim.term, claim.from_replica, true), at));
    }
}

impl Claims {
    /// Adds this round's claims to `out`. Returns false if they do not hold any more, and the group must
    /// wake.
    pub(super) fn renew(&self, group: &Group, now: Instant, out: &mut ClaimsByAddress) -> bool {
        let sleep = &group.sleep;
        let is_unchanged = led_entry(&sleep.metrics.borrow_watched()) == Some(self.last);
        if !is_unchanged || group.is_silent() || self.expiry(sleep.claim_lease()).is_some_and(|at| at <= now)
        {
            return false;
        }
        sleep.set_asleep(self.followers.iter().all(|follower| follower.accepted_at.is_some()));
        for follower in &self.followers {
            out.entry(Arc::clone(&follower.address)).or_default().push(SleepClaim {
                group: group.id(),
                from_replica: group.replica(),
                to_replica: follower.replica,
                term: self.last.leader_id.term,
                index: self.last.index,
            });
        }
        true
    }

    /// When the slowest follower will have been silent for `lease`; `None`: there are no followers.
    pub(super) fn expiry(&self, lease: Duration) -> Option<Instant> {
        self.followers.iter().map(|follower| follower.accepted_at.unwrap_or(self.since) + lease).min()
    }

    /// The newest time for which a majority, with the leader, has accepted a claim.
    fn quorum_accepted_at(&self) -> Option<Instant> {
        let times = || self.followers.iter().filter(|one| one.is_voter).map(|one| one.accepted_at);
        let needed = times().count().div_ceil(2);
        times().filter(|at| times().filter(|other| other >= at).count() >= needed).max().flatten()
    }
}

fn led_entry(metrics: &Metrics) -> Option<LogId> {
    settled_entry(metrics).filter(|_| metrics.state == ServerState::Leader)
}

/// Whether the membership is stable, all members have the whole log, and all voters respond to heartbeats.
fn are_all_caught_up(metrics: &Metrics, last: LogId, lease: Duration) -> bool {
    let members = metrics.membership_config.membership();
    let answers = |voter: ReplicaId| {
        let answered = metrics.heartbeat.as_ref().and_then(|all| all.get(&voter)?.as_ref());
        voter == metrics.id || answered.is_some_and(|at| at.elapsed() < lease)
    };
    matches!(&members.get_joint_config()[..], [voters] if voters.contains(&metrics.id))
        && metrics.replication.iter().flatten().all(|(_, matched)| *matched == Some(last))
        && members.voter_ids().all(answers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_voters_renews_the_lease() {
        let since = Instant::now();
        let renewed_at = |answers: &[(bool, Option<u64>)]| {
            let followers = answers.iter().map(|&(is_voter, seconds)| Follower {
                replica: 0,
                address: "".into(),
                is_voter,
                accepted_at: seconds.map(|seconds| since + Duration::from_secs(seconds)),
            });
            let claims = Claims { last: log_id(1, 1), since, followers: followers.collect() };
            claims.quorum_accepted_at().map(|at| (at - since).as_secs())
        };
        assert_eq!(renewed_at(&[(true, Some(3)), (true, None)]), Some(3));
        assert_eq!(renewed_at(&[(true, None), (true, None), (false, Some(9))]), None);
        assert_eq!(renewed_at(&[(true, Some(9)), (true, Some(4)), (true, Some(1)), (true, None)]), Some(4));
        assert_eq!(renewed_at(&[(true, Some(9)), (true, None), (true, None)]), None);
    }
}
