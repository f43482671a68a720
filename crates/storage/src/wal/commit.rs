//! The committer's steps: take what waits, write it as one batch, sync, then call the callbacks.
//!
//! Invariants: batch k + 1 is not written before the sync of k returned; a segment is overwritten only after
//! a head that no longer names it was synced; callbacks come after the sync, in the order of the calls. A
//! write that found no space stays in flight and is repeated with the same bytes before anything else.

use super::Wal;
use super::batch::BatchKind;
use super::committer::{Committer, InFlight};
use super::log_state::{LogState, Segment};
use super::shared::{LogAction, LogOperation, LogSpace};
use super::slots::{RESERVE_CONTROL, RESERVE_ENTRIES, Slots};
use super::types::LogPressure;
use crate::error::Error;
use crate::fail_point::{FailPoint, WriteKind, WriteStep};
use crate::format::BLOCK_BYTES;
use phalanx_canary::Canary;
use std::collections::VecDeque;

/// A batch of up to this share of the cache of bodies bypasses the page cache. The entries of larger ones may
/// leave that cache before they are applied and replicated, and would then be read from the disk.
const DIRECT_CACHE_DIVISOR: usize = 2;
/// A sparse segment is left once this share of it is written.
const SPARSE_FILL_DIVISOR: u64 = 64;

impl Wal {
    pub(super) fn commit_step(&self, committer: &mut Committer) -> Result<bool, Error> {
        self.take_pending(committer)?;
        if committer.backlog.is_empty() && committer.in_flight.is_none() {
            return Ok(false);
        }
        if committer.in_flight.is_some() {
            self.sync_in_flight(committer)?;
            return Ok(true);
        }
        let mut queue = std::mem::take(&mut committer.backlog);
        let result = self.write_batch(committer, &mut queue);
        committer.backlog = queue;
        if matches!(result, Err(Error::DiskFull { .. })) && committer.in_flight.is_none() {
            self.write_urgent(committer)?;
        }
        result.map(|()| true)
    }

