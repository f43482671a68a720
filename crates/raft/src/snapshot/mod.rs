//! Raft snapshots. A snapshot is one replica's durable checkpoint, transferred row by row to another replica.
//!
//! No snapshot file is ever built. The handle that openraft passes around either refers to this replica's own
//! checkpoint, or holds a received *generation* (a separate set of rows) that is verified but not in use yet.
//! Verification covers the row count, the checksum of each part, and the digest of the resulting state
//! machine.
//!
//! A snapshot normally travels as a *copy* (docs/adr/0048): a resumable transfer from `copy_sender` to
//! `copy_receiver`, which skips the rows that the receiver has, and carries later entries too. Backups and
//! older nodes get the whole snapshot, as the parts defined in this file.
//!
//! Invariant: a generation is used only if the state machine built from it has the sender's digest.

pub mod copies;
pub mod copy_calls;
mod copy_receiver;
mod copy_sender;
mod incoming;
pub mod snapshot_receiver;
pub mod snapshot_throttle;
mod spool;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use phalanx_proto::raft::v1;
use phalanx_proto::raft::v1::raft_client::RaftClient;
use phalanx_proto::raft::v1::snapshot_part::Part;
use phalanx_state_machine::machine::Machine;
use phalanx_storage::checkpoint::{CheckpointInstall, ManifestFields};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::checkpoint::reader::CheckpointReader;
use crate::checkpoint::writer::CheckpointStore;
use crate::codec::decode_membership;
use crate::machine_store::MachineStore;
use crate::transport::wire::{self, RpcRoute};
use crate::types::{SnapshotMeta, Vote, log_id};
use snapshot_throttle::SnapshotThrottle;

/// Parts that may be in flight without an acknowledgement.
const PARTS_IN_FLIGHT_MAX: usize = 2;
/// The slowest rate at which a receiver is expected to load a whole snapshot, in bytes per second. The
/// sender's timeout is derived from it.
const LOAD_BYTES_PER_SECOND_MIN: u64 = 8 * 1024 * 1024;

/// A reference to a snapshot, which serves as openraft's `SnapshotData`.
pub struct SnapshotHandle {
    pub(crate) source: SnapshotSource,
}

pub(crate) enum SnapshotSource {
    /// This replica's own checkpoint.
    Own(MachineStore),
    /// Received and checked.
    Received(Box<ReceivedSnapshot>),
}

/// A new generation that is complete, and the machine built from it.
pub(crate) struct ReceivedSnapshot {
    pub install: CheckpointInstall,
    pub fields: ManifestFields,
    pub row_count: u64,
    pub machine: Machine,
}

/// The metadata of a checkpoint for openraft.
pub(crate) fn meta_of(fields: &ManifestFields) -> Result<SnapshotMeta, crate::codec::CodecError> {
    Ok(SnapshotMeta {
        last_log_id: Some(log_id(fields.term, fields.index)),
        last_membership: decode_membership(fields.membership.clone())?,
    })
}

/// Why a snapshot could not be sent. All of these errors are retryable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    #[error("the checkpoint cannot be read: {0}")]
    Source(String),
    #[error("the receiver refused: {0}")]
    Refused(#[from] Status),
    #[error("no acknowledgement of a part within {0:?}")]
    TimedOut(Duration),
    #[error("the receiver ended the stream early")]
    Ended,
    #[error("the log could not keep the entries for the receiver: it takes them more slowly than they come")]
    Overtaken,
    #[error("the receiver knows the newer vote {0}")]
    Deposed(Vote),
}

/// The parts of a checkpoint, in order: header, rows, trailer.
pub(crate) struct SnapshotParts {
    rows: CheckpointReader,
    state: PartState,
    row_count: u64,
}

enum PartState {
    Header,
    Rows,
    Done,
}

impl SnapshotParts {
    pub(crate) fn new(rows: CheckpointReader) -> Self {
        Self { rows, state: PartState::Header, row_count: 0 }
    }

    /// The next part; `None` after the trailer.
    pub(crate) async fn next(&mut self) -> Result<Option<v1::SnapshotPart>, String> {
        let part = match self.state {
            PartState::Done => return Ok(None),
            PartState::Header => {
                self.state = PartState::Rows;
                Part::Header(header_of(self.rows.fields()))
            }
            PartState::Rows => {
                let rows = self.rows.next().await.map_err(|error| error.to_string())?;
                if rows.is_empty() {
                    self.state = PartState::Done;
                    Part::Trailer(v1::SnapshotTrailer { row_count: self.row_count })
                } else {
                    self.row_count += rows.len() as u64;
                    Part::Rows(encode_rows(rows))
                }
            }
        };
        Ok(Some(v1::SnapshotPart { part: Some(part) }))
    }
}

pub(crate) fn header_of(fields: &ManifestFields) -> v1::SnapshotHeader {
    v1::SnapshotHeader {
        last: Some(v1::LogId { term: fields.term, index: fields.index }),
        membership: fields.membership.clone(),
        machine_time_ms: fields.machine_time_ms,
        digest: fields.digest,
    }
}

