//! Translates the rows of a backup for the cluster that it is restored into.
//!
//! Queues get new uids, and tokens that none of their consumers has seen. Deduplication windows resume with
//! the time that was left when the backup was made. Delays and expiries keep their wall-clock time.
//!
//! Invariant: messages that a binding transferred after its topic was backed up are never mistaken for those
//! that the topic publishes next.

mod levels;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use phalanx_levels::{Feature, LEVEL};
use prost::Message;

use crate::books::{DELETED_BOOKS_KEPT_MS, QueueBooks};
use crate::catalog::{QueueEntry, QueueState};
use crate::command::{
    Access, PutPolicy, QueueKind, QueueSettings, RestoredRow, Source, TopicPosition, TopicPositionKind,
};
use crate::ids::{QueueUid, RaftGroupId, Sequence};
use crate::limits::{DRAINING_PREFIX, TOKENS_PER_QUEUE, first_token};
use crate::machine::LoadError;
use crate::parts::Part;
use crate::rows::{
    self, ConsumerRow, CopyRow, IdWindowItem, IdWindowRow, MachineRow, PageStateRow, ProducerRow, QueueRow,
    RecordProducerRow, Table,
};

/// An upper bound on the messages that can leave a queue for another one while a backup is made.
const TRANSFERS_DURING_BACKUP_MAX: u64 = 1 << 32;

impl RestoredRow {
    /// The same row with its machine times shifted, ms.
    ///
    /// # Errors
    /// If this version cannot read the row.
    pub fn shifted(&self, by_ms: i64) -> Result<Self, LoadError> {
        let Some(table) = self.key.get(9).copied().and_then(Table::from_byte).filter(|_| by_ms != 0) else {
            return Ok(self.clone());
        };
        let value = rows::shifted(table, &self.value, by_ms);
        let value = value.map_err(|cause| LoadError(format!("times of a row: {cause}")))?;
        Ok(Self { key: self.key.clone(), value })
    }

    /// Like [`Self::shifted`], and with the end of a consumer's trial. Older replicas leave that out when
    /// they apply a restore, so only a sender may shift it.
    ///
    /// # Errors
    /// The same as for [`Self::shifted`].
    pub fn fully_shifted(&self, by_ms: i64) -> Result<Self, LoadError> {
        let mut row = self.shifted(by_ms)?;
        if row.key.get(9) == Some(&(Table::Consumers as u8)) {
            let mut consumer: ConsumerRow = decode(&row.value, "consumer row")?;
            if consumer.trial_until_ms != 0 {
                consumer.trial_until_ms = consumer.trial_until_ms.saturating_add_signed(by_ms).max(1);
                row.value = consumer.encode_to_vec().into();
            }
        }
        Ok(row)
    }
}

/// Translates one backup, from its first row to its last.
#[derive(Debug)]
pub struct Translator {
    uids_above: QueueUid,
    /// Added to the expiry of remembered ids, so that each counts for as long as it had left, ms.
    shift_ms: u64,
    /// When the rows were written, machine time, ms.
    machine_time_ms: u64,
    /// When they are restored, wall-clock time, ms.
    now_ms: u64,
    /// Wall-clock time minus machine time on the shard that the rows come from, ms.
    wall_offset_ms: i64,
    /// Next sequence of each topic when it was backed up.
    topics: BTreeMap<QueueUid, Sequence>,
    /// The next sequence of each binding's topic when that was backed up.
    bindings: BTreeMap<QueueUid, Sequence>,
    /// The deleted queues whose books have come. A backup can have several passes over one shard.
    deleted: BTreeSet<QueueUid>,
    /// The queue whose rows are coming: the uid in their keys, and its own.
    current_uids: (QueueUid, QueueUid),
    /// Whether that queue is a topic.
    is_in_topic: bool,
    /// Feature level of the cluster that gets the rows.
    level: u32,
}

/// Translates a consumer's row. Consumers do not reconnect after a restore, so they must neither keep their
/// leases nor lock others out.
fn translate_consumer(mut row: ConsumerRow) -> ConsumerRow {
    // Its leases may be in an order that only a hold allows, so the hold expires instead of being dropped.
    row.hold.iter_mut().for_each(|hold| hold.deadline_ms = 1);
    ConsumerRow {
        exclusive: false,
        keep_leases: false,
        prioritized: false,
        retired: false,
        negative_priority: 0,
        selective: false,
        group_window: 0,
        resume_min_ms: 0,
        confirmed_through: None,
        wait: None,
        returns_last: false,
        owned_groups: Vec::new(),
        results_expiring_below: 0,
        results_expire_ms: 0,
        credit: None,
        ..row
    }
}

