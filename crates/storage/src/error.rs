//! The errors of the storage layer, and what the caller may do about each.
//!
//! After an error for which [`Error::is_fatal`] is true, the process does not know what is on disk. It must
//! acknowledge nothing more, stop, and recover from what the disk really holds.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use phalanx_os::descriptors::is_no_descriptor;

/// Every error of this crate. Cheap to clone, because one failed sync is reported to many callers.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An operating system call failed. No data is known to be lost; the operator should check the disk.
    #[error("{operation} {}: {source}", path.display())]
    Io {
        /// What was tried, as a verb: "open", "write", ...
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
    /// The disk is full. This call changed nothing; retry once there is space. Data accepted earlier is safe.
    #[error("no space left for {}", path.display())]
    DiskFull {
        /// The file or directory that could not grow.
        path: PathBuf,
    },
    /// The process or the system has no free file descriptor. It says nothing about the file; retry later.
    /// Only an engine that opens its own files returns this: the rest of this crate waits for a descriptor.
    #[error("{operation} {}: {source}", path.display())]
    NoDescriptor {
        /// What was tried, as a verb.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// `EMFILE` or `ENFILE`.
        source: Arc<io::Error>,
    },
    /// A sync failed: the kernel may have dropped data that it could not write. The process must stop, never
    /// retry.
    #[error("a sync failed, so what is on disk is unknown ({why}); this process must stop")]
    SyncFailed {
        /// The failed operation and the operating system's error.
        why: String,
    },
    /// Another process holds the directory.
    #[error("{} is in use by another process", path.display())]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// Stored bytes of this group are damaged. Nothing was deleted; refill the replica from its peers.
    #[error("group {group} is quarantined: {why}")]
    Quarantined {
        /// The group whose call was rejected.
        group: u64,
        /// What is damaged, and where.
        why: String,
    },
    /// Stored bytes are damaged. Nothing was deleted; refill from a peer.
    #[error("{what} is damaged: {why}")]
    Corrupt {
        /// Which file, row or record.
        what: String,
        /// The check that failed.
        why: String,
    },
    /// The checkpoint store's key-value engine returned an error.
    #[error("checkpoint engine: {operation}: {why}")]
    Engine {
        /// What was tried.
        operation: &'static str,
        /// The engine's error.
        why: String,
    },
    /// An entry that the log does not hold (purged, truncated, or never written).
    #[error("group {group} holds no entry {index}")]
    NotFound {
        /// The group that was read.
        group: u64,
        /// The first index that is not there.
        index: u64,
    },
    /// The entries do not directly follow the last one. Nothing was written: the caller has a bug.
    #[error("group {group} expects entry {expected}, not {got}")]
    OutOfOrder {
        /// The group that was appended to.
        group: u64,
        /// The index that comes next.
        expected: u64,
        /// The index that the caller passed.
        got: u64,
    },
    /// One entry or vote is larger than the log can store. Nothing was written.
    #[error("{bytes} bytes are more than the log takes in one record ({bytes_max})")]
    TooLarge {
        /// The size of the rejected entry or vote.
        bytes: u64,
        /// The maximum size.
        bytes_max: u64,
    },
    /// Too many bytes wait for a sync. Nothing was written; retry after the committer has caught up.
    #[error("{pending_bytes} bytes wait to be synced, the limit is {bytes_max}")]
    Overloaded {
        /// The bytes that are waiting for a sync.
        pending_bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// A segment's head has no space for the state of another group. Nothing was written.
    #[error("the log hosts {groups_max} groups at most; raise the segment size")]
    TooManyGroups {
        /// The limit.
        groups_max: u64,
    },
    /// Too many snapshots of this replica are being read. Nothing was changed; retry when one has ended.
    #[error("too many snapshots of replica {replica} are being read")]
    StreamBusy {
        /// The replica.
        replica: u64,
    },
    /// The rest of a snapshot can no longer be read. The checkpoint is intact; start a new snapshot.
    #[error("the snapshot of replica {replica} has ended early: {why}")]
    StreamEnded {
        /// The replica.
        replica: u64,
        /// Why it ended.
        why: String,
    },
    /// An option is out of its range.
    #[error("option {option}: {why}")]
    InvalidOption {
        /// The option's name.
        option: &'static str,
        /// The rule it breaks.
        why: String,
    },
}

impl Error {
    /// True when the process must stop: it no longer knows what is on disk.
    pub fn is_fatal(&self) -> bool {
        match self {
            Self::SyncFailed { .. } => true,
            Self::Io { .. }
            | Self::DiskFull { .. }
            | Self::NoDescriptor { .. }
            | Self::Locked { .. }
            | Self::Quarantined { .. }
            | Self::Corrupt { .. }
            | Self::Engine { .. }
            | Self::NotFound { .. }
            | Self::OutOfOrder { .. }
            | Self::TooLarge { .. }
            | Self::Overloaded { .. }
            | Self::TooManyGroups { .. }
            | Self::StreamBusy { .. }
            | Self::StreamEnded { .. }
            | Self::InvalidOption { .. } => false,
        }
    }

    /// True when the same call may succeed later and this call changed nothing.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::DiskFull { .. }
            | Self::NoDescriptor { .. }
            | Self::Overloaded { .. }
            | Self::Locked { .. }
            | Self::StreamBusy { .. } => true,
            Self::Io { .. }
            | Self::SyncFailed { .. }
            | Self::Quarantined { .. }
            | Self::Corrupt { .. }
            | Self::Engine { .. }
            | Self::NotFound { .. }
            | Self::OutOfOrder { .. }
            | Self::TooLarge { .. }
            | Self::TooManyGroups { .. }
            | Self::StreamEnded { .. }
            | Self::InvalidOption { .. } => false,
        }
    }

    /// Wraps an operating system error; a full disk and a lack of descriptors get their own variants.
    pub(crate) fn io(operation: &'static str, path: &Path, source: io::Error) -> Self {
        if is_no_space(&source) {
            return Self::DiskFull { path: path.to_path_buf() };
        }
        if is_no_descriptor(&source) {
            return Self::NoDescriptor { operation, path: path.to_path_buf(), source: Arc::new(source) };
        }
        Self::Io { operation, path: path.to_path_buf(), source: Arc::new(source) }
    }
}

/// True when the disk is full, or when the owner of the files has used up their quota.
pub(crate) fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_its_cause_and_a_lack_of_descriptors_may_be_retried() {
        let error = |code| Error::io("list", Path::new("blobs"), io::Error::from_raw_os_error(code));
        assert!(error(libc::EIO).to_string().starts_with("list blobs: Input/output error"));
        assert!(error(libc::EMFILE).to_string().starts_with("list blobs: Too many open files"));
        let is_retryable = [libc::EMFILE, libc::ENFILE, libc::EIO].map(|code| error(code).is_retryable());
        assert_eq!(is_retryable, [true, true, false]);
    }
}
