//! Creates a backup: reads the groups in order, and streams frames as fast as the caller consumes them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use phalanx_backup::{Begin, Frame, Group, Row, Writer};
use phalanx_canary::Canary;
use phalanx_proto::raft::v1::snapshot_part::Part;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::{Catalog, QueueEntry, access_uid_of};
use phalanx_state_machine::ids::{Id128, QueueUid, RaftGroupId};
use phalanx_state_machine::restore::decode_queue_entry;
use tokio::sync::mpsc;
use tonic::Status;

use super::cut::Cut;
use super::order::{FeedEdge, PassFilter, ReadOrder, decode_queue_row, find_router};
use super::read::{PART_DEADLINE, SnapshotPartStream, read_group};
use super::salvage::SalvagedQueues;
use super::transfers::SavedQueues;
use crate::convert::id_bytes;
use crate::replica::CATALOG;
use crate::routing::node_state::NodeState;
use crate::status::{self, Reason};

/// Maximum chunk size, in bytes. A client's limit on gRPC messages may be smaller than a frame.
const CHUNK_BYTES_MAX: usize = 1024 * 1024;

/// The channel to which the chunks of a backup are sent.
pub type ChunkSender = mpsc::Sender<Result<v1::BackupChunk, Status>>;

/// Reads groups for a backup.
pub(crate) trait GroupReader: Sync {
    /// Reads the state of a group at one entry of its log.
    fn read(&self, group: RaftGroupId) -> BoxFuture<'_, Result<SnapshotPartStream, Status>>;
}

impl GroupReader for NodeState {
    fn read(&self, group: RaftGroupId) -> BoxFuture<'_, Result<SnapshotPartStream, Status>> {
        read_group(self, group).boxed()
    }
}

/// Maximum number of queues that may be created during a backup. A restore reserves a uid for each.
const CREATED_MEANWHILE_MAX: u64 = 100_000;

/// What goes into a backup.
pub(crate) struct Scope {
    /// The order in which to read the groups, or `None` for a cut.
    order: Option<ReadOrder>,
    /// All groups, the catalog's included.
    pub(crate) groups: Vec<RaftGroupId>,
    uid_max: QueueUid,
    /// Set for a backup from disks: its groups are from different times.
    salvage: Option<SalvagedQueues>,
    without_access: bool,
}

impl Scope {
    /// Everything that a catalog has, with room for queues that are created while the backup is made.
    pub(crate) fn of(catalog: Option<&Catalog>) -> Self {
        Self {
            order: None,
            groups: catalog.iter().flat_map(|catalog| catalog.groups()).map(|row| row.group).collect(),
            uid_max: catalog.map_or(0, Catalog::last_uid) + CREATED_MEANWHILE_MAX,
            salvage: None,
            without_access: false,
        }
    }

    /// The scope of a backup from disks: the surviving catalog, and the queues that were found in the shards.
    pub(crate) fn of_salvaged(catalog: &Catalog, salvage: SalvagedQueues) -> Self {
        let entries: Vec<QueueEntry> = catalog.queues().map(|entry| salvage.entry(entry)).collect();
        Self { order: Some(ReadOrder::of(entries.iter())), salvage: Some(salvage), ..Self::of(Some(catalog)) }
    }
}

struct Backup<'a> {
    source: &'a dyn GroupReader,
    writer: Writer,
    out: &'a ChunkSender,
    order: ReadOrder,
    uid_max: QueueUid,
    salvage: Option<SalvagedQueues>,
    without_access: bool,
    /// The queues and topics in the catalog of the backup.
    entries: Vec<QueueEntry>,
    /// Set while the shards of a running cluster are read one after the other.
    saved: Option<SavedQueues>,
}

