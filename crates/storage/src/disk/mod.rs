//! The disk operations that the log needs, as traits, so that a simulated disk can take the place of the real
//! one.
//!
//! Contract, which both implementations keep and the log relies on:
//! - bytes written are durable only after `sync_data` of their file returned without an error; until then a
//!   power cut keeps any subset of them;
//! - a created, renamed or removed name is durable only after `sync_dir` of its directory;
//! - after a failed sync nothing is known about the bytes it covered, whatever a read says.

mod direct;
mod real;
mod sim;

pub(crate) use direct::{DirectWriter, HUGE_BYTES_MIN, alignment_gap};
pub(crate) use phalanx_os::descriptors::open_waiting;
pub use real::RealDisk;
pub(crate) use real::sync_failed;
pub use sim::{SIM_BLOCK_BYTES, SimDisk};

use crate::error::Error;
use crate::fail_point::FailPoint;
use std::any::Any;
use std::path::Path;
use std::sync::{Arc, Weak};

/// Space on a file system, as far as this process may use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// What all files together may still grow by, bytes.
    pub free_bytes: u64,
    /// The whole file system, bytes.
    pub total_bytes: u64,
}

/// A file system. All paths are used as given; the log stays inside the directory that it was opened in.
pub trait Disk: Send + Sync + 'static {
    /// Creates the directory and its parents, and makes their names durable.
    fn create_dir_all(&self, dir: &Path) -> Result<(), Error>;
    /// The names (not paths) of the files in the directory, sorted.
    fn list(&self, dir: &Path) -> Result<Vec<String>, Error>;
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> Result<Arc<dyn DiskFile>, Error>;
    /// Creates the file, empty; an existing one is emptied.
    fn create(&self, path: &Path) -> Result<Arc<dyn DiskFile>, Error>;
    /// Removes the name.
    fn remove(&self, path: &Path) -> Result<(), Error>;
    /// Renames, replacing an existing target.
    fn rename(&self, from: &Path, to: &Path) -> Result<(), Error>;
    /// The number of hard links to the file; 0 if it is missing.
    fn link_count(&self, path: &Path) -> Result<u64, Error>;
    /// Makes creations, renames and removals in the directory durable.
    fn sync_dir(&self, dir: &Path) -> Result<(), Error>;
    /// Takes an exclusive lock on the file (created if needed), held until the guard is dropped or the
    /// process ends. [`Error::Locked`] if someone else has it.
    fn lock(&self, path: &Path) -> Result<DiskLock, Error>;
    /// Space on the file system of `dir`; `None` if it is unlimited or unknown.
    fn space(&self, dir: &Path) -> Result<Option<DiskSpace>, Error> {
        let _ = dir;
        Ok(None)
    }
    /// Called at each fail point. A simulated disk may end the process there, see [`crate::fail_point`].
    fn hit_fail_point(&self, point: FailPoint) -> Result<(), Error> {
        let _ = point;
        Ok(())
    }
}

/// An open file that can be shared between threads, because each read and write gives its own offset.
pub trait DiskFile: Send + Sync + 'static {
    /// Fills `buffer` from `offset`; fewer bytes only at the end of the file.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Error>;
    /// Writes all of `bytes` at `offset`, growing the file as needed. On an error any part may have been
    /// written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), Error>;
    /// Like [`Self::write_at`], for whole blocks that will not be read soon. They may bypass the page cache.
    fn write_direct_at(&self, offset: u64, blocks: &[u8]) -> Result<(), Error> {
        self.write_parts_at(offset, &[blocks], true)
    }
    /// Like [`Self::write_at`], for consecutive slices that add up to whole blocks. If `is_direct` is set,
    /// they may bypass the page cache.
    fn write_parts_at(&self, offset: u64, parts: &[&[u8]], is_direct: bool) -> Result<(), Error> {
        let _ = is_direct;
        match parts {
            [blocks] => self.write_at(offset, blocks),
            _ => self.write_at(offset, &parts.concat()),
        }
    }
    /// Makes all earlier writes to this file, and its length, durable. Fails with [`Error::SyncFailed`].
    fn sync_data(&self) -> Result<(), Error>;
    /// Drops the file from the page cache if possible, so that the next reads come from the disk.
    fn drop_cache(&self) {}
    /// The file's length, in bytes.
    fn len(&self) -> Result<u64, Error>;
    /// True if the file holds nothing.
    fn is_empty(&self) -> Result<bool, Error> {
        Ok(self.len()? == 0)
    }
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, bytes: u64) -> Result<(), Error>;
    /// Allocates `bytes` of disk space to an empty file without writing them. They read as zeros. Returns
    /// false if the file system cannot do that.
    fn allocate(&self, bytes: u64) -> Result<bool, Error>;
}

/// Holds a lock taken by [`Disk::lock`] until it is dropped.
pub struct DiskLock {
    // Fields are dropped in this order, so the lock is free before its watches say so.
    _guard: Box<dyn Any + Send + Sync>,
    alive: Arc<()>,
}

impl DiskLock {
    /// Wraps whatever releases the lock when it is dropped.
    pub fn new(held: impl Any + Send + Sync) -> Self {
        Self { _guard: Box::new(held), alive: Arc::default() }
    }

    /// Returns a watch that tells when the lock is free again.
    #[must_use]
    pub fn watch(&self) -> LockWatch {
        LockWatch { alive: Arc::downgrade(&self.alive) }
    }
}

/// Watches a [`DiskLock`] that somebody else holds.
#[derive(Clone, Debug)]
pub struct LockWatch {
    alive: Weak<()>,
}

impl LockWatch {
    /// Whether the lock has been released.
    #[must_use]
    pub fn is_free(&self) -> bool {
        self.alive.strong_count() == 0
    }
}

impl std::fmt::Debug for DiskLock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DiskLock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::OnceLock;

    /// Records whether the watch said "free" while the lock was still being released.
    struct Released {
        watch: Arc<OnceLock<LockWatch>>,
        too_early: Arc<OnceLock<bool>>,
    }

    impl Drop for Released {
        fn drop(&mut self) {
            let watch = self.watch.get().expect("it was set");
            self.too_early.set(watch.is_free()).expect("it is released once");
        }
    }

    #[test]
    fn lock_is_said_to_be_free_only_after_it_was_released() {
        let (watch, too_early) = (Arc::default(), Arc::default());
        let lock = DiskLock::new(Released { watch: Arc::clone(&watch), too_early: Arc::clone(&too_early) });
        watch.set(lock.watch()).expect("it was not set");
        assert!(!lock.watch().is_free());
        let after = lock.watch();
        drop(lock);
        assert_eq!((too_early.get(), after.is_free()), (Some(&false), true));
    }
}
