//! The checkpoint engine backed by sled 0.34.7. No other file calls sled.
//!
//! sled is crash-safe only under conditions that were found by testing (docs/adr/0003):
//! - Its calls of `sync_file_range` and `rename` are replaced at link time by versions that really sync (the
//!   *barrier*). Each startup checks that they are in use.
//! - Rows stay so small that sled writes no blob files, which it never syncs.
//! - Half-written files are removed before a store is opened, and this module syncs the names of new files.
//! - A panic inside sled means that it cannot read its files, and becomes [`Error::Corrupt`].

use std::fs::{self, File};
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use bytes::Bytes;
use phalanx_os::{BarrierCounts, system};

use crate::Error;
use crate::disk::open_waiting;

use super::engine::{Engine, file_error};
use super::rewriting_engine::{sync_and_drop_cache, sync_path};
use super::rows::{Batch, batch_bytes};
use super::space_reserve::SpaceReserve;
use super::value_log::ValueLogEngine;

/// sled's garbage collection runs only in its periodic flush; without one its file and memory grow.
const FLUSH_EVERY_MS: u64 = 500;
/// Size of a segment, bytes; fixed when a store is created. An item over a quarter of it would become a blob,
/// and an item is a whole leaf of sled's tree.
const SEGMENT_BYTES: usize = 4 * 1024 * 1024;
/// Most items in one leaf. sled splits a leaf beyond 16 items, and merges one with fewer than 4 into its
/// neighbour. The other 4 are a margin for concurrent writes.
const LEAF_ITEMS_MAX: usize = 16 + 4 + 4;
const _: () = assert!(LEAF_ITEMS_MAX * super::frame::PIECE_BYTES_MAX < SEGMENT_BYTES / 4);
/// Rows of this size or more are read back [`LARGE_ROW_READS`] times after each write, bytes. sled's cache
/// has 256 parts, and a part checks its size only after 64 accesses. Large rows would fill it far beyond its
/// limit before that; with these reads, a leaf of 16 large rows reaches the 64.
const LARGE_ROW_BYTES: usize = 4 * 1024;
/// How many times each large row is read back after a write. [`LARGE_ROW_BYTES`] gives the reason.
const LARGE_ROW_READS: usize = 4;
/// How many times opening a store is retried: one that was just closed may still hold its lock.
const OPEN_RETRIES_MAX: u32 = 50;
/// The pause before each retry.
const OPEN_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);
/// The files that the start-up check renames.
const RENAME_PROBES: [&str; 2] = ["rename.probe", "rename.probed"];
/// A file that is written to find out whether there is space, and its size: a segment and a little more,
/// bytes.
const SPACE_PROBE: &str = "space.probe";
const SPACE_PROBE_BYTES: usize = SEGMENT_BYTES + 1024 * 1024;
/// Space that is allocated beyond the end of sled's file before each write, in addition to that for the write
/// itself, bytes: sled also rewrites pages at times of its own.
const PREALLOCATED_BYTES: u64 = 4 * SEGMENT_BYTES as u64;
/// After this many failed writes in a row, although there is space, sled will not recover.
const FAILED_WRITES_MAX: u32 = 3;
/// The key that the start-up check writes; it sorts before all keys of rows and manifests.
const PROBE_KEY: &[u8] = b"\0probe";

/// Options of a store.
#[derive(Clone, Copy, Debug)]
pub struct SledOptions {
    /// sled's page cache, bytes.
    pub cache_bytes: u64,
    /// The size below which a store is never rewritten, in bytes.
    pub rewrite_bytes_min: u64,
}

impl Default for SledOptions {
    fn default() -> Self {
        Self { cache_bytes: 32 * 1024 * 1024, rewrite_bytes_min: 32 * 1024 * 1024 }
    }
}

struct SledEngine {
    /// Taken out only when the engine is dropped.
    db: Option<sled::Db>,
    dir: PathBuf,
    /// A second descriptor of sled's file. The kernel reports a failed write-back once to each descriptor,
    /// and sled only logs the errors of its background flusher. Syncing this descriptor reveals them.
    file: File,
    reserve: Arc<SpaceReserve>,
    /// Number of failed syncs of this process when the store was opened.
    earlier_sync_failures: u64,
    /// The number of consecutive writes that sled failed for lack of space although the disk had space.
    failed_writes: AtomicU32,
    /// Whether a call has panicked. The state of sled's threads is then unknown, so waiting for them might
    /// never end.
    has_panicked: AtomicBool,
}

