//! Reads a single group from its leader, local or remote. Backups use this while some node does not support
//! cuts.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use phalanx_proto::raft::v1;
use phalanx_raft::BackupError;
use phalanx_state_machine::ids::RaftGroupId;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::net::forward::{self, CallKind};
use crate::platform;
use crate::replica::Replica;
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, Leader};
use crate::status;

/// Timeout for a leader to confirm its leadership and get access to its checkpoint.
pub(super) const BEGIN_DEADLINE: Duration = Duration::from_secs(20);
/// Timeout for the caller to consume the next part. After it the backup is aborted, because the pinned state
/// takes disk space.
pub(super) const PART_DEADLINE: Duration = Duration::from_secs(60);
/// How long a group may be without a leader before the backup fails.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// The parts of a group's checkpoint: header, rows, trailer.
pub(crate) type SnapshotPartStream = BoxStream<'static, Result<v1::SnapshotPart, Status>>;

pub(super) fn status_of(error: &BackupError) -> Status {
    match error {
        BackupError::Leadership(error) => status::from_propose(error),
        BackupError::Busy { .. } => status::unavailable(error.to_string()),
    }
}

/// Reads a group that this node leads.
pub(crate) async fn read_local(replica: &Replica) -> Result<SnapshotPartStream, Status> {
    let parts = replica.group.backup(BEGIN_DEADLINE).await.map_err(|error| status_of(&error))?;
    let (sender, receiver) = mpsc::channel(1);
    platform::spawn(async move {
        let mut parts = std::pin::pin!(parts);
        while let Some(part) = parts.next().await {
            let given = tokio::time::timeout(PART_DEADLINE, sender.send(part)).await;
            if !matches!(given, Ok(Ok(()))) {
                return;
            }
        }
    });
    Ok(ReceiverStream::new(receiver).boxed())
}

/// Reads a group from its leader. Retries while there is none.
pub(super) async fn read_group(state: &NodeState, group: RaftGroupId) -> Result<SnapshotPartStream, Status> {
    let until = Instant::now() + LEADER_TIMEOUT;
    loop {
        match try_read_group(state, group).await {
            Err(error) if status::is_transient(&error) && Instant::now() < until => {
                tokio::time::sleep(status::RETRY_LEADER).await;
            }
            outcome => return outcome,
        }
    }
}

async fn try_read_group(state: &NodeState, group: RaftGroupId) -> Result<SnapshotPartStream, Status> {
    match router::find_leader_for_node(state, group).await? {
        Leader::Local(replica) => read_local(&replica).await,
        Leader::Remote(remote) => {
            let answer = remote.client().read_group(v1::ReadGroupRequest { group }).await;
            answer
                .map(|parts| parts.into_inner().boxed())
                .map_err(|error| forward::transport_error(&remote, CallKind::Read, error))
        }
    }
}
