//! The WAL's group commit: takes the pending operations, writes them as one batch, syncs, and then calls
//! their callbacks. Also rotates to a new segment when the current one is full, and tracks the free space.
//!
//! A segment lives in a reusable file, its *slot*. Its first batch, the *head*, lists the older segments that
//! are still needed. A *mark* is an empty batch that proves to recovery that the previous batch was synced.
//! *Control records* are all records other than Raft entries: votes, purges and so on.
//!
//! Invariants:
//! - Batch k + 1 is not written before the sync of batch k has returned.
//! - A segment is overwritten only after a head that omits it has been synced.
//! - Callbacks run after the sync, in the order of the calls.
//! - A write that failed for lack of space stays in flight, and is retried with the same bytes before
//!   anything else is written.

use super::Wal;
use super::batch::BatchKind;
use super::committer::{Committer, InFlight};
use super::log_state::{LogState, Segment};
use super::shared::{LogAction, LogOperation, LogSpace};
use super::slots::{RESERVE_ENTRIES, Slots};
use super::types::LogPressure;
use crate::error::Error;
use crate::fail_point::{FailPoint, WriteKind, WriteStep};
use crate::format::BLOCK_BYTES;
use phalanx_canary::Canary;
use std::collections::VecDeque;

/// A batch of up to `cache_bytes` divided by this is written with direct I/O. A larger batch goes through the
/// page cache: its entries may be evicted from the WAL's own cache before they are applied and replicated,
/// and would otherwise be read back from the disk.
const DIRECT_CACHE_DIVISOR: usize = 2;
/// A sparse log rotates once it has written `segment_bytes` divided by this.
const SPARSE_FILL_DIVISOR: u64 = 64;

impl Wal {
    /// Makes one batch durable. Returns false if there was nothing to write.
    pub(super) fn commit_step(&self, committer: &mut Committer) -> Result<bool, Error> {
        self.take_pending(committer)?;
        if committer.backlog.is_empty() && committer.in_flight.is_none() {
            return Ok(false);
        }
        // The previous write ran out of space. Its records are already applied to the log state, so the same
        // batch must be retried before another is built.
        if committer.in_flight.is_some() {
            self.sync_in_flight(committer)?;
            return Ok(true);
        }
        let mut queue = std::mem::take(&mut committer.backlog);
        let result = self.write_batch(committer, &mut queue);
        committer.backlog = queue;
        if matches!(result, Err(Error::DiskFull { .. })) && committer.in_flight.is_none() {
            // No batch could even be built. Space only comes back through purges, so let them overtake the
            // blocked entries.
            self.write_urgent(committer)?;
        }
        result.map(|()| true)
    }

    /// Moves the operations that callers have queued into the committer's backlog.
    fn take_pending(&self, committer: &mut Committer) -> Result<(), Error> {
        let mut shared = self.shared.lock();
        shared.check_alive()?;
        let was_empty = committer.backlog.is_empty();
        if was_empty {
            std::mem::swap(&mut committer.backlog, &mut shared.pending);
        } else {
            committer.backlog.append(&mut shared.pending);
        }
        // Commit positions are piggybacked on other work, so that they never cost a sync of their own.
        if was_empty && !committer.backlog.is_empty() {
            for (group, position) in std::mem::take(&mut shared.unwritten_committed) {
                committer.backlog.push_back(LogOperation {
                    group,
                    action: LogAction::Committed(position),
                    done: None,
                });
            }
        }
        Ok(())
    }

    /// Writes the control records that need not wait ahead of entries for which there is no space.
    fn write_urgent(&self, committer: &mut Committer) -> Result<(), Error> {
        let mut urgent = committer.take_urgent();
        // The cursor refers to the backlog's first operation, so set it aside while another queue is written.
        let cursor = std::mem::take(&mut committer.cursor);
        let mut result = Ok(());
        while !urgent.is_empty() && result.is_ok() {
            result = self.write_batch(committer, &mut urgent);
        }
        committer.cursor = cursor;
        committer.requeue_urgent(urgent);
        result
    }

