//! Restores a backup into this cluster.
//!
//! The rows go to the shards first. Then the catalog adds the queues, and the shards confirm and open them as
//! for any new queue.
//!
//! Every command is idempotent, and is retried until it gets a response. A restore that fails before the
//! catalog has added the queues is aborted, and the shards delete its rows. After that point the restore
//! completes even if this node fails.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt as _;
use phalanx_backup::{Begin, Frame, Reader, Row};
use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{BeginRestore, CommandKind, Restore, RestoreNext, RestoredRow};
use phalanx_state_machine::history_gap::HistoryGap;
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::machine::LoadError;
use phalanx_state_machine::restore::{Translator, restored_shard};
use phalanx_state_machine::rows::{self, Table};
use tonic::Status;

use super::lineage::RestoredLineage;
use super::restored_catalog::RestoredCatalog;
use crate::net::frames::FrameStream;
use crate::replica::CATALOG;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::{field_bytes, run_with_retry};
use crate::status::{self, Reason};

/// Approximate size of a step, bytes of rows. A larger row is a step of its own.
const STEP_BYTES: usize = 512 * 1024;

/// Restores a backup.
///
/// # Errors
/// Why nothing was restored; `OUTCOME_UNKNOWN` if the catalog may have some or all of the queues.
pub(crate) async fn restore(
    state: &NodeState,
    mut chunks: FrameStream<v1::BackupChunk>,
) -> Result<v1::RestoreBackupResponse, Status> {
    // Pause the queue balancer, because starting a move would abort the restore.
    let _no_moves = state.balancer.hold_for_backup();
    let has_cluster = state.catalog().wait_until(|machine| machine.catalog_state()?.cluster());
    has_cluster.await.ok_or_else(|| status::unavailable("the node is stopping"))?;
    let mut reader = Reader::default();
    let mut progress: Option<RestoreProgress<'_>> = None;
    let outcome = receive_rows(state, &mut chunks, &mut reader, &mut progress).await;
    let Some(mut progress) = progress else {
        return Err(outcome.err().unwrap_or_else(|| status::invalid("backup", "has nothing in it")));
    };
    let outcome = match outcome {
        Ok(()) => progress.complete().await,
        Err(error) => Err(error),
    };
    let outcome = match outcome {
        Ok(()) => match progress.catalog.add(progress.after, &progress.lineage, progress.gap).await {
            // The catalog may have added the queues, in which case the restore must not be aborted.
            Err(error) if status::has_reason(&error, Reason::OutcomeUnknown) => return Err(error),
            outcome => outcome,
        },
        Err(error) => Err(error),
    };
    match outcome {
        Ok(response) => Ok(v1::RestoreBackupResponse { bytes: reader.bytes(), ..response }),
        Err(error) => {
            tracing::warn!(message = error.message(), "aborting a restore");
            progress.give_up().await;
            Err(error)
        }
    }
}

/// Sends all rows of the backup to the shards.
async fn receive_rows<'a>(
    state: &'a NodeState,
    chunks: &mut FrameStream<v1::BackupChunk>,
    reader: &mut Reader,
    progress: &mut Option<RestoreProgress<'a>>,
) -> Result<(), Status> {
    let damaged = |error: phalanx_backup::Error| status::invalid("backup", error);
    let mut without_access = false;
    while let Some(chunk) = chunks.try_next().await? {
        without_access |= chunk.without_access;
        reader.put(&chunk.data);
        while let Some(frame) = reader.next_frame().map_err(damaged)? {
            if let Some(progress) = progress.as_mut() {
                progress.handle_frame(frame).await?;
            } else if let Frame::Begin(begin) = frame {
                *progress = Some(RestoreProgress::begin(state, &begin, without_access).await?);
            }
        }
    }
    reader.finish().map_err(damaged)
}

/// What was sent to one shard.
#[derive(Default)]
struct ShardRows {
    step: u64,
    rows: Vec<RestoredRow>,
    bytes: usize,
    queues: BTreeSet<QueueUid>,
}

/// A restore that is running.
struct RestoreProgress<'a> {
    state: &'a NodeState,
    after: QueueUid,
    through: QueueUid,
    shards: RaftGroupId,
    translator: Translator,
    /// The group whose rows are being read.
    group: RaftGroupId,
    targets: BTreeMap<RaftGroupId, ShardRows>,
    catalog: RestoredCatalog<'a>,
    /// Queues that go to a different shard than the other queues of their former shard.
    displaced: BTreeMap<QueueUid, RaftGroupId>,
    lineage: RestoredLineage,
    /// When the backup was begun, wall-clock time.
    begun_ms: u64,
    /// The time since the newest entry of any shard in the backup, ms.
    entry_age_ms: Option<u64>,
    /// The history that is lost. It is known once all rows have come.
    gap: Option<HistoryGap>,
}

pub(super) fn unreadable(LoadError(why): LoadError) -> Status {
    status::invalid("backup", why)
}

impl<'a> RestoreProgress<'a> {
    async fn begin(state: &'a NodeState, begin: &Begin, without_access: bool) -> Result<Self, Status> {
        let uids = begin.uid_max;
        let after =
            run_with_retry(state, CATALOG, CommandKind::BeginRestore(BeginRestore { uid_count: uids }))
                .await?;
        let shards = state.catalog().group.read(|machine| {
            // Queues go to the shards from 1 to this number, which must all be open.
            let rows = machine.catalog_state().into_iter().flat_map(|catalog| catalog.groups());
            rows.filter(|row| row.group != CATALOG).take_while(|row| row.is_open()).count()
        });
        tracing::info!(after, uids, "a backup is being restored");
        Ok(Self {
            state,
            after,
            through: after + uids,
            shards: shards as RaftGroupId,
            translator: Translator::new(after).for_level(feature_level(state)),
            group: CATALOG,
            targets: BTreeMap::new(),
            catalog: RestoredCatalog::new(state, without_access),
            displaced: BTreeMap::new(),
            lineage: RestoredLineage::new(&state.cluster().to_bytes(), &begin.cluster, after),
            begun_ms: begin.begun_ms,
            entry_age_ms: None,
            gap: None,
        })
    }