/// Opens or creates a store in `dir`, and scans it once, except for the rows that summaries cover.
///
/// # Errors
/// [`Error::Corrupt`] when sled cannot read the store or has written blob files; [`Error::Engine`] when the
/// replacements that make sled's writes durable are not linked in.
pub fn open_sled(dir: &Path) -> Result<Arc<dyn Engine>, Error> {
    open_sled_with(dir, SledOptions::default())
}

/// Like [`open_sled`], with the given options.
///
/// # Errors
/// As [`open_sled`].
pub fn open_sled_with(dir: &Path, options: SledOptions) -> Result<Arc<dyn Engine>, Error> {
    // Reject an unsupported platform before any file is touched.
    barrier()?;
    let open = Box::new(move |dir: &Path, reserve: &Arc<_>| {
        open_store(dir, options.cache_bytes, Arc::clone(reserve))
    });
    Ok(Arc::new(ValueLogEngine::open(dir, options.rewrite_bytes_min, open)?))
}

fn open_store(dir: &Path, cache_bytes: u64, reserve: Arc<SpaceReserve>) -> Result<Arc<dyn Engine>, Error> {
    let path = dir.join("db");
    let is_new = !path.exists();
    prepare(dir)?;
    check_rename(dir)?;
    let db = Some(open(dir, cache_bytes)?);
    let file = File::options().read(true).write(true).open(&path);
    let file = file.map_err(|error| Error::io("open", &path, error))?;
    let earlier_sync_failures = barrier()?.failures;
    let engine = SledEngine {
        db,
        dir: dir.to_owned(),
        file,
        reserve,
        earlier_sync_failures,
        failed_writes: AtomicU32::new(0),
        has_panicked: AtomicBool::new(false),
    };
    let before = barrier()?.syncs;
    // Each start writes a new value, because sled skips a write that changes nothing.
    let starts =
        engine.get(PROBE_KEY)?.and_then(|value| value[..].try_into().ok()).map_or(0, u64::from_be_bytes);
    engine.guard("check the barrier", |db| db.insert(PROBE_KEY, &starts.wrapping_add(1).to_be_bytes()))?;
    engine.flush()?;
    if barrier()?.syncs == before {
        return Err(wrong_symbol_linked("sync_file_range"));
    }
    if is_new {
        let parent = dir.parent().unwrap_or(Path::new("."));
        for path in [&dir.join("conf"), &path, &dir.join("blobs"), dir, parent] {
            sync_path(path)?;
        }
    }
    Ok(Arc::new(engine))
}

/// Prepares the files of a store so that sled can open it safely.
fn prepare(dir: &Path) -> Result<(), Error> {
    reject_blobs(dir)?;
    let list = fs::read_dir(dir).map_err(|error| Error::io("list", dir, error))?;
    for entry in list {
        let path = entry.map_err(|error| Error::io("list", dir, error))?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        // A torn snapshot file makes every later open fail. sled recreates it.
        if name.starts_with("snap.") && name.ends_with(".generating") {
            fs::remove_file(&path).map_err(|error| Error::io("remove", &path, error))?;
        }
    }
    // What a crashed process wrote but did not sync must be durable before sled builds on it.
    sync_and_drop_cache(&dir.join("db"))
}

fn barrier() -> Result<BarrierCounts, Error> {
    system().sled_barrier().ok_or_else(|| Error::Engine {
        operation: "open",
        why: "sled is safe only on Linux, where its syncs can be checked: use checkpoint.engine = \"redb\" \
              with a new data directory, and move existing data by backup and restore"
            .to_owned(),
    })
}

fn wrong_symbol_linked(symbol: &str) -> Error {
    Error::Engine {
        operation: "check the barrier",
        why: format!(
            "this build does not link Phalanx's own {symbol}, so sled's writes would not be durable"
        ),
    }
}

/// Checks that the standard library, and therefore sled, uses our replacement of `rename`.
fn check_rename(dir: &Path) -> Result<(), Error> {
    let [from, to] = RENAME_PROBES.map(|name| dir.join(name));
    let before = barrier()?.renames;
    File::create(&from).map_err(|error| Error::io("create", &from, error))?;
    fs::rename(&from, &to).map_err(|error| Error::io("rename", &from, error))?;
    fs::remove_file(&to).map_err(|error| Error::io("remove", &to, error))?;
    if barrier()?.renames == before { Err(wrong_symbol_linked("rename")) } else { Ok(()) }
}

