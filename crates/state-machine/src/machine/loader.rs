//! Loads a machine from the rows of a checkpoint or of a backup.
//!
//! Rows arrive sorted by key. The key of a queue's row is a prefix byte, the queue's *row uid* (8 bytes), a
//! table byte and an id. So all rows of a queue are adjacent, and its own row comes first.

use bytes::Bytes;
use prost::Message as _;

use super::queue_migration::MigrationState;
use super::restore::RestoreState;
use super::{LoadError, Machine, MachineKind};
use crate::ids::QueueUid;
use crate::queue::{DeferredFree, QueueLoader};
use crate::rows::{self, MachineRow, MigrationRow, Table};
use crate::wall_clock::WallClock;

impl Machine {
    /// Builds the machine that the rows of a checkpoint describe. Rows must come in key order, starting with
    /// the machine's own row. Garbage rows are skipped, and reported by the next [`Self::take_changes`].
    ///
    /// # Errors
    /// If a row is unknown, damaged or contradicts another. Some missing rows show only in the digest, so the
    /// caller must compare [`Self::digest`] with the checkpoint's manifest.
    pub fn load(kind: MachineKind, rows: impl Iterator<Item = (Bytes, Bytes)>) -> Result<Self, LoadError> {
        Self::load_within(kind, rows, u64::MAX)
    }

    /// Like [`Self::load`], but keeps at most `resident_bytes_max` of payloads in memory. The others stay in
    /// the checkpoint.
    ///
    /// # Errors
    /// The same as for [`Self::load`].
    pub fn load_within(
        kind: MachineKind,
        rows: impl Iterator<Item = (Bytes, Bytes)>,
        resident_bytes_max: u64,
    ) -> Result<Self, LoadError> {
        let mut loader = MachineLoader::new(kind, resident_bytes_max);
        loader.load(rows)?;
        loader.finish()
    }
}

/// Loads a machine incrementally. The result is that of [`Machine::load_within`].
pub struct MachineLoader(Loader);

impl MachineLoader {
    /// Starts with an empty machine.
    #[must_use]
    pub fn new(kind: MachineKind, resident_bytes_max: u64) -> Self {
        Self(Loader::new(Machine::new(kind), resident_bytes_max))
    }

    /// Loads the next rows, in key order.
    ///
    /// # Errors
    /// The same as for [`Machine::load`].
    pub fn load(&mut self, mut rows: impl Iterator<Item = (Bytes, Bytes)>) -> Result<(), LoadError> {
        rows.try_for_each(|(key, value)| self.0.load_row(&key, &value))
    }

    /// Loads an index that [`Machine::page_index`] built, instead of the pages that it covers from `key` on.
    /// Their payloads stay in the checkpoint.
    ///
    /// # Errors
    /// The same as for [`Machine::load`]. The pages themselves may still be intact.
    pub fn load_page_index(&mut self, key: &Bytes, index: &Bytes) -> Result<(), LoadError> {
        let loader = &mut self.0;
        let (row_uid, first) = rows::parse_page_key(key).ok_or("an index of other rows than pages")?;
        if loader.previous_key.replace(key.clone()).is_none_or(|before| before >= *key) {
            return Err("rows are out of order".into());
        }
        match &mut loader.queue {
            Some((uid, queue)) if *uid == row_uid => queue.load_page_index(first, index),
            // The index's queue was dropped, so the index is garbage, as its pages would be.
            _ => loader.load_queue_row(&key[1..], index),
        }
    }

    /// Returns the machine, after the last row.
    ///
    /// # Errors
    /// The same as for [`Machine::load`].
    pub fn finish(self) -> Result<Machine, LoadError> {
        self.0.finish()
    }
}

