//! Disk space of files.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Size of the blocks that `stat` counts, bytes.
const STAT_BLOCK_BYTES: u64 = 512;

/// Disk space of all files below `dir`, bytes. Files that disappear meanwhile do not count.
pub fn bytes_on_disk(dir: &Path) -> u64 {
    let mut bytes = 0;
    let mut open = vec![dir.to_owned()];
    while let Some(dir) = open.pop() {
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            let Ok(metadata) = entry.metadata() else { continue };
            bytes += metadata.blocks() * STAT_BLOCK_BYTES;
            if metadata.is_dir() {
                open.push(entry.path());
            }
        }
    }
    bytes
}
