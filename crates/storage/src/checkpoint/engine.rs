//! What a checkpoint needs of a key-value store.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::row_parts::StoredParts;
use super::split_value::{SplitValue, map_values};
use crate::Error;
use crate::fail_point::FailPoint;
use crate::wal::Wal;

/// What an engine knows of a value without reading it from the value log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueHead {
    /// The whole value, or its first 8 bytes, which the engine has verified then.
    pub start: Bytes,
    /// The length of the value.
    pub bytes: usize,
}

impl From<Bytes> for ValueHead {
    fn from(value: Bytes) -> Self {
        Self { bytes: value.len(), start: value }
    }
}

/// What a store knows of its own damage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreCondition {
    /// Why the engine cannot read its own files. No replica can rely on the store then.
    pub damage: Option<String>,
    /// What [`Engine::renew_tree`] asked for has not ended.
    pub is_renewing: bool,
    /// How often the value log has met a damaged value that it wanted to move. It cannot tell whose it is.
    pub damaged_values: u64,
}

/// An ordered key-value store. Safe to share; blocking.
pub trait Engine: Send + Sync + 'static {
    /// Applies the batch atomically: `None` deletes. Durable only after [`Engine::flush`].
    ///
    /// # Errors
    /// [`Error::DiskFull`] when nothing was applied for lack of space; [`Error::Engine`].
    fn write(&self, batch: Vec<(Vec<u8>, Option<Bytes>)>) -> Result<(), Error>;

    /// As [`Engine::write`]. An engine with a value log saves a copy of each large value.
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

    /// Pairs with keys in `start..end`, in order: at most `rows_max` (at least 1), and no further one once
    /// `bytes_max` of values are reached.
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

    /// As [`Engine::get`], for a value that is about to be replaced or deleted.
    ///
    /// # Errors
    /// As [`Engine::get`].
    fn get_head(&self, key: &[u8]) -> Result<Option<ValueHead>, Error> {
        Ok(self.get(key)?.map(ValueHead::from))
    }

    /// As [`Engine::scan`], for values that are about to be deleted. Only what is read counts for
    /// `bytes_max`.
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

    /// From now on, until the store is closed, large values go to files of about `file_bytes` beside the
    /// engine's own. Programs that have no value log cannot read the store after that.
    fn enable_value_log(&self, file_bytes: u64) {
        let _ = file_bytes;
    }

    /// From now on, the value log may keep segments of this log in place of copies of their large bodies.
    /// Programs that cannot do so open neither the store nor the log after that. Only the first call counts.
    fn adopt_segments_of(&self, wal: &Arc<Wal>) {
        let _ = wal;
    }

    /// What this process did not have to write because of [`Engine::adopt_segments_of`], bytes. Does not
    /// touch the disk.
    fn adopted_bytes(&self) -> u64 {
        0
    }

    /// Tells by their keys which rows are seldom written again. From now on these go to the value log even if
    /// they are small, and [`Engine::rewrite_step`] moves those there that the engine's own files have.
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

    /// True when the disk was full and the store has begun to use the space that [`Engine::reserve_space`]
    /// reserved. Anything that can wait must not be written then.
    fn is_short_of_space(&self) -> bool {
        false
    }

    /// Does the next part, a few milliseconds, of rewriting a store that has grown far beyond its
    /// `live_bytes`. Returns whether there is more to do.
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

    /// Has the next reads of the value log come from the disk, not from the page cache.
    fn drop_cache(&self) {}

    /// Has [`Engine::rewrite_step`] copy the engine's own files into new ones, if there is space. Engines
    /// cannot check their files while they run, and their caches hide damage. A copy takes each row from the
    /// cache or from a verified read, so afterwards any damage is gone or known. Returns their size, bytes.
    fn renew_tree(&self) -> u64 {
        0
    }

    /// Renames all files of the store, and goes on with an empty one. Returns where the engine's are now.
    /// Nobody may write a checkpoint that builds on the old store afterwards.
    ///
    /// # Errors
    /// When no new store can be made. The old one stays in use then.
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

/// Translates an engine's error about its file. Invalid data and a file that ends early are damage; anything
/// else is an error of the operating system.
pub(super) fn file_error(operation: &'static str, path: &Path, error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::InvalidData | ErrorKind::UnexpectedEof => {
            Error::Corrupt { what: path.display().to_string(), why: format!("{operation}: {error}") }
        }
        _ => Error::io(operation, path, error),
    }
}
