//! Reserves disk space for the checkpoint store, so that checkpoints continue on a full disk.
//!
//! Neither sled nor redb survives a write that runs out of space: every later call fails until the store is
//! reopened. But without checkpoints the log cannot be purged, so acknowledging messages would free no space.
//! Therefore a ballast file of allocated but unused blocks is kept next to the store. When other files have
//! filled the disk, the reserve releases some of its blocks, and the store takes them immediately.
//!
//! Invariant: an engine begins a write only if there is space for all of it. Otherwise the write fails with
//! [`Error::DiskFull`] and changes nothing.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_os::system;

use crate::Error;
use crate::disk::{Disk as _, RealDisk};
use crate::error::is_no_space;

/// The name of the ballast file, in the checkpoint directory.
const RESERVE_FILE: &str = "space.reserve";
/// Space that a node may need to open a store, its log and its identity, bytes.
const STARTUP_BYTES: u64 = 32 * 1024 * 1024;
/// How much of the reserve is released in one step, in bytes.
const RELEASE_BYTES: u64 = 1024 * 1024;

/// A ballast file that is shrunk to give the checkpoint store space on a full disk.
pub(super) struct SpaceReserve {
    dir: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The reserve's file; `None` until it is created.
    file: Option<File>,
    /// The current size of the reserve, in bytes.
    reserved_bytes: u64,
    /// The configured size of the reserve, in bytes.
    target_bytes: u64,
}

impl SpaceReserve {
    /// Opens the reserve that an earlier process has left in `dir`. On a full disk, it releases the space
    /// that a start needs.
    pub(super) fn open(dir: &Path) -> Result<Arc<Self>, Error> {
        let path = dir.join(RESERVE_FILE);
        let file = match File::options().write(true).open(&path) {
            Ok(file) => Some(file),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(Error::io("open", &path, error)),
        };
        let reserved_bytes =
            file.as_ref().and_then(|file| file.metadata().ok()).map_or(0, |found| found.len());
        let state = State { file, reserved_bytes, target_bytes: reserved_bytes };
        let reserve = Self { dir: dir.to_owned(), state: Mutex::new(state) };
        reserve.release(STARTUP_BYTES.saturating_sub(reserve.free_bytes()));
        Ok(Arc::new(reserve))
    }

    /// Free space of the file system, bytes. Unlimited where it cannot be determined.
    fn free_bytes(&self) -> u64 {
        RealDisk.space(&self.dir).ok().flatten().map_or(u64::MAX, |space| space.free_bytes)
    }

    /// True when the disk was full and part of the reserve is used up.
    pub(super) fn is_partly_used(&self) -> bool {
        let state = self.state.lock();
        state.reserved_bytes < state.target_bytes
    }

    /// Whether there is space for `bytes`, including the reserve.
    pub(super) fn has_space_for(&self, bytes: u64) -> bool {
        self.free_bytes().saturating_add(self.state.lock().reserved_bytes) >= bytes
    }

    /// Grows the reserve to `target_bytes`, but takes at most half of the free space. Returns `true` when it
    /// has that size, or when this file system cannot allocate blocks in advance.
    pub(super) fn fill(&self, target_bytes: u64) -> Result<bool, Error> {
        let free_bytes = self.free_bytes();
        let mut state = self.state.lock();
        state.target_bytes = target_bytes;
        let missing_bytes = target_bytes.saturating_sub(state.reserved_bytes);
        let bytes = missing_bytes.min(free_bytes / 2);
        if missing_bytes == 0 || bytes < RELEASE_BYTES.min(missing_bytes) {
            return Ok(missing_bytes == 0);
        }
        let path = self.dir.join(RESERVE_FILE);
        if state.file.is_none() {
            match File::options().write(true).create(true).truncate(false).open(&path) {
                Ok(file) => state.file = Some(file),
                Err(error) if is_no_space(&error) => return Ok(false),
                Err(error) => return Err(Error::io("create", &path, error)),
            }
        }
        let Some(file) = &state.file else { return Ok(false) };
        match system().allocate(file, state.reserved_bytes, bytes) {
            Ok(true) => state.reserved_bytes += bytes,
            Ok(false) => {
                state.target_bytes = 0;
                return Ok(true);
            }
            // Part of it may have been allocated: release that.
            Err(error) if is_no_space(&error) => {
                file.set_len(state.reserved_bytes).map_err(|error| Error::io("truncate", &path, error))?;
            }
            Err(error) => return Err(Error::io("allocate", &path, error)),
        }
        Ok(state.reserved_bytes >= target_bytes)
    }

    /// Releases `bytes`, or all that is left. Returns the bytes released.
    pub(super) fn release(&self, bytes: u64) -> u64 {
        let mut state = self.state.lock();
        let left = state.reserved_bytes.saturating_sub(bytes);
        let Some(file) = state.file.as_ref().filter(|_| left < state.reserved_bytes) else { return 0 };
        if let Err(error) = file.set_len(left) {
            tracing::warn!(%error, dir = %self.dir.display(), "could not release the disk reserve");
            return 0;
        }
        let released = state.reserved_bytes - left;
        state.reserved_bytes = left;
        released
    }

    /// Allocates `bytes` beyond the end of `file`, so that no other file can take that space. Uses the
    /// reserve if the disk is full.
    ///
    /// # Errors
    /// [`Error::DiskFull`]: the reserve is used up.
    pub(super) fn extend(&self, file: &File, path: &Path, bytes: u64) -> Result<(), Error> {
        loop {
            let end = file.metadata().map_err(|error| Error::io("stat", path, error))?.len();
            match system().allocate_beyond_end(file, end, bytes) {
                // This file system cannot allocate in advance, so the free space has to suffice.
                Ok(false) if !self.has_space_for(bytes) => {
                    return Err(Error::DiskFull { path: path.to_owned() });
                }
                Ok(_) => return Ok(()),
                // Release in small steps, because other files may take the released blocks before the store
                // does.
                Err(error) if is_no_space(&error) && self.release(RELEASE_BYTES) > 0 => {}
                Err(error) => return Err(Error::io("allocate", path, error)),
            }
        }
    }

    /// Calls `write`. While the disk is full, it releases part of the reserve and retries.
    pub(super) fn write<T>(&self, mut write: impl FnMut() -> std::io::Result<T>) -> std::io::Result<T> {
        loop {
            match write() {
                Err(error) if is_no_space(&error) && self.release(RELEASE_BYTES) > 0 => {}
                written => return written,
            }
        }
    }
}