fn reject_blobs(dir: &Path) -> Result<(), Error> {
    let blobs = dir.join("blobs");
    match open_waiting(&blobs, fs::read_dir).map(|mut list| list.next().is_some()) {
        Ok(true) => Err(Error::Corrupt {
            what: blobs.display().to_string(),
            why: "blob files are there, which sled never syncs; this replica must be refilled from its peers"
                .to_owned(),
        }),
        Ok(false) => Ok(()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(Error::io("list", &blobs, error)),
    }
}

fn open(dir: &Path, cache_bytes: u64) -> Result<sled::Db, Error> {
    let config = sled::Config::new()
        .path(dir)
        .segment_size(SEGMENT_BYTES)
        .flush_every_ms(Some(FLUSH_EVERY_MS))
        .cache_capacity(cache_bytes)
        .use_compression(false);
    let mut retries = 0;
    loop {
        match catch_unwind(AssertUnwindSafe(|| config.open())) {
            Ok(Ok(db)) => return Ok(db),
            Ok(Err(error)) if is_locked(&error) && retries < OPEN_RETRIES_MAX => {
                retries += 1;
                std::thread::sleep(OPEN_PAUSE);
            }
            Ok(Err(error)) if is_locked(&error) => return Err(Error::Locked { path: dir.join("db") }),
            Ok(Err(error)) => return Err(translate("open", dir, error)),
            Err(panic) => return Err(panicked("open", dir, panic.as_ref())),
        }
    }
}

fn is_locked(error: &sled::Error) -> bool {
    match error {
        // sled wraps the lock's error in another one and keeps only its message.
        sled::Error::Io(error) => {
            error.kind() == ErrorKind::WouldBlock || error.to_string().contains("could not acquire lock")
        }
        _ => false,
    }
}

fn translate(operation: &'static str, dir: &Path, error: sled::Error) -> Error {
    match error {
        sled::Error::Io(error) => file_error(operation, dir, error),
        sled::Error::Corruption { .. } | sled::Error::Unsupported(_) | sled::Error::ReportableBug(_) => {
            Error::Corrupt { what: dir.display().to_string(), why: format!("sled: {error}") }
        }
        other => Error::Engine { operation, why: other.to_string() },
    }
}

fn panicked(operation: &'static str, dir: &Path, panic: &(dyn std::any::Any + Send)) -> Error {
    let text =
        panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    let text = text.unwrap_or("no message");
    Error::Corrupt { what: dir.display().to_string(), why: format!("sled panicked in {operation}: {text}") }
}

impl SledEngine {
    /// Calls sled, and turns a panic into an error.
    fn guard<T>(
        &self,
        operation: &'static str,
        call: impl FnOnce(&sled::Db) -> Result<T, sled::Error>,
    ) -> Result<T, Error> {
        let db = self.db.as_ref().expect("it is taken out only when the engine is dropped");
        match catch_unwind(AssertUnwindSafe(|| call(db))) {
            Ok(result) => result.map_err(|error| translate(operation, &self.dir, error)),
            Err(panic) => {
                self.has_panicked.store(true, Ordering::Release);
                Err(panicked(operation, &self.dir, panic.as_ref()))
            }
        }
    }
}

impl SledEngine {
    /// After a full disk, sled may fail every write, even once there is space again. Waiting longer would
    /// keep the log from being purged, so the process must restart, which loses nothing.
    fn check_still_full(&self, written: Result<(), Error>) -> Result<(), Error> {
        if !matches!(written, Err(Error::DiskFull { .. })) {
            self.failed_writes.store(0, Ordering::Relaxed);
            return written;
        }
        let parent = self.dir.parent().unwrap_or(Path::new("."));
        if !has_space(parent) {
            self.failed_writes.store(0, Ordering::Relaxed);
            return written;
        }
        if self.failed_writes.fetch_add(1, Ordering::Relaxed) + 1 < FAILED_WRITES_MAX {
            return written;
        }
        let dir = self.dir.display();
        Err(Error::SyncFailed {
            why: format!("{dir}: there is space again, but sled refuses writes until the node restarts"),
        })
    }
}

/// Finds out whether there is space by writing a file.
fn has_space(dir: &Path) -> bool {
    let path = dir.join(SPACE_PROBE);
    let written = fs::write(&path, vec![1; SPACE_PROBE_BYTES]).and_then(|()| File::open(&path)?.sync_all());
    let removed = fs::remove_file(&path);
    written.is_ok() && removed.is_ok()
}

impl Drop for SledEngine {
    fn drop(&mut self) {
        let Some(db) = self.db.take() else { return };
        if self.has_panicked.load(Ordering::Acquire) {
            // Closing sled waits for a thread that may have died. The process is about to stop, or the store
            // is quarantined.
            std::mem::forget(db);
        }
    }
}

impl Engine for SledEngine {
    fn write(&self, batch: Batch) -> Result<(), Error> {
        self.reserve.extend(&self.file, &self.dir, PREALLOCATED_BYTES + 2 * batch_bytes(&batch))?;
        let mut changes = sled::Batch::default();
        let mut large = Vec::new();
        for (key, value) in batch {
            match value {
                Some(value) => {
                    if value.len() >= LARGE_ROW_BYTES {
                        large.push(key.clone());
                    }
                    changes.insert(key, &value[..]);
                }
                None => changes.remove(key),
            }
        }
        let written = self.guard("write", |db| {
            db.apply_batch(changes)?;
            for key in large {
                for _ in 0..LARGE_ROW_READS {
                    db.get(&key)?;
                }
            }
            Ok(())
        });
        self.check_still_full(written)
    }

    fn flush(&self) -> Result<(), Error> {
        let failed = |why: String| Error::SyncFailed { why };
        self.guard("flush", |db| db.flush()).map_err(|error| match error {
            // sled could not read a page. The store will be quarantined, so nothing depends on what it has
            // written.
            Error::Corrupt { .. } => error,
            _ => failed(error.to_string()),
        })?;
        // sled's background flusher also writes, and this detects the writes that failed there.
        self.file.sync_data().map_err(|error| failed(format!("{}: {error}", self.dir.display())))?;
        if barrier()?.failures != self.earlier_sync_failures {
            return Err(failed(format!("{}: an earlier sync", self.dir.display())));
        }
        reject_blobs(&self.dir)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(self.guard("get", |db| db.get(key))?.map(|value| Bytes::copy_from_slice(&value)))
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
        self.guard("scan", |db| {
            let mut rows = Vec::new();
            let mut bytes = 0;
            for pair in db.range(start..end) {
                let (key, value) = pair?;
                bytes += value.len();
                rows.push((key.to_vec(), Bytes::copy_from_slice(&value)));
                if rows.len() >= rows_max || bytes >= bytes_max {
                    break;
                }
            }
            Ok(rows)
        })
    }

    fn disk_bytes(&self) -> u64 {
        self.guard("size", sled::Db::size_on_disk).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn engine(dir: &Path) -> SledEngine {
        fs::create_dir_all(dir).unwrap();
        let db = Some(open(dir, 1024 * 1024).unwrap());
        let file = File::open(dir.join("db")).unwrap();
        let reserve = SpaceReserve::open(dir).unwrap();
        let (failed_writes, has_panicked) = (AtomicU32::new(0), AtomicBool::new(false));
        SledEngine {
            db,
            dir: dir.to_owned(),
            file,
            reserve,
            earlier_sync_failures: 0,
            failed_writes,
            has_panicked,
        }
    }

    #[test]
    fn store_that_stays_full_although_there_is_space_ends_the_process() {
        let base = tempfile::tempdir().unwrap();
        let engine = engine(&base.path().join("store"));
        let full = || Err(Error::DiskFull { path: base.path().to_owned() });
        for _ in 1..FAILED_WRITES_MAX {
            assert!(
                matches!(engine.check_still_full(full()), Err(Error::DiskFull { .. })),
                "it may be about to pass"
            );
        }
        assert!(engine.check_still_full(Ok(())).is_ok());
        for _ in 1..FAILED_WRITES_MAX {
            assert!(matches!(engine.check_still_full(full()), Err(Error::DiskFull { .. })), "it begins anew");
        }
        assert!(engine.check_still_full(full()).unwrap_err().is_fatal());
    }

    #[test]
    fn full_disk_is_waited_for() {
        let base = tempfile::tempdir().unwrap();
        let mut engine = engine(&base.path().join("store"));
        // A directory that does not exist: every write fails, as on a full disk.
        engine.dir = base.path().join("gone/store");
        for _ in 0..2 * FAILED_WRITES_MAX {
            let full = Err(Error::DiskFull { path: base.path().to_owned() });
            assert!(matches!(engine.check_still_full(full), Err(Error::DiskFull { .. })));
        }
    }
}
