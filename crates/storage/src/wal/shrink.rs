//! Gives back the segment files that the WAL has created beyond its budget.

use super::Wal;
use super::committer::Committer;
use super::slots::RESERVE_ENTRIES;
use crate::error::Error;

impl Wal {
    /// Whether the log has more segment files than its budget allows. Does not touch the disk.
    pub fn exceeds_budget(&self) -> bool {
        self.shared.lock().files.iter().flatten().count() > self.options.budget_segments()
    }

    /// Deletes one file beyond the budget, unless the log is under [pressure](Self::pressure). Returns
    /// whether it did. Call it only after a calm spell, or a busy log would create the file again at once.
    ///
    /// # Errors
    /// The errors of [`Wal::commit_pending`].
    pub fn shrink_step(&self) -> Result<bool, Error> {
        self.shared.lock().check_alive()?;
        if !self.exceeds_budget() || self.pressure().is_some() {
            return Ok(false);
        }
        let freed = self.free_dead_segments(&mut self.committer.lock());
        // Commits go on while the file is deleted.
        let released = freed.and_then(|()| {
            let mut slots = self.slots.lock();
            let incarnations = self.shared.lock().incarnations.clone();
            let released = slots.release_surplus(&incarnations);
            self.shared.lock().files.clone_from(&slots.files);
            released
        });
        let mut committer = self.committer.lock();
        self.refresh_space(&committer);
        self.poison_on_error(&mut committer, released)
    }

    /// Rotates if that is the only way to a surplus file. An idle log would otherwise keep its dead segments.
    fn free_dead_segments(&self, committer: &mut Committer) -> Result<(), Error> {
        let has_surplus = self.slots.lock().has_surplus();
        let has_dead = committer.log_state.live_count() < committer.log_state.segments.len();
        if has_surplus || !has_dead || committer.in_flight.is_some() {
            return Ok(());
        }
        self.rotate(committer, RESERVE_ENTRIES)?;
        // An empty batch after the head proves to the next recovery that the head was synced.
        self.mark_step(committer)
    }
}
