//! Empties and copies the data directories of nodes that are down. Both are synced, so that a later power cut
//! does not undo them.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Removes all that is in a directory. The directory stays, since it may be a mount point.
pub fn empty(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() { fs::remove_dir_all(&path)? } else { fs::remove_file(&path)? }
    }
    File::open(dir)?.sync_all()
}

/// Copies a file, or a directory with all that is in it.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_dir() {
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name))?;
        }
    } else {
        fs::copy(from, to)?;
    }
    File::open(to)?.sync_all()
}
