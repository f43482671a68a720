//! The value log: keeps large values in append-only files, and only pointers to them in the *tree* (sled or
//! redb), as in `WiscKey` (docs/adr/0042). This saves the tree from rewriting and caching message bodies.
//!
//! ```text
//! <dir>/values/00000001.values        values one after the other, or an adopted segment of the log
//! <dir>/store-00000001/...            the tree: small values, and a pointer for each large one
//! ```
//! Invariants: a value is durable before its pointer is written, because an engine may flush at any time; a
//! file is removed only when the durable tree has no pointer into it. What is live is stored nowhere, but
//! counted from the tree by each process.

mod adoption;
mod compaction;
mod counting;
mod disk;
mod files;
mod pointer;
mod reader;
mod runs;
mod sim;

pub use sim::{SimStore, ValueLogCounts};

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use self::adoption::Adoptions;
use self::compaction::Sweep;
use self::counting::UncountedKeys;
use self::disk::{RealValueDisk, ValueDisk};
use self::files::ValueFiles;
use self::pointer::{ValuePointer, head_of};
use self::reader::ValueReader;
use super::engine::{Engine, StoreCondition, ValueHead};
use super::rewriting_engine::{OpenStore, RewritingEngine};
use super::row_parts::StoredParts;
use super::rows::Batch;
use super::split_value::{SplitBatch, SplitValue, map_values};
use super::store_maintenance::quarantine;
use crate::fail_point::FailPoint;
use crate::wal::Wal;
use crate::{Error, keyspace};

/// The size at which a node closes a file of the value log, bytes.
pub const VALUE_FILE_BYTES: u64 = 16 * 1024 * 1024;
const VALUES_DIR: &str = "values";
/// Values below this size stay in the tree, in bytes. They are mostly rows that change often.
const VALUE_BYTES_MIN: usize = 2 * 1024;
/// The lower threshold for rows that are seldom rewritten, in bytes. The tree takes many times the size of
/// its contents.
const COLD_VALUE_BYTES_MIN: usize = 128;
/// The number of pairs that a scan fetches from the tree at a time. How many it needs is known only as their
/// values are read.
const SCAN_STEP_PAIRS: usize = 64;
/// Free space that the tree needs to write pointers, bytes.
const TREE_HEADROOM_BYTES: u64 = 8 * 1024 * 1024;

/// Changes to the tree, by key. `None` deletes.
type Changes = BTreeMap<Vec<u8>, Option<Bytes>>;

/// The size limits of a value log. The simulation uses small ones, so that a few seconds fill and empty many
/// files.
#[derive(Clone, Copy, Debug)]
pub struct ValueLogLimits {
    /// Values below this size stay in the tree, in bytes. At least 8, because a pointer contains its value's
    /// first 8 bytes.
    pub value_bytes_min: usize,
    /// Caps the size that [`Engine::enable_value_log`] is given, bytes.
    pub file_bytes_max: u64,
    /// Whether WAL segments are adopted even if they have few large bodies.
    pub adopts_every_segment: bool,
}

/// An [`Engine`] that wraps the tree, and transparently stores large values in the value log.
pub(super) struct ValueLogEngine {
    tree: Arc<dyn Engine>,
    disk: Arc<dyn ValueDisk>,
    dir: PathBuf,
    limits: ValueLogLimits,
    /// The size at which a file is closed, in bytes. It is 0 while the value log is not enabled.
    file_bytes_max: AtomicU64,
    /// The size of all files. Metrics read it, and must not wait for a write.
    log_bytes: AtomicU64,
    /// Identifies the rows that are seldom rewritten. Set by [`Engine::set_cold_rows`].
    is_cold: OnceLock<fn(&[u8]) -> bool>,
    /// The number of corrupt values that compaction has found.
    damaged_values: AtomicU64,
    /// The WAL whose segments may be adopted (hard-linked). The reference is weak, so that the store does not
    /// keep the WAL's directory locked.
    wal: OnceLock<Weak<Wal>>,
    /// The bytes that adoption has saved this process from writing.
    adopted_bytes: AtomicU64,
    /// Whether files were removed, so that the WAL may be keeping spare files that it can delete.
    has_removed_files: AtomicBool,
    writes: Mutex<WriteState>,
    /// Held for reading from the lookup of a pointer until its value is read, so that the file is not removed
    /// in between.
    reads: RwLock<()>,
}

