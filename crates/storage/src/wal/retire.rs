//! Takes a damaged segment out of the log while it runs.
//!
//! Nothing has to be fetched for that. Each head repeats all votes and positions from memory, and a replica
//! can put its entries into a checkpoint and purge them. So the log moves on to a new segment, waits until
//! the groups have purged what the damaged one holds, and writes a head that no longer names it. Invariant: a
//! file is set aside only after such a head is durable.

use super::Wal;
use super::committer::Committer;
use super::shared::Shared;
use super::slots::{RESERVE_ENTRIES, slot_name};
use crate::error::Error;

/// A segment that has failed a check.
pub(super) struct DamagedSegment {
    slot: u32,
    why: String,
}

impl DamagedSegment {
    fn error(&self) -> Error {
        Error::Corrupt { what: format!("the log's segment {}", slot_name(self.slot)), why: self.why.clone() }
    }
}

impl Shared {
    /// Has the segment retired. Returns the error that names the damage.
    pub(super) fn note_damaged(&mut self, slot: u32, incarnation: u64, why: String) -> Error {
        self.damaged.entry(incarnation).or_insert(DamagedSegment { slot, why }).error()
    }
}

impl Wal {
    /// The damaged segments that are still part of the log, for people. Does not touch the disk.
    #[must_use]
    pub fn damaged_segments(&self) -> Vec<String> {
        self.shared.lock().damaged.values().map(|damaged| damaged.error().to_string()).collect()
    }

    /// The entry up to which a group must be purged, so that damaged segments can be retired.
    #[must_use]
    pub fn retire_through(&self, group: u64) -> Option<u64> {
        self.shared.lock().retire_through.get(&group).copied()
    }

    /// Does what can be done now to retire damaged segments. Call it again while there are
    /// [`Wal::damaged_segments`]. Returns those that have left the log, for people.
    ///
    /// # Errors
    /// As [`Wal::commit_pending`].
    pub fn retire_step(&self) -> Result<Vec<String>, Error> {
        let mut committer = self.committer.lock();
        self.shared.lock().check_alive()?;
        let Some(newest) = self.shared.lock().damaged.keys().next_back().copied() else {
            return Ok(Vec::new());
        };
        let moved = self.move_past(&mut committer, newest);
        self.poison_on_error(&mut committer, moved)?;
        let oldest = committer.log_state.segments.front().map_or(0, |segment| segment.incarnation);
        let mut slots = self.slots.lock();
        let retired = {
            let mut shared = self.shared.lock();
            shared.retire_through = committer.log_state.last_entries_through(newest);
            let staying = shared.damaged.split_off(&oldest);
            std::mem::replace(&mut shared.damaged, staying)
        };
        // A file that is in use again has been written over.
        let unused = retired.values().map(|damaged| damaged.slot).filter(|slot| slots.free.contains(slot));
        let unused: Vec<u32> = unused.collect();
        if !unused.is_empty() {
            let quarantined = slots.quarantine(&unused);
            self.shared.lock().files.clone_from(&slots.files);
            quarantined?;
        }
        Ok(retired.values().map(|damaged| damaged.error().to_string()).collect())
    }

    /// Begins a new segment if the damaged one is being written, or can be left out of the next head.
    fn move_past(&self, committer: &mut Committer, incarnation: u64) -> Result<(), Error> {
        let log = &committer.log_state;
        let through = log.segments.iter().take_while(|segment| segment.incarnation <= incarnation).count();
        let is_current = through == log.segments.len();
        let is_unneeded = through > 0 && through <= log.dead_count();
        if committer.in_flight.is_some() || !(is_current || is_unneeded) {
            return Ok(());
        }
        self.rotate(committer, RESERVE_ENTRIES)?;
        // Proves the head to the next recovery.
        self.mark_step(committer)
    }
}
