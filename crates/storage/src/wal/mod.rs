//! The write-ahead log (WAL): one per node, shared by all Raft groups. It uses group commit: one write and
//! one sync make all pending operations durable.
//!
//! Guarantees:
//! - `done(Ok)` means durable: the record survives a power cut, in order, and recovery never undoes it.
//! - Recovery never silently returns less than was acknowledged. It reports corruption through
//!   [`Wal::quarantined`], and never deletes data that it cannot parse.
//! - Stale records in a recycled file are never replayed, because every CRC is seeded with the segment's
//!   incarnation.
//! - After a failed sync, every call fails permanently ([`Error::is_fatal`]).
//!
//! Terms used in this module:
//! - A *slot* is a numbered, preallocated file. A *segment* is one use of a slot, identified by an
//!   *incarnation* number that increases with every new segment.
//! - A *batch* is the unit of one write and one sync. It holds *records*: Raft entries, and *control records*
//!   such as votes, truncations and purges.
//! - The *head* is the first batch of a segment. It lists the older segments that are still needed, and the
//!   state of every group.
//! - A *mark* is an empty batch. It proves to recovery that the previous batch was synced.
//! - A *summary* is a mark that repeats the state of every group, as a head does. Unreadable bytes before it
//!   cannot hide a vote or the end of a log.
//! - To *forget* a group is to delete all of its state.
//!
//! The WAL starts no thread and reads no clock. [`Wal::commit_pending`], [`Wal::mark_idle`] and
//! [`Wal::prepare_step`] are steps that production drives from a thread, and the simulation from a task.

mod batch;
mod commit;
mod committer;
mod full;
#[cfg(debug_assertions)]
pub(crate) mod fuzzing;
mod head;
mod index;
mod inventory;
mod lending;
pub mod log_state;
mod mend;
mod move_forward;
mod newest;
mod options;
mod read;
mod record;
mod recovery;
mod retire;
mod salvage;
mod scrub;
mod shared;
mod shrink;
mod slots;
mod spares;
mod types;

#[doc(hidden)]
pub use batch::find_batches;
pub(crate) use lending::{BodyLocation, LoggedEntry};
pub use options::WalOptions;
pub use scrub::LogScrub;
pub use types::{
    DurableCallback, GroupState, LogEntry, LogPosition, LogPressure, MissingEntries, QuarantineReport,
    WalStats,
};

use crate::disk::{Disk, DiskLock, LockWatch};
use crate::error::Error;
use crate::fail_point::FailPoint;
use bytes::Bytes;
use committer::Committer;
use parking_lot::Mutex;
use shared::{LogAction, Shared};
use slots::Slots;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A node's write-ahead log. All methods take `&self`, so share it with `Arc`.
///
/// Lock order: `committer`, `slots`, `shared`. Appends and reads take only `shared`, so they never wait for a
/// sync.
pub struct Wal {
    options: WalOptions,
    dir: PathBuf,
    disk: Arc<dyn Disk>,
    committer: Mutex<Committer>,
    slots: Mutex<Slots>,
    shared: Mutex<Shared>,
    lock: DiskLock,
}

