//! How a replica answers a candidate.

use openraft::raft::{VoteRequest, VoteResponse};

use super::Stopped;
use super::lease::RaftView;
use super::schedule::DOUBLINGS_MAX;
use crate::group::Group;
use crate::types::Types;

/// What a candidate asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VoteKind {
    /// Whether it would get the vote. The answer changes nothing on disk.
    PreVote,
    Vote,
    /// The vote, for a candidate that the leader has named, so that the leader's lease does not count.
    Transfer,
}

impl Group {
    /// Refuses a candidate while there is a live leader. Otherwise Raft's rules decide.
    pub(crate) async fn answer_candidate(
        &self,
        mut request: VoteRequest<Types>,
        kind: VoteKind,
    ) -> Result<VoteResponse<Types>, Stopped> {
        let view = self.raft_view().await?;
        let candidate = request.vote.leader_id.voted_for;
        // A leader that stands for election has restarted or given up, so it needs no protection.
        let is_former_leader = candidate == view.vote.leader_id.voted_for;
        if kind != VoteKind::Transfer && !is_former_leader && self.has_live_leader(&view) {
            return Ok(VoteResponse::new(view.vote, view.last, false));
        }
        if kind == VoteKind::PreVote {
            let is_granted = request.last_log_id >= view.last
                && request.vote >= view.vote
                && !self.should_stand_instead(&request, &view);
            if is_granted {
                self.lease.promise();
            }
            return Ok(VoteResponse::new(view.vote, view.last, is_granted));
        }
        // This is noted first, because a candidate that gives up cancels the call.
        if request.vote.leader_id.term > view.vote.leader_id.term && request.last_log_id >= view.last {
            self.lease.note_vote(candidate, view.vote);
        }
        // This passes openraft's own lease, which never ends, unless another leader has come meanwhile.
        request.leadership_transfer_from = Some(view.vote);
        self.raft().vote(request).await.map_err(|_| Stopped::Stopped)
    }

    /// Whether a candidate gives up its elections before a slow vote can reach it, while this replica could
    /// win. Nodes up to version 0.3.0 do, because their timeouts are constant. Each of their terms would
    /// restart this replica's own wait.
    fn should_stand_instead(&self, request: &VoteRequest<Types>, view: &RaftView) -> bool {
        // This replica needs its longest wait and one election.
        let time_to_win = self.options().election_max * (1 << DOUBLINGS_MAX) + self.pace().round() * 3;
        !view.vote.committed
            && request.last_log_id == view.last
            && self.lease.has_wasted_votes(request.vote.leader_id.voted_for, time_to_win)
    }
}
