//! The checkpoint store of a simulated machine: the real value log over a [`SimDisk`], with a tree in memory.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::disk::{AppendFile, ReadFile, ValueDisk};
use super::files::file_path;
use super::pointer::{ValuePointer, inline_parts};
use super::reader::ValueReader;
use super::{ValueLogEngine, ValueLogLimits};
use crate::Error;
use crate::checkpoint::engine::Engine;
use crate::checkpoint::frame;
use crate::checkpoint::memory::MemoryEngine;
use crate::checkpoint::store_maintenance::for_each_head;
use crate::disk::{Disk as _, DiskFile, SimDisk};
use crate::keyspace::ALL_KEYS;

/// What a machine has stored. It outlives the processes that [open](Self::open) it.
pub struct SimStore {
    tree: Arc<MemoryEngine>,
    disk: Arc<SimValueDisk>,
    dir: PathBuf,
    limits: ValueLogLimits,
}

/// What the value log of a [`SimStore`] has done, in all processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ValueLogCounts {
    /// Files that were created.
    pub files_created: u64,
    /// Segments of the log that were adopted.
    pub segments_adopted: u64,
    /// Files that were removed.
    pub files_removed: u64,
    /// Values that a sweep has moved to another file.
    pub values_swept: u64,
}

struct SimValueDisk {
    disk: SimDisk,
    counts: Mutex<ValueLogCounts>,
}

impl SimStore {
    /// An empty store whose value files are in `dir` of that disk.
    #[must_use]
    pub fn new(disk: SimDisk, dir: &Path, limits: ValueLogLimits) -> Self {
        Self {
            tree: Arc::new(MemoryEngine::on_machine_of(disk.clone())),
            disk: Arc::new(SimValueDisk { disk, counts: Mutex::default() }),
            dir: dir.to_owned(),
            limits,
        }
    }

    /// Opens the store for one process.
    ///
    /// # Errors
    /// When the machine has no power.
    pub fn open(&self) -> Result<Arc<dyn Engine>, Error> {
        let engine =
            ValueLogEngine::over(self.tree.clone(), self.disk.clone(), self.dir.clone(), self.limits);
        Ok(Arc::new(engine?))
    }

    /// The tree: small values, and pointers.
    #[must_use]
    pub fn tree(&self) -> &MemoryEngine {
        &self.tree
    }

    /// What the value log has done so far.
    #[must_use]
    pub fn counts(&self) -> ValueLogCounts {
        *self.disk.counts.lock()
    }

    /// Describes a value that the tree points to, and that is missing or is not what its pointer says.
    ///
    /// # Errors
    /// When the machine has no power.
    pub fn find_lost_value(&self) -> Result<Option<String>, Error> {
        let mut reader = ValueReader::new(&*self.disk, &self.dir);
        let mut lost = None;
        for_each_head(&*self.tree, ALL_KEYS.0, ALL_KEYS.1, |key, head| {
            let Some(pointer) = ValuePointer::decode(key, &head.start) else { return Ok(()) };
            let value = reader.resolve(key, head.start.clone()).unwrap_or_default();
            // The start of an adopted value comes from the pointer itself, and proves nothing.
            let is_adopted = !inline_parts(&head.start).0.is_empty();
            if !value.starts_with(&pointer.start) || is_adopted && frame::decode(key, &value).is_err() {
                lost.get_or_insert(pointer);
            }
            Ok(())
        })?;
        Ok(lost.map(|lost| format!("{} at {}", file_path(&self.dir, lost.file).display(), lost.offset)))
    }
}

/// Converts an error of the simulated disk to an I/O error of the same kind.
fn as_io(error: Error) -> io::Error {
    match &error {
        Error::Io { source, .. } => io::Error::new(source.kind(), error),
        _ => io::Error::other(error),
    }
}

impl ValueDisk for SimValueDisk {
    fn list(&self, dir: &Path) -> Result<Vec<(String, u64)>, Error> {
        let with_length = |name: String| {
            let bytes = self.disk.open(&dir.join(&name))?.len()?;
            Ok((name, bytes))
        };
        self.disk.list(dir)?.into_iter().map(with_length).collect()
    }

    fn create(&self, path: &Path) -> Result<Box<dyn AppendFile>, Error> {
        let file = self.disk.create(path)?;
        self.disk.sync_dir(path.parent().unwrap_or(Path::new(".")))?;
        self.counts.lock().files_created += 1;
        Ok(Box::new(file))
    }

    fn link(&self, segment: &Path, path: &Path) -> Result<(), Error> {
        self.disk.link(segment, path).inspect(|()| self.counts.lock().segments_adopted += 1)
    }

    fn sync_names(&self, dir: &Path) -> Result<(), Error> {
        self.disk.sync_dir(dir)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn ReadFile>> {
        Ok(Box::new(self.disk.open(path).map_err(as_io)?))
    }

    fn remove(&self, path: &Path) -> Result<(), Error> {
        match self.disk.remove(path) {
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.inspect(|()| self.counts.lock().files_removed += 1),
        }
    }

    fn has_space_for(&self, bytes: u64) -> bool {
        self.disk.space(Path::new("/")).ok().flatten().is_none_or(|space| space.free_bytes >= bytes)
    }

    fn count_swept(&self, values: usize) {
        self.counts.lock().values_swept += values as u64;
    }
}

impl AppendFile for Arc<dyn DiskFile> {
    fn write(&self, offset: u64, parts: &[&[u8]]) -> Result<(), Error> {
        self.write_at(offset, &parts.concat())
    }

    fn sync(&self) -> Result<(), Error> {
        self.sync_data()
    }
}

impl ReadFile for Arc<dyn DiskFile> {
    fn fill(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let read = self.read_at(offset, buffer).map_err(as_io)?;
        if read == buffer.len() { Ok(()) } else { Err(ErrorKind::UnexpectedEof.into()) }
    }
}
