//! The segment files. They are created in bounded steps and reused when they are free. The number of a file,
//! its *slot*, never changes.
//!
//! A file is filled under the name `.new`, synced, renamed, and only used once the inventory names it: a file
//! that is incomplete under its final name is damaged. Two slots are kept free: one for control records while
//! entries find no space, and one for the next start.

use super::batch::{BatchBuilder, BatchKind};
use super::inventory::{Inventory, SlotUse};
use super::options::{SEGMENTS_MIN, WalOptions};
use super::spares::Spares;
use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::fail_point::{FailPoint, WriteKind, WriteStep};
use crate::format::BLOCK_BYTES;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Slots that stay free when entries take a new one.
pub(crate) const RESERVE_ENTRIES: usize = 2;
/// Slots that stay free when only control records (votes, purges, ...) take a new one.
pub(crate) const RESERVE_CONTROL: usize = 1;

pub(crate) fn slot_name(slot: u32) -> String {
    format!("{slot:08}.seg")
}

/// The slot of a file in service.
pub(crate) fn slot_of(name: &str) -> Option<u32> {
    let digits = name.strip_suffix(".seg")?;
    if digits.len() == 8 { digits.parse().ok() } else { None }
}

pub(crate) fn quarantined_name(slot: u32) -> String {
    format!("{slot:08}.rotten")
}

/// Files by slot; `None` for quarantined ones.
pub(crate) type Files = Vec<Option<Arc<dyn DiskFile>>>;

struct UnfinishedSegment {
    slot: u32,
    file: Arc<dyn DiskFile>,
    filled: u64,
}

pub(crate) struct Slots {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    inventory: Inventory,
    pub(crate) files: Files,
    pub(crate) free: VecDeque<u32>,
    pub(super) spares: Spares,
    unfinished: Option<UnfinishedSegment>,
    step_bytes: u64,
    is_sparse: bool,
    /// Number of slots that are pre-written ahead of need ...
    budget_segments: usize,
    /// ... as long as the disk keeps this much free, bytes. The log works with [`SEGMENTS_MIN`].
    free_bytes_min: u64,
    /// The last attempt to make one failed.
    pub(crate) is_disk_full: bool,
}