    /// Builds one batch from the front of `queue` and makes it durable. Rotates first if the first record
    /// does not fit into the current segment.
    fn write_batch(
        &self,
        committer: &mut Committer,
        queue: &mut VecDeque<LogOperation>,
    ) -> Result<(), Error> {
        let is_append = matches!(queue.front().map(|op| &op.action), Some(LogAction::Append { .. }));
        // If there is no next segment, entries must leave the end of this one to control records. Otherwise
        // the purge that would free a segment could not be written.
        let free_bytes = |committer: &Committer, for_entries: bool| {
            if for_entries && committer.log_state.is_in_reserve() {
                return 0;
            }
            let near_end =
                committer.free_bytes() < committer.control_reserve_bytes() + committer.batch_bytes_max;
            let reserved_bytes = if for_entries && near_end && !self.can_rotate(committer) {
                committer.control_reserve_bytes()
            } else {
                0
            };
            committer.free_bytes().saturating_sub(reserved_bytes)
        };
        if is_append && self.options.is_sparse && self.should_rotate_early(committer) {
            self.rotate(committer, RESERVE_ENTRIES)?;
        }
        // Up to two rotations: a head written by recovery may fill half a segment, and then the following
        // segment is needed immediately.
        for _ in 0..2 {
            if committer.first_record_bytes(queue) <= free_bytes(committer, is_append) {
                break;
            }
            match is_append {
                true => self.rotate_for_entries(committer, queue)?,
                false => self.rotate_for_control(committer, queue)?,
            }
        }
        committer.build_data_batch(queue, free_bytes(committer, true));
        self.sync_in_flight(committer)
    }

    /// Whether a sparse log should move on to the next segment, so that it keeps rewriting the same few
    /// blocks of each file. Under space pressure it does not, which leaves whole segments for a burst.
    fn should_rotate_early(&self, committer: &Committer) -> bool {
        let written_bytes = committer.segment_bytes - committer.free_bytes();
        written_bytes > committer.segment_bytes / SPARSE_FILL_DIVISOR
            && self.can_rotate(committer)
            && self.pressure_of(&committer.log_state, &self.slots.lock(), false).is_none()
    }

    /// True if entries can continue in another segment: a slot is free beyond the reserve, or a file can be
    /// created.
    pub(super) fn can_rotate(&self, committer: &Committer) -> bool {
        let slots = self.slots.lock();
        let left = (slots.free.len() + committer.log_state.freed_by_next_head()).checked_sub(1);
        let has_free = !slots.free.is_empty() && left.is_some_and(|left| left >= RESERVE_ENTRIES);
        has_free || (slots.may_grow() && !slots.is_disk_full)
    }

    /// Starts a new segment by writing and syncing its head. Leaves `reserve` other slots free.
    pub(super) fn rotate(&self, committer: &mut Committer, reserve: usize) -> Result<(), Error> {
        let slot = self.take_slot(committer, reserve, self.options.segments_max())?;
        self.write_head(committer, slot)
    }

    pub(super) fn write_head(&self, committer: &mut Committer, slot: u32) -> Result<(), Error> {
        let incarnation = committer.begin_head();
        committer.finish_head(slot, incarnation);
        self.sync_in_flight(committer)
    }

    /// Takes a free slot for the next segment, and leaves `reserve` other slots free. Creates files as
    /// needed, until there are `files_max`.
    pub(super) fn take_slot(
        &self,
        committer: &Committer,
        reserve: usize,
        files_max: usize,
    ) -> Result<u32, Error> {
        let mut slots = self.slots.lock();
        // The new head will free the dead segments, so they count towards the reserve.
        let freed = committer.log_state.freed_by_next_head();
        while slots.free.is_empty() || slots.free.len() - 1 + freed < reserve {
            if slots.in_service() >= files_max {
                return Err(Error::DiskFull { path: self.dir.clone() });
            }
            slots.create_now()?;
        }
        let slot = slots.take_free()?;
        self.shared.lock().files.clone_from(&slots.files);
        Ok(slot)
    }

