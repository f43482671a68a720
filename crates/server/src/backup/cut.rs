//! Coordinates a *cut*: a consistent snapshot of all groups at one moment (ADR 0023).
//!
//! The coordinator takes the nodes through the steps of [`super::cut_holder`], and completes each step on all
//! nodes before it starts the next. So there is a moment at which all leaders are paused. Clients wait for
//! one round trip between the nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, try_join_all};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use phalanx_proto::raft::v1::snapshot_part::Part;
use phalanx_proto::raft::v1::{CutRequest, CutResponse, CutStep, SnapshotPart};
use phalanx_raft::Pace;
use phalanx_state_machine::ids::{NodeId, RaftGroupId};
use tokio::sync::{Mutex, mpsc};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::create::GroupReader;
use super::cut_holder::hold_cut;
use super::read::{BEGIN_DEADLINE, PART_DEADLINE, SnapshotPartStream};
use crate::net::frames::FrameStream;
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, Leader};
use crate::status;

/// No further attempt begins after this time.
const RETRY_DEADLINE: Duration = Duration::from_secs(30);
/// Minimum delay before a retry.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How long checkpoints may be held back in the first attempt, in milliseconds.
const PREPARE_MS: u64 = 1_000;
/// How long clients may be paused in the first attempt, in milliseconds.
const PAUSE_MS: u64 = 100;
/// The two limits grow linearly with each attempt that reaches all leaders, up to this multiple, so that a
/// busy cluster can also make backups.
const LIMIT_FACTOR_MAX: u64 = 10;

/// The groups of a cut, each with the node that holds its rows.
pub(super) struct Cut(BTreeMap<RaftGroupId, Arc<Mutex<Holder>>>);

/// The stream to one node that holds a part of the cut.
struct Holder {
    node: NodeId,
    groups: Vec<RaftGroupId>,
    requests: mpsc::Sender<CutRequest>,
    responses: FrameStream<CutResponse>,
}

impl Cut {
    /// Takes a cut. Returns `None` if a leader runs an older version that does not support cuts.
    ///
    /// # Errors
    /// When some group has had no stable leader for [`RETRY_DEADLINE`].
    pub(super) async fn take(state: &Arc<NodeState>, groups: &[RaftGroupId]) -> Result<Option<Self>, Status> {
        let until = Instant::now() + state.groups.pace().allow(RETRY_DEADLINE);
        let mut limit_factor = 0;
        loop {
            let taken = match begin(state, groups).await {
                Ok(holders) => {
                    limit_factor = LIMIT_FACTOR_MAX.min(limit_factor + 1);
                    Self::of(holders, limit_factor, state.groups.pace()).await
                }
                Err(error) if error.code() == Code::Unimplemented => return Ok(None),
                Err(error) => Err(error),
            };
            match taken {
                Err(error) if status::is_transient(&error) && Instant::now() < until => {
                    tracing::debug!(message = error.message(), "retrying the consistent cut of a backup");
                    // Add jitter, so that two backups that have collided do not collide again.
                    let spread = state.clock.monotonic().subsec_micros() % 1_000;
                    tokio::time::sleep(RETRY_PAUSE + RETRY_PAUSE * spread / 1_000).await;
                }
                taken => return taken.map(Some),
            }
        }
    }

    async fn of(mut holders: Vec<Holder>, limit_factor: u64, pace: Pace) -> Result<Self, Status> {
        let limit = |first_ms: u64| Duration::from_millis(first_ms * limit_factor);
        // Preparing waits for a checkpoint. The pause waits for no disk, but for a round trip to each node.
        let steps = [
            (CutStep::Prepare, pace.allow(limit(PREPARE_MS))),
            (CutStep::Pause, pace.allow_link(limit(PAUSE_MS))),
            (CutStep::Resume, Duration::ZERO),
        ];
        for (step, limit) in steps {
            let request =
                CutRequest { step: step.into(), groups: Vec::new(), limit_ms: limit.as_millis() as u64 };
            try_join_all(holders.iter_mut().map(|holder| holder.take_step(request.clone(), pace))).await?;
        }
        let mut by_group = BTreeMap::new();
        for holder in holders {
            let groups = holder.groups.clone();
            let holder = Arc::new(Mutex::new(holder));
            by_group.extend(groups.into_iter().map(|group| (group, Arc::clone(&holder))));
        }
        Ok(Self(by_group))
    }
}

