//! Replaces two functions of the C library, so that what sled syncs is durable.
//!
//! sled 0.34.7 ends a flush with `sync_file_range`, which syncs neither the file's metadata nor the device's
//! cache (its issue 1452). Its recovery also renames a snapshot of its findings into place without syncing
//! the directory, and then overwrites the segments that this snapshot lists as free. If the power fails in
//! between, the next recovery may find a half-overwritten segment but no snapshot, take that segment for the
//! end of the log, and clear all that follows.
//!
//! This module defines both symbols for the whole program. `sync_file_range` calls `fdatasync`. `rename` also
//! syncs the directory if the new name is that of a snapshot. Both return the error of the sync, so that the
//! flush or the open fails. Every program that links this crate gets them; with [`counts`] the engine
//! proves at start that they are the ones called.
#![allow(unsafe_code)] // Replaces two symbols of libc. Each block says why it is sound.

use std::ffi::{CStr, OsStr};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::BarrierCounts;
use crate::descriptors::open_waiting;

static SYNCS: AtomicU64 = AtomicU64::new(0);
static RENAMES: AtomicU64 = AtomicU64::new(0);
static FAILURES: AtomicU64 = AtomicU64::new(0);

pub(super) fn counts() -> BarrierCounts {
    BarrierCounts {
        syncs: SYNCS.load(Ordering::Acquire),
        renames: RENAMES.load(Ordering::Acquire),
        failures: FAILURES.load(Ordering::Acquire),
    }
}

/// Replaces libc's `sync_file_range`: syncs all data of the file.
#[unsafe(no_mangle)]
pub extern "C" fn sync_file_range(
    fd: libc::c_int,
    _offset: i64,
    _bytes: i64,
    _flags: libc::c_uint,
) -> libc::c_int {
    SYNCS.fetch_add(1, Ordering::AcqRel);
    // SAFETY: `fdatasync` takes a file descriptor by value and touches no memory; an invalid one gives an
    // error.
    let result = unsafe { libc::fdatasync(fd) };
    if result != 0 {
        FAILURES.fetch_add(1, Ordering::AcqRel);
    }
    result
}

/// Replaces libc's `rename`. A snapshot of sled is durable under its new name on return.
///
/// # Safety
/// As for libc's: both are C strings.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn rename(from: *const libc::c_char, to: *const libc::c_char) -> libc::c_int {
    RENAMES.fetch_add(1, Ordering::AcqRel);
    // SAFETY: the caller's arguments, with the meaning that `rename` has.
    let result = unsafe { libc::renameat(libc::AT_FDCWD, from, libc::AT_FDCWD, to) };
    if result != 0 {
        return result;
    }
    // SAFETY: the call has succeeded, so it is a C string; it outlives this call.
    let to = Path::new(OsStr::from_bytes(unsafe { CStr::from_ptr(to) }.to_bytes()));
    let Err(error) = sync_snapshot(to) else { return 0 };
    FAILURES.fetch_add(1, Ordering::AcqRel);
    // SAFETY: the C library's own place for this thread's error.
    unsafe { *libc::__errno_location() = error.raw_os_error().unwrap_or(libc::EIO) };
    -1
}

/// Syncs the directory of a file that is named as sled names its snapshots.
fn sync_snapshot(path: &Path) -> io::Result<()> {
    let is_snapshot = path.file_name().is_some_and(|name| name.as_bytes().starts_with(b"snap."));
    match path.parent() {
        Some(dir) if is_snapshot => open_waiting(dir, File::open)?.sync_all(),
        _ => Ok(()),
    }
}
