//! How a replica answers a candidate.

use openraft::raft::{VoteRequest, VoteResponse};

use super::Stopped;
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
        // A leader that stands for election has restarted or given up, so it needs no protection.
        let is_former_leader = request.vote.leader_id.voted_for == view.vote.leader_id.voted_for;
        if kind != VoteKind::Transfer && !is_former_leader && self.has_live_leader(&view) {
            return Ok(VoteResponse::new(view.vote, view.last, false));
        }
        if kind == VoteKind::PreVote {
            let is_granted = request.last_log_id >= view.last && request.vote >= view.vote;
            if is_granted {
                self.lease.promise();
            }
            return Ok(VoteResponse::new(view.vote, view.last, is_granted));
        }
        // This passes openraft's own lease, which never ends, unless another leader has come meanwhile.
        request.leadership_transfer_from = Some(view.vote);
        self.raft().vote(request).await.map_err(|_| Stopped::Stopped)
    }
}