impl Wal {
    /// Opens the log in `dir`, creating the directory if necessary, and runs recovery. Everything that
    /// [`Wal::state`] and [`Wal::read`] then report is durable.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, options: WalOptions) -> Result<Wal, Error> {
        recovery::open(disk, dir, options)
    }

    /// Returns a watch that tells when the directory lock is released, which is shortly after the log is
    /// dropped. The directory can then be opened again.
    #[must_use]
    pub fn lock_watch(&self) -> LockWatch {
        self.lock.watch()
    }

    /// Reports which groups are quarantined because of corruption. Calls for such a group fail with
    /// [`Error::Quarantined`] until [`Wal::purge_damage`] succeeds or [`Wal::forget`] is called for it.
    pub fn quarantined(&self) -> QuarantineReport {
        let shared = self.shared.lock();
        let groups = shared.groups.iter();
        let groups = groups.filter_map(|(group, log)| Some((*group, log.quarantined.clone()?)));
        QuarantineReport { node: shared.node_quarantine.clone(), groups: groups.collect() }
    }

    /// Why the group is quarantined, or `None` if it is not. A corrupt header quarantines every group, known
    /// or not, until that group is forgotten.
    pub fn quarantine_of(&self, group: u64) -> Option<String> {
        self.shared.lock().quarantine_of(group)
    }

    /// The ids of all groups with data in the log, including quarantined ones, in ascending order.
    pub fn groups(&self) -> Vec<u64> {
        self.shared.lock().groups.keys().copied().collect()
    }

    /// The group's vote and log positions, or the default state for an unknown group. For a quarantined
    /// group, this is whatever could be read, and is only fit for diagnosis.
    pub fn state(&self, group: u64) -> GroupState {
        self.shared.lock().groups.get(&group).map_or_else(GroupState::default, index::GroupLog::state)
    }

    /// Appends entries that directly follow the group's last entry. They can be read immediately; `done` is
    /// called after the sync.
    ///
    /// If the log has no space, the entries wait in memory, and purges are written ahead of them. The caller
    /// must apply back-pressure by admitting no more entries while the log [is full](Self::is_full).
    ///
    /// These errors reject the append without any effect: [`Error::OutOfOrder`], [`Error::TooLarge`],
    /// [`Error::Overloaded`], [`Error::Quarantined`]. On any error, `done` is dropped without being called.
    pub fn append(&self, group: u64, entries: Vec<LogEntry>, done: DurableCallback) -> Result<(), Error> {
        let wake = {
            let mut shared = self.shared.lock();
            shared.check_append(group, &entries, &self.options)?;
            shared.append(group, entries, done);
            shared.waker_if_first()
        };
        if let Some(wake) = wake {
            wake();
        }
        Ok(())
    }

    /// Saves the group's vote. `done` is called after the sync, or immediately if the vote is rejected.
    pub fn save_vote(&self, group: u64, vote: Bytes, done: DurableCallback) {
        if vote.len() > head::VOTE_BYTES_MAX {
            let bytes = vote.len() as u64;
            let bytes_max = head::VOTE_BYTES_MAX as u64;
            return done(Err(Error::TooLarge { bytes, bytes_max }));
        }
        self.submit_control(group, LogAction::Vote(vote), done);
    }

    /// Saves the group's commit position. It is piggybacked on the next batch, and causes no sync of its own.
    pub fn save_committed(&self, group: u64, committed: LogPosition) -> Result<(), Error> {
        let mut shared = self.shared.lock();
        shared.check_group(group)?;
        shared.check_group_limit(group, &self.options)?;
        shared.groups.entry(group).or_default().committed = Some(committed);
        shared.unwritten_committed.insert(group, committed);
        Ok(())
    }

    /// Drops the entries after `last_kept`, or all entries if that is `None`.
    pub fn truncate_after(&self, group: u64, last_kept: Option<LogPosition>, done: DurableCallback) {
        self.submit_control(group, LogAction::Truncate(last_kept), done);
    }

    /// Drops the entries up to and including `upto`. After a snapshot is installed, `upto` may lie beyond the
    /// last entry. The next entry must then have the index after `upto`.
    pub fn purge(&self, group: u64, upto: LogPosition, done: DurableCallback) {
        self.submit_control(group, LogAction::Purge(upto), done);
    }

    /// Saves the number of the group's last durable checkpoint batch, so that a restart can detect a
    /// checkpoint store that has rolled back. The number never decreases, and is copied into every segment's
    /// head.
    pub fn save_checkpoint_batch(&self, group: u64, batch: u64, done: DurableCallback) {
        self.submit_control(group, LogAction::Checkpoint(batch), done);
    }

    /// Deletes all state of the group, and lifts its quarantine.
    pub fn forget(&self, group: u64, done: DurableCallback) {
        self.submit_control(group, LogAction::Forget, done);
    }

    /// Lifts a node-wide quarantine. The caller must first have refilled or forgotten every group that this
    /// log ever held.
    pub fn release_node_quarantine(&self, done: DurableCallback) {
        self.submit_control(0, LogAction::Release, done);
    }

    /// Reads the entries in `range`, in order. The result ends early at the end of the log, or before the
    /// bodies would exceed `bytes_max`, but always includes the first entry. Fails with [`Error::NotFound`]
    /// if the first entry was purged or never written.
    pub fn read(&self, group: u64, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogEntry>, Error> {
        read::read(&self.shared, group, range, bytes_max, read::LogReader::Group)
    }

    /// Like [`Wal::read`], but for replication to a peer, which can be sent a snapshot instead. A corrupt
    /// committed entry therefore does not quarantine its group: the read fails with [`Error::Corrupt`], and
    /// the segment is retired.
    pub fn read_for_peer(
        &self,
        group: u64,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, Error> {
        read::read(&self.shared, group, range, bytes_max, read::LogReader::Peer)
    }

    /// Like [`Wal::read`], but never blocks on the disk. Returns `None` if an entry is not cached, or if the
    /// read would fail.
    pub fn read_cached(&self, group: u64, range: Range<u64>, bytes_max: usize) -> Option<Vec<LogEntry>> {
        read::read_cached(&self.shared, group, range, bytes_max)
    }

    /// The term of the entry at `index`, which may also be the last purged entry. Does not touch the disk.
    pub fn term_of(&self, group: u64, index: u64) -> Option<u64> {
        self.shared.lock().groups.get(&group)?.term_of(index)
    }

    /// Writes pending operations with one write and one sync, then calls their callbacks in order. Returns
    /// true if there was work. Call it until it returns false, then wait for the wake-up set by
    /// [`Wal::on_pending`].
    ///
    /// After [`Error::DiskFull`], retry after a pause. Entries stay queued, but purges are still written, and
    /// so are the votes and truncations of groups without queued entries. Any other error is fatal: it has
    /// been passed to every waiting callback, and the log rejects all further calls.
    pub fn commit_pending(&self) -> Result<bool, Error> {
        let mut committer = self.committer.lock();
        let result = self.commit_step(&mut committer);
        self.poison_on_error(&mut committer, result)
    }

    /// Writes a mark (an empty batch), unless the newest batch is already one or work is pending. Call it
    /// after a moment of idleness, and before a stop. The mark lets recovery tell corruption in the newest
    /// batch from a torn write.
    pub fn mark_idle(&self) -> Result<(), Error> {
        let mut committer = self.committer.lock();
        let result = self.mark_step(&mut committer);
        self.poison_on_error(&mut committer, result)
    }

    /// From now on, the first mark after a checkpoint number is a summary. So damage that a checkpoint covers
    /// is followed by one as soon as the log is idle for a moment.
    pub fn enable_summaries(&self) {
        self.shared.lock().writes_summaries = true;
    }

    /// Preallocates a bounded part of the next segment file by writing zeros. Returns whether there is more
    /// to do.
    pub fn prepare_step(&self) -> Result<bool, Error> {
        let result = {
            let mut slots = self.slots.lock();
            self.shared.lock().check_alive()?;
            if slots.needs_preallocation() {
                let result = slots.create_step();
                self.shared.lock().files.clone_from(&slots.files);
                result.map(|_| slots.needs_preallocation())
            } else if let Some(slot) = slots.spares.next_to_fill(self.stats().batches) {
                slots.spares.fill_step(slot).map(|()| true)
            } else {
                Ok(false)
            }
        };
        // The `slots` lock was released above, because the lock order puts `committer` first.
        let mut committer = self.committer.lock();
        self.refresh_space(&committer);
        match result {
            Err(Error::DiskFull { .. }) => Ok(false),
            Err(error @ Error::SyncFailed { .. }) => Err(self.poison(&mut committer, &error)),
            other => other,
        }
    }

    /// Reports a fail point to the disk, for writes that happen outside the log. See [`crate::fail_point`].
    ///
    /// # Errors
    /// When the simulated process has ended.
    pub fn hit_fail_point(&self, point: FailPoint) -> Result<(), Error> {
        self.disk.hit_fail_point(point)
    }

    /// Sets the function that wakes the commit loop when work arrives. It must not block or call into the
    /// log.
    pub fn on_pending(&self, wake: Arc<dyn Fn() + Send + Sync>) {
        self.shared.lock().wake = Some(wake);
    }

    /// Returns `Some` when groups should checkpoint and purge: the log is near its budget, or the disk is
    /// full and the log has nearly used up its existing files.
    pub fn pressure(&self) -> Option<LogPressure> {
        self.shared.lock().pressure.clone()
    }

    /// The largest entry body that [`Wal::append`] accepts, in bytes.
    pub fn entry_bytes_max(&self) -> usize {
        self.options.record_bytes_max() as usize
    }

    /// True while there may be no space for further entries. Sends must then be rejected before they are
    /// proposed.
    pub fn is_full(&self) -> bool {
        let shared = self.shared.lock();
        shared.free_bytes < (shared.pending_bytes + self.options.batch_bytes_max) as u64
    }

    /// True when no operation is pending and no write is in progress.
    pub fn is_idle(&self) -> bool {
        let Some(committer) = self.committer.try_lock() else { return false };
        committer.backlog.is_empty() && committer.in_flight.is_none() && self.shared.lock().pending.is_empty()
    }

    /// The fatal error that stopped the log, if any.
    pub fn failure(&self) -> Option<Error> {
        self.shared.lock().failure.clone()
    }

    /// Counters since the log was opened.
    pub fn stats(&self) -> WalStats {
        self.shared.lock().stats
    }

    fn assemble(
        options: WalOptions,
        dir: &Path,
        disk: Arc<dyn Disk>,
        shared: Shared,
        committer: Committer,
        slots: Slots,
        lock: DiskLock,
    ) -> Self {
        Self {
            options,
            dir: dir.to_path_buf(),
            disk,
            committer: Mutex::new(committer),
            slots: Mutex::new(slots),
            shared: Mutex::new(shared),
            lock,
        }
    }

    /// Validates a control operation, queues it, and wakes the committer. On an error, calls `done`
    /// immediately.
    fn submit_control(&self, group: u64, action: LogAction, done: DurableCallback) {
        let wake = {
            let mut shared = self.shared.lock();
            let checked = match action {
                // These operations lift a quarantine, so they must be allowed during one.
                LogAction::Forget | LogAction::Release => shared.check_alive(),
                _ => shared.check_group(group).and_then(|()| shared.check_group_limit(group, &self.options)),
            };
            if let Err(error) = checked {
                drop(shared);
                return done(Err(error));
            }
            shared.queue_control(group, action, done);
            shared.waker_if_first()
        };
        if let Some(wake) = wake {
            wake();
        }
    }

    /// Poisons the log after an error, because the state of the disk is unknown. [`Error::DiskFull`] is the
    /// exception: that step is retried later.
    fn poison_on_error<T>(&self, committer: &mut Committer, result: Result<T, Error>) -> Result<T, Error> {
        result.map_err(|error| match error {
            Error::DiskFull { .. } => {
                self.refresh_space(committer);
                error
            }
            _ if self.failure().is_some() => error,
            _ => self.poison(committer, &error),
        })
    }
}

impl std::fmt::Debug for Wal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Wal").field("dir", &self.dir).finish_non_exhaustive()
    }
}