    async fn handle_frame(&mut self, frame: Frame) -> Result<(), Status> {
        match frame {
            Frame::Group(group) => {
                self.group = group.group;
                let (now_ms, wall) = self.state.catalog().clock.now();
                self.translator.begin(group.machine_time_ms, wall.wall_ms(now_ms));
            }
            Frame::Rows(rows) if self.group == CATALOG => {
                for row in &rows.rows {
                    self.catalog.take_row(&self.translator, row, self.shards)?;
                }
            }
            // Only if the catalog comes first can it still decide where rows go.
            Frame::GroupEnd(_) if self.group == CATALOG && self.targets.is_empty() => {
                self.displaced = self.catalog.spread_parts(self.shards);
            }
            Frame::Rows(rows) => {
                let usual = restored_shard(self.group, self.shards);
                for Row { key, value } in rows.rows {
                    if let Some(row) = self.translator.row(&key, &value).map_err(unreadable)? {
                        let displaced = rows::row_uid_of(&row.key).and_then(|uid| self.displaced.get(&uid));
                        self.add_row(displaced.copied().unwrap_or(usual), row).await?;
                    } else if let Some(row) =
                        self.translator.deleted_books(&key, &value).map_err(unreadable)?
                    {
                        self.add_row(usual, row).await?;
                    }
                }
            }
            Frame::GroupEnd(_) if self.group != CATALOG => {
                self.entry_age_ms =
                    self.entry_age_ms.into_iter().chain([self.translator.shard_age_ms()]).min();
            }
            Frame::Begin(_) | Frame::GroupEnd(_) | Frame::End(_) => {}
        }
        Ok(())
    }

    async fn add_row(&mut self, group: RaftGroupId, row: RestoredRow) -> Result<(), Status> {
        let size = field_bytes(&row);
        let target = self.targets.entry(group).or_default();
        if target.bytes + size > STEP_BYTES.min(self.state.command_bytes_max()) && !target.rows.is_empty() {
            self.send_rows(group, RestoreNext::Step, Vec::new()).await?;
        }
        let target = self.targets.entry(group).or_default();
        if row.key.get(9) == Some(&(Table::Queue as u8)) {
            target.queues.extend(rows::row_uid_of(&row.key));
            self.lineage.add(&row);
        }
        target.bytes += size;
        target.rows.push(row);
        Ok(())
    }

    /// Sends the collected rows to a shard.
    async fn send_rows(
        &mut self,
        group: RaftGroupId,
        next: RestoreNext,
        dropped: Vec<QueueUid>,
    ) -> Result<(), Status> {
        let target = self.targets.entry(group).or_default();
        target.step += 1;
        target.bytes = 0;
        let restore = Restore {
            uids_above: self.after,
            uids_through: self.through,
            step: target.step,
            rows: std::mem::take(&mut target.rows),
            next: next.into(),
            dropped,
            by_wall_clock: self.state.catalog().clock.wall_clock().is_known(),
            gap_ms: self.gap.map_or(0, |gap| gap.span_ms),
        };
        run_with_retry(self.state, group, CommandKind::Restore(restore)).await.map(drop)
    }

    /// Ends the rows of each shard. Queues that the catalog does not have were deleted while the backup was
    /// made, and are dropped.
    async fn complete(&mut self) -> Result<(), Status> {
        let named = self.catalog.check()?;
        self.gap = Feature::HistoryGaps.is_in(feature_level(self.state)).then(|| self.measure_gap());
        let groups: Vec<RaftGroupId> = self.targets.keys().copied().collect();
        for group in groups {
            let queues = self.targets.get(&group).map(|target| &target.queues);
            let dropped = queues.into_iter().flatten().filter(|uid| !named.contains(uid)).copied().collect();
            // The last rows may fill an entry by themselves.
            self.send_rows(group, RestoreNext::Step, Vec::new()).await?;
            self.send_rows(group, RestoreNext::Complete, dropped).await?;
        }
        Ok(())
    }

    fn measure_gap(&self) -> HistoryGap {
        let (now_ms, wall) = self.state.catalog().clock.now();
        let now_ms = wall.wall_ms(now_ms);
        // A forced recovery writes its backup from disks that may have stopped long before.
        let age_ms = now_ms.saturating_sub(self.begun_ms).max(self.entry_age_ms.unwrap_or(0));
        HistoryGap::new(self.catalog.earlier_gap, age_ms, now_ms)
    }

    /// Aborts the restore, and tells the shards to delete its rows. Unreachable shards do so when the next
    /// restore begins.
    async fn give_up(&mut self) {
        let groups: Vec<RaftGroupId> = self.targets.keys().copied().collect();
        for group in groups {
            if let Some(target) = self.targets.get_mut(&group) {
                target.rows.clear();
            }
            if let Err(error) = self.send_rows(group, RestoreNext::GiveUp, Vec::new()).await {
                tracing::warn!(
                    group_id = group,
                    message = error.message(),
                    "a shard keeps rows of a restore that was given up"
                );
            }
        }
    }
}

pub(super) fn feature_level(state: &NodeState) -> u32 {
    state.catalog().group.read(|machine| machine.catalog_state().map_or(0, Catalog::level))
}
