//! The machines below the nodes: their disks and clocks.

mod controlled;
pub(crate) mod directory;
mod fuse;
mod pace;
mod rot;
mod tree;

pub use controlled::{ControlledMachines, fake_time};
pub use fuse::PageCache;
pub use pace::DiskSpeed;
pub use rot::{FileKind, StoredFiles};

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rand::RngExt as _;
use rand::rngs::SmallRng;

use crate::nemesis::Fault;

/// The machines of a cluster.
pub trait Machines: Send {
    /// Cuts the power of a machine, whose processes are dead. Data that was not synced survives by chance.
    /// Returns the number of lost blocks.
    ///
    /// # Errors
    /// When these machines cannot do it.
    fn power_cut(&self, node: u64, seed: u64) -> io::Result<usize>;

    /// Makes a disk fail a sync, be full, be slow, or hang.
    ///
    /// # Errors
    /// When these machines cannot do it.
    fn begin_disk_fault(&self, node: u64, fault: Fault) -> io::Result<()>;

    /// Gives a disk this speed until it is healed.
    ///
    /// # Errors
    /// When these machines cannot do it.
    fn slow_down(&self, node: u64, speed: DiskSpeed) -> io::Result<()>;

    /// Sets a wall clock ahead of the truth.
    ///
    /// # Errors
    /// When these machines cannot do it.
    fn set_clock(&self, node: u64, seconds: i64) -> io::Result<()>;

    /// Repairs all disks and clocks.
    ///
    /// # Errors
    /// When the kernel refuses.
    fn heal(&self) -> io::Result<()>;
}

/// Adds the files that hold something. A node that runs may remove any of them meanwhile.
fn files_below(dir: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in unless_gone(fs::read_dir(dir))?.into_iter().flatten() {
        let path = entry?.path();
        match unless_gone(fs::metadata(&path))? {
            Some(found) if found.is_dir() => files_below(&path, files)?,
            Some(found) if found.len() > 0 => files.push(path),
            _ => {}
        }
    }
    Ok(())
}

/// `None` if the file was removed or cut meanwhile.
fn unless_gone<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => Ok(None),
        result => result.map(Some),
    }
}

/// Follows the place of a flip in a file that the log and the value log share.
pub(crate) const ADOPTED_MARK: &str = " (adopted)";

/// Flips some bits in the files below a directory, where they hold more than zeros, and one more in an
/// adopted segment if there is one. Returns where.
///
/// # Errors
/// When a file cannot be read or written.
pub fn flip(dir: &Path, random: &mut SmallRng) -> io::Result<Vec<String>> {
    let mut files = Vec::new();
    files_below(dir, &mut files)?;
    // Damage to both copies of the identity is more than a single disk fault: a node does not start without
    // them.
    files.retain(|path| !path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("identity")));
    files.sort();
    let mut flipped = Vec::new();
    let mut adopted = files.clone();
    adopted.retain(|path| fs::metadata(path).is_ok_and(|found| found.nlink() > 1));
    let count = random.random_range(1..4_i32);
    for candidates in (0..count).map(|_| &files).chain([&adopted]).filter(|paths| !paths.is_empty()) {
        let path = &candidates[random.random_range(0..candidates.len())];
        let mut file = File::options().read(true).write(true).open(path)?;
        let length = file.metadata()?.len();
        // Looks for a byte that was written, not for preallocated space.
        for _ in 0..64 {
            let at = random.random_range(0..length);
            let mut byte = [0];
            file.seek(SeekFrom::Start(at))?;
            file.read_exact(&mut byte)?;
            if byte[0] != 0 {
                byte[0] ^= 1 << random.random_range(0..8);
                file.seek(SeekFrom::Start(at))?;
                file.write_all(&byte)?;
                let name = path.strip_prefix(dir).unwrap_or(path).display();
                let mark = if adopted.contains(path) { ADOPTED_MARK } else { "" };
                flipped.push(format!("{name}@{at}{mark}"));
                break;
            }
        }
        file.sync_all()?;
    }
    Ok(flipped)
}
