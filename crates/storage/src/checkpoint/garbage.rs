//! Deletes obsolete checkpoint rows in the background, in bounded steps.
//!
//! A *generation* is one complete set of a replica's rows, and only the manifest's generation is in use.
//! There are three kinds of garbage, and each is found again after a restart:
//! - Rows of other generations are found by a scan.
//! - Rows of destroyed replicas are found by a tombstone.
//! - Key ranges that the state machine has reported as obsolete are tracked only in memory. The state machine
//!   reports them again when it is loaded.
//!
//! Invariant: a row that is written after its range was reported is not garbage.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::Error;
use crate::format::Fields;
use crate::keyspace;

use super::engine::Engine;
use super::frame;
use super::manifest::Manifest;
use super::rows::{Batch, ReplicaRows, SCAN_BYTES, damaged_row};
use super::scratch::SCRATCH_PREFIX;

/// Stored keys `start..end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyRange {
    pub(super) start: Vec<u8>,
    pub(super) end: Vec<u8>,
}

impl KeyRange {
    fn of_generation(replica: u64, generation: u32) -> Self {
        Self {
            start: keyspace::generation_start(replica, generation),
            end: keyspace::generation_end(replica, generation),
        }
    }
}

/// A replica's rows that are waiting to be deleted, and its next unused generation.
#[derive(Default)]
pub(super) struct Garbage {
    /// No stored row has this generation or a higher one.
    pub(super) next_generation: u32,
    /// Ranges of other generations, which no manifest counts.
    uncounted: VecDeque<KeyRange>,
    /// Whether the store holds a tombstone for this replica.
    has_destroyed_mark: bool,
    /// Ranges of a checkpoint that failed verification. They are kept until another checkpoint is in use.
    rejected: Vec<KeyRange>,
    /// Ranges of the generation in use. Its manifest still counts their rows.
    counted: VecDeque<KeyRange>,
    /// The generation of the checkpoint that failed verification, while its rows are kept.
    pub(super) rejected_generation: Option<u32>,
    /// The generations of snapshots that earlier processes began to receive, in ascending order. None of
    /// their rows has been deleted yet, so the transfer can resume.
    unfinished: Vec<u32>,
}

impl Garbage {
    /// Finds the replica's leftover generations, which are all except `current`.
    pub(super) fn find(engine: &dyn Engine, replica: u64, current: Option<u32>) -> Result<Self, Error> {
        let after_current = current.map_or(Ok(0), |current| generation_after(replica, current))?;
        let mark = engine.get(&keyspace::destroyed_mark(replica))?;
        let is_marked = mark.is_some();
        let after_mark = mark.map_or(Ok(0), |mark| parse_destroyed_mark(replica, &mark))?;
        let unused_from = after_current.max(after_mark);
        let mut garbage =
            Self { next_generation: unused_from, has_destroyed_mark: is_marked, ..Self::default() };
        // Skip from one generation to the next. Any but the current one is from an unfinished snapshot
        // install, or was replaced by a finished one.
        let mut from = keyspace::generation_start(replica, 0);
        let end = keyspace::replica_end(replica);
        while let Some((stored_key, _)) = engine.scan_heads(&from, &end, 1, 1)?.into_iter().next() {
            let (generation, key, _) = keyspace::parse_row(replica, &stored_key)
                .ok_or_else(|| damaged_row(&stored_key, "it is not the key of a row"))?;
            if Some(generation) != current {
                garbage.add_generation(replica, generation);
                garbage.next_generation = garbage.next_generation.max(generation_after(replica, generation)?);
            }
            if generation >= unused_from && key.first() != Some(&SCRATCH_PREFIX) {
                garbage.unfinished.push(generation);
            }
            from = keyspace::generation_end(replica, generation);
        }
        Ok(garbage)
    }

    /// Allocates a generation that no stored row has.
    pub(super) fn take_generation(&mut self, replica: u64) -> Result<u32, Error> {
        let generation = self.next_generation;
        self.next_generation = generation_after(replica, generation)?;
        Ok(generation)
    }

    /// Adds all rows of a generation that is not, or no longer, in use.
    pub(super) fn add_generation(&mut self, replica: u64, generation: u32) {
        self.uncounted.push_back(KeyRange::of_generation(replica, generation));
    }

    /// Removes the newest partly received snapshot from the garbage and returns its generation, so that the
    /// transfer can resume.
    pub(super) fn take_unfinished(&mut self, replica: u64) -> Option<u32> {
        let generation = std::mem::take(&mut self.unfinished).pop()?;
        let taken = KeyRange::of_generation(replica, generation);
        self.uncounted.retain(|range| *range != taken);
        self.rejected.retain(|range| *range != taken);
        Some(generation)
    }

