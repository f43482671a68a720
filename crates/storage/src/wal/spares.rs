//! Spare files, which replace WAL segment files that are lent to the value log.
//!
//! The value log keeps large bodies by hard-linking a segment file instead of copying them (docs/adr/0091).
//! When the WAL wants to recycle that file's *slot* (its number), it renames the slot's spare over it. A
//! segment is *lent* exactly while its file has a second link. So there is no separate record that could
//! disagree with the disk, even in a copy of the data directory.
//!
//! Invariants: a lent file is never overwritten. Its spare is allocated before the link is made, so that a
//! full disk cannot cost the log a segment.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use phalanx_canary::Canary;

use super::options::WalOptions;
use super::slots::{blank_block, slot_name};
use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::format::BLOCK_BYTES;

const EXTENSION: &str = ".spare";
/// The minimum average batch size of a segment that is worth lending, in bytes. If more batches than fit into
/// a segment at this size pass without a loan, the workload has returned to small batches.
const LENT_BATCH_BYTES_MIN: u64 = 2 * BLOCK_BYTES as u64;

pub(super) fn slot_of_spare(name: &str) -> Option<u32> {
    name.strip_suffix(EXTENSION)?.parse().ok()
}

pub(super) struct Spares {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    segment_bytes: u64,
    step_bytes: u64,
    /// The slots that have a spare, and how many of its bytes have been written with zeros.
    filled_bytes: BTreeMap<u32, u64>,
    /// The number of batches that the log had written at the last loan.
    pub(super) batches_at_loan: u64,
}

impl Spares {
    pub(super) fn new(disk: Arc<dyn Disk>, dir: &Path, options: &WalOptions) -> Self {
        Self {
            disk,
            dir: dir.to_owned(),
            segment_bytes: options.segment_bytes,
            step_bytes: options.prepare_bytes as u64,
            filled_bytes: BTreeMap::new(),
            batches_at_loan: 0,
        }
    }

    fn path(&self, slot: u32) -> PathBuf {
        self.dir.join(format!("{slot:08}{EXTENSION}"))
    }

    fn segment_links(&self, slot: u32) -> Result<u64, Error> {
        self.disk.link_count(&self.dir.join(slot_name(slot)))
    }

    /// Finds the spares that an earlier process left, and deletes those that are not needed.
    pub(super) fn find(&mut self) -> Result<(), Error> {
        let names = self.disk.list(&self.dir)?;
        self.filled_bytes = names.iter().filter_map(|name| Some((slot_of_spare(name)?, 0))).collect();
        self.remove_unneeded()
    }

    /// Creates and allocates the spare of a slot. Returns false if the file system cannot allocate space
    /// without writing it.
    pub(super) fn reserve(&mut self, slot: u32) -> Result<bool, Error> {
        self.remove(slot)?;
        let file = self.disk.create(&self.path(slot))?;
        self.filled_bytes.insert(slot, 0);
        let allocated = file.allocate(self.segment_bytes);
        if allocated.is_err() {
            // The failed allocation may have taken all the remaining space.
            self.remove(slot)?;
            return allocated;
        }
        if !Canary::SpareNotReserved.is_planted() {
            file.sync_data()?;
            self.disk.sync_dir(&self.dir)?;
        }
        allocated
    }

    pub(super) fn remove(&mut self, slot: u32) -> Result<(), Error> {
        if self.filled_bytes.remove(&slot).is_some() && self.disk.link_count(&self.path(slot))? > 0 {
            self.disk.remove(&self.path(slot))?;
        }
        Ok(())
    }

    /// Removes the spares of segments that are no longer lent.
    pub(super) fn remove_unneeded(&mut self) -> Result<(), Error> {
        for slot in self.filled_bytes.keys().copied().collect::<Vec<_>>() {
            if self.segment_links(slot)? <= 1 {
                self.remove(slot)?;
            }
        }
        Ok(())
    }

    /// Opens a slot's spare. Returns `None` if it is missing, truncated, or hard-linked by a copy of the data
    /// directory.
    fn open(&self, slot: u32) -> Result<Option<Arc<dyn DiskFile>>, Error> {
        if self.disk.link_count(&self.path(slot))? != 1 {
            return Ok(None);
        }
        let file = self.disk.open(&self.path(slot))?;
        Ok((file.len()? == self.segment_bytes).then_some(file))
    }

    /// If a free slot's file is lent, replaces it with the spare and returns the new file. Returns `None` if
    /// the slot's own file may be overwritten.
    pub(super) fn replace_if_lent(&mut self, slot: u32) -> Result<Option<Arc<dyn DiskFile>>, Error> {
        // A link count of 0 also counts as lent: a file whose name is missing here is still open, and may
        // have a link in the value log.
        if self.segment_links(slot)? == 1 || Canary::LentSegmentReused.is_planted() {
            return self.remove(slot).map(|()| None);
        }
        let spare = match self.open(slot)? {
            Some(spare) => spare,
            None => {
                self.reserve(slot)?;
                let spare = self.disk.open(&self.path(slot))?;
                spare.set_len(self.segment_bytes)?;
                spare
            }
        };
        // Recovery treats a file without a valid first header as corrupt.
        spare.write_direct_at(0, &blank_block(slot))?;
        if !Canary::SpareNotSynced.is_planted() {
            spare.sync_data()?;
        }
        drop(spare);
        let path = self.dir.join(slot_name(slot));
        self.disk.rename(&self.path(slot), &path)?;
        self.filled_bytes.remove(&slot);
        // From here on, errors are fatal. After a retry the slot would seem not to be lent, while the lent
        // file is still the one that is open.
        let fatal = |error: Error| Error::SyncFailed { why: error.to_string() };
        if !Canary::ReplacementNotSynced.is_planted() {
            self.disk.sync_dir(&self.dir).map_err(fatal)?;
        }
        self.disk.open(&path).map(Some).map_err(fatal)
    }

    /// The slot of a spare to fill with zeros, once the log has returned to small batches. Syncs are slower
    /// in blocks that were never written, since the file system must record each first write.
    pub(super) fn next_to_fill(&self, batches: u64) -> Option<u32> {
        let (slot, _) = self.filled_bytes.iter().find(|(_, filled)| **filled < self.segment_bytes)?;
        (batches - self.batches_at_loan > self.segment_bytes / LENT_BATCH_BYTES_MIN).then_some(*slot)
    }

    /// Fills a bounded part of a spare with zeros. After an error, the rest stays unwritten.
    pub(super) fn fill_step(&mut self, slot: u32) -> Result<(), Error> {
        // Count the spare as full until the step succeeds, so that a failing step is not retried.
        let filled = self.filled_bytes.insert(slot, self.segment_bytes).unwrap_or(0);
        let Some(spare) = self.open(slot)? else { return Ok(()) };
        let count = self.step_bytes.min(self.segment_bytes - filled);
        spare.write_direct_at(filled, &vec![0; count as usize])?;
        spare.sync_data()?;
        self.filled_bytes.insert(slot, filled + count);
        Ok(())
    }
}
