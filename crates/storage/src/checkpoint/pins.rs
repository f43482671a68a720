//! Copy-on-write for snapshot streams: preserves (*pins*) the checkpoint that a stream is reading while newer
//! checkpoints are written.
//!
//! The engines keep no old versions of rows. So before a commit changes a row that a stream has not read yet,
//! it saves the old value: in memory up to a limit, and beyond that in scratch rows on disk. Each row is
//! saved at most once for each stream.
//!
//! Invariant: a stream never makes a commit fail. If a row cannot be saved, the stream fails instead.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::MutexGuard;

use crate::Error;

use super::marks::{RowHeads, RowMark};
use super::rows::{ReplicaRows, SCAN_BYTES, SCAN_PAIRS};
use super::scratch::ScratchRows;
use super::split_row::SplitRow;

/// The maximum number of concurrent streams of one replica: enough for a snapshot to each peer, and some
/// backups.
pub const STREAMS_MAX: usize = 8;
/// The memory overhead of a saved row, in addition to its key and value, in bytes.
const SAVED_ROW_BYTES: usize = 128;

/// The pinned checkpoints of a replica, by stream number.
#[derive(Default)]
pub(super) struct Pins {
    by_stream: BTreeMap<u64, Pin>,
    next_stream: u64,
}

/// The checkpoint that one stream is reading: the current rows, overlaid with the saved old values.
pub(super) struct Pin {
    generation: u32,
    /// The stream has consumed all rows up to and including this key.
    read_through: Option<Bytes>,
    /// The old values of unread rows that commits have changed. `None` means that the row did not exist.
    saved: BTreeMap<Bytes, Option<Bytes>>,
    saved_bytes: usize,
    saved_bytes_max: usize,
    /// The old values that did not fit into `saved`, on disk.
    spilled: Option<Spilled>,
    /// Why the stream cannot continue.
    end_reason: Option<String>,
}

struct Spilled {
    old_values: ScratchRows,
    /// The keys of rows that did not exist in the pinned checkpoint, with empty values.
    new_keys: ScratchRows,
}

/// Where a row of the pinned checkpoint was found.
pub(super) enum FoundRow {
    Stored(RowHeads),
    Saved(Bytes),
    /// The row was created by a later commit, so the stream must skip it.
    Absent,
}

fn memory_bytes(key: &Bytes, before: Option<&Bytes>) -> usize {
    SAVED_ROW_BYTES + key.len() + before.map_or(0, Bytes::len)
}

impl Pins {
    /// Pins a checkpoint. Returns the new stream's number, or `None` if there are too many streams.
    pub(super) fn add(&mut self, generation: u32, saved_bytes_max: usize) -> Option<u64> {
        if self.by_stream.len() >= STREAMS_MAX {
            return None;
        }
        let pin = Pin {
            generation,
            read_through: None,
            saved: BTreeMap::new(),
            saved_bytes: 0,
            saved_bytes_max,
            spilled: None,
            end_reason: None,
        };
        self.next_stream += 1;
        self.by_stream.insert(self.next_stream, pin);
        Some(self.next_stream)
    }

    pub(super) fn remove(&mut self, stream: u64) {
        self.by_stream.remove(&stream);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_stream.is_empty()
    }

    /// Looks up a stream's pin. If the stream has been ended, the error gives the reason.
    pub(super) fn get(&mut self, stream: u64) -> Result<&mut Pin, String> {
        let pin = self.by_stream.get_mut(&stream).ok_or("it is not pinned")?;
        pin.end_reason.clone().map_or(Ok(pin), Err)
    }

    /// Ends all streams: their next reads fail with `why`.
    pub(super) fn end_all(&mut self, why: &str) {
        self.by_stream.values_mut().for_each(|pin| pin.end(why.to_owned()));
    }
}

impl Pin {
    /// Finds the next rows with keys above `after`, by merging the current, spilled and saved rows. Returns
    /// at least one row if any is left.
    pub(super) fn find_rows(
        &self,
        rows: &ReplicaRows,
        after: Option<&Bytes>,
    ) -> Result<BTreeMap<Bytes, FoundRow>, Error> {
        let after_key = after.map(|key| &key[..]);
        let current = rows.row_heads(self.generation, after_key)?;
        let spilled = self.spilled.as_ref().map(|spilled| spilled.old_values.row_heads(after_key));
        let spilled = spilled.transpose()?.unwrap_or_default();
        let from = after.cloned().map_or(Bound::Unbounded, Bound::Excluded);
        let saved: Vec<_> = self.saved.range((from, Bound::Unbounded)).take(SCAN_PAIRS).collect();
        // Each of the three sources was read only up to its own last key, so the merge is complete only up to
        // the lowest of those.
        let last_of = |found: &[RowHeads]| found.last().map(|row| row.key.clone());
        let last_saved = saved.last().filter(|_| saved.len() == SCAN_PAIRS).map(|(key, _)| Bytes::clone(key));
        let until = [last_of(&current), last_of(&spilled), last_saved].into_iter().flatten().min();
        let mut found = BTreeMap::new();
        for row in current {
            let is_new =
                self.spilled.as_ref().map_or(Ok(false), |spilled| spilled.new_keys.contains(&row.key))?;
            found.insert(row.key.clone(), if is_new { FoundRow::Absent } else { FoundRow::Stored(row) });
        }
        found.extend(spilled.into_iter().map(|row| (row.key.clone(), FoundRow::Stored(row))));
        for (key, before) in saved {
            found.insert(key.clone(), before.clone().map_or(FoundRow::Absent, FoundRow::Saved));
        }
        found.retain(|key, _| until.as_ref().is_none_or(|until| key <= until));
        Ok(found)
    }