/// A machine that is being loaded.
pub(super) struct Loader {
    machine: Machine,
    /// The queue whose rows are being loaded, with its row uid.
    queue: Option<(QueueUid, QueueLoader)>,
    /// The last queue that had rows but no queue row: it was dropped, and its rows are yet to be deleted.
    garbage_uid: Option<QueueUid>,
    previous_key: Option<Bytes>,
    /// How many more payload bytes may be kept in memory.
    resident_budget: u64,
    /// During a restore, the queue whose rows are only partly in this checkpoint; 0 = none.
    pub(super) incomplete_uid: QueueUid,
    /// The loader of `incomplete_uid` and the key of its last row, set aside while later queues are loaded.
    interrupted: Option<(QueueLoader, Option<Bytes>)>,
}

impl Loader {
    /// Creates a loader that fills `machine`, which must be empty.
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

    /// Loads a row of a restore. The queues come one after the other, but in any order.
    pub(super) fn load_restored_row(&mut self, key: &Bytes, value: &Bytes) -> Result<(), LoadError> {
        let uid = rows::row_uid_of(key).unwrap_or(0);
        let is_next = self.current_uid() == uid;
        if is_next && self.previous_key.as_ref().is_some_and(|before| before >= key) {
            return Err("rows are out of order".into());
        }
        if !is_next {
            // A checkpoint is sorted by uid, so other queues may follow the incomplete one. Set it aside
            // until `resume`.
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
        // Copy the key, because a slice would keep the whole command in memory.
        self.previous_key = Some(Bytes::copy_from_slice(key));
        self.load_queue_row(&key[1..], value)
    }

    /// Whether a row starts a queue or continues the current one. Any other row is left over from a dropped
    /// queue.
    fn accepts(&self, key: &[u8]) -> bool {
        key.get(9) == Some(&(Table::Queue as u8)) || rows::row_uid_of(key) == Some(self.current_uid())
    }

    /// The row uid of the queue that is being loaded; 0 = none.
    pub(super) fn current_uid(&self) -> QueueUid {
        self.queue.as_ref().map_or(0, |(uid, _)| *uid)
    }

    /// After the last row of a checkpoint, makes the incomplete queue the current one again, so that the next
    /// step of the restore can continue it.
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
            self.queue = Some((incomplete_uid, queue));
            self.previous_key = previous_key;
        }
        Ok(())
    }

    /// Builds the current queue's indexes for about `messages` messages, ahead of its completion. Errors are
    /// reported only at the completion, so replicas may do different amounts of this work.
    pub(super) fn prepare_some(&mut self, messages: usize) {
        if let Some((_, queue)) = &mut self.queue {
            queue.prepare_some(messages);
        }
    }

    /// Completes the load after the last row of a restore.
    pub(super) fn finish_restored(&mut self) -> Result<(), LoadError> {
        self.finish_queue()?;
        let topics: Vec<QueueUid> = self.machine.topics.keys().copied().collect();
        topics.into_iter().for_each(|uid| self.machine.recount(uid));
        Ok(())
    }

    /// Whether all rows of this queue were loaded.
    pub(super) fn has_queue(&self, uid: QueueUid) -> bool {
        self.machine.queue(uid).is_some()
    }

    /// All queues that were loaded completely.
    pub(super) fn uids(&self) -> impl Iterator<Item = QueueUid> {
        self.machine.queue_uids()
    }

    /// The machine with the queues that are complete so far.
    pub(super) fn machine(&mut self) -> &mut Machine {
        &mut self.machine
    }

    pub(super) fn loaded(&self) -> &Machine {
        &self.machine
    }

    /// Returns the machine. All its queues must be complete.
    pub(super) fn into_machine(self) -> Machine {
        self.machine
    }

    /// Abandons the load. Returns the row uids of its queues, and their memory to free in slices.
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
            Some(&rows::TOMBSTONE) => self.machine.tombstones.load_row(&key[1..], value),
            Some(&rows::DELETED_BOOKS) => self.machine.deleted_books.load_row(key, value),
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
        self.machine.dependencies = row.dependencies;
        Ok(())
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
        // A queue starts with its own row. Other rows without one are left over from a dropped queue.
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
        // A topic's timers depend on the cursors of all its subscriptions, which are known only now.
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