struct WriteState {
    files: ValueFiles,
    adoptions: Adoptions,
    /// The size of the tree's contents: keys, small values and pointers.
    tree_bytes: u64,
    /// The keys that startup has skipped. Neither `files` nor `tree_bytes` includes them yet.
    uncounted: UncountedKeys,
    /// The value of [`keyspace::NEXT_VALUE_FILE`].
    stored_next_file: Option<u64>,
    /// The compaction pass in progress.
    sweep: Option<Sweep>,
    /// From this key on, the tree may still hold values that belong in the value log.
    unchecked_from: Option<Vec<u8>>,
}

impl ValueLogEngine {
    /// Opens the tree and the value log in `dir`. The arguments are those of [`RewritingEngine::open`].
    pub(super) fn open(dir: &Path, rewrite_bytes_min: u64, open: OpenStore) -> Result<Self, Error> {
        let values = dir.join(VALUES_DIR);
        if values.exists() && !RewritingEngine::has_store(dir)? {
            // These values belong to a store that is about to be quarantined. The new, empty store would
            // delete them as garbage.
            let path = quarantine(&values)?;
            tracing::warn!(path = %path.display(), "a value log without its store was set aside");
        }
        let tree = RewritingEngine::open(dir, rewrite_bytes_min, open)?;
        let disk = RealValueDisk { reserve: Arc::clone(tree.reserve()) };
        let limits = ValueLogLimits {
            value_bytes_min: VALUE_BYTES_MIN,
            file_bytes_max: u64::MAX,
            adopts_every_segment: false,
        };
        Self::over(Arc::new(tree), Arc::new(disk), values, limits)
    }

    /// Opens the value log in `dir` that `tree` points into.
    fn over(
        tree: Arc<dyn Engine>,
        disk: Arc<dyn ValueDisk>,
        dir: PathBuf,
        limits: ValueLogLimits,
    ) -> Result<Self, Error> {
        let mut writes = WriteState {
            files: ValueFiles::list(&dir, Arc::clone(&disk))?,
            adoptions: Adoptions::default(),
            tree_bytes: 0,
            uncounted: UncountedKeys::default(),
            stored_next_file: None,
            sweep: None,
            unchecked_from: Some(keyspace::ALL_KEYS.0.to_vec()),
        };
        writes.count_at_start(&*tree)?;
        Ok(Self {
            tree,
            disk,
            dir,
            limits,
            file_bytes_max: AtomicU64::new(0),
            log_bytes: AtomicU64::new(writes.files.bytes()),
            is_cold: OnceLock::new(),
            wal: OnceLock::new(),
            adopted_bytes: AtomicU64::new(0),
            has_removed_files: AtomicBool::new(false),
            writes: Mutex::new(writes),
            damaged_values: AtomicU64::new(0),
            reads: RwLock::new(()),
        })
    }

