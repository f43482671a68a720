//! Compacts a store online: when it has grown far beyond its live rows, they are copied to a new store in
//! steps.
//!
//! ```text
//! <dir>/store-00000001/...            the engine's own files
//! <dir>/store-00000001/complete       this store holds everything; the highest complete one is in use
//! ```
//! While rows are copied, every change goes to the store in use, and changes of keys that were already copied
//! go to the new one as well. Once all rows are copied, the new store is synced, then `complete` is created
//! in it, and only then the old store is removed. A crash at any point leaves the old store or the new one,
//! each with everything that was flushed.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use crate::Error;
use crate::disk::{open_waiting, sync_failed};
use crate::keyspace;

use super::engine::{Engine, StoreCondition};
use super::rows::Batch;
use super::space_reserve::SpaceReserve;
use super::store_maintenance::quarantine;

const STORE_PREFIX: &str = "store-";
const COMPLETE: &str = "complete";
/// A store is rewritten when it takes more than this many times the space of its live rows. sled normally
/// needs 6 to 9 times.
const SPACE_FACTOR_MAX: u64 = 9;
/// Rows copied in one step.
const STEP_ROWS: usize = 5_000;
/// Bytes copied in one step.
const STEP_BYTES: usize = 4 * 1024 * 1024;

/// Free space that a new store needs beyond that for its rows, bytes.
const NEW_STORE_BYTES: u64 = 24 * 1024 * 1024;

/// Opens or creates one store in a directory that exists, with everything in it durable on return.
pub(super) type OpenStore =
    Box<dyn Fn(&Path, &Arc<SpaceReserve>) -> Result<Arc<dyn Engine>, Error> + Send + Sync>;

/// The store in use, and the one it is rewritten into.
pub(super) struct RewritingEngine {
    dir: PathBuf,
    open: OpenStore,
    rewrite_bytes_min: u64,
    reserve: Arc<SpaceReserve>,
    current: RwLock<Arc<dyn Engine>>,
    writes: Mutex<WriteState>,
    condition: Mutex<StoreCondition>,
}

struct WriteState {
    /// Number of the store in use.
    number: u64,
    /// The store size below which no rewrite begins, in bytes: twice the size that the last rewrite achieved.
    rewrite_above_bytes: u64,
    /// The size of the live rows at the last rewrite, in bytes.
    last_rewrite_live_bytes: u64,
    rewrite: Option<Rewrite>,
}

struct Rewrite {
    store: Arc<dyn Engine>,
    number: u64,
    /// The size of the live rows when the rewrite began, in bytes.
    live_bytes: u64,
    /// All rows with keys below this one are copied.
    copied_below: Vec<u8>,
}

fn store_dir(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{STORE_PREFIX}{number:08}"))
}

pub(super) fn sync_path(path: &Path) -> Result<(), Error> {
    let synced = open_waiting(path, File::open).and_then(|file| file.sync_all());
    synced.map_err(|error| sync_failed("fsync", path, &error))
}

/// Syncs what an earlier process wrote, and drops it from the page cache, so that the engine reads it from
/// the disk: if a sync of that process had failed, the cache would hold data that the disk does not.
pub(super) fn sync_and_drop_cache(path: &Path) -> Result<(), Error> {
    let file = match open_waiting(path, File::open) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(Error::io("open", path, error)),
    };
    file.sync_all().map_err(|error| sync_failed("fsync", path, &error))?;
    phalanx_os::system()
        .drop_page_cache(&file)
        .map_err(|error| Error::io("drop the page cache of", path, error))
}

/// Numbers of the stores in `dir`, ascending, and whether each is complete.
fn list_stores(dir: &Path) -> Result<Vec<(u64, bool)>, Error> {
    let failed = |error| Error::io("list", dir, error);
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(STORE_PREFIX)?.parse().ok());
        if let Some(number) = number {
            // An error must not count as "missing": a store that merely cannot be examined would be deleted
            // as half-written.
            let mark = entry.path().join(COMPLETE);
            let is_complete = mark.try_exists().map_err(|error| Error::io("look for", &mark, error))?;
            found.push((number, is_complete));
        }
    }
    found.sort_unstable();
    Ok(found)
}