fn decode<T: Message + Default>(value: &Bytes, what: &str) -> Result<T, LoadError> {
    T::decode(value.clone()).map_err(|cause| LoadError(format!("{what}: {cause}")))
}

impl Translator {
    /// A translator for queues that get uids above `uids_above`.
    #[must_use]
    pub fn new(uids_above: QueueUid) -> Self {
        Self {
            uids_above,
            shift_ms: 0,
            machine_time_ms: 0,
            now_ms: 0,
            wall_offset_ms: 0,
            topics: BTreeMap::new(),
            bindings: BTreeMap::new(),
            deleted: BTreeSet::new(),
            level: LEVEL,
            current_uids: (0, 0),
            is_in_topic: false,
        }
    }

    /// Begins with the rows of another machine: they were written at `machine_time_ms`, and are restored at
    /// `now_ms`, wall-clock time.
    pub fn begin(&mut self, machine_time_ms: u64, now_ms: u64) {
        self.machine_time_ms = machine_time_ms;
        self.now_ms = now_ms;
        self.set_wall_offset(0);
        self.current_uids = (0, 0);
    }

    /// The time since the last entry of the shard whose rows have just come, ms.
    #[must_use]
    pub fn shard_age_ms(&self) -> u64 {
        self.shift_ms
    }

    fn set_wall_offset(&mut self, wall_offset_ms: i64) {
        self.wall_offset_ms = wall_offset_ms;
        let written_ms = self.machine_time_ms.saturating_add_signed(wall_offset_ms);
        self.shift_ms = self.now_ms.saturating_sub(written_ms);
    }

    /// Translates a row of a shard, and its machine times to wall-clock times; `None` for one that means
    /// nothing elsewhere.
    ///
    /// # Errors
    /// If this version cannot read the row.
    pub fn row(&mut self, key: &Bytes, value: &Bytes) -> Result<Option<RestoredRow>, LoadError> {
        if *key == rows::machine_key() {
            let machine: MachineRow = decode(value, "machine row")?;
            self.set_wall_offset(machine.wall_offset_ms);
            let is_known = (1..=rows::FORMAT).contains(&machine.format);
            return if is_known {
                Ok(None)
            } else {
                Err(LoadError("a newer version made this backup".into()))
            };
        }
        let Some(row_uid) = rows::row_uid_of(key) else { return Ok(None) };
        let table = key.get(9).copied().and_then(Table::from_byte);
        let table = table.ok_or_else(|| LoadError("a row of an unknown table".into()))?;
        if table != Table::Queue && row_uid != self.current_uids.0 {
            // Left over from a queue that was dropped.
            return Ok(None);
        }
        let value = &rows::shifted(table, value, self.wall_offset_ms)
            .map_err(|cause| LoadError(format!("times of a row: {cause}")))?;
        levels::check_row(self.level, table, value)?;
        let value = match table {
            Table::Queue => {
                let mut row: QueueRow = decode(value, "queue row")?;
                // A queue that had migrated gets keys with its own uid again.
                let moved = std::mem::take(&mut row.uid);
                let uid = if moved == 0 { row_uid } else { moved };
                self.current_uids = (row_uid, uid);
                self.translate_queue(uid, row)?.encode_to_vec().into()
            }
            Table::Producers => {
                let mut row: ProducerRow = decode(value, "producer row")?;
                row.active_ms = row.active_ms.saturating_add(self.shift_ms);
                row.encode_to_vec().into()
            }
            Table::RecordProducers => {
                let mut row: RecordProducerRow = decode(value, "producer row")?;
                row.active_ms = row.active_ms.saturating_add(self.shift_ms);
                row.encode_to_vec().into()
            }
            Table::Dedup | Table::SendRequests | Table::ReceiveRequests => {
                self.translate_ids(decode(value, "row of remembered ids")?)?.encode_to_vec().into()
            }
            Table::PageStates => self.translate_states(decode(value, "state row")?)?.encode_to_vec().into(),
            Table::Consumers => translate_consumer(decode(value, "consumer row")?).encode_to_vec().into(),
            Table::Copies => self.translate_copy(decode(value, "row of a copy")?)?.encode_to_vec().into(),
            Table::Pages
            | Table::Schedules
            | Table::GroupStates
            | Table::Leases
            | Table::SettleResults
            | Table::SendResults
            | Table::LogTransactions
            | Table::Matches => value.clone(),
        };
        let (start, _) = rows::queue_row_range(self.new_uid(self.current_uids.1)?);
        let key = [&start[..], &key[start.len()..]].concat().into();
        Ok(Some(RestoredRow { key, value }))
    }

