//! Writes a machine to the rows of a checkpoint, loads it from them, and drops payloads that a checkpoint
//! holds.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use super::queue_migration::MigrationState;
use super::restore::RestoreState;
use super::{Changes, LoadError, Machine, MachineKind, RowChange, queue_mut, tombstone_hash};
use crate::catalog::Catalog;
use crate::ids::{QueueUid, Sequence};
use crate::limits::TOMBSTONES_MAX;
use crate::queue::{DeferredFree, QueueLoader};
use crate::rows::{self, MachineRow, MigrationRow, PageRow, Table};
use crate::wall_clock::WallClock;

impl Machine {
    /// The rows that changed since the last call. They must become durable as one batch, or the process must
    /// stop: the machine does not report them again.
    pub fn take_changes(&mut self) -> Changes {
        let mut changes = std::mem::take(&mut self.pending_changes);
        self.restored_unconfirmed |= std::mem::take(&mut self.restored_bytes) > 0;
        changes.rows.extend(self.restoring.as_mut().and_then(RestoreState::take_change));
        for uid in std::mem::take(&mut self.dirty) {
            if let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) {
                queue.take_changes(&mut changes);
                self.unconfirmed.push(uid);
            }
            self.recount(uid);
        }
        if self.kind == MachineKind::Catalog {
            self.catalog.take_changes(&mut changes.rows);
        }
        if self.applied_index != self.checkpoint_index || !changes.rows.is_empty() {
            self.checkpoint_index = self.applied_index;
            let value = Some(Bytes::from(self.to_row().encode_to_vec()));
            changes.rows.push(RowChange { key: rows::machine_key(), value });
        }
        // A key that was deleted and written again comes twice. The later change counts.
        let rows: BTreeMap<Bytes, Option<Bytes>> =
            changes.rows.into_iter().map(|row| (row.key, row.value)).collect();
        changes.rows = rows.into_iter().map(|(key, value)| RowChange { key, value }).collect();
        changes
    }

    /// The changes last taken are durable: their payloads may be dropped from memory, and are now if `spill`
    /// is set.
    pub fn checkpoint_done(&mut self, spill: bool) {
        self.restored_unconfirmed = false;
        for uid in std::mem::take(&mut self.unconfirmed) {
            if let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) {
                queue.checkpoint_done(spill);
            }
            if spill {
                self.spill(uid, Sequence::MAX);
            }
        }
    }

    /// About how many rows and bytes [`Self::take_changes`] would return.
    #[must_use]
    pub fn dirty_estimate(&self) -> (usize, u64) {
        let (rows, bytes) = self.catalog_state().map_or((0, 0), Catalog::dirty_estimate);
        let pending = self.pending_changes.rows.len();
        (
            rows + self.dirty_rows + pending,
            bytes + self.dirty_bytes + self.restored_bytes + pending as u64 * 32,
        )
    }

    /// Drops payloads up to `through` from memory if a durable checkpoint holds them. Returns the bytes
    /// freed.
    pub fn spill(&mut self, uid: QueueUid, through: Sequence) -> u64 {
        let freed =
            queue_mut(&mut self.queues, &mut self.topics, uid).map_or(0, |queue| queue.spill(through));
        self.recount(uid);
        freed
    }

    /// Drops payloads that a durable checkpoint holds, queue by queue, until at most `bytes_max` are in
    /// memory.
    pub fn spill_down_to(&mut self, bytes_max: u64) {
        let mut first = 0;
        while let Some(&uid) = self.resident.range(first..).next().filter(|_| self.resident_bytes > bytes_max)
        {
            self.spill(uid, Sequence::MAX);
            first = uid + 1;
        }
    }

    /// Key of the row that holds the payload of a live message; `None` if no durable checkpoint has it. The
    /// messages of a subscription are in its topic's rows.
    #[must_use]
    pub fn page_key_of(&self, uid: QueueUid, sequence: Sequence) -> Option<Bytes> {
        let queue = self.queue(uid)?;
        self.topic_of(queue).unwrap_or(queue).page_key_of(sequence)
    }

    /// The payloads in a row that [`Self::page_key_of`] named, including those of messages that were settled
    /// since. They share the row's allocation.
    ///
    /// # Errors
    /// If the row is not a page.
    pub fn payloads_in_page(row: &Bytes) -> Result<BTreeMap<Sequence, Bytes>, LoadError> {
        let page = PageRow::decode(row.clone()).map_err(|cause| LoadError(format!("page row: {cause}")))?;
        let messages = page.messages.into_iter();
        let payloads = messages
            .filter_map(|message| Some((page.first.checked_add(message.offset.into())?, message.payload)));
        Ok(payloads.collect())
    }

    fn to_row(&self) -> MachineRow {
        let group = match self.kind {
            MachineKind::Catalog => 0,
            MachineKind::Shard(group) => group,
        };
        MachineRow {
            format: rows::FORMAT,
            group,
            now_ms: self.now_ms,
            term: self.term,
            applied_index: self.applied_index,
            level: self.level,
            wall_offset_ms: self.wall.offset_ms(),
            wall_stepped_ms: self.wall.last_step_ms(),
        }
    }

    /// Builds the machine that the rows of a checkpoint describe. Rows must come in key order; the first is
    /// the machine's own. Garbage rows are skipped and reported by the next [`Self::take_changes`].
    ///
    /// # Errors
    /// If any row is unknown, damaged or contradicts another. The caller compares [`Self::digest`] with its
    /// manifest: a missing row of some kinds shows only there.
    pub fn load(kind: MachineKind, rows: impl Iterator<Item = (Bytes, Bytes)>) -> Result<Self, LoadError> {
        Self::load_within(kind, rows, u64::MAX)
    }

    /// As [`Self::load`], but keeps at most `resident_bytes_max` of payloads in memory; the others are
    /// spilled.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn load_within(
        kind: MachineKind,
        rows: impl Iterator<Item = (Bytes, Bytes)>,
        resident_bytes_max: u64,
    ) -> Result<Self, LoadError> {
        let mut loader = Loader::new(Self::new(kind), resident_bytes_max);
        for (key, value) in rows {
            loader.load_row(&key, &value)?;
        }
        loader.finish()
    }

    /// See [`crate::invariants::check`].
    pub(crate) fn check(&self) -> Result<(), String> {
        self.catalog.check()?;
        let mut sum = self.tombstones.iter().fold(0_u64, |sum, uid| sum.wrapping_add(tombstone_hash(*uid)));
        sum =
            self.migrations.iter().fold(sum, |sum, (uid, migration)| sum.wrapping_add(migration.hash(*uid)));
        let mut resident = 0;
        self.check_topics()?;
        for (uid, queue) in self.queues.iter().chain(&self.topics) {
            let named = |cause: String| format!("queue {uid}: {cause}");
            queue.check().map_err(named)?;
            let is_open = !self.is_closed_or_moved(*uid);
            if is_open {
                queue.check_assigned(self.now_ms).map_err(named)?;
            }
            let due = queue.counts().due_ms;
            if queue.is_touched()
                || due != queue.due_ms().filter(|_| is_open)
                || due.is_some_and(|due| !self.due.contains(&(due, *uid)))
            {
                return Err(format!("queue {uid} was not counted after a change"));
            }
            sum = sum.wrapping_add(queue.counts().digest);
            resident += queue.resident_bytes();
        }
        self.check_wall_clock()?;
        let all = self.queues.values().chain(self.topics.values());
        if self.due.len() != all.filter(|queue| queue.counts().due_ms.is_some()).count() {
            return Err("a due time of no queue".into());
        }
        let holders = self.queues.iter().chain(&self.topics).filter(|(_, queue)| queue.resident_bytes() > 0);
        if self.resident != holders.map(|(uid, _)| *uid).collect() {
            return Err("the queues with payloads in memory are not those that were counted".into());
        }
        if resident != self.resident_bytes {
            return Err(format!("{resident} bytes are resident, counted {}", self.resident_bytes));
        }
        if sum == self.digest_sum { Ok(()) } else { Err("sum of queues is wrong".into()) }
    }

    /// See [`crate::invariants::packed_count`].
    pub(crate) fn packed_count(&self) -> u64 {
        self.queues.values().chain(self.topics.values()).map(|queue| queue.packed_count()).sum()
    }

    /// Checks the indexes by time of day.
    fn check_wall_clock(&self) -> Result<(), String> {
        let open =
            || self.queues.iter().chain(&self.topics).filter(|(uid, _)| !self.is_closed_or_moved(**uid));
        let due = open().filter_map(|(uid, queue)| Some((queue.wall_due_ms()?, *uid)));
        let fired = open().filter_map(|(uid, queue)| Some((queue.fired_ms()?, *uid)));
        let is_right = self.wall_due == due.collect() && self.last_fired == fired.collect();
        if is_right { Ok(()) } else { Err("what waits for a time of day is wrong".into()) }
    }

    /// Checks that topics know their subscriptions and what these still need.
    fn check_topics(&self) -> Result<(), String> {
        let mut holds: BTreeMap<QueueUid, BTreeMap<Sequence, u32>> = BTreeMap::new();
        let mut members: BTreeMap<QueueUid, BTreeMap<QueueUid, bool>> = BTreeMap::new();
        for (uid, queue) in &self.queues {
            let Some(topic) = queue.topic_uid() else { continue };
            let Some(topic_queue) = self.topics.get(&topic) else {
                return Err(format!("subscription {uid} has no topic"));
            };
            queue.check_subscription(topic_queue).map_err(|cause| format!("subscription {uid}: {cause}"))?;
            members.entry(topic).or_default().insert(*uid, queue.cursor().is_some());
            for sequence in queue.held_in_topic() {
                *holds.entry(topic).or_default().entry(sequence).or_default() += 1;
            }
        }
        for (uid, topic) in &self.topics {
            let (holds, members) =
                (holds.remove(uid).unwrap_or_default(), members.remove(uid).unwrap_or_default());
            topic.check_topic(&holds, &members).map_err(|cause| format!("topic {uid}: {cause}"))?;
        }
        Ok(())
    }
}