    /// Marks all rows as garbage, because the replica has been destroyed.
    pub(super) fn add_all_generations(&mut self, replica: u64) {
        self.uncounted.clear();
        self.rejected.clear();
        self.rejected_generation = None;
        self.unfinished.clear();
        self.counted.clear();
        self.has_destroyed_mark = true;
        self.uncounted.push_back(KeyRange {
            start: keyspace::generation_start(replica, 0),
            end: keyspace::generation_start(replica, self.next_generation),
        });
    }

    /// Protects the ranges found so far until [`Garbage::release_rejected`]. `manifest` is the stored
    /// manifest of the rejected checkpoint.
    pub(super) fn keep_rejected(&mut self, manifest: Option<Result<Manifest, Error>>) {
        let rejected = match manifest {
            Some(Ok(manifest)) => Some(manifest.generation),
            Some(Err(_)) => self.unfinished.first().copied(),
            None => None,
        };
        self.rejected_generation = rejected;
        self.unfinished.retain(|generation| Some(*generation) > rejected);
        self.rejected.extend(self.uncounted.drain(..));
    }

    /// Allows the rejected checkpoint's rows to be deleted, once a new checkpoint is in use.
    pub(super) fn release_rejected(&mut self) {
        self.rejected_generation = None;
        self.uncounted.extend(self.rejected.drain(..));
    }

    /// Adds rows of the generation in use.
    pub(super) fn add_counted(&mut self, range: KeyRange) {
        if range.start < range.end {
            self.counted.push_back(range);
        }
    }

    /// Forgets the ranges of the generation in use, because the whole generation becomes garbage.
    pub(super) fn drop_counted(&mut self) {
        self.counted.clear();
    }

    /// Takes `start..end`, a row that was just written, out of the garbage.
    pub(super) fn exclude_row(&mut self, start: &[u8], end: &[u8]) {
        for _ in 0..self.counted.len() {
            let Some(range) = self.counted.pop_front() else { return };
            if end <= &range.start[..] || &range.end[..] <= start {
                self.counted.push_back(range);
                continue;
            }
            self.add_counted(KeyRange { start: range.start, end: start.to_vec() });
            self.add_counted(KeyRange { start: end.to_vec(), end: range.end });
        }
    }

    /// True when [`super::ReplicaCheckpoint::collect_garbage`] has nothing to do.
    pub(super) fn is_collected(&self) -> bool {
        let keeps_mark = self.has_destroyed_mark && self.rejected.is_empty();
        self.uncounted.is_empty() && self.counted.is_empty() && !keeps_mark
    }

    pub(super) fn has_counted(&self) -> bool {
        !self.counted.is_empty()
    }
}

impl ReplicaRows {
    /// Deletes up to `pairs_max` stored pairs of generations that are not in use. Returns how many.
    pub(super) fn collect_uncounted(&self, pairs_max: usize) -> Result<usize, Error> {
        loop {
            let next = {
                let mut garbage = self.garbage.lock();
                garbage.unfinished.clear();
                garbage.uncounted.front().cloned()
            };
            let Some(range) = next else {
                return self.remove_destroyed_mark().map(|()| 0);
            };
            let deleted = delete_range(&*self.engine, &range, pairs_max)?;
            if deleted > 0 {
                return Ok(deleted);
            }
            self.garbage.lock().uncounted.pop_front();
        }
    }

    /// Removes a destroyed replica's tombstone once its rows are gone.
    fn remove_destroyed_mark(&self) -> Result<(), Error> {
        let is_finished = {
            let garbage = self.garbage.lock();
            garbage.has_destroyed_mark && garbage.uncounted.is_empty() && garbage.rejected.is_empty()
        };
        if is_finished {
            self.engine.write(vec![(keyspace::destroyed_mark(self.replica), None)])?;
            self.garbage.lock().has_destroyed_mark = false;
        }
        Ok(())
    }