    /// Translates the books of a deleted queue; `None` for a row of another kind, or if they are outdated or
    /// the cluster keeps none.
    ///
    /// # Errors
    /// If this version cannot read the row.
    pub fn deleted_books(&mut self, key: &[u8], value: &Bytes) -> Result<Option<RestoredRow>, LoadError> {
        if key.first() != Some(&rows::DELETED_BOOKS) || !Feature::Books.is_in(self.level) {
            return Ok(None);
        }
        let mut books: QueueBooks = decode(value, "books of a deleted queue")?;
        let is_outdated = self.now_ms.saturating_sub(books.deleted_ms) > DELETED_BOOKS_KEPT_MS;
        if is_outdated || !self.deleted.insert(books.uid) {
            return Ok(None);
        }
        books.uid = self.new_uid(books.uid)?;
        books.declared_traits.take_if(|_| !Feature::Declarations.is_in(self.level));
        Ok(Some(RestoredRow { key: rows::deleted_books_key(books.uid), value: books.encode_to_vec().into() }))
    }

    /// Leaves out what some node of a cluster at this feature level may not know.
    #[must_use]
    pub fn for_level(self, level: u32) -> Self {
        Self { level, ..self }
    }

    fn new_uid(&self, uid: QueueUid) -> Result<QueueUid, LoadError> {
        uid.checked_add(self.uids_above).ok_or_else(|| LoadError("a uid beyond all bounds".into()))
    }

    fn translate_ids(&self, mut row: IdWindowRow) -> Result<IdWindowRow, LoadError> {
        for item in &mut row.items {
            let has_options = item.value.retention != 0 || item.value.sent_ms != 0 || item.value.scope != 0;
            let level = if has_options { Feature::DedupOptions.level() } else { Feature::IdMemory.level() };
            if (has_options || item.id == IdWindowItem::CUTOFF_ID) && self.level < level {
                return Err(LoadError(format!(
                    "deduplication ids need feature level {level}: first run \
                     `phalanx cluster upgrade`"
                )));
            }
            item.expires_ms = item.expires_ms.saturating_add(self.shift_ms);
        }
        Ok(row)
    }

    fn translate_copy(&self, row: CopyRow) -> Result<CopyRow, LoadError> {
        // Below the level, the state row of a copy that still needs its recipient is rejected.
        let has_recipient = row.recipient != 0 && Feature::EnqueueDue.is_in(self.level);
        let recipient = if has_recipient { self.new_uid(row.recipient)? } else { 0 };
        Ok(CopyRow { recipient, ..row })
    }

    fn translate_states(&self, mut row: PageStateRow) -> Result<PageStateRow, LoadError> {
        if !Feature::EnqueueDue.is_in(self.level)
            && row.messages.iter().any(|one| one.schedule_mark().enters_later())
        {
            return Err(LoadError(format!(
                "scheduled messages need feature level {needed}: first run \
                 `phalanx cluster upgrade`",
                needed = Feature::EnqueueDue.level()
            )));
        }
        if !Feature::EnqueueDue.is_in(self.level) && self.is_in_topic {
            row.messages.iter_mut().for_each(|message| message.overtaken = false);
        }
        for leaving in row.messages.iter_mut().filter_map(|message| message.outbox_entry.as_mut()) {
            leaving.target = self.new_uid(leaving.target)?;
            if !Feature::GatewayOptions.is_in(self.level) {
                leaving.reject_details.clear();
            }
            if !Feature::LastHolder.is_in(self.level) {
                leaving.last_holder.clear();
            }
        }
        Ok(row)
    }

    fn translate_source(&self, source: Option<Source>) -> Result<Option<Source>, LoadError> {
        let Some(mut source) = source else { return Ok(None) };
        source.topic = self.new_uid(source.topic)?;
        if source.target != 0 {
            source.target = self.new_uid(source.target)?;
        }
        Ok(Some(source))
    }

    /// Translates the uids of the targets.
    fn translate_settings(&self, settings: &mut QueueSettings) -> Result<(), LoadError> {
        if settings.forward_to_uid != 0 {
            settings.forward_to_uid = self.new_uid(settings.forward_to_uid)?;
        }
        if settings.dead_letter_uid != 0 {
            settings.dead_letter_uid = self.new_uid(settings.dead_letter_uid)?;
        }
        Ok(())
    }

