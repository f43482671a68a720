//! The operating system's file system: positioned reads and writes, `fdatasync`, `fsync` of directories.

use super::{DirectWriter, Disk, DiskFile, DiskLock, DiskSpace, open_waiting};
use crate::error::{Error, is_no_space};
use crate::format::BLOCK_BYTES;
use phalanx_os::system;
use rustix::fs::statvfs;
use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The real disk.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

struct RealFile {
    file: File,
    direct: DirectWriter,
    path: PathBuf,
}

/// The error of a failed sync. If the disk was full, it tells the operator what to do.
pub(crate) fn sync_failed(operation: &str, path: &Path, source: &io::Error) -> Error {
    let hint = if is_no_space(source) {
        "; this file system finds out only when it syncs that it is full, as btrfs, ZFS and NFS do: make space, \
         or move the data directory to ext4 or XFS"
    } else {
        ""
    };
    Error::SyncFailed { why: format!("{operation} {}: {source}{hint}", path.display()) }
}

fn sync_directory(dir: &Path) -> Result<(), Error> {
    let handle = open_waiting(dir, File::open).map_err(|e| Error::io("open directory", dir, e))?;
    handle.sync_all().map_err(|e| sync_failed("fsync", dir, &e))
}

impl RealDisk {
    fn open_with(path: &Path, create: bool) -> Result<Arc<dyn DiskFile>, Error> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(create).truncate(create);
        let file = open_waiting(path, |path| options.open(path))
            .map_err(|e| Error::io(if create { "create" } else { "open" }, path, e))?;
        Ok(Arc::new(RealFile { file, direct: DirectWriter::open(path), path: path.to_path_buf() }))
    }
}

impl Disk for RealDisk {
    fn create_dir_all(&self, dir: &Path) -> Result<(), Error> {
        // Names of the missing ancestors become durable through a sync of each one's parent.
        let missing: Vec<&Path> =
            dir.ancestors().take_while(|a| !a.as_os_str().is_empty() && !a.exists()).collect();
        std::fs::create_dir_all(dir).map_err(|e| Error::io("create directory", dir, e))?;
        for created in missing {
            match created.parent() {
                Some(parent) if parent.as_os_str().is_empty() => sync_directory(Path::new("."))?,
                Some(parent) => sync_directory(parent)?,
                None => {}
            }
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>, Error> {
        let list_error = |e| Error::io("list", dir, e);
        let mut names = Vec::new();
        for entry in open_waiting(dir, std::fs::read_dir).map_err(list_error)? {
            let entry = entry.map_err(list_error)?;
            if entry.file_type().map_err(list_error)?.is_file() {
                names.push(entry.file_name().to_string_lossy().into_owned());
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn open(&self, path: &Path) -> Result<Arc<dyn DiskFile>, Error> {
        Self::open_with(path, false)
    }

    fn create(&self, path: &Path) -> Result<Arc<dyn DiskFile>, Error> {
        Self::open_with(path, true)
    }

    fn remove(&self, path: &Path) -> Result<(), Error> {
        std::fs::remove_file(path).map_err(|e| Error::io("remove", path, e))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), Error> {
        std::fs::rename(from, to).map_err(|e| Error::io("rename", from, e))
    }

    fn link_count(&self, path: &Path) -> Result<u64, Error> {
        match std::fs::metadata(path) {
            Ok(metadata) => Ok(metadata.nlink()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(Error::io("stat", path, error)),
        }
    }

    fn sync_dir(&self, dir: &Path) -> Result<(), Error> {
        sync_directory(dir)
    }

    fn space(&self, dir: &Path) -> Result<Option<DiskSpace>, Error> {
        let found = statvfs(dir).map_err(|e| Error::io("look for space in", dir, e.into()))?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Some(DiskSpace { free_bytes: bytes(found.f_bavail), total_bytes: bytes(found.f_blocks) }))
    }

    fn lock(&self, path: &Path) -> Result<DiskLock, Error> {
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(|e| Error::io("open lock file", path, e))?;
        match file.try_lock() {
            Ok(()) => Ok(DiskLock::new(file)),
            Err(TryLockError::WouldBlock) => Err(Error::Locked { path: path.to_path_buf() }),
            Err(TryLockError::Error(e)) => Err(Error::io("lock", path, e)),
        }
    }
}

impl DiskFile for RealFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Error> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.file.read_at(&mut buffer[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(e) if e.kind() == std::io::ErrorKind::Interrupted => {}
                Err(e) => return Err(Error::io("read", &self.path, e)),
            }
        }
        Ok(filled)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), Error> {
        self.file.write_all_at(bytes, offset).map_err(|e| Error::io("write", &self.path, e))
    }

    fn write_parts_at(&self, offset: u64, parts: &[&[u8]], is_direct: bool) -> Result<(), Error> {
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        debug_assert!(bytes.is_multiple_of(BLOCK_BYTES), "padding would overwrite what follows");
        // Slices are joined for buffered writes too, because the kernel would first read each block that a
        // write only partly fills.
        let buffered = DirectWriter::buffered();
        let writer = if is_direct { &self.direct } else { &buffered };
        writer.write_blocks(&self.file, offset, parts).map_err(|e| Error::io("write", &self.path, e))
    }

    fn sync_data(&self) -> Result<(), Error> {
        self.file.sync_data().map_err(|e| sync_failed("fdatasync", &self.path, &e))
    }

    fn drop_cache(&self) {
        if let Err(error) = system().drop_page_cache(&self.file) {
            tracing::debug!(path = %self.path.display(), %error, "a file stays in the page cache");
        }
    }

    fn len(&self) -> Result<u64, Error> {
        self.file.metadata().map(|m| m.len()).map_err(|e| Error::io("stat", &self.path, e))
    }

    fn allocate(&self, bytes: u64) -> Result<bool, Error> {
        system().allocate(&self.file, 0, bytes).map_err(|e| Error::io("allocate", &self.path, e))
    }

    fn set_len(&self, bytes: u64) -> Result<(), Error> {
        self.file.set_len(bytes).map_err(|e| Error::io("set the length of", &self.path, e))
    }
}