    /// Writes and syncs the in-flight batch, then publishes it. On an error the batch stays in flight.
    pub(super) fn sync_in_flight(&self, committer: &mut Committer) -> Result<(), Error> {
        let Some(in_flight) = committer.in_flight else {
            return Ok(());
        };
        let extent = committer.builder.len();
        let reached = |step| self.hit_fail_points(committer, in_flight, step);
        reached(WriteStep::Before)?;
        match in_flight {
            InFlight::Data | InFlight::Mark => {
                let offset = committer.log_state.segments.back().map_or(0, |s| s.end);
                let is_direct = extent as usize <= self.options.cache_bytes / DIRECT_CACHE_DIVISOR;
                committer
                    .builder
                    .with_parts(|parts| committer.file.write_parts_at(offset, parts, is_direct))?;
                reached(WriteStep::Written)?;
                // A canary is a bug that a test build can switch on, to prove that the tests detect it.
                if !Canary::AckBeforeFsync.is_planted() {
                    committer.file.sync_data()?;
                }
                reached(WriteStep::Durable)?;
                let number = committer.next_batch_number - 1;
                let current = committer.log_state.current();
                current.end += extent;
                current.last_number = number;
            }
            InFlight::Head { slot, incarnation } => {
                let file = self.slots.lock().files[slot as usize].clone();
                let file = file.expect("a free slot has a file");
                file.write_at(0, committer.builder.finished())?;
                reached(WriteStep::Written)?;
                file.sync_data()?;
                reached(WriteStep::Durable)?;
                committer.newest.write(&*self.disk, &self.dir, incarnation)?;
                committer.file = file;
                self.activate_segment(committer, slot, incarnation, extent);
                self.publish_moved(committer);
            }
        }
        committer.in_flight = None;
        // The builder must not keep large bodies alive, because from here on only the cache accounts for
        // their memory.
        committer.builder.release_bodies();
        committer.ends_with_mark = in_flight == InFlight::Mark;
        self.publish(committer, extent, matches!(in_flight, InFlight::Head { .. }));
        Ok(())
    }

    /// Hits the fail point of each kind of write in the batch, so that tests can crash the process at this
    /// step.
    fn hit_fail_points(
        &self,
        committer: &Committer,
        in_flight: InFlight,
        step: WriteStep,
    ) -> Result<(), Error> {
        match in_flight {
            InFlight::Mark => Ok(()),
            InFlight::Head { .. } => self.hit_fail_point(FailPoint::new(WriteKind::Recycle, step)),
            InFlight::Data => committer
                .write_kinds
                .iter()
                .try_for_each(|write_kind| self.hit_fail_point(FailPoint::new(*write_kind, step))),
        }
    }

    /// Makes the new segment the current one. Its head is durable, so the segments that the head omits are
    /// freed.
    fn activate_segment(&self, committer: &mut Committer, slot: u32, incarnation: u64, extent: u64) {
        let number = committer.next_batch_number - 1;
        let kept = committer.log_state.kept_by_next_head();
        let segments = &mut committer.log_state.segments;
        let mut slots = self.slots.lock();
        slots.free.extend(segments.drain(kept.end..).map(|segment| segment.slot));
        slots.free.extend(segments.drain(..kept.start).map(|segment| segment.slot));
        let mut segment = Segment::new(slot, incarnation, extent, number);
        segment.is_reserve = std::mem::take(&mut committer.begins_reserve);
        committer.log_state.segments.push_back(segment);
        let mut shared = self.shared.lock();
        let count = slots.files.len();
        shared.incarnations.resize(count, 0);
        shared.incarnations[slot as usize] = incarnation;
    }

    /// Announces a durable batch: records where its entries are, updates the statistics, and calls the
    /// callbacks.
    fn publish(&self, committer: &mut Committer, extent: u64, is_head: bool) {
        let used = committer.log_state.live_count();
        // Preallocation holds `slots` during disk writes, and callbacks should not wait for it.
        // `prepare_step` refreshes the free space itself.
        let space_left = self.slots.try_lock().map(|slots| self.space_left(committer, &slots));
        {
            let mut shared = self.shared.lock();
            shared.mark_stored(&committer.written_entries, self.options.cache_bytes);
            let body_bytes = std::mem::take(&mut committer.batch_body_bytes);
            shared.pending_bytes -= body_bytes;
            shared.stats.body_bytes += body_bytes as u64;
            if let Some(space) = space_left {
                shared.set_space(space);
            }
            shared.stats.used_bytes = used as u64 * self.options.segment_bytes;
            shared.stats.batches += 1;
            shared.stats.syncs += 1;
            shared.stats.rotations += u64::from(is_head);
            shared.stats.records += u64::from(committer.builder.record_count());
            shared.stats.written_bytes += extent;
        }
        committer.written_entries.clear();
        for done in committer.batch_callbacks.drain(..) {
            done(Ok(()));
        }
    }

