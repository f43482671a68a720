//! Retires a corrupt segment: takes it out of the WAL while the node keeps running.
//!
//! This needs no data from peers. Each new segment's *head* (first batch) repeats all votes and positions
//! from memory, and a replica can checkpoint its entries and purge them. So the log rotates to a new segment,
//! waits until the groups have purged their entries in the corrupt one, and then writes a head that omits it.
//!
//! Invariant: a file is quarantined only after such a head is durable.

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
    /// Schedules the segment's retirement. Returns an error that describes the corruption.
    pub(super) fn record_damage(&mut self, slot: u32, incarnation: u64, why: String) -> Error {
        self.damaged.entry(incarnation).or_insert(DamagedSegment { slot, why }).error()
    }
}

impl Wal {
    /// Human-readable descriptions of the corrupt segments that are still part of the log. Does not touch the
    /// disk.
    #[must_use]
    pub fn damaged_segments(&self) -> Vec<String> {
        self.shared.lock().damaged.values().map(|damaged| damaged.error().to_string()).collect()
    }

    /// The index up to which the group must purge, so that the corrupt segments can be retired.
    #[must_use]
    pub fn retire_through(&self, group: u64) -> Option<u64> {
        self.shared.lock().retire_through.get(&group).copied()
    }

    /// Advances the retirement of corrupt segments. Call it repeatedly while there are
    /// [`Wal::damaged_segments`]. Returns human-readable descriptions of the segments that have left the log.
    ///
    /// # Errors
    /// The errors of [`Wal::commit_pending`].
    pub fn retire_step(&self) -> Result<Vec<String>, Error> {
        let mut committer = self.committer.lock();
        self.shared.lock().check_alive()?;
        let Some(newest) = self.shared.lock().damaged.keys().next_back().copied() else {
            return Ok(Vec::new());
        };
        let moved = self.rotate_past(&mut committer, newest);
        self.poison_on_error(&mut committer, moved)?;
        let oldest = committer.log_state.segments.front().map_or(0, |segment| segment.incarnation);
        let mut slots = self.slots.lock();
        let retired = {
            let mut shared = self.shared.lock();
            shared.retire_through = committer.log_state.last_entries_through(newest);
            let staying = shared.damaged.split_off(&oldest);
            std::mem::replace(&mut shared.damaged, staying)
        };
        // A file that is in use again has been overwritten, so only free files are quarantined.
        let unused = retired.values().map(|damaged| damaged.slot).filter(|slot| slots.free.contains(slot));
        let unused: Vec<u32> = unused.collect();
        if !unused.is_empty() {
            let quarantined = slots.quarantine(&unused);
            self.shared.lock().files.clone_from(&slots.files);
            quarantined?;
        }
        Ok(retired.values().map(|damaged| damaged.error().to_string()).collect())
    }

    /// Rotates if the corrupt segment is the current one, or if the next head can omit it.
    fn rotate_past(&self, committer: &mut Committer, incarnation: u64) -> Result<(), Error> {
        let log = &committer.log_state;
        let through = log.segments.iter().take_while(|segment| segment.incarnation <= incarnation).count();
        let is_current = through == log.segments.len();
        let is_unneeded = through > 0 && through <= log.dead_count();
        if committer.in_flight.is_some() || !(is_current || is_unneeded) {
            return Ok(());
        }
        self.rotate(committer, RESERVE_ENTRIES)?;
        // An empty batch after the head proves to the next recovery that the head was synced.
        self.mark_step(committer)
    }
}