/// Makes a backup of the whole cluster.
///
/// # Errors
/// Why the backup is incomplete. It then has no end mark.
pub(crate) async fn create(
    state: &Arc<NodeState>,
    request: v1::CreateBackupRequest,
    out: &ChunkSender,
) -> Result<(), Status> {
    let origin = (state.cluster(), state.clock.wall_ms());
    let mut scope = state.catalog().group.read(|machine| {
        let catalog = machine.catalog_state();
        let mut scope = Scope { without_access: request.without_access, ..Scope::of(catalog) };
        // A new shard has no queues, and may have no leader yet.
        scope
            .groups
            .retain(|group| catalog.and_then(|all| all.group(*group)).is_some_and(|row| row.is_open()));
        scope
    });
    if scope.groups.is_empty() {
        return Err(status::unavailable("the cluster is being founded"));
    }
    if !Canary::BackupWithoutCut.is_planted()
        && let Some(cut) = Cut::take(state, &scope.groups).await?
    {
        return write(&cut, scope, origin, out).await;
    }
    let _no_moves = state.balancer.hold_for_backup();
    check_ordered_reading(state)?;
    scope.order =
        state.catalog().group.read(|machine| machine.catalog_state().map(|all| ReadOrder::of(all.queues())));
    write(state.as_ref(), scope, origin, out).await
}

/// Fails if reading the shards one after the other could miss messages. Leaders also check this, because the
/// node that makes the backup may run an older version that does not.
pub(crate) fn check_ordered_reading(state: &NodeState) -> Result<(), Status> {
    state.catalog().group.read(|machine| match machine.catalog_state() {
        Some(catalog) if !Canary::BackupWithoutCut.is_planted() => check_order_exists(catalog.queues()),
        _ => Ok(()),
    })
}

fn check_order_exists<'a>(mut entries: impl Iterator<Item = &'a QueueEntry> + Clone) -> Result<(), Status> {
    let uid = FeedEdge::find_cycle(entries.clone()).or_else(|| find_router(entries.clone()));
    match entries.find(|entry| Some(entry.uid) == uid).map(|entry| &entry.name) {
        None => Ok(()),
        Some(name) => Err(status::new(
            Reason::Unsupported,
            format!(
                "messages of {name:?} go back and forth between shards, as in a retry loop or a \
                 transaction, and a backup could lose some while a node runs an older version: upgrade all \
                 nodes first"
            ),
        )),
    }
}

/// Writes the groups of `scope`, one after the other, as a backup of `cluster` from `begun_ms`.
///
/// # Errors
/// As for [`create`].
pub(crate) async fn write(
    source: &dyn GroupReader,
    scope: Scope,
    (cluster, begun_ms): (Id128, u64),
    out: &ChunkSender,
) -> Result<(), Status> {
    let Scope { order, groups: mut shards, uid_max, salvage, without_access } = scope;
    shards.retain(|group| *group != CATALOG);
    let mut backup = Backup {
        source,
        writer: Writer::default(),
        out,
        order: ReadOrder::default(),
        uid_max,
        salvage,
        without_access,
        entries: Vec::new(),
        saved: None,
    };
    let version = env!("CARGO_PKG_VERSION").to_owned();
    let begin =
        backup.writer.frame(Frame::Begin(Begin { cluster: id_bytes(cluster), version, begun_ms, uid_max }));
    backup.send(begin).await?;
    if let Some(order) = order {
        let is_checked = backup.salvage.is_none() && !Canary::BackupWithoutCut.is_planted();
        backup.order = order;
        backup.saved = is_checked.then(SavedQueues::default);
        backup.write_shards(&mut shards).await?;
        let saved = backup.saved.take();
        // The catalog is read last, so that it has every queue that the shards had.
        backup.write_group(CATALOG, 0).await?;
        backup.check_unchanged()?;
        if let Some(saved) = saved {
            check_order_exists(backup.entries.iter())?;
            saved.check(source, &shards, &backup.entries).await?;
        }
    } else {
        // The catalog is read first, because it says which of two shards owns a moving queue.
        backup.write_group(CATALOG, 0).await?;
        backup.order = ReadOrder::of_cut(backup.entries.iter());
        backup.write_shards(&mut shards).await?;
    }
    if backup.entries.iter().any(|entry| entry.uid > uid_max) {
        return Err(changed_meanwhile("more queues were created than a backup has room for"));
    }
    if backup.salvage.is_none() && backup.entries.iter().any(|entry| !shards.contains(&entry.group)) {
        return Err(changed_meanwhile("a new shard got a queue"));
    }
    let end = std::mem::take(&mut backup.writer).end();
    backup.send(end).await
}

