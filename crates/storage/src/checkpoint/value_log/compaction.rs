//! Garbage collection of the value log: reclaims the space of values that the *tree* (sled or redb) no longer
//! points to.
//!
//! A queue is consumed in order, so most files lose all their values and are simply deleted. If a few live
//! values remain in many files, a *sweep* scans the tree and appends those values again, which empties the
//! files. Once after each startup, another pass moves large values that earlier versions left in the tree to
//! the value log.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use phalanx_canary::Canary;

use super::files::{FileUsage, ValueFiles, file_path};
use super::pointer::{ValuePointer, inline_parts};
use super::{ValueLogEngine, WriteState};
use crate::Error;
use crate::checkpoint::engine::Engine as _;
use crate::checkpoint::frame;
use crate::checkpoint::rows::{SCAN_BYTES, SCAN_PAIRS};
use crate::keyspace;

/// The minimum garbage that triggers a sweep, in multiples of the file size.
const GARBAGE_FILES_MIN: u64 = 2;
/// One byte of garbage is tolerated for this many live bytes. Since up to a quarter of a live page may be
/// settled messages, the files then take at most twice the size of the messages.
const LIVE_BYTES_PER_GARBAGE_BYTE: u64 = 2;
/// The most that one sweep moves, in multiples of the file size. The space is freed only when the sweep ends.
const SWEEP_FILES_MAX: u64 = 8;
/// The limits of one step: the pairs of the tree that it scans, and the bytes that it moves.
const STEP_PAIRS: usize = 8 * SCAN_PAIRS;
const STEP_BYTES: usize = 4 * 1024 * 1024;
/// Files that one step removes.
const STEP_FILES: usize = 8;

/// A pass over the tree that moves all live values out of `sparse_files`.
pub(super) struct Sweep {
    sparse_files: BTreeSet<u64>,
    /// Where the scan continues. No lower key points into `sparse_files`.
    next_key: Vec<u8>,
}

impl Sweep {
    /// Plans a sweep of the sparsest files, if there is too much garbage. The sweep frees at least half as
    /// much as it writes.
    fn plan(files: &ValueFiles, file_bytes: u64, has_space_for: impl Fn(u64) -> bool) -> Option<Self> {
        let garbage = |usage: FileUsage| usage.bytes.saturating_sub(usage.live_bytes + usage.unclaimed_bytes);
        let movable = || files.closed().filter(|(_, usage)| !usage.is_stuck);
        let garbage_bytes: u64 = movable().map(|(_, usage)| garbage(usage)).sum();
        let allowed = |live_bytes| live_bytes / LIVE_BYTES_PER_GARBAGE_BYTE;
        if garbage_bytes <= allowed(files.live_bytes()).max(GARBAGE_FILES_MIN * file_bytes) {
            return None;
        }
        let mut sparse: Vec<_> =
            movable().filter(|(_, usage)| allowed(usage.live_bytes) <= garbage(*usage)).collect();
        sparse.sort_by_key(|(_, usage)| usage.live_bytes);
        let mut moved_bytes = 0;
        let fitting = sparse.into_iter().take_while(|(_, usage)| {
            let had_room = moved_bytes < SWEEP_FILES_MAX * file_bytes;
            moved_bytes += usage.live_bytes;
            // Leave as much space again for checkpoints.
            had_room && has_space_for(2 * moved_bytes)
        });
        let sparse_files: BTreeSet<u64> = fitting.map(|(number, _)| number).collect();
        (!sparse_files.is_empty()).then(|| Self { sparse_files, next_key: keyspace::ALL_KEYS.0.to_vec() })
    }
}

/// Whether `value` is what its pointer describes. The start of an adopted value comes from the pointer
/// itself, so only the checksum can verify the file's part.
fn matches_pointer(key: &[u8], stored: &[u8], pointer: ValuePointer, value: &Bytes) -> bool {
    let is_copied = inline_parts(stored).0.is_empty();
    value.starts_with(&pointer.start) && (is_copied || frame::decode(key, value).is_ok())
}

impl ValueLogEngine {
    /// Removes some files without live values. Returns whether there were any.
    pub(super) fn remove_dead_files(&self) -> Result<bool, Error> {
        let dead: Vec<u64> = {
            let WriteState { files, adoptions, .. } = &mut *self.writes.lock();
            let dead = files.closed().filter(|(_, usage)| usage.live_bytes == 0);
            let dead: Vec<u64> = dead.map(|(number, _)| number).take(STEP_FILES).collect();
            if !Canary::RemovedFileAdopted.is_planted() {
                dead.iter().for_each(|number| adoptions.close(*number, files));
            }
            dead
        };
        if dead.is_empty() {
            return Ok(false);
        }
        // Flush first, so that a crash cannot bring back pointers into these files.
        self.flush()?;
        // Wait for reads in progress. Later reads find no pointer into these files.
        drop(self.reads.write());
        for number in dead {
            self.disk.remove(&file_path(&self.dir, number))?;
            self.has_removed_files.store(true, Ordering::Relaxed);
            let files = &mut self.writes.lock().files;
            files.forget(number);
            self.log_bytes.store(files.bytes(), Ordering::Relaxed);
        }
        Ok(true)
    }

