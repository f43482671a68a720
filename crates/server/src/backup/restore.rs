//! Restores a backup in this cluster.
//!
//! The rows go to the shards first. Then the catalog adds the queues, and the shards confirm and open them,
//! like those of any new queue.
//!
//! Every command may be repeated, and is repeated until it is answered. A restore that fails before the
//! catalog has added the queues is given up, and the shards delete its rows. After that point the restore
//! completes even if this node fails.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt as _;
use phalanx_backup::{Begin, Frame, Reader, Row};
use phalanx_proto::v1;
use phalanx_state_machine::catalog::records::RecordRow;
use phalanx_state_machine::catalog::{Catalog, QueueEntry};
use phalanx_state_machine::command::{
    BeginRestore, CommandKind, NameRestored, QueueKind, Restore, RestoreNext, RestoredRow,
};
use phalanx_state_machine::feature_level::{EXTENDED_FILTERS_LEVEL, RECORDS_LEVEL};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::limits::{
    GATEWAY_PREFIX, RECORD_BYTES_PER_NAMESPACE_MAX, RECORDS_PER_NAMESPACE_MAX,
};
use phalanx_state_machine::machine::LoadError;
use phalanx_state_machine::restore::{Translator, restored_shard};
use phalanx_state_machine::rows::{self, Table};
use tonic::Status;

use super::lineage::{LINEAGE_LEVEL, RestoredLineage};
use super::order::is_journal;
use crate::net::frames::FrameStream;
use crate::replica::CATALOG;
use crate::routing::catalog_reader;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_with_retry;
use crate::status::{self, Reason};

/// Approximate size of a step, bytes of rows. A larger row is a step of its own.
const STEP_BYTES: usize = 512 * 1024;
/// The catalog adds all queues and records in one command, so that it has all or none, unless their rows are
/// larger than this.
const CATALOG_COMMAND_BYTES_MAX: usize = 16 * 1024 * 1024;
/// More changes of records than a cluster makes after its last backup.
const RECORD_CHANGES_SINCE_BACKUP_MAX: u64 = 1 << 32;

/// Restores a backup.
///
/// # Errors
/// Why nothing was restored; `OUTCOME_UNKNOWN` if the catalog may have some or all of the queues.
pub(crate) async fn restore(
    state: &NodeState,
    mut chunks: FrameStream<v1::BackupChunk>,
) -> Result<v1::RestoreBackupResponse, Status> {
    // The beginning of a move would end the restore.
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
        Ok(()) => match progress.add_to_catalog().await {
            // The catalog may have added the queues. Then the restore goes on.
            Err(error) if status::has_reason(&error, Reason::OutcomeUnknown) => return Err(error),
            outcome => outcome,
        },
        Err(error) => Err(error),
    };
    if let Err(error) = outcome {
        tracing::warn!(message = error.message(), "a restore is given up");
        progress.give_up().await;
        return Err(error);
    }
    Ok(progress.response(reader.bytes()))
}