fn remove_store(dir: &Path, number: u64) -> Result<(), Error> {
    let path = store_dir(dir, number);
    match fs::remove_dir_all(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::io("remove", &path, error)),
        _ => Ok(()),
    }
}

/// Creates a new store, not yet complete.
fn create_store(
    dir: &Path,
    open: &OpenStore,
    reserve: &Arc<SpaceReserve>,
    number: u64,
) -> Result<Arc<dyn Engine>, Error> {
    let path = store_dir(dir, number);
    fs::create_dir(&path).map_err(|error| Error::io("create", &path, error))?;
    let store = open(&path, reserve)?;
    sync_path(dir)?;
    Ok(store)
}

/// Durably creates the `complete` marker, which makes this store the one in use.
fn mark_complete(dir: &Path, number: u64) -> Result<(), Error> {
    let path = store_dir(dir, number);
    let mark = path.join(COMPLETE);
    open_waiting(&mark, File::create).map_err(|error| Error::io("create", &mark, error))?;
    sync_path(&mark)?;
    sync_path(&path)
}

impl RewritingEngine {
    /// Opens the store in use, or creates the first one, and removes what an interrupted rewrite has left.
    pub(super) fn open(dir: &Path, rewrite_bytes_min: u64, open: OpenStore) -> Result<Self, Error> {
        fs::create_dir_all(dir).map_err(|error| Error::io("create", dir, error))?;
        sync_path(dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")))?;
        let reserve = SpaceReserve::open(dir)?;
        let found = list_stores(dir)?;
        let in_use = found.iter().rev().find(|(_, is_complete)| *is_complete).map(|(number, _)| *number);
        // If a complete store exists, all others can be deleted. One without `complete` was never in use, and
        // a lower one was fully copied before the higher one got its marker.
        for (number, _) in found.iter().filter(|(number, _)| Some(*number) != in_use) {
            if in_use.is_some() {
                remove_store(dir, *number)?;
                continue;
            }
            // Either the first start was interrupted, or this is the only store and its `complete` was lost.
            let path = quarantine(&store_dir(dir, *number))?;
            tracing::warn!(path = %path.display(), "a checkpoint store without its mark was set aside");
        }
        let (number, store) = match in_use {
            Some(number) => (number, open(&store_dir(dir, number), &reserve)?),
            None => {
                let number = 1;
                let store = create_store(dir, &open, &reserve, number)?;
                mark_complete(dir, number)?;
                (number, store)
            }
        };
        Ok(Self {
            dir: dir.to_owned(),
            open,
            rewrite_bytes_min,
            reserve,
            current: RwLock::new(store),
            writes: Mutex::new(WriteState {
                number,
                rewrite_above_bytes: 0,
                last_rewrite_live_bytes: 0,
                rewrite: None,
            }),
            condition: Mutex::default(),
        })
    }

    /// Whether `dir` has a store that [`Self::open`] would use.
    pub(super) fn has_store(dir: &Path) -> Result<bool, Error> {
        Ok(list_stores(dir)?.iter().any(|(_, is_complete)| *is_complete))
    }

    pub(super) fn reserve(&self) -> &Arc<SpaceReserve> {
        &self.reserve
    }

    fn current(&self) -> Arc<dyn Engine> {
        Arc::clone(&self.current.read())
    }

    /// Calls the store in use, and records any corruption that it reports.
    fn call<T>(&self, call: impl FnOnce(&dyn Engine) -> Result<T, Error>) -> Result<T, Error> {
        let store = self.current();
        call(&*store).inspect_err(|error| {
            let is_damage = match error {
                Error::Corrupt { .. } => true,
                Error::Io { operation: "scan", source, .. } => phalanx_os::system().is_unreadable(source),
                _ => false,
            };
            // A call that began before the store was replaced says nothing about the new one.
            if is_damage && Arc::ptr_eq(&store, &self.current.read()) {
                self.condition.lock().damage.get_or_insert_with(|| error.to_string());
            }
        })
    }

    /// Whether the store is so much larger than its live rows that a rewrite is worthwhile.
    fn is_oversized(&self, writes: &WriteState, live_bytes: u64) -> bool {
        // If most rows have been deleted since, the last rewrite says nothing about what a new one could
        // achieve.
        let above_bytes =
            if live_bytes >= writes.last_rewrite_live_bytes / 2 { writes.rewrite_above_bytes } else { 0 };
        let bound = live_bytes.saturating_mul(SPACE_FACTOR_MAX).max(above_bytes);
        self.disk_bytes() > bound.max(self.rewrite_bytes_min)
    }

    /// Does the next step of a rewrite, or begins one if it is due or requested. Returns whether there is
    /// more to do.
    fn advance_rewrite(
        &self,
        writes: &mut WriteState,
        live_bytes: u64,
        is_requested: bool,
    ) -> Result<bool, Error> {
        let Some(mut rewrite) = writes.rewrite.take() else {
            if !is_requested && !self.is_oversized(writes, live_bytes) {
                return Ok(false);
            }
            // On a full disk, a rewrite frees the space of acknowledged messages, provided that the reserve
            // can hold the remaining rows. A rewrite that would free nothing must not use the reserve.
            let needed_bytes = live_bytes.saturating_mul(2).saturating_add(NEW_STORE_BYTES);
            let may_use_reserve = self.is_oversized(writes, live_bytes);
            if !self.reserve.has_space_for(needed_bytes) || (self.is_short_of_space() && !may_use_reserve) {
                return Ok(false);
            }
            self.begin_rewrite(writes, live_bytes)?;
            return Ok(true);
        };
        match rewrite.copy_rows(self) {
            Ok(false) => {
                writes.rewrite = Some(rewrite);
                Ok(true)
            }
            Ok(true) => self.finish_rewrite(writes, rewrite, live_bytes).map(|()| false),
            Err(error) => {
                self.abandon_rewrite(rewrite, &error);
                Err(error)
            }
        }
    }

    fn begin_rewrite(&self, writes: &mut WriteState, live_bytes: u64) -> Result<(), Error> {
        let number = writes.number + 1;
        remove_store(&self.dir, number)?;
        let store = create_store(&self.dir, &self.open, &self.reserve, number)?;
        writes.rewrite =
            Some(Rewrite { store, number, live_bytes, copied_below: keyspace::ALL_KEYS.0.to_vec() });
        Ok(())
    }

    fn finish_rewrite(
        &self,
        writes: &mut WriteState,
        rewrite: Rewrite,
        live_bytes: u64,
    ) -> Result<(), Error> {
        rewrite.store.flush()?;
        mark_complete(&self.dir, rewrite.number)?;
        writes.rewrite_above_bytes = rewrite.store.disk_bytes().saturating_mul(2);
        writes.last_rewrite_live_bytes = rewrite.live_bytes.max(live_bytes);
        let old = std::mem::replace(&mut *self.current.write(), rewrite.store);
        let old_number = std::mem::replace(&mut writes.number, rewrite.number);
        drop(old);
        if let Err(error) = remove_store(&self.dir, old_number) {
            // The next start removes it.
            tracing::warn!(%error, "an old checkpoint store stays for now");
        }
        Ok(())
    }

    fn abandon_rewrite(&self, rewrite: Rewrite, error: &Error) {
        tracing::warn!(%error, "a checkpoint store could not be rewritten; the old one stays in use");
        drop(rewrite.store);
        if let Err(error) = remove_store(&self.dir, rewrite.number) {
            tracing::warn!(%error, "a half-written checkpoint store stays for now");
        }
    }
}

impl Rewrite {
    /// Copies the next rows. Returns true if it has reached the end. That holds only until the next write.
    fn copy_rows(&mut self, from: &dyn Engine) -> Result<bool, Error> {
        let rows = from.scan(&self.copied_below, keyspace::ALL_KEYS.1, STEP_ROWS, STEP_BYTES)?;
        let bytes: usize = rows.iter().map(|(_, value)| value.len()).sum();
        let reached_end = rows.len() < STEP_ROWS && bytes < STEP_BYTES;
        if let Some((last, _)) = rows.last() {
            self.copied_below = [&last[..], &[0]].concat();
            self.store.write(rows.into_iter().map(|(key, value)| (key, Some(value))).collect())?;
        }
        Ok(reached_end)
    }

