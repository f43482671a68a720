//! The catalog's part of a restore: collects queues, records, policies and access entries, and adds them when
//! the shards have all rows.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_backup::Row;
use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::records::RecordRow;
use phalanx_state_machine::catalog::{Catalog, QueueEntry};
use phalanx_state_machine::command::{Access, CommandKind, NameRestored, PutPolicy, QueueKind};
use phalanx_state_machine::history_gap::HistoryGap;
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::limits::GATEWAY_PREFIX;
use phalanx_state_machine::restore::Translator;
use tonic::Status;

use super::lineage::RestoredLineage;
use super::order::is_journal;
use super::restore::{feature_level, unreadable};
use crate::replica::CATALOG;
use crate::routing::catalog_reader;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::{CommandRoom, run_with_retry};
use crate::status;

/// The catalog adds everything atomically in one command, unless the rows exceed this size or that of a log
/// entry.
const COMMAND_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The record versions that a restore skips in addition to those of its gap.
const RECORD_CHANGES_SINCE_BACKUP_MAX: u64 = 1 << 32;

pub(super) struct RestoredCatalog<'a> {
    state: &'a NodeState,
    without_access: bool,
    entries: Vec<QueueEntry>,
    policies: Vec<PutPolicy>,
    access: Vec<Access>,
    records: Vec<RecordRow>,
    /// The newest version of any record in the backup, or 0 if it has no records.
    record_version: u64,
    /// The backup was made at feature level 9.
    is_of_level_9: bool,
    /// The last gap of the backup's cluster.
    pub(super) earlier_gap: Option<HistoryGap>,
}

impl<'a> RestoredCatalog<'a> {
    pub(super) fn new(state: &'a NodeState, without_access: bool) -> Self {
        Self {
            state,
            without_access,
            entries: Vec::new(),
            policies: Vec::new(),
            access: Vec::new(),
            records: Vec::new(),
            record_version: 0,
            is_of_level_9: false,
            earlier_gap: None,
        }
    }

    /// Takes a row of the backup's catalog, for a cluster that has the shards 1 to `shards`.
    pub(super) fn take_row(
        &mut self,
        translator: &Translator,
        Row { key, value }: &Row,
        shards: RaftGroupId,
    ) -> Result<(), Status> {
        if let Some(entry) = translator.queue_entry(key, value, shards).map_err(unreadable)? {
            self.check_level(&entry)?;
            self.entries.push(entry);
        }
        self.policies.extend(translator.policy(key, value).map_err(unreadable)?);
        if !self.without_access {
            self.access.extend(translator.access(key, value).map_err(unreadable)?);
        }
        self.is_of_level_9 |= Catalog::is_header_of_level_9(key, value);
        self.earlier_gap = self.earlier_gap.or_else(|| Catalog::history_gap_in(key, value));
        if let Some((version, record)) = RecordRow::from_checkpoint(key, value).map_err(unreadable)? {
            self.record_version = self.record_version.max(version);
            self.records.extend((!record.is_deleted).then_some(record));
        }
        Ok(())
    }

    fn check_level(&self, entry: &QueueEntry) -> Result<(), Status> {
        if !entry.annotations.is_empty() {
            catalog_reader::check_annotations_level(self.state)?;
        }
        catalog_reader::check_settings_level(self.state, &entry.settings)?;
        if let Some(feature) = entry.source.as_ref().and_then(|source| source.filter_feature()) {
            catalog_reader::check_supported(self.state, feature, "a filter")?;
        }
        if !entry.owner.is_empty() {
            catalog_reader::check_option_level(self.state, "the owner of a queue")?;
        }
        Ok(())
    }

    /// Spreads the parts of partitioned queues over the shards: see [`spread_parts`].
    pub(super) fn spread_parts(&mut self, shards: RaftGroupId) -> BTreeMap<QueueUid, RaftGroupId> {
        spread_parts(&mut self.entries, shards)
    }

