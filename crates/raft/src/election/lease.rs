//! The lease that a replica gives its leader: while it lasts, the replica helps no other candidate.
//!
//! Heartbeats and [claims](crate::sleep) renew it. It is revoked early when the leader's process is gone, or
//! the leader hands over. Because of that, reads do not rely on it.

use std::time::Duration;

use openraft::{Instant as _, ServerState};
use parking_lot::Mutex;
use phalanx_state_machine::ids::ReplicaId;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Stopped;
use crate::group::Group;
use crate::types::{LogId, Vote};

/// A candidate that gets a replica's vote this often in a row, and does not win, has to let that replica try.
const WASTED_VOTES_MAX: u32 = 2;

/// What a replica remembers about leases, beside the times that openraft keeps.
pub(crate) struct Lease {
    /// For this long after a revocation, a message from the leader is taken for one that was still on its
    /// way.
    afterglow: Duration,
    state: Mutex<State>,
    revoked: Notify,
}

#[derive(Default)]
struct State {
    revoked: Option<(Vote, Revocation)>,
    /// When this replica first granted a pre-vote since its own last attempt.
    promised_at: Option<Instant>,
    backed: Option<BackedCandidate>,
    /// Cancelled and replaced when this replica gives up a leadership.
    given_up: CancellationToken,
}

/// The candidate that got this replica's latest vote.
struct BackedCandidate {
    candidate: ReplicaId,
    /// The number of terms in a row in which it got the vote, without a leader between them.
    term_count: u32,
    at: Instant,
}

/// The early end of a lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct Revocation {
    pub at: Instant,
    /// If the leader is dead, the time between the first attempts of two followers. `None` if it has named a
    /// successor.
    pub stagger: Option<Duration>,
}

/// What the Raft task of a replica knows at one moment.
pub(super) struct RaftView {
    pub vote: Vote,
    pub last: Option<LogId>,
    pub is_leading: bool,
    /// For a follower, when it last heard from its leader. For a leader, when it was elected.
    contact_at: Option<Instant>,
}

impl Lease {
    pub(crate) fn new(afterglow: Duration) -> Self {
        Self { afterglow, state: Mutex::default(), revoked: Notify::new() }
    }

    /// A token that is cancelled when this replica next gives up its leadership for lack of a quorum.
    pub(crate) fn given_up(&self) -> CancellationToken {
        self.state.lock().given_up.clone()
    }

    pub(super) fn give_up(&self) {
        std::mem::take(&mut self.state.lock().given_up).cancel();
    }

    /// Completes after a revocation.
    pub(super) async fn revoked(&self) {
        self.revoked.notified().await;
    }

    /// The revocation of the lease of `leader`, unless that leader has since proved to be alive.
    pub(super) fn revocation(&self, leader: Vote, heard_at: Option<Instant>) -> Option<Revocation> {
        let (vote, revocation) = self.state.lock().revoked?;
        (vote == leader && heard_at.is_none_or(|at| at < revocation.at + self.afterglow))
            .then_some(revocation)
    }

    /// Records a granted pre-vote. Only the first one counts, so that a candidate that cannot win does not
    /// hold this replica back forever.
    pub(super) fn promise(&self) {
        self.state.lock().promised_at.get_or_insert_with(Instant::now);
    }

    /// The time of the promise, unless the leader was heard after it.
    pub(super) fn promised_at(&self, heard_at: Option<Instant>) -> Option<Instant> {
        let mut state = self.state.lock();
        state.promised_at.take_if(|promised_at| Some(*promised_at) < heard_at);
        state.promised_at
    }

    pub(super) fn take_promise(&self) {
        self.state.lock().promised_at = None;
    }

    /// Records a vote for `candidate` in a new term. `previous` is the vote that it replaces.
    pub(super) fn note_vote(&self, candidate: ReplicaId, previous: Vote) {
        let backed = &mut self.state.lock().backed;
        let earlier = backed.take().filter(|earlier| earlier.candidate == candidate && !previous.committed);
        let term_count = earlier.map_or(0, |earlier| earlier.term_count) + 1;
        *backed = Some(BackedCandidate { candidate, term_count, at: Instant::now() });
    }

    /// Whether `candidate` has had this replica's vote in several terms in a row, the last one `within` this
    /// time.
    pub(super) fn has_wasted_votes(&self, candidate: ReplicaId, within: Duration) -> bool {
        self.state.lock().backed.as_ref().is_some_and(|backed| {
            backed.candidate == candidate
                && backed.term_count >= WASTED_VOTES_MAX
                && backed.at.elapsed() < within
        })
    }
}

impl Group {
    /// Ends the lease of a leader that hands over, or, with a `stagger`, of one whose process is gone.
    pub(crate) fn revoke_lease(&self, leader: Vote, stagger: Option<Duration>) {
        self.lease.state.lock().revoked = Some((leader, Revocation { at: Instant::now(), stagger }));
        self.sleep.end();
        self.lease.revoked.notify_one();
    }

    pub(super) async fn raft_view(&self) -> Result<RaftView, Stopped> {
        let view = self.raft().with_raft_state(|state| {
            let is_leading = state.server_state == ServerState::Leader;
            let contact = if is_leading { state.vote_last_modified() } else { state.last_leader_contact() };
            let contact_at = contact.and_then(|at| Instant::now().checked_sub(at.elapsed()));
            RaftView { vote: *state.vote_ref(), last: state.log_ids.last().copied(), is_leading, contact_at }
        });
        view.await
    }

    /// When a heartbeat or a claim of the present leader last arrived.
    pub(super) fn leader_heard_at(&self, view: &RaftView) -> Option<Instant> {
        view.contact_at.max(self.sleep.vouched_at(view.vote))
    }

    /// Whether this replica leads with a quorum, or follows a leader whose lease still lasts.
    pub(super) fn has_live_leader(&self, view: &RaftView) -> bool {
        let is_renewed = view.contact_at.is_some_and(|at| at.elapsed() < self.sleep.lease())
            || self.sleep.is_vouched_for(view.vote);
        if view.is_leading {
            return is_renewed || self.leadership().borrow().is_leader;
        }
        is_renewed && self.lease.revocation(view.vote, self.leader_heard_at(view)).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::vote;

    #[tokio::test(start_paused = true)]
    async fn only_votes_in_a_row_without_a_leader_are_wasted() {
        let lease = Lease::new(Duration::ZERO);
        let within = Duration::from_secs(10);
        lease.note_vote(2, vote(1, 1, true));
        assert!(!lease.has_wasted_votes(2, within));
        lease.note_vote(2, vote(2, 2, false));
        assert!(lease.has_wasted_votes(2, within) && !lease.has_wasted_votes(3, within));
        tokio::time::sleep(within).await;
        assert!(!lease.has_wasted_votes(2, within), "this replica has had its chance");
        lease.note_vote(2, vote(3, 2, true));
        assert!(!lease.has_wasted_votes(2, within), "it has led meanwhile");
    }
}