    fn check_standalone_level(&self, name: &str) -> Result<(), LoadError> {
        if Feature::Standalone.is_in(self.level) {
            return Ok(());
        }
        Err(LoadError(format!(
            "{name:?} needs feature level {needed}: first run `phalanx cluster upgrade`",
            needed = Feature::Standalone.level()
        )))
    }

    fn translate_queue(&mut self, uid: QueueUid, mut row: QueueRow) -> Result<QueueRow, LoadError> {
        if row.replay_narrows || row.settings.parts != 0 {
            self.check_standalone_level(&row.name)?;
        }
        let level = match row.record_log {
            _ if !row.gaps.is_empty() => Feature::HistoryGaps.level(),
            None => 0,
            Some(log) if log.level != 0 => log.level,
            Some(log) if log.gap_end != 0 => Feature::Standby.level(),
            Some(log) if log.keys_from == 0 && log.tombstones_from == 0 => Feature::Offsets.level(),
            Some(_) => Feature::KeyRetention.level(),
        };
        if self.level < level {
            return Err(LoadError(format!(
                "the offsets of topic {:?} need feature level {level}: first run \
                 `phalanx cluster upgrade`",
                row.name
            )));
        }
        // Older nodes keep no books. They open again after the upgrade.
        row.books.take_if(|_| !Feature::Books.is_in(self.level));
        // It has declared no trait, and is recognised like any object that is created at this level.
        row.declared_traits.take_if(|_| !Feature::Declarations.is_in(self.level));
        if row.draining_since_ms != 0 && !Feature::FinishedTransfers.is_in(self.level) {
            return Err(LoadError(format!(
                "the messages that are leaving the deleted queue {:?} need feature level \
                 {needed}: first run `phalanx cluster upgrade`",
                row.name,
                needed = Feature::FinishedTransfers.level()
            )));
        }
        // No late attempt of a transfer reaches a restored queue.
        row.inbox_epoch = 0;
        self.is_in_topic = row.kind == QueueKind::Topic as i32;
        // With `keep_scheduled`, the inboxes of its bindings have numbers of outboxes, not its sequences.
        if self.is_in_topic && !row.settings.keep_scheduled {
            self.topics.insert(uid, row.next_sequence);
        }
        if let Some(source) = row.source.as_ref().filter(|source| source.target != 0) {
            let next = self.topics.get(&source.topic).copied();
            self.bindings.extend(next.map(|next| (uid, next)));
        }
        row.source = self.translate_source(row.source)?;
        self.translate_settings(&mut row.settings)?;
        // Another queue may have taken messages that left this one after it was backed up: it must not take
        // later ones for those.
        row.last_outbox_number = row.last_outbox_number.saturating_add(TRANSFERS_DURING_BACKUP_MAX);
        for inbox in &mut row.inboxes {
            // No late attempt of a transfer reaches a restored queue, and older nodes do not know the field.
            inbox.refused = 0;
            // Its topic was backed up earlier: it will give these sequences to other messages.
            let next = self.bindings.get(&inbox.source).copied().unwrap_or(Sequence::MAX);
            inbox.through = inbox.through.min(next.saturating_sub(1));
            inbox.source = self.new_uid(inbox.source)?;
        }
        row.used_ms = if row.used_ms == 0 { 0 } else { row.used_ms.saturating_add(self.shift_ms) };
        // Also above tokens that were given after the backup was made.
        let above = row.next_token.saturating_add(TOKENS_PER_QUEUE);
        let new_uid = self.new_uid(uid)?;
        let own =
            Part::of(&row.name, &row.settings).map_or(first_token(new_uid), |part| part.first_token(new_uid));
        row.next_token = if own > row.next_token { own } else { above };
        Ok(row)
    }