/// Sends all rows of the backup to the shards.
async fn receive_rows<'a>(
    state: &'a NodeState,
    chunks: &mut FrameStream<v1::BackupChunk>,
    reader: &mut Reader,
    progress: &mut Option<RestoreProgress<'a>>,
) -> Result<(), Status> {
    let damaged = |error: phalanx_backup::Error| status::invalid("backup", error);
    while let Some(chunk) = chunks.try_next().await? {
        reader.put(&chunk.data);
        while let Some(frame) = reader.next_frame().map_err(damaged)? {
            if let Some(progress) = progress.as_mut() {
                progress.handle_frame(frame).await?;
            } else if let Frame::Begin(begin) = frame {
                *progress = Some(RestoreProgress::begin(state, &begin).await?);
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
    entries: Vec<QueueEntry>,
    records: Vec<RecordRow>,
    lineage: RestoredLineage,
    /// The newest version of a record in the backup; 0: it has none.
    record_version: u64,
}

fn unreadable(LoadError(why): LoadError) -> Status {
    status::invalid("backup", why)
}

impl<'a> RestoreProgress<'a> {
    async fn begin(state: &'a NodeState, begin: &Begin) -> Result<Self, Status> {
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
            entries: Vec::new(),
            records: Vec::new(),
            lineage: RestoredLineage::new(&state.cluster().to_bytes(), &begin.cluster, after),
            record_version: 0,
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
                for Row { key, value } in rows.rows {
                    let entry = self.translator.queue_entry(&key, &value, self.shards);
                    let entry = entry.map_err(unreadable)?;
                    if entry.as_ref().is_some_and(|entry| !entry.annotations.is_empty()) {
                        catalog_reader::check_annotations_level(self.state)?;
                    }
                    if let Some(entry) = &entry {
                        catalog_reader::check_settings_level(self.state, &entry.settings)?;
                        if entry.source.as_ref().is_some_and(|source| source.has_extended_filter()) {
                            catalog_reader::check_supported(self.state, EXTENDED_FILTERS_LEVEL, "a filter")?;
                        }
                        if !entry.owner.is_empty() {
                            catalog_reader::check_option_level(self.state, "the owner of a queue")?;
                        }
                    }
                    self.entries.extend(entry);
                    let record = RecordRow::from_checkpoint(&key, &value).map_err(unreadable)?;
                    self.record_version =
                        record.as_ref().map_or(0, |(version, _)| *version).max(self.record_version);
                    self.records.extend(record.map(|(_, row)| row).filter(|row| !row.is_deleted));
                }
            }
            Frame::Rows(rows) => {
                let group = restored_shard(self.group, self.shards);
                for Row { key, value } in rows.rows {
                    if let Some(row) = self.translator.row(&key, &value).map_err(unreadable)? {
                        self.add_row(group, row).await?;
                    }
                }
            }
            Frame::Begin(_) | Frame::GroupEnd(_) | Frame::End(_) => {}
        }
        Ok(())
    }

    async fn add_row(&mut self, group: RaftGroupId, row: RestoredRow) -> Result<(), Status> {
        let size = row.key.len() + row.value.len();
        let target = self.targets.entry(group).or_default();
        if target.bytes + size > STEP_BYTES && !target.rows.is_empty() {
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
        };
        run_with_retry(self.state, group, CommandKind::Restore(restore)).await.map(drop)
    }

    /// Ends the rows of each shard. Queues that the catalog does not have were deleted while the backup was
    /// made, and are dropped.
    async fn complete(&mut self) -> Result<(), Status> {
        self.check_records_level()?;
        let named: BTreeSet<QueueUid> = self.entries.iter().map(|entry| entry.uid).collect();
        if named.len() < self.entries.len() {
            return Err(status::invalid("backup", "has two queues with the same uid"));
        }
        // The catalog may get the queues in several commands, and must not refuse a later one.
        let catalog = &self.state.catalog().group;
        let fits = catalog.read(|machine| Some(machine.catalog_state()?.check_queue_count(named.len())));
        fits.transpose().map_err(|rejection| status::from_rejection(&rejection))?;
        let groups: Vec<RaftGroupId> = self.targets.keys().copied().collect();
        for group in groups {
            let queues = self.targets.get(&group).map(|target| &target.queues);
            let dropped = queues.into_iter().flatten().filter(|uid| !named.contains(uid)).copied().collect();
            self.send_rows(group, RestoreNext::Complete, dropped).await?;
        }
        Ok(())
    }

    /// A catalog that does not know records would leave them out.
    fn check_records_level(&self) -> Result<(), Status> {
        let level = feature_level(self.state);
        if self.records.is_empty() || level >= RECORDS_LEVEL {
            return Ok(());
        }
        let why = format!(
            "has records, which need feature level {RECORDS_LEVEL}: first run `phalanx cluster upgrade`"
        );
        Err(status::invalid("backup", why))
    }

    /// Those of the backup, and its lineage. That must not keep a nearly full catalog from being restored.
    fn all_records(&self) -> Vec<RecordRow> {
        let mut all = self.records.clone();
        if feature_level(self.state) >= LINEAGE_LEVEL {
            all.extend(self.lineage.records(&self.entries));
        }
        let bytes: u64 = all.iter().map(|row| prost::Message::encoded_len(row) as u64).sum();
        if all.len() as u64 > RECORDS_PER_NAMESPACE_MAX || bytes > RECORD_BYTES_PER_NAMESPACE_MAX {
            tracing::warn!("the backup has too many records for gateways to keep the ids of its messages");
            all.truncate(self.records.len());
        }
        all
    }

    /// Adds the queues and records to the catalog. From here on the restore completes, even if this node
    /// fails.
    async fn add_to_catalog(&mut self) -> Result<(), Status> {
        // A running gateway begins to work off its queues as soon as they have names. What they refer to must
        // have its name by then.
        self.entries.sort_by_key(|entry| {
            let is_with_gateway = entry.name.starts_with(GATEWAY_PREFIX);
            (is_with_gateway, is_with_gateway && entry.source.is_some(), is_journal(entry))
        });
        let all_records = self.all_records();
        let (mut remaining, mut remaining_records) = (&self.entries[..], &all_records[..]);
        // The log takes no entry that is larger than a request may be.
        let bytes_max = CATALOG_COMMAND_BYTES_MAX.min(self.state.config.limits.request_bytes as usize);
        let record_versions_through = self.record_version.saturating_add(RECORD_CHANGES_SINCE_BACKUP_MAX);
        loop {
            let mut bytes = 0;
            let (records, later_records) = split_at_limit(remaining_records, &mut bytes, bytes_max);
            let (entries, later) = split_at_limit(remaining, &mut bytes, bytes_max);
            let last = later.is_empty() && later_records.is_empty();
            let named = NameRestored {
                uids_above: self.after,
                entries: entries.to_vec(),
                is_last: last,
                records: records.to_vec(),
                record_versions_through,
            };
            match run_with_retry(self.state, CATALOG, CommandKind::NameRestored(named)).await {
                Err(error) if status::is_transient(&error) => {
                    return Err(status::outcome_unknown(format!(
                        "the catalog did not answer: {}",
                        error.message()
                    )));
                }
                // The shards must keep the messages of the queues that the catalog has.
                Err(error) if remaining.len() < self.entries.len() => {
                    let (named, why) = (self.entries.len() - remaining.len(), error.message());
                    return Err(status::outcome_unknown(format!("only {named} queues were restored: {why}")));
                }
                outcome => outcome?,
            };
            if last {
                break;
            }
            (remaining, remaining_records) = (later, later_records);
        }
        let after = self.after;
        let confirmed = self.state.catalog().wait_until(|machine| {
            let catalog = machine.catalog_state()?;
            (catalog.is_restored(after) && catalog.pending().next().is_none()).then_some(())
        });
        confirmed.await.ok_or_else(|| status::outcome_unknown("the node is stopping"))
    }

    /// Tells the shards to delete the rows. Shards that cannot be reached do that when the next restore
    /// begins.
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

    fn response(&self, bytes: u64) -> v1::RestoreBackupResponse {
        let is_listed = |entry: &&QueueEntry| entry.part().is_none();
        let count = |kind: QueueKind| {
            self.entries.iter().filter(is_listed).filter(|entry| entry.kind() == kind).count() as u64
        };
        v1::RestoreBackupResponse {
            queues: count(QueueKind::Queue),
            topics: count(QueueKind::Topic),
            subscriptions: count(QueueKind::Subscription),
            bindings: count(QueueKind::Binding),
            bytes,
            records: self.records.len() as u64,
        }
    }
}

fn feature_level(state: &NodeState) -> u32 {
    state.catalog().group.read(|machine| machine.catalog_state().map_or(0, Catalog::level))
}

/// Splits off the rows that still fit a command, of which `bytes` are used. A command has at least one row.
fn split_at_limit<'a, T: prost::Message>(
    rows: &'a [T],
    bytes: &mut usize,
    bytes_max: usize,
) -> (&'a [T], &'a [T]) {
    let fits = rows.iter().take_while(|row| {
        let is_first = *bytes == 0;
        *bytes += row.encoded_len();
        is_first || *bytes <= bytes_max
    });
    rows.split_at(fits.count())
}
