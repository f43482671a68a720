//! The write-ahead log: one per node, shared by all Raft groups. One write and one sync store everything that
//! waits.
//!
//! What it promises:
//! - `done(Ok)` means durable: the record survives a power cut, in order, and is never undone by recovery;
//! - recovery never yields less than what was acknowledged: damage is reported through [`Wal::quarantined`],
//!   and nothing is deleted because it does not parse;
//! - a record of an earlier use of a segment never comes back: the segment's incarnation is part of every
//!   crc;
//! - after a failed sync every call fails for ever ([`Error::is_fatal`]).
//!
//! It starts no thread and reads no clock: [`Wal::commit_pending`], [`Wal::mark_idle`] and
//! [`Wal::prepare_step`] are steps that production drives from a thread and the simulation from a task.

mod batch;
mod commit;
mod committer;
pub(crate) mod fuzzing;
mod head;
mod index;
mod inventory;
mod lending;
pub mod log_state;
mod move_forward;
mod options;
mod read;
mod record;
mod recovery;
mod retire;
mod scrub;
mod shared;
mod slots;
mod spares;
mod types;

#[doc(hidden)]
pub use batch::find_batches;
pub(crate) use lending::{BodyLocation, LoggedEntry};
pub use options::WalOptions;
pub use scrub::LogScrub;
pub use types::{
    DurableCallback, GroupState, LogEntry, LogPosition, LogPressure, QuarantineReport, WalStats,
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

/// The log of a node. All methods take `&self`; share it with `Arc`.
///
/// Locks are taken in this order: committer, slots, shared. Appends and reads take the last one only.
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
    /// Opens the log in `dir`, created if missing, and recovers it. Everything reported by [`Wal::state`] and
    /// [`Wal::read`] afterwards is durable.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, options: WalOptions) -> Result<Wal, Error> {
        recovery::open(disk, dir, options)
    }

    /// Returns a watch that tells when the directory can be opened again, which is shortly after the log was
    /// dropped.
    #[must_use]
    pub fn lock_watch(&self) -> LockWatch {
        self.lock.watch()
    }

    /// What is damaged. Calls for a quarantined group fail with [`Error::Quarantined`] until it is forgotten.
    pub fn quarantined(&self) -> QuarantineReport {
        let shared = self.shared.lock();
        let groups = shared.groups.iter();
        let groups = groups.filter_map(|(group, log)| Some((*group, log.quarantined.clone()?)));
        QuarantineReport { node: shared.node_quarantine.clone(), groups: groups.collect() }
    }

    /// Why the group is quarantined, if it is. After damage to a header, that is every group, known or not,
    /// that was not forgotten since.
    pub fn quarantine_of(&self, group: u64) -> Option<String> {
        self.shared.lock().quarantine_of(group)
    }

    /// The groups that the log holds data of, ascending, including quarantined ones.
    pub fn groups(&self) -> Vec<u64> {
        self.shared.lock().groups.keys().copied().collect()
    }

    /// What the log holds of the group; all empty for an unknown one. Of a quarantined group: what could be
    /// read, for diagnosis only.
    pub fn state(&self, group: u64) -> GroupState {
        self.shared.lock().groups.get(&group).map_or_else(GroupState::default, index::GroupLog::state)
    }

    /// Appends entries that follow the group's last one. They are readable at once; `done` is called after
    /// the sync.
    ///
    /// Entries that find no space wait in memory, and purges pass them. The caller bounds them: it must admit
    /// no more while the log [is full](Self::is_full).
    ///
    /// Refused without any effect: [`Error::OutOfOrder`], [`Error::TooLarge`], [`Error::Overloaded`],
    /// [`Error::Quarantined`]. On an error `done` is dropped uncalled.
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

    /// Saves the group's vote. `done` is called after the sync, or at once with the error.
    pub fn save_vote(&self, group: u64, vote: Bytes, done: DurableCallback) {
        if vote.len() > head::VOTE_BYTES_MAX {
            let (bytes, bytes_max) = (vote.len() as u64, head::VOTE_BYTES_MAX as u64);
            return done(Err(Error::TooLarge { bytes, bytes_max }));
        }
        self.submit_control(group, LogAction::Vote(vote), done);
    }

    /// Saves the committed position with the next batch. It causes no sync of its own.
    pub fn save_committed(&self, group: u64, committed: LogPosition) -> Result<(), Error> {
        let mut shared = self.shared.lock();
        shared.check_group(group)?;
        shared.check_group_limit(group, &self.options)?;
        shared.groups.entry(group).or_default().committed = Some(committed);
        shared.unwritten_committed.insert(group, committed);
        Ok(())
    }

    /// Drops the entries after `last_kept` (`None`: all that are not purged).
    pub fn truncate_after(&self, group: u64, last_kept: Option<LogPosition>, done: DurableCallback) {
        self.submit_control(group, LogAction::Truncate(last_kept), done);
    }

    /// Drops the entries up to `upto`. Beyond the last entry (a snapshot was installed) the next one is
    /// `upto` + 1.
    pub fn purge(&self, group: u64, upto: LogPosition, done: DurableCallback) {
        self.submit_control(group, LogAction::Purge(upto), done);
    }

    /// Saves the number of the last durable checkpoint batch, which every segment's head repeats. It never
    /// goes back.
    pub fn save_checkpoint_batch(&self, group: u64, batch: u64, done: DurableCallback) {
        self.submit_control(group, LogAction::Checkpoint(batch), done);
    }

    /// Drops everything of the group, and ends its quarantine.
    pub fn forget(&self, group: u64, done: DurableCallback) {
        self.submit_control(group, LogAction::Forget, done);
    }

    /// Ends a quarantine of the whole node: the caller has refilled or forgotten every group that this log
    /// ever held.
    pub fn release_node_quarantine(&self, done: DurableCallback) {
        self.submit_control(0, LogAction::Release, done);
    }

    /// Entries of the range, in order, those that exist: it may end early at `bytes_max` of bodies (never
    /// before the first entry) and at the end of the log. [`Error::NotFound`] if the first one was purged or
    /// never written.
    pub fn read(&self, group: u64, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogEntry>, Error> {
        read::read(&self.shared, group, range, bytes_max, read::LogReader::Group)
    }

    /// As [`Wal::read`], for another replica, which can do with a copy instead. So a committed entry that is
    /// damaged does not quarantine its group: the error is [`Error::Corrupt`], and its segment is retired.
    pub fn read_for_peer(
        &self,
        group: u64,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, Error> {
        read::read(&self.shared, group, range, bytes_max, read::LogReader::Peer)
    }

    /// As [`Wal::read`], but never waits for the disk. `None`: an entry is not in memory, or the read
    /// would fail.
    pub fn read_cached(&self, group: u64, range: Range<u64>, bytes_max: usize) -> Option<Vec<LogEntry>> {
        read::read_cached(&self.shared, group, range, bytes_max)
    }

    /// Term of one entry (or of the purged position), from memory.
    pub fn term_of(&self, group: u64, index: u64) -> Option<u64> {
        self.shared.lock().groups.get(&group)?.term_of(index)
    }

    /// Writes what waits with one write and one sync, then calls the callbacks in order. Returns true if
    /// there was work: call it again until it returns false, then wait for the wake-up of
    /// [`Wal::on_pending`].
    ///
    /// After [`Error::DiskFull`], entries stay queued, while purges, and votes of groups without queued
    /// entries, are still written: call again after a pause. Any other error has been passed to every waiting
    /// callback, and the log accepts nothing more.
    pub fn commit_pending(&self) -> Result<bool, Error> {
        let mut committer = self.committer.lock();
        let result = self.commit_step(&mut committer);
        self.poison_on_error(&mut committer, result)
    }

    /// Writes an empty batch after the newest one, unless that is empty already or work waits. Call it after
    /// 10 ms without work: it lets recovery tell a damaged newest batch from a torn one.
    pub fn mark_idle(&self) -> Result<(), Error> {
        let mut committer = self.committer.lock();
        let result = self.mark_step(&mut committer);
        self.poison_on_error(&mut committer, result)
    }

    /// Pre-writes a bounded part of the next segment. Returns whether there is more to do.
    pub fn prepare_step(&self) -> Result<bool, Error> {
        let result = {
            let mut slots = self.slots.lock();
            self.shared.lock().check_alive()?;
            if slots.wants_more() {
                let result = slots.create_step();
                self.shared.lock().files.clone_from(&slots.files);
                result.map(|_| slots.wants_more())
            } else if let Some(slot) = slots.spares.next_to_fill(self.stats().batches) {
                slots.spares.fill_step(slot).map(|()| true)
            } else {
                return Ok(false);
            }
        };
        let mut committer = self.committer.lock();
        let space_left = self.space_left(&committer, &self.slots.lock());
        self.shared.lock().set_space(space_left);
        match result {
            Err(Error::DiskFull { .. }) => Ok(false),
            Err(error @ Error::SyncFailed { .. }) => Err(self.poison(&mut committer, &error)),
            other => other,
        }
    }

    /// Passes a fail point of a write that the log is part of to the disk, see [`crate::fail_point`].
    ///
    /// # Errors
    /// When the simulated process has ended.
    pub fn hit_fail_point(&self, point: FailPoint) -> Result<(), Error> {
        self.disk.hit_fail_point(point)
    }

    /// Sets the function called when work arrives. It must not block and must not call into the log.
    pub fn on_pending(&self, wake: Arc<dyn Fn() + Send + Sync>) {
        self.shared.lock().wake = Some(wake);
    }

    /// Set when the log is near its budget, or, on a full disk, near the end of the space that it has.
    pub fn pressure(&self) -> Option<LogPressure> {
        self.shared.lock().pressure.clone()
    }

    /// The largest body of an entry that [`Wal::append`] takes, bytes.
    pub fn entry_bytes_max(&self) -> usize {
        self.options.record_bytes_max() as usize
    }

    /// True while further entries may find no space. Sends must be refused before they are proposed.
    pub fn is_full(&self) -> bool {
        let shared = self.shared.lock();
        shared.free_bytes < (shared.pending_bytes + self.options.batch_bytes_max) as u64
    }

    /// True when nothing waits to be written. A write that is under way counts as waiting.
    pub fn is_idle(&self) -> bool {
        let Some(committer) = self.committer.try_lock() else { return false };
        committer.backlog.is_empty() && committer.in_flight.is_none() && self.shared.lock().pending.is_empty()
    }

    /// The error that ended the log, if one did.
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

    fn submit_control(&self, group: u64, action: LogAction, done: DurableCallback) {
        let wake = {
            let mut shared = self.shared.lock();
            let checked = match action {
                // These two end a quarantine.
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

    /// Ends the log after an error, because the state of the disk is unknown. Only a step that found no space
    /// is repeated later.
    fn poison_on_error<T>(&self, committer: &mut Committer, result: Result<T, Error>) -> Result<T, Error> {
        result.map_err(|error| match error {
            Error::DiskFull { .. } => {
                let space_left = self.space_left(committer, &self.slots.lock());
                self.shared.lock().set_space(space_left);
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