    /// Translates a row of the catalog; `None` for one that is not a queue's. The cluster has the shards 1 to
    /// `groups`, maybe not as many as the backup's. The queue is to be created: its shard is asked for it
    /// again, and creates one that came into being while the backup was made.
    ///
    /// # Errors
    /// If this version cannot read the row.
    pub fn queue_entry(
        &self,
        key: &Bytes,
        value: &Bytes,
        groups: RaftGroupId,
    ) -> Result<Option<QueueEntry>, LoadError> {
        let Some(mut entry) = decode_queue_entry(key, value)? else { return Ok(None) };
        let mut is_newer = entry.is_standalone();
        if let Some(TopicPosition { kind: Some(TopicPositionKind::Backlog(backlog)) }) = &mut entry.start {
            backlog.subscription = self.new_uid(backlog.subscription)?;
            is_newer = true;
        }
        if is_newer {
            self.check_standalone_level(&entry.name)?;
        }
        entry.uid = self.new_uid(entry.uid)?;
        if entry.is_draining() {
            entry.name = format!("{DRAINING_PREFIX}{}", entry.uid);
        }
        entry.source = self.translate_source(entry.source)?;
        self.translate_settings(&mut entry.settings)?;
        // Where the policies are not restored, what they had set becomes the queue's own settings.
        entry.own_settings.take_if(|_| !Feature::RestoredRules.is_in(self.level));
        entry.own_settings.iter_mut().try_for_each(|own| self.translate_settings(own))?;
        entry.policies.clear();
        entry.group = restored_shard(entry.group, groups);
        entry.migration = None;
        entry.previous_shard = None;
        entry.move_failure = String::new();
        entry.last_migration_id = 0;
        entry.colocated_with =
            if entry.colocated_with == 0 { 0 } else { self.new_uid(entry.colocated_with)? };
        // The log of a deleted topic may have been saved before these messages arrived.
        entry.arrivals.clear();
        entry.confirmed_version = 0;
        if entry.state() != QueueState::Deleting {
            entry.state = QueueState::Creating as i32;
        }
        Ok(Some(entry))
    }

    /// The policy in a row of the catalog; `None` for a row of another kind, or if the cluster takes none.
    ///
    /// # Errors
    /// If this version cannot read the row.
    pub fn policy(&self, key: &[u8], value: &Bytes) -> Result<Option<PutPolicy>, LoadError> {
        if !crate::catalog::is_policy_key(key) || !Feature::RestoredRules.is_in(self.level) {
            return Ok(None);
        }
        let mut policy: PutPolicy = decode(value, "row of a policy")?;
        self.translate_settings(&mut policy.settings)?;
        Ok(Some(policy))
    }

    /// The access entry in a row of the catalog, with the keys that it had; `None` for a row of another kind.
    ///
    /// # Errors
    /// If this version cannot read the row, or the cluster cannot take it.
    pub fn access(&self, key: &[u8], value: &Bytes) -> Result<Option<Access>, LoadError> {
        let Some(uid) = crate::catalog::access_uid_of(key) else { return Ok(None) };
        if !Feature::RestoredRules.is_in(self.level) {
            return Err(LoadError(format!(
                "access entries need feature level {needed}: first run `phalanx cluster \
                 upgrade`, or leave them out with --without-access",
                needed = Feature::RestoredRules.level()
            )));
        }
        let access: Access = decode(value, "row of an access entry")?;
        Ok(Some(Access { key_generation: access.generation_of_keys(uid), ..access }))
    }
}

/// The queue in a row of the catalog; `None` for a row of another kind.
///
/// # Errors
/// If this version cannot read the row.
pub fn decode_queue_entry(key: &[u8], value: &Bytes) -> Result<Option<QueueEntry>, LoadError> {
    if !crate::catalog::is_queue_key(key) {
        return Ok(None);
    }
    decode(value, "row of the catalog").map(Some)
}

/// Converts a row of a queue that migrates to another shard, where its row keys have the uid `row_uid`.
///
/// # Errors
/// If this version cannot read the row.
pub fn migrated_row(
    uid: QueueUid,
    row_uid: QueueUid,
    key: &Bytes,
    value: &Bytes,
) -> Result<RestoredRow, LoadError> {
    let (start, _) = rows::queue_row_range(row_uid);
    let suffix = key.get(start.len()..).ok_or_else(|| LoadError("a key of the wrong length".into()))?;
    let value = if suffix.first() == Some(&(Table::Queue as u8)) {
        let row: QueueRow = decode(value, "queue row")?;
        QueueRow { uid, ..row }.encode_to_vec().into()
    } else {
        value.clone()
    };
    Ok(RestoredRow { key: [&start[..], suffix].concat().into(), value })
}

/// The shard for queues of a backup's shard, in a cluster that has the shards 1 to `groups`.
#[must_use]
pub fn restored_shard(group: RaftGroupId, groups: RaftGroupId) -> RaftGroupId {
    group.saturating_sub(1) % groups.max(1) + 1
}
