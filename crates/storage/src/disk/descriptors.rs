//! Waits for a free file descriptor.
//!
//! Many opens stand in the middle of a change, such as that of the directory which is synced after a rename.
//! Their callers could neither undo the change nor repeat it, so the open itself is repeated (docs/adr/0050).
//! To the rest of the node this looks like a slow disk.

use std::io;
use std::path::Path;
use std::time::Duration;

use crate::error::is_no_descriptor;

/// Pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Attempts between two log lines: ten seconds.
const ATTEMPTS_PER_WARNING: u64 = 200;

/// Calls `open` until it does not fail for lack of a descriptor. Blocks the thread meanwhile.
pub(crate) fn open_waiting<'a, T>(
    path: &'a Path,
    mut open: impl FnMut(&'a Path) -> io::Result<T>,
) -> io::Result<T> {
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
    use crate::Error;

    #[test]
    fn only_a_lack_of_descriptors_is_waited_for() {
        let mut failures =
            [libc::EMFILE, libc::ENFILE, libc::EIO].map(io::Error::from_raw_os_error).into_iter();
        let opened = open_waiting(Path::new("file"), |_| failures.next().map_or(Ok(()), Err));
        assert_eq!(opened.unwrap_err().raw_os_error(), Some(libc::EIO));
    }

    #[test]
    fn an_error_names_its_cause_and_a_lack_of_descriptors_may_be_retried() {
        let error = |code| Error::io("list", Path::new("blobs"), io::Error::from_raw_os_error(code));
        assert!(error(libc::EIO).to_string().starts_with("list blobs: Input/output error"));
        assert!(error(libc::EMFILE).to_string().starts_with("list blobs: Too many open files"));
        let is_retryable = [libc::EMFILE, libc::ENFILE, libc::EIO].map(|code| error(code).is_retryable());
        assert_eq!(is_retryable, [true, true, false]);
    }
}