/// A machine that is being loaded.
pub(super) struct Loader {
    machine: Machine,
    queue: Option<(QueueUid, QueueLoader)>,
    /// A queue that has rows but no queue row: it was dropped, and its rows are yet to be deleted.
    garbage_uid: Option<QueueUid>,
    previous_key: Option<Bytes>,
    resident_budget: u64,
    /// Of a restore: the queue of which this checkpoint does not have all rows; 0 = none.
    pub(super) incomplete_uid: QueueUid,
    /// The loader of that queue and the key of its last row, while later queues are loaded.
    interrupted: Option<(QueueLoader, Option<Bytes>)>,
}

impl Loader {
    /// Loads into an empty machine.
    pub(super) fn new(machine: Machine, resident_budget: u64) -> Self {
        Self {
            machine,
            queue: None,
            garbage_uid: None,
            previous_key: None,
            resident_budget,
            incomplete_uid: 0,
            interrupted: None,
        }
    }

    /// Takes a row of a restore. Its queues come one after the other, in any order.
    pub(super) fn load_restored_row(&mut self, key: &Bytes, value: &Bytes) -> Result<(), LoadError> {
        let uid = rows::row_uid_of(key).unwrap_or(0);
        let is_next = self.current_uid() == uid;
        if is_next && self.previous_key.as_ref().is_some_and(|before| before >= key) {
            return Err("rows are out of order".into());
        }
        if !is_next {
            // A checkpoint has the queues in the order of their uids, so the incomplete one may come before
            // others.
            if self.incomplete_uid != 0 && self.current_uid() == self.incomplete_uid {
                self.interrupted = self.queue.take().map(|(_, queue)| (queue, self.previous_key.take()));
            }
            if self.machine.queue(uid).is_some() {
                return Err("rows of a queue that was complete".into());
            }
            if key.get(9) != Some(&(Table::Queue as u8)) {
                return Err("rows of a queue without its own".into());
            }
        }
        // A copy: the key must not keep the whole command in memory.
        self.previous_key = Some(Bytes::copy_from_slice(key));
        self.load_queue_row(&key[1..], value)
    }

