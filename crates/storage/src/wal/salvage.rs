//! Uses what is left of a quarantined group's log, given the position of the group's checkpoint.
//!
//! Invariant: a group returns to service only if its vote and the end of its log are certain, and the
//! checkpoint covers every entry that cannot be read.

use super::Wal;
use super::index::{EntryLocation, GroupLog};
use super::shared::LogAction;
use super::types::{DurableCallback, LogPosition, MissingEntries};

impl Wal {
    /// Lifts the group's quarantine if only entries up to `checkpoint` are damaged, by purging up to there.
    /// Returns whether it did; otherwise `done` is dropped. The checkpoint must be durable.
    pub fn purge_damage(&self, group: u64, checkpoint: LogPosition, done: DurableCallback) -> bool {
        let wake = {
            let mut shared = self.shared.lock();
            let is_node_quarantined = shared.node_quarantine.is_some();
            let Some(log) = shared.groups.get_mut(&group) else { return false };
            let is_certain = !log.has_lost_state && (log.is_readmitted || !is_node_quarantined);
            let is_covered = log.last_unreadable().is_some_and(|index| index <= checkpoint.1);
            if !is_certain || !is_covered || contradicts(log, checkpoint) {
                return false;
            }
            log.quarantined = None;
            shared.queue_control(group, LogAction::Purge(checkpoint), done);
            shared.waker_if_first()
        };
        if let Some(wake) = wake {
            wake();
        }
        true
    }

    /// Makes a quarantined group readable, with the intact entries that directly follow `checkpoint`. Returns
    /// what it lacks, or `None` if it is not quarantined.
    ///
    /// This is for reading a replica that never runs again. It changes nothing on disk, so the group is
    /// quarantined again when the log is next opened.
    pub fn salvage(&self, group: u64, checkpoint: Option<LogPosition>) -> Option<MissingEntries> {
        let mut shared = self.shared.lock();
        let why = shared.quarantine_of(group)?;
        let log = shared.groups.entry(group).or_default();
        let is_end_certain = log.quarantined.is_some() && !log.has_lost_state;
        let last = log.last().map(|(_, index)| index).filter(|_| is_end_certain);
        let first = first_unusable(log, checkpoint);
        log.missing_through = None;
        log.quarantined = None;
        log.is_readmitted = true;
        // The term of a truncation is only stored, so it does not matter here.
        shared.apply_in_memory(group, &LogAction::Truncate(first.checked_sub(1).map(|kept| (0, kept))));
        if let Some(checkpoint) = checkpoint {
            shared.apply_in_memory(group, &LogAction::Purge(checkpoint));
        }
        Some(MissingEntries { first, last, why })
    }

    /// Drops what [`Self::salvage`] would not use of a quarantined group, so that the rest can
    /// [move forward](Self::move_forward). Only [`Self::forget`] ends its quarantine from then on. Does
    /// nothing to a group that is not quarantined.
    ///
    /// The next head stores all of this at once, and no segment is freed before that.
    pub fn cut_at_damage(&self, group: u64, checkpoint: Option<LogPosition>) {
        let mut committer = self.committer.lock();
        let mut shared = self.shared.lock();
        let Some(log) = shared.groups.get_mut(&group) else { return };
        // The checkpoint may become readable again, and then has a use for the entries after it.
        if checkpoint.is_none() && log.state().purged.is_some() {
            return;
        }
        // A batch in flight may have recorded the group as it was.
        let Some(why) = log.quarantined.as_mut().filter(|_| committer.in_flight.is_none()) else { return };
        if !std::mem::replace(&mut log.has_lost_state, true) {
            why.push_str(", and the log has dropped the later entries");
        }
        committer.log_state.group_mut(group).quarantined = Some(why.clone());
        let last_usable = first_unusable(log, checkpoint).checked_sub(1);
        let kept = last_usable.and_then(|index| Some((log.get(index)?.term, index)));
        let kept = kept.filter(|(_, index)| checkpoint.is_none_or(|(_, covered)| *index > covered));
        log.missing_through = None;
        shared.apply_in_memory(group, &LogAction::Truncate(kept));
        committer.log_state.apply_truncate(group, kept);
        if let Some(checkpoint) = checkpoint {
            shared.apply_in_memory(group, &LogAction::Purge(checkpoint));
            committer.log_state.apply_purge(group, checkpoint);
        }
    }
}

/// The index after the intact entries that directly follow the checkpoint.
fn first_unusable(log: &GroupLog, checkpoint: Option<LogPosition>) -> u64 {
    let mut first = checkpoint.map_or(0, |(_, index)| index + 1);
    if checkpoint.is_none_or(|checkpoint| !contradicts(log, checkpoint)) {
        while log.get(first).is_some_and(|entry| !entry.location.is_unreadable()) {
            first += 1;
        }
    }
    first
}

/// Whether the log's entries after the checkpoint belong to another history. A crash during the installation
/// of a snapshot can leave such entries.
fn contradicts(log: &GroupLog, (term, index): LogPosition) -> bool {
    let is_other = log.get(index).is_some_and(|at| at.location != EntryLocation::Lost && at.term != term);
    is_other || log.get(index + 1).is_some_and(|next| next.term < term)
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::*;
    use crate::disk::SimDisk;
    use crate::wal::{LogEntry, WalOptions};

    #[test]
    fn a_quarantine_that_an_earlier_release_stored_ends_only_if_it_was_for_an_entry() {
        for (why, ends) in [("entry 0 is damaged", true), ("its vote is damaged", false)] {
            let disk = SimDisk::new(1);
            let open = || Wal::open(Arc::new(disk.clone()), Path::new("/wal"), WalOptions::small()).unwrap();
            let wal = open();
            wal.append(1, vec![LogEntry { index: 0, term: 1, body: "body".into() }], Box::new(drop)).unwrap();
            wal.commit_pending().unwrap();
            let mut committer = wal.committer.lock();
            committer.log_state.group_mut(1).quarantined = Some(why.to_owned());
            wal.rotate(&mut committer, 0).unwrap();
            drop(committer);
            drop(wal);
            let path = Path::new("/wal/00000000.seg");
            let body = disk.contents(path).unwrap().windows(4).position(|window| window == b"body");
            disk.flip_bit(path, body.unwrap() as u64, 0);
            assert_eq!(open().purge_damage(1, (1, 0), Box::new(drop)), ends, "{why}");
        }
    }
}
