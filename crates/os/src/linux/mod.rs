//! The implementation of [`System`] that uses Linux-only system calls.

mod sled_barrier;

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use rustix::event::PollFlags;
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use rustix::io::{Errno, ioctl_fionread};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::ClockId;

use crate::portable::{has_reader, read_clock};
use crate::{BarrierCounts, HugePage, PORTABLE_VARIABLE, PipeState, System};

pub(crate) struct Linux;

impl System for Linux {
    fn open_direct(&self, path: &Path) -> io::Result<File> {
        File::options().write(true).custom_flags(libc::O_DIRECT).open(path)
    }

    fn huge_page(&self) -> io::Result<HugePage> {
        let page = HugePage::map()?;
        if let Err(error) = page.0.advise(memmap2::Advice::HugePage) {
            tracing::debug!(%error, "this kernel has no transparent huge pages");
        }
        Ok(page)
    }

    fn allocate(&self, file: &File, end: u64, bytes: u64) -> io::Result<bool> {
        is_supported(fallocate(file, FallocateFlags::empty(), end, bytes))
    }

    fn allocate_beyond_end(&self, file: &File, end: u64, bytes: u64) -> io::Result<bool> {
        is_supported(fallocate(file, FallocateFlags::KEEP_SIZE, end, bytes))
    }

    /// After a failed sync, Linux marks the pages that it could not write as clean: the next sync succeeds
    /// without doing anything, and reads return data that is not on the disk (Rebello et al., "Can
    /// Applications Recover from fsync Failures?", USENIX ATC 2020).
    fn drop_page_cache(&self, file: &File) -> io::Result<()> {
        Ok(fadvise(file, 0, None, Advice::DontNeed)?)
    }

    fn read_ahead(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        /// Linux cuts each hint down to about the largest request of the device.
        const HINT_BYTES_MAX: u64 = 256 * 1024;
        for offset in (start..end).step_by(HINT_BYTES_MAX as usize) {
            fadvise(file, offset, NonZeroU64::new(HINT_BYTES_MAX.min(end - offset)), Advice::WillNeed)?;
        }
        Ok(())
    }

    fn is_unreadable(&self, error: &io::Error) -> bool {
        // File systems with checksums use all three.
        matches!(error.raw_os_error(), Some(libc::EIO | libc::EBADMSG | libc::EUCLEAN))
    }

    fn sled_barrier(&self) -> Option<BarrierCounts> {
        Some(sled_barrier::counts())
    }

    fn since_boot(&self) -> Duration {
        read_clock(ClockId::Boottime)
    }

    fn raise_descriptor_limit(&self) -> io::Result<()> {
        let maximum = getrlimit(Resource::Nofile).maximum;
        Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
    }

    fn first_outgoing_port(&self) -> Option<u16> {
        let range = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").ok()?;
        range.split_whitespace().next()?.parse().ok()
    }

    fn limit_unsent(&self, socket: BorrowedFd<'_>, bytes: u32) -> io::Result<()> {
        socket2::SockRef::from(&socket).set_tcp_notsent_lowat(bytes)
    }

    fn pipe_state(&self, pipe: &File, pause: Duration) -> io::Result<PipeState> {
        // The order matters: data that is unread when the reader ends stays unread.
        let has_reader = has_reader(pipe, PollFlags::empty(), pause)?;
        Ok(PipeState { has_reader, is_drained: ioctl_fionread(pipe)? == 0 })
    }

    fn proc_dir(&self) -> Option<&'static Path> {
        Some(Path::new("/proc"))
    }
}

/// False if a test has asked for the portable path.
pub(crate) fn is_chosen() -> bool {
    static IS_CHOSEN: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os(PORTABLE_VARIABLE).is_none_or(|value| value != "1"));
    *IS_CHOSEN
}

fn is_supported(allocated: Result<(), Errno>) -> io::Result<bool> {
    match allocated {
        Ok(()) => Ok(true),
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::NODEV) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