    /// The value that a row has in the pinned checkpoint.
    pub(super) fn value(&self, rows: &ReplicaRows, key: &[u8]) -> Result<Option<Bytes>, Error> {
        if let Some(before) = self.saved.get(key) {
            return Ok(before.clone());
        }
        if let Some(spilled) = &self.spilled
            && let Some(before) = spilled.old_values.get(key)?
        {
            return Ok(Some(before));
        }
        rows.row(self.generation, key)
    }

    /// Records that rows up to `key` were read, and drops their values from memory.
    pub(super) fn advance_to(&mut self, key: Bytes) {
        while let Some(first) = self.saved.first_entry().filter(|first| *first.key() <= key) {
            let (key, before) = first.remove_entry();
            self.saved_bytes -= memory_bytes(&key, before.as_ref());
        }
        self.read_through = Some(key);
    }

    fn end(&mut self, why: String) {
        self.saved.clear();
        self.saved_bytes = 0;
        self.spilled = None;
        self.end_reason.get_or_insert(why);
    }

    /// Whether the row must be saved before it changes.
    fn needs_saving(&self, key: &Bytes) -> Result<bool, Error> {
        if self.read_through.as_ref().is_some_and(|read| key <= read) || self.saved.contains_key(key) {
            return Ok(false);
        }
        let Some(spilled) = &self.spilled else { return Ok(true) };
        Ok(!spilled.old_values.contains(key)? && !spilled.new_keys.contains(key)?)
    }

    /// Saves old values: in memory while they fit, otherwise on disk.
    fn save(&mut self, rows: &Arc<ReplicaRows>, changed: Vec<(Bytes, Option<Bytes>)>) -> Result<(), Error> {
        let mut old_values = Vec::new();
        let mut new_keys = Vec::new();
        for (key, before) in changed {
            let bytes = memory_bytes(&key, before.as_ref());
            if self.saved_bytes + bytes <= self.saved_bytes_max {
                self.saved_bytes += bytes;
                // Copy the value, because a slice would keep a larger buffer alive.
                self.saved.insert(key, before.map(|before| Bytes::copy_from_slice(&before)));
            } else if before.is_some() {
                old_values.push((key, before));
            } else {
                new_keys.push((key, Some(Bytes::new())));
            }
        }
        if old_values.is_empty() && new_keys.is_empty() {
            return Ok(());
        }
        let spilled = match self.spilled.take() {
            Some(spilled) => spilled,
            None => Spilled { old_values: ScratchRows::new(rows)?, new_keys: ScratchRows::new(rows)? },
        };
        let spilled = self.spilled.insert(spilled);
        spilled.old_values.write(&old_values)?;
        spilled.new_keys.write(&new_keys)
    }
}

impl ReplicaRows {
    /// Locks the pins, and removes those of streams that no longer exist.
    pub(super) fn live_pins(&self) -> MutexGuard<'_, Pins> {
        let mut pins = self.pinned.lock();
        let dropped = std::mem::take(&mut *self.dropped_streams.lock());
        dropped.into_iter().for_each(|stream| pins.remove(stream));
        pins
    }

    /// Saves the old values that streams still need, before `changes` are written. The caller holds the
    /// writer lock, so no stream can begin meanwhile. Only fatal errors are returned; any other error ends
    /// the affected stream.
    pub(super) fn save_for_streams(
        self: &Arc<Self>,
        changes: &BTreeMap<Bytes, Option<SplitRow>>,
    ) -> Result<(), Error> {
        let streams: Vec<u64> = self.live_pins().by_stream.keys().copied().collect();
        for stream in streams {
            let Err(error) = self.save_for_stream(stream, changes) else { continue };
            if let Ok(pin) = self.pinned.lock().get(stream) {
                pin.end(format!("a row changed and its old value could not be kept: {error}"));
            }
            if error.is_fatal() {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Saves old values for one stream. It locks `pinned` for one row at a time, because the reads for
    /// deliveries need that lock too.
    fn save_for_stream(
        self: &Arc<Self>,
        stream: u64,
        changes: &BTreeMap<Bytes, Option<SplitRow>>,
    ) -> Result<(), Error> {
        let save = |changed| self.pinned.lock().get(stream).map_or(Ok(()), |pin| pin.save(self, changed));
        let mut changed = Vec::new();
        let mut changed_bytes = 0;
        for (key, value) in changes {
            let generation = match self.pinned.lock().get(stream) {
                Ok(pin) if pin.needs_saving(key)? => pin.generation,
                Ok(_) => continue,
                Err(_) => return Ok(()),
            };
            let before = match self.row(generation, key) {
                Ok(before) => before,
                Err(Error::Corrupt { .. }) if self.is_repair(generation, key, value.as_ref()) => continue,
                Err(error) => return Err(error),
            };
            changed_bytes += memory_bytes(key, before.as_ref());
            changed.push((key.clone(), before));
            if changed_bytes >= SCAN_BYTES {
                save(std::mem::take(&mut changed))?;
                changed_bytes = 0;
            }
        }
        save(changed)
    }

    /// Whether `value` repairs a corrupt row, that is, matches the checksums in the row's headers. The stream
    /// can then read the new value, and nothing needs to be saved.
    fn is_repair(&self, generation: u32, key: &Bytes, value: Option<&SplitRow>) -> bool {
        let value = value.cloned().map(SplitRow::join);
        let stored = self.heads_of(generation, key.clone()).and_then(|heads| heads.mark());
        value.is_some_and(|value| stored.is_ok_and(|stored| stored == RowMark::of(key.clone(), &value)))
    }
}
