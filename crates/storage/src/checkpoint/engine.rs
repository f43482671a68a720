//! The [`Engine`] trait: what the checkpoint store needs from a key-value store such as sled or redb.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::row_parts::StoredParts;
use super::split_value::{SplitValue, map_values};
use crate::Error;
use crate::fail_point::FailPoint;
use crate::wal::Wal;

/// The start and length of a value, which an engine knows without reading the value log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueHead {
    /// The whole value, or only its first 8 bytes. In the latter case the engine has verified them.
    pub start: Bytes,
    /// The length of the value.
    pub bytes: usize,
}

impl From<Bytes> for ValueHead {
    fn from(value: Bytes) -> Self {
        Self { bytes: value.len(), start: value }
    }
}

/// What a store knows about its own corruption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreCondition {
    /// Why the engine cannot read its own files. If this is set, no replica can rely on the store.
    pub damage: Option<String>,
    /// Whether a rewrite requested by [`Engine::renew_tree`] is still in progress.
    pub is_renewing: bool,
    /// How often compaction has found a corrupt value in the value log. It cannot tell which replica owns the
    /// value.
    pub damaged_values: u64,
}

/// An ordered key-value store. It is thread-safe, and its calls block.
pub trait Engine: Send + Sync + 'static {
    /// Applies the batch atomically: `None` deletes. Durable only after [`Engine::flush`].
    ///
    /// # Errors
    /// [`Error::DiskFull`] when nothing was applied for lack of space; [`Error::Engine`].
    fn write(&self, batch: Vec<(Vec<u8>, Option<Bytes>)>) -> Result<(), Error>;

    /// Like [`Engine::write`], but takes each value in parts, which saves an engine with a value log from
    /// copying large values in memory.
    ///
    /// # Errors
    /// As [`Engine::write`].
    fn write_split(&self, batch: Vec<(Vec<u8>, Option<SplitValue>)>) -> Result<(), Error> {
        self.write(map_values(batch, SplitValue::join))
    }

    /// Makes all batches durable.
    ///
    /// # Errors
    /// [`Error::SyncFailed`]: the process must stop.
    fn flush(&self) -> Result<(), Error>;

    /// The value of a key.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when the store cannot be read, [`Error::Engine`].
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error>;

    /// Returns the pairs with keys in `start..end`, in order. Stops after `rows_max` pairs (at least 1), or
    /// once the values have reached `bytes_max`.
    ///
    /// # Errors
    /// As [`Engine::get`].
    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        rows_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, Error>;

    /// All pairs with keys in `start..end`, in order. Values may share a buffer with their neighbours.
    ///
    /// # Errors
    /// As [`Engine::get`], and also when a value is missing, or was moved during the call.
    fn scan_parts(&self, start: &[u8], end: &[u8]) -> Result<Vec<(Vec<u8>, StoredParts)>, Error> {
        let pairs = self.scan(start, end, usize::MAX, usize::MAX)?;
        Ok(pairs.into_iter().map(|(key, value)| (key, value.into())).collect())
    }

    /// A hint that the first `bytes` of the values in `start..end` will be read soon.
    fn read_ahead(&self, start: &[u8], end: &[u8], bytes: usize) {
        let _ = (start, end, bytes);
    }

    /// Like [`Engine::get`], but does not read the value log. Used for a value that is about to be replaced
    /// or deleted.
    ///
    /// # Errors
    /// As [`Engine::get`].
    fn get_head(&self, key: &[u8]) -> Result<Option<ValueHead>, Error> {
        Ok(self.get(key)?.map(ValueHead::from))
    }

    /// Like [`Engine::scan`], but does not read the value log. Used for values that are about to be deleted.
    /// Only the bytes actually read count towards `bytes_max`.
    ///
    /// # Errors
    /// As [`Engine::get`].
    fn scan_heads(
        &self,
        start: &[u8],
        end: &[u8],
        rows_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, ValueHead)>, Error> {
        let pairs = self.scan(start, end, rows_max, bytes_max)?;
        Ok(pairs.into_iter().map(|(key, value)| (key, value.into())).collect())
    }

    /// Disk space in use, bytes.
    fn disk_bytes(&self) -> u64;

    /// Enables the value log until the store is closed: large values go to separate files of about
    /// `file_bytes`. Releases without a value log cannot read the store afterwards.
    fn enable_value_log(&self, file_bytes: u64) {
        let _ = file_bytes;
    }

    /// Lets the value log hard-link (*adopt*) segments of `wal` instead of copying their large bodies.
    /// Releases without this feature can open neither the store nor the WAL afterwards. Only the first call
    /// has an effect.
    fn adopt_segments_of(&self, wal: &Arc<Wal>) {
        let _ = wal;
    }

    /// The bytes that [`Engine::adopt_segments_of`] has saved this process from writing. Does not touch the
    /// disk.
    fn adopted_bytes(&self) -> u64 {
        0
    }

    /// Sets the predicate that identifies, by key, the rows that are seldom rewritten. Such rows go to the
    /// value log even if they are small, and [`Engine::rewrite_step`] moves existing ones there.
    fn set_cold_rows(&self, is_cold: fn(&[u8]) -> bool) {
        let _ = is_cold;
    }

    /// Reserves `bytes` of disk space, so that checkpoints continue when other files have filled the disk.
    /// Call it regularly: it refills a reserve that was used, once there is space. Returns `true` when the
    /// reserve is full, or when this store does not support one.
    ///
    /// # Errors
    /// When the reserve's file cannot be created. The store is unchanged.
    fn reserve_space(&self, bytes: u64) -> Result<bool, Error> {
        let _ = bytes;
        Ok(true)
    }

    /// True once a full disk has made the store use the space from [`Engine::reserve_space`]. Writes that can
    /// wait must then be postponed.
    fn is_short_of_space(&self) -> bool {
        false
    }

    /// Does a few milliseconds of compaction on a store that has grown far beyond its `live_bytes`. Returns
    /// whether there is more to do.
    ///
    /// # Errors
    /// As [`Engine::write`].
    fn rewrite_step(&self, live_bytes: u64) -> Result<bool, Error> {
        let _ = live_bytes;
        Ok(false)
    }

    /// What is known to be damaged. Does not touch the disk.
    fn condition(&self) -> StoreCondition {
        StoreCondition::default()
    }

    /// Drops the value log from the page cache, so that the next reads come from the disk.
    fn drop_cache(&self) {}

    /// Makes [`Engine::rewrite_step`] copy the engine's own files into new ones, if there is space. Returns
    /// their size in bytes.
    ///
    /// This is how these files are scrubbed: engines cannot verify them while running, and their caches hide
    /// corruption. The copy takes each row from the cache or from a verified read, so afterwards any
    /// corruption is either gone or known.
    fn renew_tree(&self) -> u64 {
        0
    }

    /// Quarantines the store by renaming its files, and continues with an empty store. Returns the new path
    /// of the engine's files. No later checkpoint may build on the old store.
    ///
    /// # Errors
    /// When the new store cannot be created. The old one then stays in use.
    fn set_aside(&self) -> Result<PathBuf, Error> {
        Err(Error::Engine { operation: "set the store aside", why: "it has no files".to_owned() })
    }

    /// Called at each fail point. A simulated store may end the process there, see [`crate::fail_point`].
    ///
    /// # Errors
    /// When the simulated process has ended.
    fn hit_fail_point(&self, point: FailPoint) -> Result<(), Error> {
        let _ = point;
        Ok(())
    }
}

/// Translates an engine's I/O error. Invalid data and a truncated file are corruption; anything else is an
/// error of the operating system.
pub(super) fn file_error(operation: &'static str, path: &Path, error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::InvalidData | ErrorKind::UnexpectedEof => {
            Error::Corrupt { what: path.display().to_string(), why: format!("{operation}: {error}") }
        }
        _ => Error::io(operation, path, error),
    }
}
