//! Gives the space of values back that the tree no longer points to.
//!
//! A queue is consumed in order, so most files lose all their values and are removed as they are. Where a few
//! values stay in many files, a sweep through the tree appends these again. Once after each start, another
//! pass moves the values to the log that earlier versions have left in the tree.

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

/// No sweep begins with less garbage than this many files hold.
const GARBAGE_FILES_MIN: u64 = 2;
/// There may be one byte of garbage for this many live ones. With pages of which a quarter may be settled,
/// the files then take at most twice the size of the messages.
const LIVE_BYTES_PER_GARBAGE_BYTE: u64 = 2;
/// One sweep moves at most what this many files hold. The space comes back only at its end.
const SWEEP_FILES_MAX: u64 = 8;
/// Pairs of the tree that one step looks at, and the bytes that it moves.
const STEP_PAIRS: usize = 8 * SCAN_PAIRS;
const STEP_BYTES: usize = 4 * 1024 * 1024;
/// Files that one step removes.
const STEP_FILES: usize = 8;

pub(super) struct Sweep {
    sparse_files: BTreeSet<u64>,
    /// No key below this one points into them.
    next_key: Vec<u8>,
}

impl Sweep {
    /// A sweep if there is too much garbage. It then frees at least half as much as it writes.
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
            // As much again is left for checkpoints.
            had_room && has_space_for(2 * moved_bytes)
        });
        let sparse_files: BTreeSet<u64> = fitting.map(|(number, _)| number).collect();
        (!sparse_files.is_empty()).then(|| Self { sparse_files, next_key: keyspace::ALL_KEYS.0.to_vec() })
    }
}

/// The start of an adopted value comes from the pointer itself, so only its checksum tells of the file.
fn is_as_pointed(key: &[u8], stored: &[u8], pointer: ValuePointer, value: &Bytes) -> bool {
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
        // After a crash the tree must not point into them again.
        self.flush()?;
        // Reads that begin from now on find no pointer into them.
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

    /// Does the next part of a sweep, if one is due. Returns whether it has done any.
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
            // Those that are empty now are removed next. Another sweep would not help the others.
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
        // The tree gives the space back only later, and checkpoints come first.
        if !self.disk.has_space_for(2 * SWEEP_FILES_MAX * file_bytes) {
            return Ok(false);
        }
        let pairs = self.tree.scan(from, keyspace::ALL_KEYS.1, STEP_PAIRS, STEP_BYTES)?;
        let next_key = pairs.last().map(|(key, _)| [&key[..], &[0]].concat());
        // A pointer would vouch for a damaged value.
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

    /// Returns `false` at the end of the tree.
    fn move_values(&self, writes: &mut WriteState, sweep: &mut Sweep) -> Result<bool, Error> {
        let pairs = self.tree.scan(&sweep.next_key, keyspace::ALL_KEYS.1, STEP_PAIRS, SCAN_BYTES)?;
        let (mut reader, mut moved, mut bytes) = (self.reader(), Vec::new(), 0);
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
                    Ok(value) if is_as_pointed(key, stored, pointer, &value) => {
                        moved.push((key.clone(), Some(value.into())))
                    }
                    // A new pointer would vouch for the damage.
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
