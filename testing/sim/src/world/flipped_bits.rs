//! Tells the values that flipped bits have cost from those that a node has lost by itself.

use std::path::{Path, PathBuf};

use phalanx_storage::disk::{Disk as _, SimDisk};

use super::host::VALUES;

/// Files get second names, and names are used again, so a flip is recognized by this many bytes.
const CONTEXT_BYTES: usize = 64;

/// The bits that have flipped in the files of one machine.
#[derive(Default)]
pub(super) struct FlippedBits(Vec<FlippedBit>);

struct FlippedBit {
    offset: u64,
    bit: u8,
    /// What the file held afterwards, ending with the damaged byte.
    context: Vec<u8>,
}

fn context_at(disk: &SimDisk, path: &Path, offset: u64) -> Option<Vec<u8>> {
    let end = offset as usize + 1;
    disk.contents(path)?.get(end.saturating_sub(CONTEXT_BYTES)..end).map(<[u8]>::to_vec)
}

impl FlippedBits {
    pub(super) fn flip(&mut self, disk: &SimDisk, path: &Path, offset: u64, bit: u8) {
        disk.flip_bit(path, offset, bit);
        let context = context_at(disk, path, offset).expect("its bit has just flipped");
        self.0.push(FlippedBit { offset, bit, context });
    }

    /// Runs `inspect` while the files of the value log are without these flips.
    pub(super) fn while_undone<T>(&self, disk: &SimDisk, inspect: impl FnOnce() -> T) -> T {
        let names = disk.list(Path::new(VALUES)).unwrap_or_default();
        let paths: Vec<PathBuf> = names.iter().map(|name| Path::new(VALUES).join(name)).collect();
        let mut undone = Vec::new();
        // A later flip may have changed the context of an earlier one.
        for flip in self.0.iter().rev() {
            for path in &paths {
                if context_at(disk, path, flip.offset).as_ref() == Some(&flip.context) {
                    disk.flip_bit(path, flip.offset, flip.bit);
                    undone.push((path, flip));
                }
            }
        }
        let found = inspect();
        for (path, flip) in undone {
            disk.flip_bit(path, flip.offset, flip.bit);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_planted_flips_are_undone_and_they_come_back() {
        let disk = SimDisk::new(1);
        let path = Path::new(VALUES).join("1.values");
        let read = || disk.contents(&path).unwrap();
        disk.write_durably(&path, 0, b"body");
        let mut flips = FlippedBits::default();
        flips.flip(&disk, &path, 1, 5);
        flips.flip(&disk, &path, 0, 5);
        disk.flip_bit(&path, 3, 5);
        assert_eq!(flips.while_undone(&disk, read), b"bodY");
        assert_eq!(read(), b"BOdY");
        disk.write_durably(&path, 0, b"next");
        assert_eq!(flips.while_undone(&disk, read), b"next");
    }
}