impl GroupReader for Cut {
    fn read(&self, group: RaftGroupId) -> BoxFuture<'_, Result<SnapshotPartStream, Status>> {
        async move {
            let holder = self.0.get(&group).ok_or_else(|| status::internal("a group outside the cut"))?;
            let holder = Arc::clone(holder).lock_owned().await;
            holder.send(CutRequest { step: CutStep::Read.into(), groups: vec![group], limit_ms: 0 });
            let parts = futures::stream::try_unfold(Some(holder), async |holder| {
                let Some(mut holder) = holder else { return Ok(None) };
                let part = holder.receive(PART_DEADLINE).await?.unwrap_or_default();
                let is_last = matches!(part.part, Some(Part::Trailer(_)));
                Ok(Some((part, (!is_last).then_some(holder))))
            });
            Ok(parts.boxed())
        }
        .boxed()
    }
}

/// Calls each node that leads some of the groups.
async fn begin(state: &Arc<NodeState>, groups: &[RaftGroupId]) -> Result<Vec<Holder>, Status> {
    let leaders =
        try_join_all(groups.iter().map(|group| router::find_leader_for_node(state, *group))).await?;
    let mut by_node: BTreeMap<NodeId, Vec<RaftGroupId>> = BTreeMap::new();
    for (group, leader) in groups.iter().zip(leaders) {
        let node = match leader {
            Leader::Local(_) => state.node(),
            Leader::Remote(remote) => remote.node,
        };
        by_node.entry(node).or_default().push(*group);
    }
    try_join_all(by_node.into_iter().map(|(node, groups)| Holder::call(state, node, groups))).await
}

impl Holder {
    async fn call(state: &Arc<NodeState>, node: NodeId, groups: Vec<RaftGroupId>) -> Result<Self, Status> {
        let (requests, receiver) = mpsc::channel(1);
        let first = CutRequest { step: CutStep::Begin.into(), groups: groups.clone(), limit_ms: 0 };
        let all_requests = futures::stream::iter([first]).chain(ReceiverStream::new(receiver));
        let responses = if node == state.node() {
            hold_cut(Arc::clone(state), all_requests.map(Ok).boxed())
        } else {
            let mut client = router::connect_to(state, node)?.client();
            match tokio::time::timeout(BEGIN_DEADLINE, client.cut(all_requests)).await {
                Ok(Ok(responses)) => responses.into_inner().boxed(),
                Ok(Err(error)) if error.code() == Code::Unimplemented => return Err(error),
                Ok(Err(error)) => return Err(failure(node, error.message())),
                Err(_) => return Err(failure(node, "it does not answer")),
            }
        };
        let mut holder = Self { node, groups, requests, responses };
        holder.receive(BEGIN_DEADLINE).await?;
        Ok(holder)
    }

    async fn take_step(&mut self, request: CutRequest, pace: Pace) -> Result<(), Status> {
        self.send(request);
        self.receive(pace.allow(BEGIN_DEADLINE)).await.map(drop)
    }

    fn send(&self, request: CutRequest) {
        // The channel has room, because the previous request got its response. If the call has ended, the
        // next response says why.
        let _ = self.requests.try_send(request);
    }

    async fn receive(&mut self, deadline: Duration) -> Result<Option<SnapshotPart>, Status> {
        match tokio::time::timeout(deadline, self.responses.try_next()).await {
            Ok(Ok(Some(response))) => Ok(response.part),
            Ok(Err(error)) => Err(failure(self.node, error.message())),
            Ok(Ok(None)) | Err(_) => Err(failure(self.node, "it does not answer")),
        }
    }
}

fn failure(node: NodeId, why: &str) -> Status {
    status::unavailable(format!("node {node} has not done its part of the backup: {why}"))
}