    /// Takes the operations that callers have queued.
    fn take_pending(&self, committer: &mut Committer) -> Result<(), Error> {
        let mut shared = self.shared.lock();
        shared.check_alive()?;
        let was_empty = committer.backlog.is_empty();
        if was_empty {
            std::mem::swap(&mut committer.backlog, &mut shared.pending);
        } else {
            committer.backlog.append(&mut shared.pending);
        }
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

    /// There is no space for entries: writes purges, checkpoint numbers and other groups' votes ahead of
    /// them.
    fn write_urgent(&self, committer: &mut Committer) -> Result<(), Error> {
        let mut urgent = committer.take_urgent();
        let cursor = std::mem::take(&mut committer.cursor);
        let mut result = Ok(());
        while !urgent.is_empty() && result.is_ok() {
            result = self.write_batch(committer, &mut urgent);
        }
        committer.cursor = cursor;
        committer.put_back(urgent);
        result
    }

    fn write_batch(
        &self,
        committer: &mut Committer,
        queue: &mut VecDeque<LogOperation>,
    ) -> Result<(), Error> {
        let entries = matches!(queue.front().map(|op| &op.action), Some(LogAction::Append { .. }));
        let free_bytes = |committer: &Committer, for_entries: bool| {
            let near_end =
                committer.free_bytes() < committer.control_reserve_bytes() + committer.batch_bytes_max;
            let reserved_bytes = if for_entries && near_end && !self.can_rotate(committer) {
                committer.control_reserve_bytes()
            } else {
                0
            };
            committer.free_bytes().saturating_sub(reserved_bytes)
        };
        if entries && self.options.is_sparse && self.should_rotate_early(committer) {
            self.rotate(committer, RESERVE_ENTRIES)?;
        }
        // A recovered head may fill half a segment: then the one after it is needed at once.
        for _ in 0..2 {
            if committer.first_record_bytes(queue) > free_bytes(committer, entries) {
                self.rotate(committer, if entries { RESERVE_ENTRIES } else { RESERVE_CONTROL })?;
            }
        }
        committer.build(queue, free_bytes(committer, true));
        self.sync_in_flight(committer)
    }

    /// Whether a sparse log goes on in the next segment, so that it writes the same few blocks again. Under
    /// pressure it stays, and has whole segments for a burst.
    fn should_rotate_early(&self, committer: &Committer) -> bool {
        let written_bytes = committer.segment_bytes - committer.free_bytes();
        written_bytes > committer.segment_bytes / SPARSE_FILL_DIVISOR
            && self.can_rotate(committer)
            && self.pressure_of(&committer.log_state, &self.slots.lock(), false).is_none()
    }

    /// True if entries may use the next segment, or one can be created.
    pub(super) fn can_rotate(&self, committer: &Committer) -> bool {
        let slots = self.slots.lock();
        let left = (slots.free.len() + committer.log_state.dead_count()).checked_sub(1);
        let has_free = !slots.free.is_empty() && left.is_some_and(|left| left >= RESERVE_ENTRIES);
        has_free || (slots.may_grow() && !slots.is_disk_full)
    }

    /// Puts the next segment into use.
    pub(super) fn rotate(&self, committer: &mut Committer, reserve: usize) -> Result<(), Error> {
        let slot = self.take_slot(committer, reserve)?;
        let incarnation = committer.begin_head();
        committer.finish_head(slot, incarnation);
        self.sync_in_flight(committer)
    }

    /// Takes the slot for the next segment, so that `reserve` others are left.
    pub(super) fn take_slot(&self, committer: &Committer, reserve: usize) -> Result<u32, Error> {
        let mut slots = self.slots.lock();
        let freed = committer.log_state.dead_count();
        while slots.free.is_empty() || slots.free.len() - 1 + freed < reserve {
            if !slots.may_grow() {
                return Err(Error::DiskFull { path: self.dir.clone() });
            }
            slots.create_now()?;
        }
        let slot = slots.take_free()?;
        self.shared.lock().files.clone_from(&slots.files);
        Ok(slot)
    }

    /// Writes and syncs the batch in flight, then publishes it.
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
                if !Canary::AckBeforeFsync.is_planted() {
                    committer.file.sync_data()?;
                }
                reached(WriteStep::Durable)?;
                let number = committer.next_number - 1;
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
                committer.file = file;
                self.activate_segment(committer, slot, incarnation, extent);
                self.publish_moved(committer);
            }
        }
        committer.in_flight = None;
        // From here on only the cache accounts for them.
        committer.builder.release_bodies();
        committer.ends_with_mark = in_flight == InFlight::Mark;
        self.publish(committer, extent, matches!(in_flight, InFlight::Head { .. }));
        Ok(())
    }

    /// Hits a fail point for everything that the batch contains.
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

    /// The head of the new segment is durable, so segments that it does not name are free.
    fn activate_segment(&self, committer: &mut Committer, slot: u32, incarnation: u64, extent: u64) {
        let number = committer.next_number - 1;
        let dead = committer.log_state.dead_count();
        let mut slots = self.slots.lock();
        for segment in committer.log_state.segments.drain(..dead) {
            slots.free.push_back(segment.slot);
        }
        let segment = Segment::new(slot, incarnation, extent, number);
        committer.log_state.segments.push_back(segment);
        let mut shared = self.shared.lock();
        let count = slots.files.len();
        shared.incarnations.resize(count, 0);
        shared.incarnations[slot as usize] = incarnation;
    }

    fn publish(&self, committer: &mut Committer, extent: u64, is_head: bool) {
        let used = committer.log_state.live_count();
        let space_left = self.slots.try_lock().map(|slots| self.space_left(committer, &slots));
        {
            let mut shared = self.shared.lock();
            shared.mark_stored(&committer.written_entries, self.options.cache_bytes);
            let body_bytes = std::mem::take(&mut committer.finished_bytes);
            shared.pending_bytes -= body_bytes;
            shared.stats.body_bytes += body_bytes as u64;
            if let Some(room) = space_left {
                shared.set_space(room);
            }
            shared.stats.used_bytes = used as u64 * self.options.segment_bytes;
            shared.stats.batches += 1;
            shared.stats.syncs += 1;
            shared.stats.rotations += u64::from(is_head);
            shared.stats.records += u64::from(committer.builder.record_count());
            shared.stats.written_bytes += extent;
        }
        committer.written_entries.clear();
        for done in committer.finished_callbacks.drain(..) {
            done(Ok(()));
        }
    }

    /// How much space is left, and which groups could free some.
    pub(super) fn space_left(&self, committer: &Committer, slots: &Slots) -> LogSpace {
        let entries_bytes = self.free_entry_bytes(committer, slots);
        // Then groups that only have entries in the newest segment must help, too.
        let is_stuck = slots.is_disk_full && entries_bytes < self.options.batch_bytes_max as u64;
        LogSpace {
            free_bytes: entries_bytes,
            pressure: self.pressure_of(&committer.log_state, slots, is_stuck),
        }
    }

    /// Space for entries, bytes: in the segments that exist and in those that may still be created. Only half
    /// of each segment counts, because the rest is lost when a large entry needs the next one.
    fn free_entry_bytes(&self, committer: &Committer, slots: &Slots) -> u64 {
        let obtainable_segments =
            slots.free.len() + if slots.is_disk_full { 0 } else { slots.creatable_segments() };
        let usable = (obtainable_segments + committer.log_state.dead_count()).saturating_sub(RESERVE_ENTRIES);
        let current_segment_bytes = committer.free_bytes().saturating_sub(committer.control_reserve_bytes());
        current_segment_bytes + usable.min(obtainable_segments) as u64 * (committer.segment_bytes / 2)
    }

    fn pressure_of(&self, log_state: &LogState, slots: &Slots, is_stuck: bool) -> Option<LogPressure> {
        let used = log_state.live_count();
        if used * 8 < slots.usable_segments() * 5 {
            return None;
        }
        let used_bytes = used as u64 * self.options.segment_bytes;
        let pinned_by = log_state.pinned_by(is_stuck);
        Some(LogPressure { used_bytes, budget_bytes: self.options.budget_bytes, pinned_by })
    }

    /// Ends the log, because the state of the disk is unknown: all waiting callbacks and all later calls get
    /// the error.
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
        for done in committer.finished_callbacks.drain(..).chain(waiting) {
            done(Err(fatal.clone()));
        }
        fatal
    }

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
        let (slot, incarnation, end) = (segment.slot, segment.incarnation, segment.end);
        if end + BLOCK_BYTES as u64 > committer.segment_bytes {
            return Ok(());
        }
        committer.builder.begin(incarnation, end);
        committer.finish(BatchKind::Mark, InFlight::Mark, slot, incarnation);
        self.sync_in_flight(committer)
    }
}