    fn reader(&self) -> ValueReader<'_> {
        ValueReader::new(&*self.disk, &self.dir)
    }

    fn file_bytes_max(&self) -> Option<u64> {
        Some(self.file_bytes_max.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    fn belongs_in_log(&self, key: &[u8], value_bytes: usize) -> bool {
        let is_cold = || Some(self.is_cold.get()?(&keyspace::row_key(key)?));
        self.limits.is_large(value_bytes)
            || (COLD_VALUE_BYTES_MIN..VALUE_BYTES_MIN).contains(&value_bytes) && is_cold() == Some(true)
    }

    /// Applies a batch: makes its large values durable in the value log, writes the pointers and small values
    /// to the tree, and updates the live-byte counts.
    fn write_locked(&self, writes: &mut WriteState, batch: SplitBatch) -> Result<(), Error> {
        let WriteState { files, adoptions, uncounted, .. } = writes;
        files.check_syncs()?;
        let sizes = batch.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, SplitValue::len));
        let batch_bytes = sizes.sum::<usize>() as u64;
        // Deduplicate keys, or a key's old value would be subtracted twice.
        let mut changes: BTreeMap<Vec<u8>, Option<SplitValue>> = batch.into_iter().collect();
        let has_summary =
            changes.iter().any(|(key, value)| key.starts_with(keyspace::SUMMARIES.0) && value.is_some());
        if has_summary && self.file_bytes_max().is_none() {
            // A summary is not split into pieces, and may be too large for the tree.
            return Err(Error::Engine {
                operation: "write a summary",
                why: "there is no value log".to_owned(),
            });
        }
        let mut replaced = Vec::new();
        let mut replaced_bytes = 0;
        for key in changes.keys().filter(|key| !uncounted.contains(key)) {
            if let Some(stored) = self.tree.get(key)? {
                replaced.extend(ValuePointer::decode(key, &stored));
                replaced_bytes += pair_bytes(key, &stored);
            }
        }
        let values = changes.iter_mut().filter_map(|(key, value)| Some((key, value.as_mut()?)));
        let for_log: Vec<_> = values.filter(|(key, value)| self.belongs_in_log(key, value.len())).collect();
        if self.file_bytes_max().is_some() && !for_log.is_empty() {
            // Check for the tree's space too. If the tree then found none, the values would have wasted space
            // that acknowledgements need.
            let needed_bytes = TREE_HEADROOM_BYTES + 2 * batch_bytes;
            if self.disk.has_space_for(needed_bytes) {
                self.store_values(files, adoptions, for_log, needed_bytes)?;
                self.log_bytes.store(files.bytes(), Ordering::Relaxed);
            } else if for_log.iter().any(|(_, value)| self.limits.is_large(value.len())) {
                return Err(Error::DiskFull { path: self.dir.clone() });
            }
        }
        let mut changes: Changes = map_values(changes, SplitValue::join);
        let mut added_bytes = 0;
        for (key, stored) in changes.iter().filter_map(|(key, stored)| Some((key, stored.as_ref()?))) {
            if uncounted.contains(key) {
                // The append has counted this value, and the background count will count it again, so
                // subtract it once.
                replaced.extend(ValuePointer::decode(key, stored));
            } else {
                added_bytes += pair_bytes(key, stored);
            }
        }
        let next_file = writes.store_next_file(&mut changes, has_summary);
        // After an error the tree may have the old values or the new ones, so both stay live.
        self.tree.write(changes.into_iter().collect())?;
        writes.stored_next_file = next_file;
        writes.tree_bytes = (writes.tree_bytes + added_bytes).saturating_sub(replaced_bytes);
        replaced.into_iter().for_each(|pointer| writes.files.remove_live(pointer));
        writes.files.close_if_due(self.file_bytes_max().unwrap_or(0));
        Ok(())
    }
}

fn pair_bytes(key: &[u8], stored: &[u8]) -> u64 {
    (key.len() + stored.len()) as u64
}

impl ValueLogLimits {
    fn is_large(self, value_bytes: usize) -> bool {
        (self.value_bytes_min..=u32::MAX as usize).contains(&value_bytes)
    }
}

/// Appends values to the value log, and replaces each with its pointer.
fn append_values(files: &mut ValueFiles, pairs: Vec<(&Vec<u8>, &mut SplitValue)>) -> Result<(), Error> {
    let pointers = files.append(&pairs.iter().map(|(_, value)| &**value).collect::<Vec<_>>())?;
    for ((key, value), pointer) in pairs.into_iter().zip(pointers) {
        *value = pointer.encode(key).into();
    }
    Ok(())
}

impl Engine for ValueLogEngine {
    fn write(&self, batch: Batch) -> Result<(), Error> {
        self.write_split(map_values(batch, SplitValue::from))
    }

    fn write_split(&self, batch: SplitBatch) -> Result<(), Error> {
        self.write_locked(&mut self.writes.lock(), batch)
    }

