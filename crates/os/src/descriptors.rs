//! Raises the limit on file descriptors, and waits for a free descriptor when the process has run out.
//!
//! Many files are opened in the middle of a change, such as a directory that must be synced after a rename.
//! The caller could neither undo the change nor retry it, so the open itself is retried (docs/adr/0050). To
//! the rest of the node this looks like a slow disk.

use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};

/// Pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Attempts between two log lines: ten seconds.
const ATTEMPTS_PER_WARNING: u64 = 200;

/// Raises this process's limit of open files, and returns the limit that holds then.
pub fn raise_limit() -> u64 {
    if let Err(error) = crate::system().raise_descriptor_limit() {
        tracing::warn!(%error, "the limit of open files was not raised");
    }
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The number of files that this process has open, if the system reports it.
pub fn open_count() -> Option<u64> {
    let folder = crate::system().proc_dir()?.join("self/fd");
    // From Linux 6.2 on, the size is the count, which saves a listing of every connection.
    match std::fs::metadata(&folder).ok()?.len() {
        0 => Some(std::fs::read_dir(&folder).ok()?.count() as u64),
        count => Some(count),
    }
}

/// True when the process or the whole system has as many open files as it may.
pub fn is_no_descriptor(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

/// Retries `open` for as long as it fails for lack of a descriptor. Blocks the thread meanwhile.
pub fn open_waiting<'a, T>(path: &'a Path, mut open: impl FnMut(&'a Path) -> io::Result<T>) -> io::Result<T> {
    let mut attempts = 0_u64;
    loop {
        match open(path) {
            Err(error) if is_no_descriptor(&error) => {
                if attempts.is_multiple_of(ATTEMPTS_PER_WARNING) {
                    tracing::warn!(path = %path.display(), %error, "storage waits for a file descriptor");
                }
                attempts += 1;
                std::thread::sleep(RETRY_PAUSE);
            }
            opened => return opened,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_descriptors_is_waited_for() {
        let mut failures =
            [libc::EMFILE, libc::ENFILE, libc::EIO].map(io::Error::from_raw_os_error).into_iter();
        let opened = open_waiting(Path::new("file"), |_| failures.next().map_or(Ok(()), Err));
        assert_eq!(opened.unwrap_err().raw_os_error(), Some(libc::EIO));
    }
}