    /// Whether a row belongs to a queue, and is not left over from a dropped one.
    fn accepts(&self, key: &[u8]) -> bool {
        key.get(9) == Some(&(Table::Queue as u8)) || rows::row_uid_of(key) == Some(self.current_uid())
    }

    /// The queue whose rows are coming; 0 = none.
    pub(super) fn current_uid(&self) -> QueueUid {
        self.queue.as_ref().map_or(0, |(uid, _)| *uid)
    }

    /// Called after the rows of a checkpoint: goes on with the queue that was not complete.
    pub(super) fn resume(&mut self) -> Result<(), LoadError> {
        let incomplete_uid = std::mem::take(&mut self.incomplete_uid);
        if self.current_uid() != incomplete_uid {
            self.finish_queue()?;
            let Some((queue, previous_key)) = self.interrupted.take().filter(|_| incomplete_uid != 0) else {
                return if incomplete_uid == 0 {
                    Ok(())
                } else {
                    Err("a restored queue without its rows".into())
                };
            };
            (self.queue, self.previous_key) = (Some((incomplete_uid, queue)), previous_key);
        }
        Ok(())
    }

    /// Called after the last row of a restore.
    pub(super) fn finish_restored(&mut self) -> Result<(), LoadError> {
        self.finish_queue()?;
        let topics: Vec<QueueUid> = self.machine.topics.keys().copied().collect();
        topics.into_iter().for_each(|uid| self.machine.recount(uid));
        Ok(())
    }

