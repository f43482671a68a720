//! `Records.WatchRecords`: streams the changes of records after a given version.
//!
//! The catalog's leader serves the stream, because only its copy of the records is known to be current. It
//! reads the next changes when the caller is ready for them, and buffers none. So a slow caller costs no
//! memory: it gets only the last change of each record. If it falls so far behind that deletions are
//! forgotten, its stream ends, and it must start over. Invariant: a frame's version never exceeds what its
//! caller has received.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream;
use phalanx_proto::v1;
use phalanx_raft::Leadership;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::catalog::records::RecordSelection;
use phalanx_state_machine::limits::RECORD_DELETIONS_MAX;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::{is_shown, record_to_proto};
use crate::api::retry::time_left;
use crate::auth::authorize;
use crate::auth::caller::Caller;
use crate::net::forward;
use crate::net::frames::FrameStream;
use crate::replica::{CATALOG, Replica};
use crate::routing::catalog_reader;
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, Leader};
use crate::status::{self, Reason};

/// Maximum number of changes that are scanned under one lock, which blocks the apply path.
const SCAN_CHANGES_MAX: usize = 4_096;
/// A frame ends with the value that brings it to this size, bytes.
const FRAME_VALUE_BYTES_MAX: usize = 1024 * 1024;
/// Number of irrelevant changes after which a caller is sent the new version anyway. It can then resume from
/// there, instead of starting over.
const SILENT_VERSIONS_MAX: u64 = 1_000;
const _: () = assert!(SILENT_VERSIONS_MAX < RECORD_DELETIONS_MAX as u64);

/// Opens a watch, on this node or by forwarding it to the leader. `watched` has the caller's selection, and
/// the permit that the watch holds until it ends.
///
/// # Errors
/// `CHANGES_FORGOTTEN`, or why the catalog's leader cannot be asked.
pub(super) async fn open(
    state: &NodeState,
    caller: &Caller,
    request: v1::WatchRecordsRequest,
    watched: (RecordSelection, OwnedSemaphorePermit),
) -> Result<FrameStream<v1::WatchRecordsResponse>, Status> {
    match router::find_leader(state, caller, CATALOG).await? {
        Leader::Local(replica) => {
            let deadline = Instant::now() + caller.unary_deadline(state.groups.pace());
            let watch = RecordWatch::begin(replica, request.after_version, watched, deadline).await?;
            Ok(watch.into_frames(state.stop.clone()))
        }
        Leader::Remote(remote) => {
            let request = stream::once(std::future::ready(request));
            let answer = forward::streaming(caller, &remote, &authorize::WATCH_RECORDS, request).await?;
            let permit = watched.1;
            let frames = answer.into_inner().map(move |frame| {
                let _held_until_the_end = &permit;
                frame.map_err(|error| forward::stream_error(&remote, error))
            });
            Ok(frames.boxed())
        }
    }
}

/// A watch that this node serves as the catalog's leader.
struct RecordWatch {
    replica: Arc<Replica>,
    selection: RecordSelection,
    /// The caller has all changes up to this version.
    version: u64,
    /// The version of the last frame; `None`: there was none.
    told_version: Option<u64>,
    /// If the caller started without records: the newest version at that time. It needs no deletions up to
    /// that version.
    began_at: u64,
    applied: watch::Receiver<u64>,
    leadership: watch::Receiver<Leadership>,
    term: u64,
    _permit: OwnedSemaphorePermit,
}

impl RecordWatch {
    async fn begin(
        replica: Arc<Replica>,
        version: u64,
        (selection, permit): (RecordSelection, OwnedSemaphorePermit),
        deadline: Instant,
    ) -> Result<Self, Status> {
        let leadership = replica.group.leadership();
        let term = leadership.borrow().term;
        catalog_reader::linearize(&replica, time_left(deadline)).await?;
        let newest = replica.group.read(|machine| machine.catalog_state().map_or(0, Catalog::record_version));
        let watch = Self {
            selection,
            version,
            told_version: None,
            began_at: if version == 0 { newest } else { 0 },
            applied: replica.applied_index.clone(),
            leadership,
            term,
            replica,
            _permit: permit,
        };
        // Read once now, so that an error fails the call itself rather than its first frame.
        watch.read().map(|_| watch)
    }

    fn into_frames(self, stop: CancellationToken) -> FrameStream<v1::WatchRecordsResponse> {
        let frames = stream::unfold(Some((self, stop)), async |watch| {
            let (mut watch, stop) = watch?;
            let frame = stop.run_until_cancelled(watch.next()).await;
            match frame.unwrap_or_else(|| Err(status::unavailable("the node is stopping"))) {
                Ok(frame) => Some((Ok(frame), Some((watch, stop)))),
                Err(error) => Some((Err(error), None)),
            }
        });
        frames.boxed()
    }

    /// Waits for the next frame.
    async fn next(&mut self) -> Result<v1::WatchRecordsResponse, Status> {
        loop {
            self.applied.borrow_and_update();
            let frame = self.read()?;
            self.version = frame.version;
            let silent = self.told_version.map(|told| frame.version - told);
            let is_news = frame.caught_up && silent.is_none_or(|versions| versions >= SILENT_VERSIONS_MAX);
            if !frame.changes.is_empty() || is_news {
                self.told_version = Some(frame.version);
                return Ok(frame);
            }
            if !frame.caught_up {
                tokio::task::yield_now().await;
                continue;
            }
            tokio::select! {
                changed = self.applied.changed() => {
                    changed.map_err(|_| status::unavailable("the node is stopping"))?;
                }
                () = leadership_lost(&mut self.leadership, self.term) => {
                    return Err(status::not_leader(CATALOG, None));
                }
            }
        }
    }

    /// The changes that the caller does not have, as many as fit a frame.
    fn read(&self) -> Result<v1::WatchRecordsResponse, Status> {
        self.replica.group.read(|machine| {
            let mut frame = v1::WatchRecordsResponse { version: self.version, ..Default::default() };
            let Some(catalog) = machine.catalog_state() else { return Ok(frame) };
            let changes =
                catalog.record_changes(self.version, self.began_at).ok_or_else(changes_forgotten)?;
            let mut bytes = 0;
            for (count, (version, row)) in changes.enumerate() {
                if count >= SCAN_CHANGES_MAX || bytes >= FRAME_VALUE_BYTES_MAX {
                    return Ok(frame);
                }
                frame.version = version;
                let is_known = row.is_deleted && version <= self.began_at;
                if self.selection.contains(row) && is_shown(&self.selection, row) && !is_known {
                    bytes += row.value.len();
                    let record = Some(record_to_proto(version, row));
                    frame.changes.push(v1::RecordChange { record, deleted: row.is_deleted });
                }
            }
            frame.version = catalog.record_version();
            frame.caught_up = true;
            Ok(frame)
        })
    }
}

/// Resolves when this node loses leadership, after which its records may be stale.
async fn leadership_lost(leadership: &mut watch::Receiver<Leadership>, term: u64) {
    // An error means that the group has stopped.
    let _ = leadership.wait_for(|now| !now.is_leader || now.term != term).await;
}

fn changes_forgotten() -> Status {
    let why = "not all changes since that version are known any more: drop the records that you have, and watch \
               from version 0 on";
    status::new(Reason::ChangesForgotten, why)
}
