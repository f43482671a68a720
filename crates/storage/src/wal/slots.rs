//! Manages the WAL's segment files: preallocates them in bounded steps, and recycles them when they are free.
//! A file's number, its *slot*, never changes.
//!
//! A file is filled with zeros under the extension `.new`, synced, renamed, and used only once the inventory
//! lists it. So a short file under its final name is always corruption. Overwriting a zero-filled file in
//! place needs no metadata sync, which makes commits faster.
//!
//! Two slots are kept free: one for control records when there is no space for entries, and one for the
//! segment that recovery starts after a restart.
//!
//! A file beyond the budget is *released*: deleted, with an empty `.released` file in its place. That tells
//! it from a lost file even without the inventory, and lets a later file use the same slot.

use super::batch::{BatchBuilder, BatchKind};
use super::inventory::{Inventory, SlotUse};
use super::options::{SEGMENTS_MIN, WalOptions};
use super::spares::Spares;
use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::fail_point::{FailPoint, WriteKind, WriteStep};
use crate::format::BLOCK_BYTES;
use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The number of slots that must stay free when the log rotates for entries.
pub(crate) const RESERVE_ENTRIES: usize = 2;
/// The number of slots that must stay free when the log rotates only for control records (votes, purges,
/// ...).
pub(crate) const RESERVE_CONTROL: usize = 1;

pub(crate) fn slot_name(slot: u32) -> String {
    format!("{slot:08}.seg")
}

/// Parses the slot from the name of a segment file that is in service.
pub(crate) fn slot_of(name: &str) -> Option<u32> {
    let digits = name.strip_suffix(".seg")?;
    if digits.len() == 8 { digits.parse().ok() } else { None }
}

pub(crate) fn quarantined_name(slot: u32) -> String {
    format!("{slot:08}.rotten")
}

pub(crate) fn released_name(slot: u32) -> String {
    format!("{slot:08}.released")
}

pub(crate) fn slot_of_released(name: &str) -> Option<u32> {
    name.strip_suffix(".released").filter(|digits| digits.len() == 8)?.parse().ok()
}

/// The open segment files, indexed by slot. A slot that is out of service has `None`.
pub(crate) type Files = Vec<Option<Arc<dyn DiskFile>>>;