/// The manifest fields that a header describes.
pub(crate) fn fields_of(header: v1::SnapshotHeader) -> Result<ManifestFields, wire::WireError> {
    let last = header.last.ok_or(wire::WireError::Missing("last"))?;
    // Checked now rather than after all rows were stored.
    decode_membership(header.membership.clone())?;
    Ok(ManifestFields {
        term: last.term,
        index: last.index,
        membership: header.membership,
        machine_time_ms: header.machine_time_ms,
        digest: header.digest,
    })
}

pub(crate) fn encode_rows(rows: Vec<(Bytes, Bytes)>) -> v1::SnapshotRows {
    let rows: Vec<_> = rows.into_iter().map(|(key, value)| v1::SnapshotRow { key, value }).collect();
    v1::SnapshotRows { crc: crc_of(&rows), rows }
}

/// The rows of a part, if their checksum is right.
///
/// # Errors
/// When the checksum is wrong.
pub fn decode_rows(part: v1::SnapshotRows) -> Result<Vec<(Bytes, Bytes)>, String> {
    if crc_of(&part.rows) != part.crc {
        return Err("a part of the snapshot was damaged on its way".to_owned());
    }
    Ok(part.rows.into_iter().map(|row| (row.key, row.value)).collect())
}

fn crc_of(rows: &[v1::SnapshotRow]) -> u32 {
    let step =
        |crc, row: &v1::SnapshotRow| crc32c::crc32c_append(crc32c::crc32c_append(crc, &row.key), &row.value);
    rows.iter().fold(0, step)
}

/// Sends all of a checkpoint to a follower on an older node. Returns the follower's vote afterwards.
async fn send_whole(
    mut bulk: RaftClient,
    route: RpcRoute,
    vote: Vote,
    checkpoint: &Arc<CheckpointStore>,
    part_timeout: Duration,
    throttle: &SnapshotThrottle,
) -> Result<Vote, TransferError> {
    let rows = checkpoint.stream().await.map_err(|error| TransferError::Source(error.to_string()))?;
    let _hold = checkpoint.copies().holds.hold_after(rows.fields().index);
    // The last part is acknowledged only after all rows are loaded.
    let load_timeout =
        part_timeout + Duration::from_secs(rows.manifest().row_bytes / LOAD_BYTES_PER_SECOND_MIN);
    let mut parts = SnapshotParts::new(rows);
    let (outgoing, requests) = mpsc::channel(1);
    let ballot = wire::encode_vote(&vote);
    let silent = |_| TransferError::TimedOut(part_timeout);
    // The receiver responds to the call only after its first message, so queue that message before waiting.
    let header = parts.next().await.map_err(TransferError::Source)?;
    let hello = v1::InstallSnapshotRequest { peer: Some(route.encode()), ballot: Some(ballot), part: header };
    outgoing.try_send(hello).map_err(|_| TransferError::Ended)?;
    let call = bulk.install_snapshot(ReceiverStream::new(requests));
    let mut answers = tokio::time::timeout(part_timeout, call).await.map_err(silent)??.into_inner();
    let mut in_flight = 1;
    while let Some(part) = parts.next().await.map_err(TransferError::Source)? {
        throttle.wait_to_send(part.encoded_len()).await;
        let request = v1::InstallSnapshotRequest { peer: None, ballot: None, part: Some(part) };
        let sent = tokio::time::timeout(part_timeout, outgoing.send(request)).await.map_err(silent)?;
        if sent.is_err() {
            // The call has ended, and its status says why.
            return Err(next_acknowledgement(&mut answers, part_timeout)
                .await
                .err()
                .unwrap_or(TransferError::Ended));
        }
        in_flight += 1;
        if in_flight > PARTS_IN_FLIGHT_MAX {
            next_acknowledgement(&mut answers, part_timeout).await?;
            in_flight -= 1;
        }
    }
    drop(outgoing);
    let mut last = None;
    while in_flight > 0 {
        last = next_acknowledgement(&mut answers, load_timeout).await?;
        in_flight -= 1;
    }
    let ballot = last.ok_or(TransferError::Ended)?;
    wire::decode_vote(Some(ballot)).map_err(|error| TransferError::Refused(error.into()))
}

async fn next_acknowledgement(
    answers: &mut Streaming<v1::InstallSnapshotResponse>,
    part_timeout: Duration,
) -> Result<Option<v1::Ballot>, TransferError> {
    let next = tokio::time::timeout(part_timeout, answers.message()).await;
    let next = next.map_err(|_| TransferError::TimedOut(part_timeout))?;
    next?.map(|answer| answer.ballot).ok_or(TransferError::Ended)
}

/// The parts of a checkpoint as a stream.
pub(crate) fn part_stream(
    rows: CheckpointReader,
) -> impl futures::Stream<Item = Result<v1::SnapshotPart, Status>> + Send {
    futures::stream::try_unfold(SnapshotParts::new(rows), |mut parts| async move {
        let next = parts.next().await.map_err(Status::unavailable)?;
        Ok(next.map(|part| (part, parts)))
    })
    .boxed()
}
