//! A node's part in a [cut](super::cut): it pins the state of the groups that it leads until that has been
//! read.
//!
//! Invariant: even if the coordinator fails, groups and checkpoints are held no longer than the limits it has
//! sent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use futures::{StreamExt as _, TryStreamExt as _};
use phalanx_proto::raft::v1::{CutRequest, CutResponse, CutStep, SnapshotPart};
use phalanx_raft::{Group, PausedCut, PreparedCut};
use phalanx_state_machine::ids::RaftGroupId;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::pace::BackupPace;
use super::read::{BEGIN_DEADLINE, SnapshotPartStream, status_of};
use crate::net::frames::FrameStream;
use crate::routing::node_state::NodeState;
use crate::{platform, status};

/// Memory for the old values of changed rows, in bytes, for all groups of one cut on one node.
const SAVED_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Timeout for a leader to confirm its leadership before a cut.
const LEADERSHIP_DEADLINE: Duration = Duration::from_secs(2);

struct Caller {
    requests: FrameStream<CutRequest>,
    responses: mpsc::Sender<Result<CutResponse, Status>>,
}

/// Serves the requests of one cut. Everything is released when the requests end or the responses are dropped.
pub(crate) fn hold_cut(state: Arc<NodeState>, requests: FrameStream<CutRequest>) -> FrameStream<CutResponse> {
    let (responses, receiver) = mpsc::channel(1);
    let mut caller = Caller { requests, responses: responses.clone() };
    platform::spawn(async move {
        let outcome = tokio::select! {
            biased;
            () = responses.closed() => Ok(()),
            () = state.stop.cancelled() => Err(status::unavailable("the node is stopping")),
            outcome = caller.serve(&state) => outcome,
        };
        if let Err(error) = outcome {
            // This fails if the caller is gone.
            let _ = responses.send(Err(error)).await;
        }
    });
    ReceiverStream::new(receiver).boxed()
}

impl Caller {
    async fn serve(&mut self, state: &NodeState) -> Result<(), Status> {
        let ids = self.expect(CutStep::Begin).await?.groups;
        let groups = try_join_all(ids.iter().map(|id| confirm_leadership(state, *id))).await?;
        self.respond(None).await?;
        let limit_ms = self.expect(CutStep::Prepare).await?.limit_ms;
        let (prepared, limit_ms) = within(limit_ms, self.prepare(groups)).await?;
        let paused = within(limit_ms, self.pause(prepared)).await?;
        let confirming: Vec<_> = paused.into_iter().map(|cut| cut.resume().confirm(BEGIN_DEADLINE)).collect();
        let parts = try_join_all(confirming).await.map_err(|error| status_of(&error))?;
        self.respond(None).await?;
        self.send_rows(state, ids.into_iter().zip(parts).collect()).await
    }

    /// Prepares the groups, and waits for the request to pause. Also returns the time limit of the pause.
    async fn prepare(&mut self, groups: Vec<Arc<Group>>) -> Result<(Vec<PreparedCut>, u64), Status> {
        let prepared = join_all(groups.into_iter().map(Group::prepare_cut)).await;
        self.respond(None).await?;
        Ok((prepared, self.expect(CutStep::Pause).await?.limit_ms))
    }

    /// Pauses the groups, and returns when all nodes have paused.
    async fn pause(&mut self, prepared: Vec<PreparedCut>) -> Result<Vec<PausedCut>, Status> {
        let saved_bytes_max = SAVED_BYTES_MAX / prepared.len().max(1);
        let paused = join_all(prepared.into_iter().map(|cut| cut.pause(saved_bytes_max))).await;
        self.respond(None).await?;
        self.expect(CutStep::Resume).await?;
        Ok(paused)
    }

    async fn send_rows(
        &mut self,
        state: &NodeState,
        mut unread: BTreeMap<RaftGroupId, SnapshotPartStream>,
    ) -> Result<(), Status> {
        let mut pace = BackupPace::new(state.groups.logged_bytes());
        while !unread.is_empty() {
            let wanted = self.expect(CutStep::Read).await?.groups;
            let parts = wanted.first().and_then(|group| unread.remove(group));
            let mut parts = parts.ok_or_else(|| status::invalid("groups", "names none of this cut"))?;
            loop {
                let began = Instant::now();
                let Some(part) = parts.try_next().await? else { break };
                if let Some(pause) = pace.pause_after(began.elapsed(), state.groups.logged_bytes()) {
                    tokio::time::sleep(pause).await;
                }
                self.respond(Some(part)).await?;
            }
        }
        Ok(())
    }

    async fn expect(&mut self, step: CutStep) -> Result<CutRequest, Status> {
        let request = self.requests.try_next().await?.filter(|request| request.step() == step);
        request.ok_or_else(|| status::unavailable("the backup was given up"))
    }

    async fn respond(&mut self, part: Option<SnapshotPart>) -> Result<(), Status> {
        let sent = self.responses.send(Ok(CutResponse { part })).await;
        sent.map_err(|_| status::unavailable("the backup was given up"))
    }
}

async fn confirm_leadership(state: &NodeState, id: RaftGroupId) -> Result<Arc<Group>, Status> {
    let replica = state.replica(id).ok_or_else(|| status::not_leader(id, None))?;
    replica.group.read_barrier(LEADERSHIP_DEADLINE).await.map_err(|error| status::from_propose(&error))?;
    Ok(Arc::clone(&replica.group))
}

async fn within<T>(limit_ms: u64, step: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let outcome = tokio::time::timeout(Duration::from_millis(limit_ms), step).await;
    outcome.unwrap_or_else(|_| Err(status::unavailable("the shards could not all be paused in time")))
}