/// A file that is being preallocated, and how many of its bytes are written.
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
    /// Replacements for files that the value log has hard-linked, and that must therefore not be overwritten.
    pub(super) spares: Spares,
    /// The slots whose files were deleted because they were beyond the budget.
    released: BTreeSet<u32>,
    unfinished: Option<UnfinishedSegment>,
    step_bytes: u64,
    is_sparse: bool,
    /// The number of files that are preallocated before they are needed.
    budget_segments: usize,
    /// The free disk space that preallocation must leave, in bytes. It does not apply to the first
    /// [`SEGMENTS_MIN`] files, which the log needs to work.
    free_bytes_min: u64,
    /// Whether the last attempt to create a file failed for lack of space.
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
            released: BTreeSet::new(),
            unfinished: None,
            step_bytes: if options.is_sparse { BLOCK_BYTES } else { options.prepare_bytes } as u64,
            is_sparse: options.is_sparse,
            budget_segments: options.budget_segments(),
            free_bytes_min: options.free_bytes_min,
            is_disk_full: false,
        }
    }

    pub(crate) fn in_service(&self) -> usize {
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

    /// Whether a file should be preallocated: the budget is not reached yet, or the free slots do not exceed
    /// the reserve.
    pub(crate) fn needs_preallocation(&self) -> bool {
        let needs_reserve = self.free.len() <= RESERVE_ENTRIES && self.may_grow();
        let is_below_budget = self.in_service() < self.budget_segments;
        let is_needed = (self.in_service() as u64) < SEGMENTS_MIN;
        self.unfinished.is_some()
            || needs_reserve
            || (is_below_budget && (is_needed || self.has_space_ahead()))
    }

    /// True if the disk has space to preallocate a segment before it is needed.
    fn has_space_ahead(&self) -> bool {
        let needed = self.inventory.segment_bytes.saturating_add(self.free_bytes_min);
        // Where the free space is unknown, a write will find out.
        !matches!(self.disk.space(&self.dir), Ok(Some(space)) if space.free_bytes < needed)
    }

    /// The number of segments that entries may use. On a full disk, this excludes the reserve for control
    /// records and recovery.
    pub(crate) fn usable_segments(&self) -> usize {
        if self.is_disk_full {
            self.in_service().saturating_sub(RESERVE_ENTRIES).max(1)
        } else {
            self.budget_segments
        }
    }

    /// Writes a bounded part of the next segment file. Returns true once that file is in service.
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
        let unfinished = match &mut self.unfinished {
            Some(unfinished) => unfinished,
            None => {
                let slot = self.released.first().copied().unwrap_or(self.inventory.slots.len() as u32);
                let file = self.disk.create(&self.new_path(slot))?;
                self.unfinished.insert(UnfinishedSegment { slot, file, filled: 0 })
            }
        };
        let slot = unfinished.slot;
        let count = self.step_bytes.min(segment_bytes - unfinished.filled);
        let mut zeros = vec![0; count as usize];
        if unfinished.filled == 0 {
            // Recovery treats a file without a valid first header as corrupt.
            let blank = blank_block(slot);
            zeros[..blank.len()].copy_from_slice(&blank);
        }
        unfinished.file.write_direct_at(unfinished.filled, &zeros)?;
        unfinished.filled += count;
        if self.is_sparse {
            unfinished.file.set_len(segment_bytes)?;
            unfinished.filled = segment_bytes;
        }
        unfinished.file.sync_data()?;
        if unfinished.filled < segment_bytes {
            return Ok(false);
        }
        let file = unfinished.file.clone();
        self.unfinished = None;
        self.disk.hit_fail_point(FailPoint::new(WriteKind::Make, WriteStep::Written))?;
        self.disk.rename(&self.new_path(slot), &self.dir.join(slot_name(slot)))?;
        self.disk.sync_dir(&self.dir)?;
        self.disk.hit_fail_point(FailPoint::new(WriteKind::Make, WriteStep::Durable))?;
        self.save_slot_use(slot, SlotUse::InService)?;
        self.files.resize(self.inventory.slots.len(), None);
        self.files[slot as usize] = Some(file);
        self.free.push_back(slot);
        if self.released.remove(&slot) {
            self.disk.remove(&self.dir.join(released_name(slot)))?;
        }
        Ok(true)
    }

    /// Changes or adds a slot in the inventory, first on disk and then in memory.
    fn save_slot_use(&mut self, slot: u32, slot_use: SlotUse) -> Result<(), Error> {
        let mut inventory = self.inventory.clone();
        match inventory.slots.get_mut(slot as usize) {
            Some(known) => *known = slot_use,
            None => inventory.slots.push(slot_use),
        }
        inventory.save(&*self.disk, &self.dir)?;
        self.inventory = inventory;
        Ok(())
    }

    /// Whether a free file is beyond the budget, and would not be preallocated again.
    pub(crate) fn has_surplus(&self) -> bool {
        self.in_service() > self.budget_segments && self.free.len() > RESERVE_ENTRIES + 1
    }

    /// Deletes one free file beyond the budget. Returns whether there was one. `incarnations` has the last
    /// incarnation of each slot.
    pub(crate) fn release_surplus(&mut self, incarnations: &[u64]) -> Result<bool, Error> {
        // The oldest goes. If the newest head is ever destroyed, the one before it shows that it is missing.
        let oldest = self.free.iter().copied().min_by_key(|slot| incarnations.get(*slot as usize));
        let Some(slot) = oldest.filter(|_| self.has_surplus()) else {
            return Ok(false);
        };
        self.disk.create(&self.dir.join(released_name(slot)))?;
        self.disk.sync_dir(&self.dir)?;
        self.save_slot_use(slot, SlotUse::OutOfService)?;
        self.files[slot as usize] = None;
        self.free.retain(|free| *free != slot);
        self.released.insert(slot);
        self.is_disk_full = false;
        self.spares.remove(slot)?;
        self.disk.remove(&self.dir.join(slot_name(slot)))?;
        Ok(true)
    }

    /// Finds the released slots, and finishes what an earlier process has left half done.
    pub(crate) fn find_released(&mut self) -> Result<(), Error> {
        let names = self.disk.list(&self.dir)?;
        for (slot, slot_use) in (0_u32..).zip(&self.inventory.slots) {
            if !names.contains(&released_name(slot)) {
                continue;
            }
            if *slot_use == SlotUse::InService {
                self.disk.remove(&self.dir.join(released_name(slot)))?;
                continue;
            }
            self.released.insert(slot);
            if names.contains(&slot_name(slot)) {
                self.disk.remove(&self.dir.join(slot_name(slot)))?;
            }
        }
        Ok(())
    }

    /// Creates a whole segment file, and blocks until it is in service.
    pub(crate) fn create_now(&mut self) -> Result<(), Error> {
        while !self.create_step()? {}
        Ok(())
    }

    /// Takes the next free slot, and makes sure that its file may be overwritten.
    pub(crate) fn take_free(&mut self) -> Result<u32, Error> {
        // A segment that was cut off may become free before it is retired.
        for slot in self.free.clone() {
            if let Some(file) = &self.files[slot as usize]
                && file.len()? < self.inventory.segment_bytes
            {
                self.quarantine(&[slot])?;
            }
        }
        for position in 0..self.free.len() {
            let slot = self.free[position];
            match self.spares.replace_if_lent(slot) {
                Ok(None) => {}
                Ok(file) => self.files[slot as usize] = file,
                // The file is hard-linked, and there is no space to recreate its missing spare. This can
                // happen when a power cut restores a link that was being removed.
                Err(Error::DiskFull { .. }) => continue,
                Err(error) => return Err(error),
            }
            self.free.remove(position);
            return Ok(slot);
        }
        Err(Error::DiskFull { path: self.dir.clone() })
    }

    /// Sets the inventory flag that makes older releases refuse to open this log. They would overwrite a
    /// segment that is lent to the value log.
    pub(super) fn set_lent_flag(&mut self) -> Result<(), Error> {
        if !self.inventory.has_lent {
            Inventory { has_lent: true, ..self.inventory.clone() }.save(&*self.disk, &self.dir)?;
            self.inventory.has_lent = true;
        }
        Ok(())
    }

    /// Saves the inventory. Recovery calls this after it has found files that the inventory did not list.
    pub(crate) fn save_inventory(&self) -> Result<(), Error> {
        self.inventory.save(&*self.disk, &self.dir)
    }

    /// Rewrites the inventory file if it is missing, corrupt or out of date. Returns whether it did.
    pub(crate) fn repair_inventory(&self, names: &[String]) -> Result<bool, Error> {
        let stored = Inventory::load(&*self.disk, &self.dir, names);
        if stored.is_ok_and(|stored| stored.as_ref() == Some(&self.inventory)) {
            return Ok(false);
        }
        self.save_inventory().map(|()| true)
    }

    /// Takes corrupt files out of service. They are renamed, and never written again.
    pub(crate) fn quarantine(&mut self, slots: &[u32]) -> Result<(), Error> {
        for slot in slots {
            self.inventory.slots[*slot as usize] = SlotUse::OutOfService;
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
