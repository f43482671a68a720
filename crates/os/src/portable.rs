//! The implementation of [`System`] for macOS. It uses only calls that Linux has too, so that tests on Linux
//! run every line of it.

use std::fs::File;
use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{ioctl_fionread, retry_on_intr};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::{BarrierCounts, HugePage, PipeState, System};

/// Zeros that are written at a time, bytes.
const ZEROS_BYTES: usize = 1024 * 1024;
/// `OPEN_MAX` of macOS, whose hard limit of open files reads as unlimited although it is not.
const DESCRIPTORS_MAX: u64 = 10_240;

pub(crate) struct Portable;

impl System for Portable {
    fn open_direct(&self, _: &Path) -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn huge_page(&self) -> io::Result<HugePage> {
        HugePage::map()
    }

    fn allocate(&self, file: &File, end: u64, bytes: u64) -> io::Result<bool> {
        let zeros = vec![0; ZEROS_BYTES];
        for written in (0..bytes).step_by(ZEROS_BYTES) {
            let count = (bytes - written).min(ZEROS_BYTES as u64);
            file.write_all_at(&zeros[..count as usize], end + written)?;
        }
        // A file system may take the blocks only now.
        file.sync_data().map(|()| true)
    }

    fn allocate_beyond_end(&self, _: &File, _: u64, _: u64) -> io::Result<bool> {
        Ok(false)
    }

    fn drop_page_cache(&self, _: &File) -> io::Result<()> {
        Ok(())
    }

    fn read_ahead(&self, _: &File, _: u64, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn is_unreadable(&self, error: &io::Error) -> bool {
        matches!(error.raw_os_error(), Some(libc::EIO | libc::EBADMSG))
    }

    /// On macOS, sled syncs by `fcntl`, which cannot be replaced as `sync_file_range` is. A sync that failed
    /// in its background thread would go unnoticed.
    fn sled_barrier(&self) -> Option<BarrierCounts> {
        None
    }

    fn since_boot(&self) -> Duration {
        // On macOS it "will continue to increment while the system is asleep" (clock_gettime(3)).
        read_clock(ClockId::Monotonic)
    }

    fn raise_descriptor_limit(&self) -> io::Result<()> {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let wanted = maximum.unwrap_or(u64::MAX).min(DESCRIPTORS_MAX);
        if current.is_some_and(|current| current < wanted) {
            setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })?;
        }
        Ok(())
    }

    fn first_outgoing_port(&self) -> Option<u16> {
        None
    }

    fn limit_unsent(&self, _: BorrowedFd<'_>, _: u32) -> io::Result<()> {
        Ok(())
    }

    fn pipe_state(&self, pipe: &File, pause: Duration) -> io::Result<PipeState> {
        std::thread::sleep(pause);
        // At the writing end, macOS gives the unread bytes as the length, and as 0 once the reader has ended
        // (`pipe_stat` in XNU's sys_pipe.c). So an empty pipe counts only if it has a reader afterwards.
        let is_empty = pipe.metadata()?.len() == 0 && ioctl_fionread(pipe)? == 0;
        // macOS reports a hang-up only to a poll that asks for some event.
        let has_reader = has_reader(pipe, PollFlags::OUT, Duration::ZERO)?;
        Ok(PipeState { has_reader, is_drained: is_empty && has_reader })
    }

    fn proc_dir(&self) -> Option<&'static Path> {
        None
    }
}

pub(crate) fn read_clock(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().unwrap_or_default()
}

/// Waits up to `timeout` for one of `events`, or for the reader to end.
pub(crate) fn has_reader(pipe: &File, events: PollFlags, timeout: Duration) -> io::Result<bool> {
    let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
    let mut polled = [PollFd::new(pipe, events)];
    retry_on_intr(|| poll(&mut polled, Some(&timeout)))?;
    Ok(!polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP))
}
