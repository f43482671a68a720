//! Receives a whole snapshot: stores its parts as a new *generation* of checkpoint rows, which is verified
//! before it is used.
//!
//! Invariant: parts come in order (header, rows, trailer). A part out of order, or a failed check, discards
//! the whole generation.

use std::sync::Arc;

use phalanx_proto::raft::v1;
use phalanx_proto::raft::v1::snapshot_part::Part;
use phalanx_state_machine::machine::Machine;
use phalanx_storage::checkpoint::{CheckpointInstall, ManifestFields};
use tonic::Status;

use crate::checkpoint::writer::CheckpointStore;
use crate::group::Group;
use crate::snapshot::{self, ReceivedSnapshot, SnapshotHandle, SnapshotSource};
use crate::transport::wire::WireError;
use crate::types::{Snapshot, Vote};

/// Why a received snapshot was rejected. None of it is in use.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveError {
    #[error("parts are out of order")]
    Order,
    #[error("{0}")]
    Malformed(String),
    #[error("{received} rows arrived of {expected}")]
    Incomplete { received: u64, expected: u64 },
    #[error("the snapshot's rows cannot be loaded: {0}")]
    Machine(String),
    #[error("the loaded snapshot differs from the sender's state (digest {got:016x}, not {expected:016x})")]
    Digest { got: u64, expected: u64 },
    #[error("cannot store a part of the snapshot: {0}")]
    Storage(#[from] phalanx_storage::Error),
    #[error("a newer snapshot is on its way, or the replica was closed")]
    Superseded,
    #[error("the sender was deposed by the newer vote {0}")]
    Deposed(Vote),
    #[error("{0}")]
    Raft(String),
}

impl From<WireError> for ReceiveError {
    fn from(error: WireError) -> Self {
        Self::Malformed(error.to_string())
    }
}

impl From<ReceiveError> for Status {
    fn from(error: ReceiveError) -> Self {
        match error {
            ReceiveError::Superseded | ReceiveError::Deposed(_) => Self::aborted(error.to_string()),
            ReceiveError::Raft(why) => Self::unavailable(why),
            error => Self::data_loss(error.to_string()),
        }
    }
}

/// A snapshot that is being received.
pub(crate) struct SnapshotReceiver {
    store: Arc<CheckpointStore>,
    current: Option<(ManifestFields, CheckpointInstall)>,
    row_count: u64,
}

impl SnapshotReceiver {
    pub(crate) fn new(store: Arc<CheckpointStore>) -> Self {
        Self { store, current: None, row_count: 0 }
    }

    /// Takes one part. After the trailer, it returns the complete and checked snapshot.
    pub(crate) async fn take(
        &mut self,
        part: v1::SnapshotPart,
    ) -> Result<Option<ReceivedSnapshot>, ReceiveError> {
        match part.part.ok_or(ReceiveError::Order)? {
            Part::Header(header) => {
                if self.current.is_some() {
                    return Err(ReceiveError::Order);
                }
                let fields = snapshot::fields_of(header)?;
                let install = self.store.begin_install().await?;
                self.current = Some((fields, install));
                Ok(None)
            }
            Part::Rows(rows) => {
                let (fields, install) = self.current.take().ok_or(ReceiveError::Order)?;
                let rows = snapshot::decode_rows(rows).map_err(ReceiveError::Malformed)?;
                self.row_count += rows.len() as u64;
                let install = self.store.put_rows(install, rows).await?;
                self.current = Some((fields, install));
                Ok(None)
            }
            Part::Trailer(trailer) => {
                let (fields, install) = self.current.take().ok_or(ReceiveError::Order)?;
                if trailer.row_count != self.row_count {
                    return Err(ReceiveError::Incomplete {
                        received: self.row_count,
                        expected: trailer.row_count,
                    });
                }
                self.check(fields, install).await.map(Some)
            }
        }
    }

    /// Builds the machine from the rows as they were stored, not as they arrived.
    async fn check(
        &self,
        fields: ManifestFields,
        install: CheckpointInstall,
    ) -> Result<ReceivedSnapshot, ReceiveError> {
        let (install, machine) = self.store.load_install(install).await?;
        let machine = machine.map_err(|error| ReceiveError::Machine(error.to_string()))?;
        check_digest(&machine, &fields)?;
        Ok(ReceivedSnapshot { install, fields, row_count: self.row_count, machine })
    }
}

pub(super) fn check_digest(machine: &Machine, fields: &ManifestFields) -> Result<(), ReceiveError> {
    if machine.digest() != fields.digest {
        return Err(ReceiveError::Digest { got: machine.digest(), expected: fields.digest });
    }
    Ok(())
}

/// Hands the snapshot of the leader with `vote` to Raft. Returns the replica's vote afterwards.
pub(crate) async fn install(
    group: &Group,
    vote: Vote,
    received: ReceivedSnapshot,
) -> Result<Vote, ReceiveError> {
    let meta = snapshot::meta_of(&received.fields).map_err(WireError::from)?;
    tracing::info!(group_id = group.id(), index = received.fields.index, "a snapshot was received");
    let source = SnapshotSource::Received(Box::new(received));
    let snapshot = Snapshot { meta, snapshot: SnapshotHandle { source } };
    let answer = group.raft().install_full_snapshot(vote, snapshot).await;
    Ok(answer.map_err(|error| ReceiveError::Raft(error.to_string()))?.vote)
}
