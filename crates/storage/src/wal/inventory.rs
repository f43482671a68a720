//! The WAL's inventory: a small file that lists which segment files (*slots*) must exist. It is replaced
//! atomically.
//!
//! Without it, a lost newest segment would look like one that never existed, and the log would be silently
//! shorter.
//!
//! Invariant: a slot is used only after an inventory that lists it is durable.

use crate::disk::Disk;
use crate::error::Error;
use crate::format::Fields;
use std::path::{Path, PathBuf};

const MAGIC: u64 = u64::from_le_bytes(*b"PXWINV\0\x01");
/// File name of the inventory.
pub(crate) const INVENTORY_FILE: &str = "inventory";
const INVENTORY_FILE_NEW: &str = "inventory.new";
/// Bounds how much of the file is read, at one byte for each slot. No budget comes close, so a larger file is
/// corrupt.
const SLOTS_MAX: u32 = 1 << 20;
/// The flag for [`Inventory::has_lent`], stored in the lowest bit of the segment size. Older releases would
/// overwrite a lent segment. They reject an odd size before they change anything, whereas they would treat an
/// unknown field as corruption and continue.
const HAS_LENT: u64 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotUse {
    InService,
    /// The file was involved in corruption, and is renamed and kept for the operator. Or it was beyond the
    /// budget, and is deleted.
    OutOfService,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Inventory {
    pub(crate) segment_bytes: u64,
    pub(crate) slots: Vec<SlotUse>,
    /// Whether the value log has ever hard-linked a segment file (see `lending.rs`).
    pub(crate) has_lent: bool,
}

impl Inventory {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.extend_from_slice(&MAGIC.to_le_bytes());
        let flags = if self.has_lent { HAS_LENT } else { 0 };
        bytes.extend_from_slice(&(self.segment_bytes | flags).to_le_bytes());
        bytes.extend_from_slice(&(self.slots.len() as u32).to_le_bytes());
        bytes.extend(self.slots.iter().map(|slot| u8::from(*slot == SlotUse::OutOfService)));
        let crc = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (covered, crc) = bytes.split_at_checked(bytes.len().checked_sub(4)?)?;
        if crc != crc32c::crc32c(covered).to_le_bytes() {
            return None;
        }
        let mut fields = Fields::new(covered);
        if fields.u64()? != MAGIC {
            return None;
        }
        let size_and_flags = fields.u64()?;
        let segment_bytes = size_and_flags & !HAS_LENT;
        let has_lent = size_and_flags & HAS_LENT != 0;
        let count = fields.u32()?;
        let mut slots = Vec::new();
        for _ in 0..count {
            slots.push(if fields.u8()? == 0 { SlotUse::InService } else { SlotUse::OutOfService });
        }
        fields.is_empty().then_some(Self { segment_bytes, slots, has_lent })
    }

    /// Loads the inventory. `names` are the files in `dir`. Returns `None` if the inventory is missing or
    /// corrupt; recovery then assumes that no segment file is missing.
    pub(crate) fn load(disk: &dyn Disk, dir: &Path, names: &[String]) -> Result<Option<Self>, Error> {
        if !names.iter().any(|name| name == INVENTORY_FILE) {
            return Ok(None);
        }
        let file = disk.open(&dir.join(INVENTORY_FILE))?;
        let mut bytes = vec![0; file.len()?.min(u64::from(SLOTS_MAX)) as usize];
        let count = file.read_at(0, &mut bytes)?;
        let inventory = Self::decode(&bytes[..count]);
        if inventory.is_none() {
            tracing::warn!(path = %dir.join(INVENTORY_FILE).display(), "damaged inventory of the log: rebuilt from the files found");
        }
        Ok(inventory)
    }

    /// Replaces the inventory atomically: writes and syncs a temporary file, renames it, and syncs the
    /// directory.
    pub(crate) fn save(&self, disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
        let new: PathBuf = dir.join(INVENTORY_FILE_NEW);
        let file = disk.create(&new)?;
        file.write_at(0, &self.encode())?;
        file.sync_data()?;
        disk.rename(&new, &dir.join(INVENTORY_FILE))?;
        disk.sync_dir(dir)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_is_seen() {
        let inventory = Inventory {
            segment_bytes: 65536,
            slots: vec![SlotUse::InService, SlotUse::OutOfService],
            has_lent: true,
        };
        let bytes = inventory.encode();
        assert_eq!(Inventory::decode(&bytes), Some(inventory));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Inventory::decode(&flipped), None, "bit {bit}");
        }
    }
}
