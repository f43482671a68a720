//! Everything that differs between Linux and macOS. The rest of the product uses only what both have.
//!
//! [`System`] has two implementations: one with Linux's own system calls, and a portable one for macOS. The
//! portable one also runs on Linux, so that the same build tests both. This crate knows nothing of logs,
//! queues or tokio.
//!
//! It also protects two resources that the server and the gateways of a process share: file [`descriptors`],
//! and diagnostic output, which a [`LogLimit`] rate-limits.
//!
//! Syncs need nothing from this crate. On macOS, `File::sync_data` and `File::sync_all` use
//! `fcntl(F_FULLFSYNC)`, for directories too, and fail where a file system lacks it. Never call `fsync`
//! directly: on macOS it leaves the data in the drive's cache.
#![deny(missing_docs)]

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("Phalanx needs Linux or macOS: see docs/reference/platforms.md");

pub mod descriptors;
mod huge_page;
#[cfg(target_os = "linux")]
mod linux;
mod log_limit;
mod memory_limit;
mod portable;
pub mod process;
pub mod process_stamp;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::time::Duration;

pub use huge_page::HugePage;
pub use log_limit::LogLimit;
pub use memory_limit::memory_limit_bytes;

/// Set to `1`, this variable makes a process on Linux take the portable path. It is meant for tests.
pub const PORTABLE_VARIABLE: &str = "PHALANX_TEST_PORTABLE";

/// The calls that differ between operating systems.
pub trait System: Sync {
    /// Opens an existing file for writes of whole blocks that bypass the page cache.
    fn open_direct(&self, path: &Path) -> io::Result<File>;

    /// Memory for large direct writes. It has ordinary pages if the system has no huge one to spare.
    fn huge_page(&self) -> io::Result<HugePage>;

    /// Grows a file of length `end` by `bytes` of allocated blocks. Returns false if that is not supported
    /// here.
    fn allocate(&self, file: &File, end: u64, bytes: u64) -> io::Result<bool>;

    /// Like [`Self::allocate`], but the file keeps its length.
    fn allocate_beyond_end(&self, file: &File, end: u64, bytes: u64) -> io::Result<bool>;

    /// Drops the file from the page cache if possible, so that later reads come from the disk. Unsynced data
    /// stays in memory.
    fn drop_page_cache(&self, file: &File) -> io::Result<()>;

    /// Begins to read the bytes from `start` to `end` into the page cache, where the system can.
    fn read_ahead(&self, file: &File, start: u64, end: u64) -> io::Result<()>;

    /// True when the disk or the file system says that it cannot read these bytes.
    fn is_unreadable(&self, error: &io::Error) -> bool;

    /// The call counts of the replacement functions that make sled's writes durable (the *barrier*). `None`
    /// if this system has no barrier, so that sled is not safe.
    fn sled_barrier(&self) -> Option<BarrierCounts>;

    /// Time since a fixed point, including the time that the computer slept, which `Instant` leaves out.
    fn since_boot(&self) -> Duration;

    /// Raises this process's limit of open files as far as it can be used.
    fn raise_descriptor_limit(&self) -> io::Result<()>;

    /// The lowest ephemeral port, if the system reports it.
    fn first_outgoing_port(&self) -> Option<u16>;

    /// Limits what the kernel keeps for a TCP peer that does not read, where the system can. Bytes in flight
    /// do not count, so a distant peer is not slowed down. Accepted sockets inherit it from their listener.
    fn limit_unsent(&self, socket: BorrowedFd<'_>, bytes: u32) -> io::Result<()>;

    /// The state of a pipe, seen from its writing end. Returns after `pause`, or earlier if the reader closes
    /// it.
    fn pipe_state(&self, pipe: &File, pause: Duration) -> io::Result<PipeState>;

    /// The directory from which [`process`] reads its statistics, or `None` if there is none.
    fn proc_dir(&self) -> Option<&'static Path>;
}

/// Calls of this process that went through the barrier for sled.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct BarrierCounts {
    /// Calls of `sync_file_range`.
    pub syncs: u64,
    /// Renamed files.
    pub renames: u64,
    /// How often one of the two failed to sync. sled only logs a failure of its background flusher.
    pub failures: u64,
}

/// A pipe as its writer sees it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct PipeState {
    /// Whether the reading end is still open.
    pub has_reader: bool,
    /// All that was written is known to have been read.
    pub is_drained: bool,
}

/// The implementation for this process. It never changes.
pub fn system() -> &'static dyn System {
    #[cfg(target_os = "linux")]
    if linux::is_chosen() {
        return &linux::Linux;
    }
    &portable::Portable
}