    /// Whether all rows of that queue were loaded.
    pub(super) fn has_queue(&self, uid: QueueUid) -> bool {
        self.machine.queue(uid).is_some()
    }

    /// All queues that were loaded completely.
    pub(super) fn uids(&self) -> impl Iterator<Item = QueueUid> {
        self.machine.queue_uids()
    }

    /// The machine so far.
    pub(super) fn machine(&mut self) -> &mut Machine {
        &mut self.machine
    }

    /// The machine, when all its queues are complete.
    pub(super) fn into_machine(self) -> Machine {
        self.machine
    }

    /// The uids in the keys of its rows, and the memory to free.
    pub(super) fn into_deferred_frees(self) -> (Vec<QueueUid>, Vec<DeferredFree>) {
        let mut uids: Vec<QueueUid> = Vec::new();
        uids.extend(self.queue.map(|(uid, _)| uid));
        let queues = self.machine.queues.into_iter().chain(self.machine.topics);
        let deferred = queues.map(|(_, queue)| {
            uids.push(queue.row_uid());
            queue.into_deferred_free().0
        });
        let deferred = deferred.collect();
        (uids, deferred)
    }

    fn load_row(&mut self, key: &Bytes, value: &Bytes) -> Result<(), LoadError> {
        if self.previous_key.as_ref().is_some_and(|before| before >= key) {
            return Err("rows are out of order".into());
        }
        if self.previous_key.replace(key.clone()).is_none() {
            return self.load_machine_row(key, value);
        }
        match key.first() {
            Some(&rows::TOMBSTONE) => self.load_tombstone(&key[1..]),
            Some(&rows::MIGRATION) => self.load_migration(&key[1..], value),
            Some(&rows::RESTORE) if key.len() == 1 && self.machine.kind != MachineKind::Catalog => {
                let staging = Machine::new(self.machine.kind);
                self.machine.restoring = Some(RestoreState::from_row(value, staging)?);
                Ok(())
            }
            Some(&rows::QUEUE) => {
                match self.machine.restoring.as_mut().and_then(|restoring| restoring.loader_for_row(key)) {
                    Some(staging) if staging.accepts(key) => staging.load_restored_row(key, value),
                    _ => self.load_queue_row(&key[1..], value),
                }
            }
            Some(&rows::CATALOG) if self.machine.kind == MachineKind::Catalog => {
                self.machine.catalog.load_row(key, value)
            }
            _ => Err("a row of an unknown table".into()),
        }
    }

    fn load_machine_row(&mut self, key: &Bytes, value: &Bytes) -> Result<(), LoadError> {
        if *key != rows::machine_key() {
            return Err("the first row is not the machine's".into());
        }
        let row =
            MachineRow::decode(value.clone()).map_err(|cause| LoadError(format!("machine row: {cause}")))?;
        if row.format == 0 || row.format > rows::FORMAT {
            return Err(format!("format {} is not known here, at most {}", row.format, rows::FORMAT).into());
        }
        if row.group != self.machine.to_row().group {
            return Err(format!("rows of group {}", row.group).into());
        }
        self.machine.now_ms = row.now_ms;
        self.machine.term = row.term;
        self.machine.level = row.level;
        self.machine.wall = WallClock::new(row.wall_offset_ms, row.wall_stepped_ms);
        self.machine.applied_index = row.applied_index;
        self.machine.checkpoint_index = row.applied_index;
        Ok(())
    }

    fn load_tombstone(&mut self, suffix: &[u8]) -> Result<(), LoadError> {
        let Ok(uid) = <[u8; 8]>::try_from(suffix) else { return Err("a key of the wrong length".into()) };
        let uid = QueueUid::from_be_bytes(uid);
        self.machine.tombstones.insert(uid);
        self.machine.digest_sum = self.machine.digest_sum.wrapping_add(tombstone_hash(uid));
        if self.machine.tombstones.len() > TOMBSTONES_MAX {
            Err("too many tombstones".into())
        } else {
            Ok(())
        }
    }