    /// The changes to keys that are already copied, which must be applied to the new store too.
    fn copied_part(&self, batch: &Batch) -> Batch {
        batch.iter().filter(|(key, _)| *key < self.copied_below).cloned().collect()
    }
}

impl Engine for RewritingEngine {
    fn write(&self, batch: Batch) -> Result<(), Error> {
        let mut writes = self.writes.lock();
        let part = writes.rewrite.as_ref().map(|rewrite| rewrite.copied_part(&batch));
        self.call(|store| store.write(batch))?;
        if let (Some(part), Some(rewrite)) = (part, writes.rewrite.take()) {
            match if part.is_empty() { Ok(()) } else { rewrite.store.write(part) } {
                Ok(()) => writes.rewrite = Some(rewrite),
                Err(error) => self.abandon_rewrite(rewrite, &error),
            }
        }
        Ok(())
    }

    fn flush(&self) -> Result<(), Error> {
        self.call(|store| store.flush())
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.call(|store| store.get(key))
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        rows_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, Error> {
        self.call(|store| store.scan(start, end, rows_max, bytes_max))
    }

    fn disk_bytes(&self) -> u64 {
        self.current().disk_bytes()
    }

    fn reserve_space(&self, bytes: u64) -> Result<bool, Error> {
        self.reserve.fill(bytes)
    }

    fn is_short_of_space(&self) -> bool {
        self.reserve.is_partly_used()
    }

    fn rewrite_step(&self, live_bytes: u64) -> Result<bool, Error> {
        let mut writes = self.writes.lock();
        let is_requested = self.condition.lock().is_renewing;
        let has_more = self.advance_rewrite(&mut writes, live_bytes, is_requested);
        if is_requested && !matches!(has_more, Ok(true)) {
            self.condition.lock().is_renewing = false;
        }
        has_more
    }

    fn condition(&self) -> StoreCondition {
        self.condition.lock().clone()
    }

    fn renew_tree(&self) -> u64 {
        self.condition.lock().is_renewing = true;
        self.disk_bytes()
    }

    fn set_aside(&self) -> Result<PathBuf, Error> {
        let mut writes = self.writes.lock();
        drop(writes.rewrite.take());
        let number = writes.number + 1;
        remove_store(&self.dir, number)?;
        let store = create_store(&self.dir, &self.open, &self.reserve, number)?;
        mark_complete(&self.dir, number)?;
        let old = std::mem::replace(&mut *self.current.write(), store);
        let old_dir = store_dir(&self.dir, writes.number);
        *writes = WriteState { number, rewrite_above_bytes: 0, last_rewrite_live_bytes: 0, rewrite: None };
        *self.condition.lock() = StoreCondition::default();
        drop(old);
        Ok(quarantine(&old_dir).unwrap_or_else(|error| {
            tracing::warn!(%error, "a damaged checkpoint store keeps its name, and the next start removes it");
            old_dir
        }))
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::io::IoSliceMut;

    use rustix::io::{Errno, ReadWriteFlags, preadv2};

    use super::*;

    /// Whether the first bytes of a file are in the page cache; `None`: this file system does not tell.
    fn is_cached(path: &Path) -> Option<bool> {
        let file = File::open(path).unwrap();
        let mut bytes = [0; 16];
        let disk_reads = || {
            let counts = fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
            counts.lines().find(|line| line.starts_with("read_bytes")).map(str::to_owned)
        };
        let before = disk_reads();
        match preadv2(&file, &mut [IoSliceMut::new(&mut bytes)], 0, ReadWriteFlags::NOWAIT) {
            // A miss starts a read from the disk, which may be over before the call looks again.
            Ok(_) => Some(disk_reads() == before),
            Err(Errno::AGAIN) => Some(false),
            Err(_) => None,
        }
    }

    #[test]
    fn what_an_earlier_process_wrote_is_read_from_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db");
        sync_and_drop_cache(&path).unwrap();
        fs::write(&path, [7; 4096]).unwrap();
        if is_cached(&path) != Some(true) {
            return eprintln!("left out: this file system does not say what is in memory");
        }
        sync_and_drop_cache(&path).unwrap();
        // A file system in memory can read from nowhere else.
        let in_memory = rustix::fs::statfs(&path).unwrap().f_type == 0x0102_1994;
        assert_eq!(is_cached(&path), Some(in_memory));
    }
}