impl Backup<'_> {
    async fn send(&self, mut bytes: Bytes) -> Result<(), Status> {
        while !bytes.is_empty() {
            let data = bytes.split_to(bytes.len().min(CHUNK_BYTES_MAX));
            let sending = self.out.send(Ok(v1::BackupChunk { data, ..v1::BackupChunk::default() }));
            // A backup from disks needs no timeout, because it holds up no running cluster.
            let patience = if self.salvage.is_some() { Duration::MAX } else { PART_DEADLINE };
            match tokio::time::timeout(patience, sending).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(status::unavailable("the receiver of the backup is gone")),
                Err(_) => return Err(status::unavailable("the receiver of the backup has stalled")),
            }
        }
        Ok(())
    }

    async fn write_shards(&mut self, shards: &mut [RaftGroupId]) -> Result<(), Status> {
        shards.sort_by_key(|shard| self.order.shard_rank(*shard));
        for pass in 0..self.order.pass_count() {
            for shard in &*shards {
                self.write_group(*shard, pass).await?;
            }
        }
        Ok(())
    }

    /// Writes the queues of a group that belong to this pass.
    async fn write_group(&mut self, group: RaftGroupId, pass: u32) -> Result<(), Status> {
        let mut parts = self.source.read(group).await?;
        let order = self.order.clone();
        let mut filter = PassFilter::new(&order, group, pass);
        if let Some(saved) = &mut self.saved {
            saved.begin_read();
        }
        while let Some(part) = parts.next().await {
            match part?.part {
                Some(Part::Header(header)) => {
                    let last = header.last.unwrap_or_default();
                    let term = last.term;
                    let index = last.index;
                    let machine_time_ms = header.machine_time_ms;
                    let digest = header.digest;
                    let begin = Group { group, term, index, machine_time_ms, digest };
                    let begin = self.writer.frame(Frame::Group(begin));
                    self.send(begin).await?;
                }
                Some(Part::Rows(rows)) => {
                    let mut taken = Vec::new();
                    for (key, mut value) in phalanx_raft::snapshot_rows(rows).map_err(status::unavailable)? {
                        if let Some(salvage) = &self.salvage
                            && let Some(changed) = salvage.change_row(&key, &value)?
                        {
                            value = changed;
                            filter.is_complete = false;
                        }
                        if group == CATALOG {
                            let entry = decode_queue_entry(&key, &value);
                            self.entries.extend(entry.map_err(|error| status::internal(error.to_string()))?);
                        }
                        if self.without_access && access_uid_of(&key).is_some() {
                            filter.is_complete = false;
                        } else if filter.select(&key, &value)? {
                            if let Some(saved) = &mut self.saved
                                && let Some((uid, row)) = decode_queue_row(&key, &value)?
                            {
                                saved.add(uid, row);
                            }
                            taken.push(Row { key, value });
                        }
                    }
                    if !taken.is_empty() {
                        let rows = self.writer.rows(taken);
                        self.send(rows).await?;
                    }
                }
                Some(Part::Trailer(_)) => {
                    if filter.last_uid > self.uid_max {
                        return Err(changed_meanwhile("more queues were created than a backup has room for"));
                    }
                    let end = self.writer.group_end(filter.is_complete);
                    return self.send(end).await;
                }
                None => return Err(status::internal("an unknown part of a checkpoint")),
            }
        }
        Err(ended_early(group))
    }

    /// Checks that the backup is consistent: its order was chosen by the bindings and shards at its
    /// beginning.
    fn check_unchanged(&self) -> Result<(), Status> {
        if FeedEdge::all(self.entries.iter()).iter().any(|edge| !self.order.is_respected(edge)) {
            return Err(changed_meanwhile("a binding was created"));
        }
        if self.entries.iter().any(|entry| self.order.has_moved(entry)) {
            return Err(changed_meanwhile("a queue was moved to another shard"));
        }
        Ok(())
    }
}

pub(super) fn ended_early(group: RaftGroupId) -> Status {
    status::unavailable(format!("reading group {group} ended early"))
}

pub(super) fn changed_meanwhile(what: &str) -> Status {
    status::unavailable(format!("{what} while the backup was made: start it again"))
}
