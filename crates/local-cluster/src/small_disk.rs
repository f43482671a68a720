//! A small file system for tests of full disks.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// File that stands for the data of other programs.
const FILLER: &str = "filler";
/// Sizes of the blocks that fill the disk: large ones first, then small ones for the rest, bytes.
const BLOCK_BYTES: [usize; 2] = [1024 * 1024, 4096];

/// A file system in memory. It is unmounted on drop.
#[derive(Debug)]
pub struct SmallDisk {
    dir: PathBuf,
}

impl SmallDisk {
    /// Mounts a file system of this size on `dir`. Not every user may, so mark the test `#[ignore]`: the row
    /// `full-disk` of `.ci/run` runs the ignored tests.
    ///
    /// # Panics
    /// When it cannot be mounted.
    #[must_use]
    pub fn mount(dir: &Path, bytes: u64) -> Self {
        let size = format!("size={bytes}");
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(dir).output();
        let mounted = mounted.expect("Linux has the program `mount`");
        assert!(mounted.status.success(), "{}", String::from_utf8_lossy(&mounted.stderr));
        Self { dir: dir.to_owned() }
    }

    /// Fills all free space, as another program might.
    ///
    /// # Panics
    /// When the file cannot be created.
    pub fn fill(&self) {
        let mut filler =
            File::options().create(true).append(true).open(self.dir.join(FILLER)).expect("a file");
        for block_bytes in BLOCK_BYTES {
            let block = vec![1; block_bytes];
            while filler.write_all(&block).is_ok() {}
        }
    }

    /// Frees the space that [`fill`](Self::fill) has taken.
    ///
    /// # Panics
    /// When the disk was not filled.
    pub fn free(&self) {
        fs::remove_file(self.dir.join(FILLER)).expect("it was filled");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily, because a process that is being killed may still have open files there.
        let _ = Command::new("umount").arg("--lazy").arg(&self.dir).output();
    }
}