    fn load_migration(&mut self, suffix: &[u8], value: &Bytes) -> Result<(), LoadError> {
        let Ok(uid) = <[u8; 8]>::try_from(suffix) else { return Err("a key of the wrong length".into()) };
        let uid = QueueUid::from_be_bytes(uid);
        let row = MigrationRow::decode(value.clone())
            .map_err(|cause| LoadError(format!("row of a move: {cause}")))?;
        let migration = MigrationState::from_row(row)?;
        self.machine.migrations.insert(uid, migration);
        self.machine.digest_sum = self.machine.digest_sum.wrapping_add(migration.hash(uid));
        Ok(())
    }

    fn load_queue_row(&mut self, key: &[u8], value: &Bytes) -> Result<(), LoadError> {
        if self.machine.kind == MachineKind::Catalog {
            return Err("a queue's row in the catalog".into());
        }
        let Some((uid, rest)) = key.split_at_checked(8) else {
            return Err("a key of the wrong length".into());
        };
        let Some((table, suffix)) = rest.split_first() else {
            return Err("a key of the wrong length".into());
        };
        let uid = <[u8; 8]>::try_from(uid).map_or(0, QueueUid::from_be_bytes);
        let Some(table) = Table::from_byte(*table) else { return Err("a row of an unknown table".into()) };
        if self.queue.as_ref().is_some_and(|(current, _)| *current != uid) {
            self.finish_queue()?;
        }
        if let Some((_, queue)) = &mut self.queue {
            let topic = queue.topic_uid().and_then(|topic| self.machine.topics.get(&topic)).map(Box::as_ref);
            return queue.load_row(table, suffix, value, &mut self.resident_budget, topic);
        }
        if table == Table::Queue {
            let queue = QueueLoader::new(uid, suffix, value)?;
            if self.machine.tombstones.contains(&queue.uid()) {
                return Err(format!("queue {} was dropped and has a row", queue.uid()).into());
            }
            self.queue = Some((uid, queue));
        } else if self.garbage_uid.replace(uid) != Some(uid) {
            self.machine.pending_changes.garbage.push(rows::queue_row_range(uid));
        }
        Ok(())
    }

    fn finish_queue(&mut self) -> Result<(), LoadError> {
        let Some((uid, queue)) = self.queue.take() else { return Ok(()) };
        let named = |LoadError(cause)| LoadError(format!("queue {uid}: {cause}"));
        let (queue, garbage) = queue.finish().map_err(named)?;
        let uid = queue.uid();
        if self.machine.queue(uid).is_some() {
            return Err(format!("queue {uid} has two places").into());
        }
        let same_kind =
            if queue.topic().is_some() { &mut self.machine.topics } else { &mut self.machine.queues };
        same_kind.insert(uid, Box::new(queue));
        self.machine.pending_changes.garbage.extend(garbage);
        self.join_topic(uid).map_err(|cause| LoadError(format!("queue {uid}: {cause}")))?;
        self.machine.recount(uid);
        Ok(())
    }

    /// Adds a loaded subscription to its topic.
    fn join_topic(&mut self, uid: QueueUid) -> Result<(), String> {
        let Some(queue) = self.machine.queues.get_mut(&uid) else { return Ok(()) };
        let Some(topic) = queue.topic_uid() else { return Ok(()) };
        let topic = self.machine.topics.get_mut(&topic).ok_or("its topic is not there")?;
        queue.rejoin(topic)
    }

    fn finish(mut self) -> Result<Machine, LoadError> {
        self.finish_queue()?;
        if self.previous_key.is_none() {
            return Err("no rows: not even the machine's own".into());
        }
        self.machine.restoring.as_mut().map_or(Ok(()), RestoreState::finish_load)?;
        // Whether something is due in a topic depends on the cursors of all subscriptions, which are known
        // now.
        let topics: Vec<QueueUid> = self.machine.topics.keys().copied().collect();
        topics.into_iter().for_each(|uid| self.machine.recount(uid));
        if self.machine.kind == MachineKind::Catalog {
            self.machine.catalog.finish_load()?;
        }
        self.machine.recent_digests.clear();
        self.machine.record_digest();
        Ok(self.machine)
    }
}