    /// Deletes about `pairs_max` stored pairs of the generation in use, and subtracts them from the manifest.
    /// Returns the number deleted. The caller holds the writer lock.
    pub(super) fn collect_counted(&self, pairs_max: usize) -> Result<usize, Error> {
        loop {
            let Some(range) = self.garbage.lock().counted.front().cloned() else { return Ok(0) };
            let mut found = self.engine.scan_heads(&range.start, &range.end, pairs_max.max(1), SCAN_BYTES)?;
            let Some((last, _)) = found.last() else {
                self.garbage.lock().counted.pop_front();
                continue;
            };
            // Extend the batch to the end of its last row, because a row with missing pieces would be
            // corrupt.
            let not_a_row = || damaged_row(last, "it is not the key of a row");
            let (generation, key, _) = keyspace::parse_row(self.replica, last).ok_or_else(not_a_row)?;
            let row_end = keyspace::row_end(self.replica, generation, &key);
            let from = [&last[..], &[0]].concat();
            found.extend(self.engine.scan_heads(&from, &row_end, usize::from(u16::MAX), usize::MAX)?);
            let mut manifest = self.next_manifest()?;
            let mut batch: Batch = Vec::with_capacity(found.len() + 1);
            for (stored_key, head) in found {
                // Verify first: subtracting a corrupt pair would falsify the manifest.
                frame::decode_head(&stored_key, &head)?;
                manifest.subtract(&stored_key, &head);
                // Count each row once, at its piece 0.
                if stored_key.ends_with(&[0, 0]) {
                    manifest.row_count = manifest.row_count.wrapping_sub(1);
                    keyspace::row_key(&stored_key)
                        .iter()
                        .for_each(|key| self.summaries.lock().invalidate(key));
                }
                batch.push((stored_key, None));
            }
            let deleted = batch.len();
            batch.push((keyspace::manifest(self.replica), Some(manifest.encode(self.replica))));
            // The next commit syncs this write. After a crash before that, the state machine reports the
            // range again.
            let no_reads = self.pinned.lock();
            self.write(batch)?;
            drop(no_reads);
            *self.manifest.write() = Some(manifest);
            return Ok(deleted);
        }
    }
}

fn generation_after(replica: u64, generation: u32) -> Result<u32, Error> {
    generation.checked_add(1).ok_or_else(|| Error::Engine {
        operation: "begin a generation",
        why: format!("replica {replica} has used all of them"),
    })
}

/// Deletes up to `pairs_max` pairs of a range. Returns how many.
fn delete_range(engine: &dyn Engine, range: &KeyRange, pairs_max: usize) -> Result<usize, Error> {
    let found = engine.scan_heads(&range.start, &range.end, pairs_max.max(1), SCAN_BYTES)?;
    if !found.is_empty() {
        engine.write(found.iter().map(|(stored_key, _)| (stored_key.clone(), None)).collect())?;
    }
    Ok(found.len())
}

/// The tombstone of a destroyed replica, which declares the rows of all generations below `below` garbage.
pub(super) fn destroyed_mark(replica: u64, below: u32) -> (Vec<u8>, Option<Bytes>) {
    let key = keyspace::destroyed_mark(replica);
    let mark = frame::encode(&key, 1, &below.to_le_bytes());
    (key, Some(mark))
}

fn parse_destroyed_mark(replica: u64, mark: &Bytes) -> Result<u32, Error> {
    let key = keyspace::destroyed_mark(replica);
    let (_, payload) = frame::decode(&key, mark)?;
    Fields::new(&payload)
        .u32()
        .ok_or_else(|| damaged_row(&key, "the mark of a destroyed replica is too short"))
}

/// Deletes up to `pairs_max` stored pairs of destroyed replicas, including those that earlier processes
/// destroyed. Returns how many; 0 means that none are left.
///
/// # Errors
/// Errors of the engine; [`Error::Corrupt`] when a tombstone cannot be read, in which case its rows stay.
pub fn collect_destroyed(engine: &dyn Engine, pairs_max: usize) -> Result<usize, Error> {
    let (start, end) = keyspace::DESTROYED_MARKS;
    while let Some((key, mark)) = engine.scan(start, end, 1, usize::MAX)?.into_iter().next() {
        let replica =
            keyspace::parse_replica(&key).ok_or_else(|| damaged_row(&key, "it is not a mark's key"))?;
        let below = parse_destroyed_mark(replica, &mark)?;
        let range = KeyRange {
            start: keyspace::generation_start(replica, 0),
            end: keyspace::generation_start(replica, below),
        };
        let deleted = delete_range(engine, &range, pairs_max)?;
        if deleted > 0 {
            return Ok(deleted);
        }
        engine.write(vec![(key, None)])?;
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start: &[u8], end: &[u8]) -> KeyRange {
        KeyRange { start: start.to_vec(), end: end.to_vec() }
    }

    #[test]
    fn a_row_that_is_written_into_garbage_is_kept() {
        let mut garbage = Garbage::default();
        garbage.add_counted(range(b"b", b"f"));
        garbage.add_counted(range(b"x", b"z"));
        garbage.exclude_row(b"a", b"b");
        garbage.exclude_row(b"c", b"d");
        garbage.exclude_row(b"f", b"g");
        garbage.exclude_row(b"x", b"xx");
        let mut left: Vec<KeyRange> = garbage.counted.into();
        left.sort_by(|one, other| one.start.cmp(&other.start));
        assert_eq!(left, [range(b"b", b"c"), range(b"d", b"f"), range(b"xx", b"z")]);
    }
}