    /// Validates in advance what the catalog must not reject halfway through. Returns the uids of all queues.
    pub(super) fn check(&self) -> Result<BTreeSet<QueueUid>, Status> {
        // A catalog that does not know records would leave them out.
        if !self.records.is_empty() && !Feature::Records.is_in(feature_level(self.state)) {
            let why = format!(
                "has records, which need feature level {needed}: first run `phalanx cluster upgrade`",
                needed = Feature::Records.level()
            );
            return Err(status::invalid("backup", why));
        }
        let named: BTreeSet<QueueUid> = self.entries.iter().map(|entry| entry.uid).collect();
        if named.len() < self.entries.len() {
            return Err(status::invalid("backup", "has two queues with the same uid"));
        }
        let fits = self.read(|catalog| Some(catalog.check_queue_count(named.len())));
        fits.transpose().map_err(|rejection| status::from_rejection(&rejection))?;
        Ok(named)
    }

    /// Adds everything to the catalog. From its first command on the restore completes, even if this node
    /// fails.
    pub(super) async fn add(
        &mut self,
        uids_above: QueueUid,
        lineage: &RestoredLineage,
        gap: Option<HistoryGap>,
    ) -> Result<v1::RestoreBackupResponse, Status> {
        let response = self.response();
        // A running gateway starts to process its queues as soon as they are in the catalog, so everything
        // that they refer to must be added first.
        self.entries.sort_by_key(|entry| {
            let is_with_gateway = entry.name.starts_with(GATEWAY_PREFIX);
            (is_with_gateway, is_with_gateway && entry.source.is_some(), is_journal(entry))
        });
        self.access.sort_by_key(|access| !access.is_role());
        if self.is_of_level_9 && feature_level(self.state) > Feature::KeyRetention.level() {
            for record in &mut self.records {
                if let Some(changed) = record.after_level_9() {
                    *record = changed;
                }
            }
        }
        let all_records = self.with_lineage(lineage);
        let mut access = &self.access[..];
        let mut records = &all_records[..];
        let mut policies = &self.policies[..];
        let mut entries = &self.entries[..];
        let record_versions_through = self.record_version.saturating_add(RECORD_CHANGES_SINCE_BACKUP_MAX);
        loop {
            let named_count = self.entries.len() - entries.len();
            let mut room = CommandRoom::new(COMMAND_BYTES_MAX.min(self.state.command_bytes_max()));
            let named = NameRestored {
                uids_above,
                access: room.take(&mut access).to_vec(),
                records: room.take(&mut records).to_vec(),
                policies: room.take(&mut policies).to_vec(),
                entries: room.take(&mut entries).to_vec(),
                is_last: !room.is_full(),
                record_versions_through,
                gap,
            };
            match run_with_retry(self.state, CATALOG, CommandKind::NameRestored(named)).await {
                Err(error) if status::is_transient(&error) => {
                    let why = error.message();
                    return Err(status::outcome_unknown(format!("the catalog did not answer: {why}")));
                }
                // The shards must keep the messages of the queues that the catalog has.
                Err(error) if named_count > 0 => {
                    let why = error.message();
                    return Err(status::outcome_unknown(format!(
                        "only {named_count} queues were restored: {why}"
                    )));
                }
                outcome => outcome?,
            };
            if !room.is_full() {
                break;
            }
        }
        let confirmed = self.state.catalog().wait_until(|machine| {
            let catalog = machine.catalog_state()?;
            (catalog.is_restored(uids_above) && catalog.pending().next().is_none()).then_some(response)
        });
        confirmed.await.ok_or_else(|| status::outcome_unknown("the node is stopping"))
    }

    /// The records of the backup, plus its lineage. The lineage is omitted if the records would exceed their
    /// limits.
    fn with_lineage(&self, lineage: &RestoredLineage) -> Vec<RecordRow> {
        let mut all = self.records.clone();
        if Feature::Lineage.is_in(feature_level(self.state)) {
            all.extend(lineage.records(&self.entries));
        }
        if !self.read(|catalog| catalog.has_room_for_restored(&all)) {
            tracing::warn!(
                "the backup has too many records to note where it ends: gateways give its messages new ids, \
                 and fence no transactional producer, so restart those"
            );
            all.truncate(self.records.len());
        }
        all
    }

