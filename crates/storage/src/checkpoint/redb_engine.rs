//! The checkpoint engine backed by redb, which keeps copy-on-write pages with checksums in one file.

use std::fs::{self, File};
use std::ops::Bound;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use redb::backends::FileBackend;
use redb::{
    BackendError, Database, DatabaseError, Durability, ReadableDatabase as _, ReadableTable as _,
    StorageBackend, StorageError, TableDefinition, WriteTransaction,
};

use crate::Error;

use super::engine::{Engine, file_error};
use super::rewriting_engine::{sync_and_drop_cache, sync_path};
use super::rows::{Batch, batch_bytes};
use super::space_reserve::SpaceReserve;
use super::value_log::ValueLogEngine;

const ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("rows");
/// redb's page cache, bytes.
const CACHE_BYTES: usize = 64 * 1024 * 1024;
/// The size below which a store is never rewritten, in bytes. redb reuses its free pages, so a rewrite is
/// rare.
const REWRITE_BYTES_MIN: u64 = 256 * 1024 * 1024;

/// Free space that a write needs beyond that for its rows, bytes: redb copies the pages that it changes.
const WRITE_OVERHEAD_BYTES: u64 = 8 * 1024 * 1024;

struct RedbEngine {
    db: Database,
    path: PathBuf,
    reserve: Arc<SpaceReserve>,
}

/// redb's file. A write that finds the disk full uses the reserve.
struct ReservedFile {
    file: FileBackend,
    reserve: Arc<SpaceReserve>,
}

impl std::fmt::Debug for ReservedFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.file.fmt(f)
    }
}

type RangeBound = Bound<u64>;

impl StorageBackend for ReservedFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.reserve.write(|| Ok(self.file.set_len(len)?))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.reserve.write(|| Ok(self.file.write(offset, data)?))?)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }

    fn try_lock_range(&self, start: RangeBound, end: RangeBound) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: RangeBound, end: RangeBound) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: RangeBound, end: RangeBound) -> Result<(), BackendError> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: RangeBound, end: RangeBound) -> Result<(), BackendError> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: RangeBound, end: RangeBound) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: RangeBound, end: RangeBound) -> Result<bool, BackendError> {
        self.file.query_lock_range(start, end)
    }
}

/// Opens or creates a store in `dir`, and scans it once, except for the rows that summaries cover.
///
/// # Errors
/// [`Error::Corrupt`] when redb cannot read it; [`Error::Locked`] when another process has it.
pub fn open_redb(dir: &Path) -> Result<Arc<dyn Engine>, Error> {
    Ok(Arc::new(ValueLogEngine::open(dir, REWRITE_BYTES_MIN, Box::new(open_store))?))
}

fn open_store(dir: &Path, reserve: &Arc<SpaceReserve>) -> Result<Arc<dyn Engine>, Error> {
    let path = dir.join("rows.redb");
    sync_and_drop_cache(&path)?;
    let file = File::options().read(true).write(true).create(true).truncate(false).open(&path);
    let file = file.map_err(|error| Error::io("open", &path, error))?;
    let opened = catch_unwind(AssertUnwindSafe(|| {
        let backend = ReservedFile { file: FileBackend::new(file), reserve: Arc::clone(reserve) };
        Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(backend)
    }));
    let db = match opened {
        Ok(Ok(db)) => db,
        Ok(Err(DatabaseError::DatabaseAlreadyOpen)) => return Err(Error::Locked { path }),
        Ok(Err(DatabaseError::Storage(error))) => return Err(translate("open", &path, error)),
        Ok(Err(error)) => {
            return Err(Error::Corrupt { what: path.display().to_string(), why: error.to_string() });
        }
        Err(_) => return Err(panicked("open", &path)),
    };
    let engine = RedbEngine { db, path, reserve: Arc::clone(reserve) };
    // Creates the table and makes the new file durable.
    engine.transact("create", Durability::Immediate, |_| Ok(()))?;
    sync_path(dir)?;
    Ok(Arc::new(engine))
}

fn translate(operation: &'static str, path: &Path, error: StorageError) -> Error {
    match error {
        StorageError::Io(error) => file_error(operation, path, error),
        StorageError::Corrupted(why) => Error::Corrupt { what: path.display().to_string(), why },
        other => Error::Engine { operation, why: other.to_string() },
    }
}

fn panicked(operation: &'static str, path: &Path) -> Error {
    Error::Corrupt { what: path.display().to_string(), why: format!("redb panicked in {operation}") }
}

impl RedbEngine {
    /// Calls redb, and turns a panic into an error.
    fn guard<T>(
        &self,
        operation: &'static str,
        call: impl FnOnce() -> Result<T, redb::Error>,
    ) -> Result<T, Error> {
        match catch_unwind(AssertUnwindSafe(call)) {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(redb::Error::Io(error))) => Err(file_error(operation, &self.path, error)),
            Ok(Err(redb::Error::Corrupted(why))) => {
                Err(Error::Corrupt { what: self.path.display().to_string(), why })
            }
            Ok(Err(other)) => Err(Error::Engine { operation, why: other.to_string() }),
            Err(_) => Err(panicked(operation, &self.path)),
        }
    }

    fn transact(
        &self,
        operation: &'static str,
        durability: Durability,
        change: impl FnOnce(&mut redb::Table<'_, &'static [u8], &'static [u8]>) -> Result<(), redb::Error>,
    ) -> Result<(), Error> {
        self.guard(operation, || {
            let mut transaction: WriteTransaction = self.db.begin_write()?;
            transaction.set_durability(durability)?;
            {
                let mut table = transaction.open_table(ROWS)?;
                change(&mut table)?;
            }
            transaction.commit()?;
            Ok(())
        })
    }
}

impl Engine for RedbEngine {
    fn write(&self, batch: Batch) -> Result<(), Error> {
        if !self.reserve.has_space_for(WRITE_OVERHEAD_BYTES + 2 * batch_bytes(&batch)) {
            return Err(Error::DiskFull { path: self.path.clone() });
        }
        self.transact("write", Durability::None, |table| {
            for (key, value) in &batch {
                match value {
                    Some(value) => drop(table.insert(&key[..], &value[..])?),
                    None => drop(table.remove(&key[..])?),
                }
            }
            Ok(())
        })
    }

    fn flush(&self) -> Result<(), Error> {
        // An empty durable commit also makes all earlier commits durable.
        let flushed = self.transact("flush", Durability::Immediate, |_| Ok(()));
        flushed.map_err(|error| Error::SyncFailed { why: error.to_string() })
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.guard("get", || {
            let table = self.db.begin_read()?.open_table(ROWS)?;
            Ok(table.get(key)?.map(|value| Bytes::copy_from_slice(value.value())))
        })
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        rows_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, Error> {
        if start >= end {
            return Ok(Vec::new());
        }
        self.guard("scan", || {
            let table = self.db.begin_read()?.open_table(ROWS)?;
            let mut rows = Vec::new();
            let mut bytes = 0;
            for pair in table.range(start..end)? {
                let (key, value) = pair?;
                bytes += value.value().len();
                rows.push((key.value().to_vec(), Bytes::copy_from_slice(value.value())));
                if rows.len() >= rows_max || bytes >= bytes_max {
                    break;
                }
            }
            Ok(rows)
        })
    }

    fn disk_bytes(&self) -> u64 {
        fs::metadata(&self.path).map_or(0, |metadata| metadata.len())
    }
}