    fn flush(&self) -> Result<(), Error> {
        self.tree.flush()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let _reading = self.reads.read();
        self.tree.get(key)?.map(|stored| self.reader().resolve(key, stored)).transpose()
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        rows_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, Error> {
        let _reading = self.reads.read();
        let mut reader = self.reader();
        let mut from = start.to_vec();
        let mut rows = Vec::new();
        let mut bytes = 0;
        loop {
            let pairs_max = (rows_max - rows.len()).min(SCAN_STEP_PAIRS);
            let pairs = self.tree.scan(&from, end, pairs_max, bytes_max - bytes)?;
            let Some((last, _)) = pairs.last() else { return Ok(rows) };
            from = [&last[..], &[0]].concat();
            for (key, stored) in pairs {
                let value = reader.resolve(&key, stored)?;
                bytes += value.len();
                rows.push((key, value));
                if rows.len() >= rows_max || bytes >= bytes_max {
                    return Ok(rows);
                }
            }
        }
    }

    fn scan_parts(&self, start: &[u8], end: &[u8]) -> Result<Vec<(Vec<u8>, StoredParts)>, Error> {
        self.read_runs(start, end)
    }

    fn read_ahead(&self, start: &[u8], end: &[u8], bytes: usize) {
        self.read_runs_ahead(start, end, bytes);
    }

    fn get_head(&self, key: &[u8]) -> Result<Option<ValueHead>, Error> {
        Ok(self.tree.get(key)?.map(|stored| head_of(key, stored)))
    }

    fn scan_heads(
        &self,
        start: &[u8],
        end: &[u8],
        rows_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, ValueHead)>, Error> {
        let with_head = |(key, stored): (Vec<u8>, Bytes)| {
            let head = head_of(&key, stored);
            (key, head)
        };
        Ok(self.tree.scan(start, end, rows_max, bytes_max)?.into_iter().map(with_head).collect())
    }

    fn disk_bytes(&self) -> u64 {
        self.tree.disk_bytes() + self.log_bytes.load(Ordering::Relaxed)
    }

    fn enable_value_log(&self, file_bytes: u64) {
        self.file_bytes_max.store(file_bytes.min(self.limits.file_bytes_max), Ordering::Relaxed);
    }

    fn adopt_segments_of(&self, wal: &Arc<Wal>) {
        self.wal.get_or_init(|| Arc::downgrade(wal));
    }

    fn adopted_bytes(&self) -> u64 {
        self.adopted_bytes.load(Ordering::Relaxed)
    }

    fn set_cold_rows(&self, is_cold: fn(&[u8]) -> bool) {
        self.is_cold.get_or_init(|| is_cold);
    }

    fn reserve_space(&self, bytes: u64) -> Result<bool, Error> {
        self.tree.reserve_space(bytes)
    }

    fn is_short_of_space(&self) -> bool {
        self.tree.is_short_of_space()
    }

    fn condition(&self) -> StoreCondition {
        StoreCondition {
            damaged_values: self.damaged_values.load(Ordering::Relaxed),
            ..self.tree.condition()
        }
    }

    fn drop_cache(&self) {
        // A file that cannot be opened is found by the reads that follow.
        for (name, _) in self.disk.list(&self.dir).unwrap_or_default() {
            if let Ok(file) = self.disk.open(&self.dir.join(name)) {
                file.drop_cache();
            }
        }
    }

    fn renew_tree(&self) -> u64 {
        self.tree.renew_tree()
    }

    fn set_aside(&self) -> Result<PathBuf, Error> {
        let mut writes = self.writes.lock();
        let _no_reads = self.reads.write();
        let path = self.tree.set_aside()?;
        writes.files.forget_all();
        writes.adoptions = Adoptions::default();
        writes.tree_bytes = 0;
        writes.uncounted = UncountedKeys::default();
        writes.stored_next_file = None;
        writes.sweep = None;
        self.log_bytes.store(0, Ordering::Relaxed);
        // Only a real tree can be set aside, so these files are on the real file system too.
        if let Some(Err(error)) = self.dir.exists().then(|| quarantine(&self.dir)) {
            tracing::warn!(%error, "the values of a damaged store stay, and the next start removes them");
        }
        Ok(path)
    }

    fn hit_fail_point(&self, point: FailPoint) -> Result<(), Error> {
        self.tree.hit_fail_point(point)
    }

    fn rewrite_step(&self, live_bytes: u64) -> Result<bool, Error> {
        self.end_loans()?;
        // The order matters: no file may be removed or swept until all keys are counted.
        if self.count_step()? || self.remove_dead_files()? || self.sweep_step()? || self.move_out_of_tree()? {
            return Ok(true);
        }
        let tree_bytes = self.writes.lock().tree_bytes;
        self.tree.rewrite_step(live_bytes.min(tree_bytes))
    }
}