    /// Updates what [`Wal::is_full`] and [`Wal::pressure`] report.
    pub(super) fn refresh_space(&self, committer: &Committer) {
        let space_left = self.space_left(committer, &self.slots.lock());
        self.shared.lock().set_space(space_left);
    }

    /// How much space is left, and which groups could free some.
    pub(super) fn space_left(&self, committer: &Committer, slots: &Slots) -> LogSpace {
        let entries_bytes = self.free_entry_bytes(committer, slots);
        // If the log is stuck, even groups whose entries are all in the newest segment must purge.
        let is_stuck = slots.is_disk_full && entries_bytes < self.options.batch_bytes_max as u64;
        LogSpace {
            free_bytes: entries_bytes,
            pressure: self.pressure_of(&committer.log_state, slots, is_stuck),
        }
    }

    /// The space for entries, in bytes, in existing segments and in those that may still be created. Only
    /// half of each further segment counts, because the rest is wasted if a large entry forces a rotation.
    fn free_entry_bytes(&self, committer: &Committer, slots: &Slots) -> u64 {
        let obtainable_segments =
            slots.free.len() + if slots.is_disk_full { 0 } else { slots.creatable_segments() };
        let freed_segments = committer.log_state.freed_by_next_head();
        let usable = (obtainable_segments + freed_segments).saturating_sub(RESERVE_ENTRIES);
        let current_segment_bytes = match committer.log_state.is_in_reserve() {
            true => 0,
            false => committer.free_bytes().saturating_sub(committer.control_reserve_bytes()),
        };
        current_segment_bytes + usable.min(obtainable_segments) as u64 * (committer.segment_bytes / 2)
    }

    /// Returns the groups that should purge, once five eighths of the usable segments are live. In the
    /// smallest budget that is earlier, because the free slots must fit into it as well.
    fn pressure_of(&self, log_state: &LogState, slots: &Slots, is_stuck: bool) -> Option<LogPressure> {
        let used = log_state.live_count();
        if used * 8 < slots.usable_segments() * 5 && used + RESERVE_ENTRIES < self.options.budget_segments() {
            return None;
        }
        let used_bytes = used as u64 * self.options.segment_bytes;
        let pinned_by = log_state.pinned_by(is_stuck);
        Some(LogPressure { used_bytes, budget_bytes: self.options.budget_bytes, pinned_by })
    }

    /// Stops the log permanently, because the state of the disk is unknown. All waiting callbacks and all
    /// later calls get the error.
    pub(super) fn poison(&self, committer: &mut Committer, error: &Error) -> Error {
        let fatal = match error {
            Error::SyncFailed { .. } => error.clone(),
            other => Error::SyncFailed { why: other.to_string() },
        };
        tracing::error!(%error, "the log has failed and accepts nothing more");
        let pending = {
            let mut shared = self.shared.lock();
            shared.failure = Some(fatal.clone());
            std::mem::take(&mut shared.pending)
        };
        let backlog = std::mem::take(&mut committer.backlog);
        let waiting = backlog.into_iter().chain(pending).filter_map(|op| op.done);
        for done in committer.batch_callbacks.drain(..).chain(waiting) {
            done(Err(fatal.clone()));
        }
        fatal
    }

    /// Writes a mark, unless the log already ends with one or the segment is full. Pending work also makes a
    /// mark unnecessary, since any later batch gives recovery the same proof.
    pub(super) fn mark_step(&self, committer: &mut Committer) -> Result<(), Error> {
        {
            let shared = self.shared.lock();
            shared.check_alive()?;
            if !shared.pending.is_empty() || !committer.backlog.is_empty() || committer.in_flight.is_some() {
                return Ok(());
            }
        }
        if committer.ends_with_mark {
            return Ok(());
        }
        let segment = committer.log_state.current();
        let slot = segment.slot;
        let incarnation = segment.incarnation;
        let end = segment.end;
        if end + BLOCK_BYTES as u64 > committer.segment_bytes {
            return Ok(());
        }
        committer.builder.begin(incarnation, end);
        if self.shared.lock().writes_summaries {
            committer.summarize_if_due();
        }
        committer.finish(BatchKind::Mark, InFlight::Mark, slot, incarnation);
        self.sync_in_flight(committer)
    }
}