    /// Does the next step of a sweep, if one is due. Returns whether it did any work.
    pub(super) fn sweep_step(&self) -> Result<bool, Error> {
        let Some(file_bytes) = self.file_bytes_max() else { return Ok(false) };
        let mut writes = self.writes.lock();
        self.close_adoptions(&mut writes);
        let has_space_for = |bytes| self.disk.has_space_for(bytes);
        let sweep = writes.sweep.take().or_else(|| Sweep::plan(&writes.files, file_bytes, has_space_for));
        let Some(mut sweep) = sweep else { return Ok(false) };
        let WriteState { files, adoptions, .. } = &mut *writes;
        sweep.sparse_files.iter().for_each(|number| adoptions.close(*number, files));
        if self.move_values(&mut writes, &mut sweep)? {
            writes.sweep = Some(sweep);
        } else {
            // The emptied files are removed next. Another sweep would not help with the others, so exclude
            // them.
            sweep.sparse_files.into_iter().for_each(|number| writes.files.mark_stuck(number));
        }
        Ok(true)
    }

    /// Moves the next values that belong in the log out of the tree. Returns whether there is more to look
    /// at.
    pub(super) fn move_out_of_tree(&self) -> Result<bool, Error> {
        let Some(file_bytes) = self.file_bytes_max().filter(|_| self.is_cold.get().is_some()) else {
            return Ok(false);
        };
        let mut writes = self.writes.lock();
        let Some(from) = &writes.unchecked_from else { return Ok(false) };
        // This needs spare space: the tree frees its copy only later, and checkpoints have priority.
        if !self.disk.has_space_for(2 * SWEEP_FILES_MAX * file_bytes) {
            return Ok(false);
        }
        let pairs = self.tree.scan(from, keyspace::ALL_KEYS.1, STEP_PAIRS, STEP_BYTES)?;
        let next_key = pairs.last().map(|(key, _)| [&key[..], &[0]].concat());
        // Skip corrupt values. A pointer has its own checksum, and would make the value's header look
        // verified.
        let misplaced = pairs.into_iter().filter(|(key, stored)| {
            self.belongs_in_log(key, stored.len()) && frame::decode(key, stored).is_ok()
        });
        let moved: Vec<_> = misplaced.map(|(key, stored)| (key, Some(stored.into()))).collect();
        if !moved.is_empty() {
            self.write_locked(&mut writes, moved)?;
        }
        writes.unchecked_from = next_key;
        Ok(writes.unchecked_from.is_some())
    }

    /// Scans the next pairs of the tree, and appends again the values that are in the sweep's files. Returns
    /// `false` at the end of the tree.
    fn move_values(&self, writes: &mut WriteState, sweep: &mut Sweep) -> Result<bool, Error> {
        let pairs = self.tree.scan(&sweep.next_key, keyspace::ALL_KEYS.1, STEP_PAIRS, SCAN_BYTES)?;
        let mut reader = self.reader();
        let mut moved = Vec::new();
        let mut bytes = 0;
        for (key, stored) in &pairs {
            if bytes >= STEP_BYTES {
                break;
            }
            sweep.next_key = [&key[..], &[0]].concat();
            if let Some(pointer) = ValuePointer::decode(key, stored)
                && sweep.sparse_files.contains(&pointer.file)
            {
                bytes += pointer.bytes as usize;
                match reader.resolve(key, stored.clone()) {
                    Ok(value) if matches_pointer(key, stored, pointer, &value) => {
                        moved.push((key.clone(), Some(value.into())))
                    }
                    // Do not move a corrupt value: a new pointer would make its header look verified.
                    outcome => {
                        let path = file_path(&self.dir, pointer.file);
                        tracing::error!(path = %path.display(), error = ?outcome.err(), "a value is damaged");
                        self.damaged_values.fetch_add(1, Ordering::Relaxed);
                        sweep.sparse_files.remove(&pointer.file);
                        writes.files.mark_stuck(pointer.file);
                    }
                }
            }
        }
        if !moved.is_empty() {
            let count = moved.len();
            self.write_locked(writes, moved)?;
            self.disk.count_swept(count);
        }
        Ok(!pairs.is_empty())
    }
}