impl Slots {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        dir: &Path,
        inventory: Inventory,
        files: Files,
        options: &WalOptions,
    ) -> Self {
        Self {
            spares: Spares::new(Arc::clone(&disk), dir, options),
            disk,
            dir: dir.to_path_buf(),
            inventory,
            files,
            free: VecDeque::new(),
            unfinished: None,
            step_bytes: if options.is_sparse { BLOCK_BYTES } else { options.prepare_bytes } as u64,
            is_sparse: options.is_sparse,
            budget_segments: options.budget_segments(),
            free_bytes_min: options.free_bytes_min,
            is_disk_full: false,
        }
    }

    fn in_service(&self) -> usize {
        self.files.iter().flatten().count()
    }

    /// Number of segments that may still be created, up to twice the budget.
    pub(crate) fn creatable_segments(&self) -> usize {
        (2 * self.budget_segments).saturating_sub(self.in_service())
    }

    /// True if another segment may be created.
    pub(crate) fn may_grow(&self) -> bool {
        self.creatable_segments() > 0
    }

    /// True while segments of the budget are missing, or the free ones do not cover the reserve.
    pub(crate) fn wants_more(&self) -> bool {
        let needs_reserve = self.free.len() <= RESERVE_ENTRIES && self.may_grow();
        let is_below_budget = self.in_service() < self.budget_segments;
        let is_needed = (self.in_service() as u64) < SEGMENTS_MIN;
        self.unfinished.is_some()
            || needs_reserve
            || (is_below_budget && (is_needed || self.has_space_ahead()))
    }

    /// True if there is space to pre-write a segment ahead of need.
    fn has_space_ahead(&self) -> bool {
        let needed = self.inventory.segment_bytes.saturating_add(self.free_bytes_min);
        // Where the free space is unknown, a write will find out.
        !matches!(self.disk.space(&self.dir), Ok(Some(space)) if space.free_bytes < needed)
    }

    /// Number of segments that entries may use. If the disk is full, the reserve is excluded: it is for
    /// control records and the next start.
    pub(crate) fn usable_segments(&self) -> usize {
        if self.is_disk_full {
            self.in_service().saturating_sub(RESERVE_ENTRIES).max(1)
        } else {
            self.budget_segments
        }
    }

    /// Writes a bounded part of the next segment file. True once that file is in service.
    pub(crate) fn create_step(&mut self) -> Result<bool, Error> {
        let result = self.try_create_step();
        self.is_disk_full = matches!(result, Err(Error::DiskFull { .. }));
        if result.is_err() {
            self.unfinished = None; // the next attempt starts over with an empty file
        }
        result
    }

    fn new_path(&self, slot: u32) -> PathBuf {
        self.dir.join(format!("{slot:08}.new"))
    }

    fn try_create_step(&mut self) -> Result<bool, Error> {
        let segment_bytes = self.inventory.segment_bytes;
        let making = match &mut self.unfinished {
            Some(making) => making,
            None => {
                let slot = self.inventory.slots.len() as u32;
                let file = self.disk.create(&self.new_path(slot))?;
                self.unfinished.insert(UnfinishedSegment { slot, file, filled: 0 })
            }
        };
        let slot = making.slot;
        let count = self.step_bytes.min(segment_bytes - making.filled);
        let mut zeros = vec![0; count as usize];
        if making.filled == 0 {
            let blank = blank_block(slot);
            zeros[..blank.len()].copy_from_slice(&blank);
        }
        making.file.write_direct_at(making.filled, &zeros)?;
        making.filled += count;
        if self.is_sparse {
            making.file.set_len(segment_bytes)?;
            making.filled = segment_bytes;
        }
        making.file.sync_data()?;
        if making.filled < segment_bytes {
            return Ok(false);
        }
        let file = making.file.clone();
        self.unfinished = None;
        self.disk.hit_fail_point(FailPoint::new(WriteKind::Make, WriteStep::Written))?;
        self.disk.rename(&self.new_path(slot), &self.dir.join(slot_name(slot)))?;
        self.disk.sync_dir(&self.dir)?;
        self.disk.hit_fail_point(FailPoint::new(WriteKind::Make, WriteStep::Durable))?;
        self.inventory.slots.push(SlotUse::InService);
        if let Err(error) = self.inventory.save(&*self.disk, &self.dir) {
            self.inventory.slots.pop();
            return Err(error);
        }
        self.files.push(Some(file));
        self.free.push_back(slot);
        Ok(true)
    }

    /// Makes one whole segment file now.
    pub(crate) fn create_now(&mut self) -> Result<(), Error> {
        while !self.create_step()? {}
        Ok(())
    }

    /// Takes the next free slot, with a file that may be written over.
    pub(crate) fn take_free(&mut self) -> Result<u32, Error> {
        for place in 0..self.free.len() {
            let slot = self.free[place];
            match self.spares.replace_if_lent(slot) {
                Ok(None) => {}
                Ok(file) => self.files[slot as usize] = file,
                // Its spare is gone, as after a power cut that brought back a name which was being removed.
                Err(Error::DiskFull { .. }) => continue,
                Err(error) => return Err(error),
            }
            self.free.remove(place);
            return Ok(slot);
        }
        Err(Error::DiskFull { path: self.dir.clone() })
    }

    /// Keeps releases out of this log that know nothing of lent segments.
    pub(super) fn note_lending(&mut self) -> Result<(), Error> {
        if !self.inventory.has_lent {
            Inventory { has_lent: true, ..self.inventory.clone() }.save(&*self.disk, &self.dir)?;
            self.inventory.has_lent = true;
        }
        Ok(())
    }

    /// Saves the inventory. Recovery calls it after it has adopted files.
    pub(crate) fn save_inventory(&self) -> Result<(), Error> {
        self.inventory.save(&*self.disk, &self.dir)
    }

    /// Saves the inventory unless its file is as it should be. Returns whether it was not.
    pub(crate) fn repair_inventory(&self, names: &[String]) -> Result<bool, Error> {
        let stored = Inventory::load(&*self.disk, &self.dir, names);
        if stored.is_ok_and(|stored| stored.as_ref() == Some(&self.inventory)) {
            return Ok(false);
        }
        self.save_inventory().map(|()| true)
    }

    /// Takes damaged files out of service: renamed, never written again.
    pub(crate) fn quarantine(&mut self, slots: &[u32]) -> Result<(), Error> {
        for slot in slots {
            self.inventory.slots[*slot as usize] = SlotUse::Quarantined;
        }
        self.save_inventory()?;
        for slot in slots {
            self.files[*slot as usize] = None;
            self.free.retain(|free| free != slot);
            self.spares.remove(*slot)?;
            let from = self.dir.join(slot_name(*slot));
            match self.disk.rename(&from, &self.dir.join(quarantined_name(*slot))) {
                Ok(()) => {}
                Err(Error::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        self.disk.sync_dir(&self.dir)
    }
}

/// The first block of a segment that was never used.
pub(crate) fn blank_block(slot: u32) -> Vec<u8> {
    let mut builder = BatchBuilder::default();
    builder.begin(0, 0);
    builder.finish(BatchKind::Blank, slot, 0, 0);
    let block = builder.finished().to_vec();
    assert_eq!(block.len(), BLOCK_BYTES, "an empty batch is one block");
    block
}
