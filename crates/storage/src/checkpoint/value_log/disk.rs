//! The file operations of the value log, as traits, and their real implementation. The simulation has its own
//! in `sim.rs`.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::buffer::spare_capacity;
use rustix::io::{Errno, pread};

use crate::Error;
use crate::checkpoint::rewriting_engine::sync_path;
use crate::checkpoint::space_reserve::SpaceReserve;
use crate::disk::{DirectWriter, open_waiting, sync_failed};

/// Each append begins a new block, so that a torn one cannot damage values that are durable.
pub(super) const BLOCK_BYTES: u64 = 4096;

/// The file system of a value log.
pub(super) trait ValueDisk: Send + Sync {
    /// The names of the files in `dir`, each with its length in bytes. A missing directory is empty.
    fn list(&self, dir: &Path) -> Result<Vec<(String, u64)>, Error>;
    /// Creates an empty file, and its directory if need be. Their names are durable on return.
    fn create(&self, path: &Path) -> Result<Box<dyn AppendFile>, Error>;
    /// Hard-links a WAL segment at `path`, and creates the directory if necessary.
    fn link(&self, segment: &Path, path: &Path) -> Result<(), Error>;
    /// Syncs `dir` and its parent, which makes their directory entries durable.
    fn sync_names(&self, dir: &Path) -> Result<(), Error>;
    /// Opens a file for reading.
    fn open(&self, path: &Path) -> io::Result<Box<dyn ReadFile>>;
    /// Removes a file, unless it is gone already.
    fn remove(&self, path: &Path) -> Result<(), Error>;
    /// Whether there is space for `bytes`, including the reserve.
    fn has_space_for(&self, bytes: u64) -> bool;
    /// Called when a sweep has moved values. The simulation counts them.
    fn count_swept(&self, values: usize) {
        let _ = values;
    }
}

/// The newest file of a value log, which is open for appending.
pub(super) trait AppendFile: Send {
    /// Writes `parts` one after the other from `offset` on, which is the start of a block.
    fn write(&self, offset: u64, parts: &[&[u8]]) -> Result<(), Error>;
    /// Makes all writes durable.
    fn sync(&self) -> Result<(), Error>;
    /// Closes the file after its last write.
    fn close(self: Box<Self>) {}
}

/// A file that values are read from.
pub(super) trait ReadFile {
    /// Fills `buffer` from `offset` on, or fails with [`ErrorKind::UnexpectedEof`].
    fn fill(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Like [`Self::fill`], but allocates the buffer.
    fn read_range(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let mut buffer = vec![0; bytes];
        self.fill(&mut buffer, offset)?;
        Ok(buffer)
    }
    /// A hint that the bytes from `start` to `end` will be read soon.
    fn read_ahead(&self, start: u64, end: u64) {
        let _ = (start, end);
    }
    /// Drops the file from the page cache, so that the next reads come from the disk.
    fn drop_cache(&self) {}
}

/// Writes with direct I/O, and takes space from the reserve when the disk is full.
pub(super) struct RealValueDisk {
    pub(super) reserve: Arc<SpaceReserve>,
}

struct RealAppendFile {
    path: PathBuf,
    file: File,
    direct: DirectWriter,
    reserve: Arc<SpaceReserve>,
}

impl ValueDisk for RealValueDisk {
    fn list(&self, dir: &Path) -> Result<Vec<(String, u64)>, Error> {
        let failed = |error| Error::io("list", dir, error);
        let entries = match open_waiting(dir, fs::read_dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(failed)?,
        };
        let mut files = Vec::new();
        for entry in entries {
            let entry = entry.map_err(failed)?;
            let bytes = entry.metadata().map_err(failed)?.len();
            files.push((entry.file_name().to_string_lossy().into_owned(), bytes));
        }
        Ok(files)
    }

    fn create(&self, path: &Path) -> Result<Box<dyn AppendFile>, Error> {
        let dir = path.parent().unwrap_or(Path::new("."));
        let created = self.reserve.write(|| {
            fs::create_dir_all(dir)?;
            open_waiting(path, File::create)
        });
        let file = created.map_err(|error| Error::io("create", path, error))?;
        self.sync_names(dir)?;
        Ok(Box::new(RealAppendFile {
            path: path.to_owned(),
            file,
            direct: DirectWriter::open(path),
            reserve: Arc::clone(&self.reserve),
        }))
    }

    fn link(&self, segment: &Path, path: &Path) -> Result<(), Error> {
        fs::create_dir_all(path.parent().unwrap_or(Path::new(".")))
            .and_then(|()| fs::hard_link(segment, path))
            .map_err(|error| Error::io("link", path, error))
    }

    fn sync_names(&self, dir: &Path) -> Result<(), Error> {
        // If the directory was quarantined, fail here with an ordinary error. A failed sync would stop the
        // process.
        fs::metadata(dir).map_err(|error| Error::io("stat", dir, error))?;
        sync_path(dir)?;
        sync_path(dir.parent().unwrap_or(Path::new(".")))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn ReadFile>> {
        Ok(Box::new(open_waiting(path, File::open)?))
    }

    fn remove(&self, path: &Path) -> Result<(), Error> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::io("remove", path, error)),
            _ => Ok(()),
        }
    }

    fn has_space_for(&self, bytes: u64) -> bool {
        self.reserve.has_space_for(bytes)
    }
}

impl AppendFile for RealAppendFile {
    fn write(&self, offset: u64, parts: &[&[u8]]) -> Result<(), Error> {
        let bytes: u64 = parts.iter().map(|part| part.len() as u64).sum();
        self.reserve.extend(&self.file, &self.path, BLOCK_BYTES + bytes)?;
        // On file systems that cannot preallocate, only the write itself detects a full disk.
        let written = self.reserve.write(|| self.direct.write_blocks(&self.file, offset, parts));
        written.map_err(|error| Error::io("write", &self.path, error))
    }

    fn sync(&self) -> Result<(), Error> {
        self.file.sync_data().map_err(|error| sync_failed("fdatasync", &self.path, &error))
    }

    fn close(self: Box<Self>) {
        // Only a leader with a backlog reads the file again. Without direct I/O it is in the page cache,
        // where it would evict more useful data.
        if let Err(error) = phalanx_os::system().drop_page_cache(&self.file) {
            tracing::debug!(%error, "a file of the value log stays in the page cache");
        }
    }
}

impl ReadFile for File {
    fn fill(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_exact_at(buffer, offset)
    }

    /// Uses `pread` directly, because the standard library can read at an offset only into zeroed memory.
    fn read_range(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let mut buffer: Vec<u8> = Vec::with_capacity(bytes);
        while buffer.len() < bytes {
            let position = offset + buffer.len() as u64;
            match pread(self, spare_capacity(&mut buffer), position) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        buffer.truncate(bytes);
        Ok(buffer)
    }

    fn read_ahead(&self, start: u64, end: u64) {
        if let Err(error) = phalanx_os::system().read_ahead(self, start, end) {
            tracing::debug!(%error, "a file of the value log is not read ahead");
        }
    }

    fn drop_cache(&self) {
        if let Err(error) = phalanx_os::system().drop_page_cache(self) {
            tracing::debug!(%error, "a file of the value log stays in the page cache");
        }
    }
}