    /// Builds the response. Call it before anything is added to the catalog.
    fn response(&self) -> v1::RestoreBackupResponse {
        let is_listed = |entry: &&QueueEntry| entry.part().is_none();
        let count = |kind: QueueKind| {
            self.entries.iter().filter(is_listed).filter(|entry| entry.kind() == kind).count() as u64
        };
        let (policies, access_entries) = self.read(|catalog| {
            let is_free =
                |new: &&PutPolicy| catalog.policies(&new.namespace).iter().all(|old| old.name != new.name);
            let taken: BTreeSet<&String> = catalog.access().map(|old| &old.name).collect();
            let access = self.access.iter().filter(|new| !taken.contains(&new.name));
            (self.policies.iter().filter(is_free).count(), access.count())
        });
        v1::RestoreBackupResponse {
            queues: count(QueueKind::Queue),
            topics: count(QueueKind::Topic),
            subscriptions: count(QueueKind::Subscription),
            bindings: count(QueueKind::Binding),
            bytes: 0,
            records: self.records.len() as u64,
            policies: policies as u64,
            access_entries: access_entries as u64,
            names_taken: (self.policies.len() + self.access.len() - policies - access_entries) as u64,
        }
    }

    fn read<R: Default>(&self, read: impl FnOnce(&Catalog) -> R) -> R {
        self.state.catalog().group.read(|machine| machine.catalog_state().map(read)).unwrap_or_default()
    }
}

/// Puts the parts of a partitioned queue on different shards, as far as there are enough shards. Returns the
/// parts that were reassigned. Parts that are pinned or colocated stay with the queues of their former shard.
fn spread_parts(entries: &mut [QueueEntry], shards: RaftGroupId) -> BTreeMap<QueueUid, RaftGroupId> {
    let anchors: BTreeSet<QueueUid> = entries.iter().map(|entry| entry.colocated_with).collect();
    let mut by_whole: BTreeMap<QueueUid, Vec<&mut QueueEntry>> = BTreeMap::new();
    for entry in entries {
        if let Some(whole) = entry.part().map(|part| entry.uid.saturating_sub(part.number.into())) {
            by_whole.entry(whole).or_default().push(entry);
        }
    }
    let mut displaced = BTreeMap::new();
    for mut parts in by_whole.into_values() {
        let may_move =
            |part: &QueueEntry| part.is_balanced && part.colocated_with == 0 && !anchors.contains(&part.uid);
        parts.sort_by_key(|part| may_move(part));
        let used: BTreeSet<RaftGroupId> = parts.iter().map(|part| part.group).collect();
        let mut free = (1..=shards).filter(|shard| !used.contains(shard));
        let mut seen = BTreeSet::new();
        for part in parts {
            if !seen.insert(part.group)
                && may_move(part)
                && let Some(shard) = free.next()
            {
                part.group = shard;
                displaced.insert(part.uid, shard);
            }
        }
    }
    displaced
}

#[cfg(test)]
mod tests {
    use phalanx_state_machine::command::QueueSettings;

    use super::*;

    #[test]
    fn parts_that_meet_on_a_shard_get_free_ones_unless_they_are_pinned() {
        let spread = |groups: [RaftGroupId; 4], shards, is_balanced| {
            let mut entries = [1, 2, 3, 4].map(|number| QueueEntry {
                uid: 10 + number,
                name: format!("jobs~{number}of4"),
                group: groups[number as usize - 1],
                settings: QueueSettings { parts: 4, ..QueueSettings::default() },
                is_balanced,
                ..QueueEntry::default()
            });
            (spread_parts(&mut entries, shards).len(), entries.map(|entry| entry.group))
        };
        assert_eq!(spread([6, 8, 1, 1], 8, true), (1, [6, 8, 1, 2]));
        assert_eq!(spread([1, 1, 1, 1], 2, true), (1, [1, 2, 1, 1]));
        assert_eq!(spread([6, 8, 1, 1], 8, false), (0, [6, 8, 1, 1]));
    }
}
