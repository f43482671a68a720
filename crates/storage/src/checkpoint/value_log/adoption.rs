//! Avoids writing large message bodies twice: the value log *adopts* a WAL segment by hard-linking its file,
//! and points into it instead of copying the bodies (docs/adr/0091).
//!
//! A segment is identified by its *incarnation*, which increases with each new segment. It is adopted only if
//! the recent segments consist mostly of bodies that checkpoints store. For each adopted segment, the WAL
//! allocates a *spare* file as a replacement.
//!
//! Invariants: a file's link is durable before a pointer into it is written. A file gets no new pointers once
//! it is being compacted or removed.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use phalanx_canary::Canary;

use super::files::ValueFiles;
use super::pointer::{INLINE_BYTES_MAX, ValuePointer};
use super::{ValueLogEngine, WriteState, append_values};
use crate::Error;
use crate::checkpoint::split_value::SplitValue;
use crate::wal::{BodyLocation, LoggedEntry, Wal};

/// A segment is judged only once checkpoints have stored bodies of at least its size divided by this. Less
/// says too little about the workload.
const SAMPLE_DIVISOR: u64 = 8;
/// The number of segments by which checkpoints may lag behind the WAL.
const RECENT_SEGMENTS: u64 = 3;

/// How much checkpoints have used of each recent WAL segment, by incarnation.
#[derive(Default)]
pub(super) struct Adoptions(BTreeMap<u64, SegmentUsage>);

struct SegmentUsage {
    /// The total size of the segment's bodies that checkpoints have stored. They lie between offsets `start`
    /// and `end`.
    bytes: u64,
    start: u64,
    end: u64,
    state: AdoptionState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AdoptionState {
    Undecided,
    Adopted { file: u64 },
    Rejected,
}

impl SegmentUsage {
    /// Whether stored bodies make up over two thirds of their range. With more garbage than that, compaction
    /// would copy them anyway.
    fn is_dense(&self, segment_bytes: u64) -> bool {
        self.bytes >= segment_bytes / SAMPLE_DIVISOR && 3 * self.bytes > 2 * (self.end - self.start)
    }
}

impl Adoptions {
    fn record_body(&mut self, incarnation: u64, start: u64, bytes: u64) {
        let first = SegmentUsage { bytes: 0, start, end: start, state: AdoptionState::Undecided };
        let segment = self.0.entry(incarnation).or_insert(first);
        segment.bytes += bytes;
        segment.start = segment.start.min(start);
        segment.end = segment.end.max(start + bytes);
    }

    /// Whether to adopt a segment. It has only just begun when that is decided, so the preceding segments
    /// count too.
    fn is_worthwhile(&self, incarnation: u64, segment_bytes: u64) -> bool {
        let mut recent = self.0.range(incarnation.saturating_sub(RECENT_SEGMENTS)..=incarnation);
        recent.any(|(_, segment)| segment.is_dense(segment_bytes))
    }

    /// Stops creating pointers into this file.
    pub(super) fn close(&mut self, file: u64, files: &mut ValueFiles) {
        self.0.retain(|_, segment| segment.state != AdoptionState::Adopted { file });
        files.stop_growing(file);
    }

    fn close_before(&mut self, incarnation: u64, files: &mut ValueFiles) {
        let recent = self.0.split_off(&incarnation);
        for segment in std::mem::replace(&mut self.0, recent).into_values() {
            if let AdoptionState::Adopted { file } = segment.state {
                files.stop_growing(file);
            }
        }
    }
}

impl ValueLogEngine {
    pub(super) fn wal(&self) -> Option<Arc<Wal>> {
        self.wal.get().and_then(Weak::upgrade)
    }

    /// Makes values durable in the value log, by adoption or by copying, and replaces each with its pointer.
    /// The values count as live from here on. A segment is adopted only if its spare leaves `needed_bytes` of
    /// disk space for the rest of the batch.
    pub(super) fn store_values(
        &self,
        files: &mut ValueFiles,
        adoptions: &mut Adoptions,
        pairs: Vec<(&Vec<u8>, &mut SplitValue)>,
        needed_bytes: u64,
    ) -> Result<(), Error> {
        let Some(wal) = self.wal() else { return append_values(files, pairs) };
        let mut copied = Vec::new();
        let mut located = Vec::new();
        for (key, value) in pairs {
            let origin = value.origin.take().filter(|_| value.len() - value.body_bytes() <= INLINE_BYTES_MAX);
            match origin.and_then(|origin| Some((wal.locate_body(origin.entry)?, origin))) {
                Some((location, origin)) => {
                    let offset = location.offset + origin.offset as u64;
                    adoptions.record_body(location.incarnation, offset, value.body_bytes() as u64);
                    located.push((key, value, origin, location, offset));
                }
                None => copied.push((key, value)),
            }
        }
        let mut pointers = Vec::with_capacity(located.len());
        for (key, value, origin, location, offset) in located {
            let adopted = self.adopted_file(&wal, files, adoptions, origin.entry, location, needed_bytes)?;
            let Some(file) = adopted else {
                copied.push((key, value));
                continue;
            };
            let pointer =
                ValuePointer { file, offset, bytes: value.body_bytes() as u32, start: value.start() };
            let (head, tail) = value.around_body();
            *value = pointer.encode_with_parts(key, &head, tail).into();
            pointers.push(pointer);
        }
        if !copied.is_empty() {
            // Write in key order, because rows are read in that order.
            copied.sort_by_key(|(key, _)| *key);
            append_values(files, copied)?;
        }
        for pointer in pointers {
            files.add_live(pointer);
            self.adopted_bytes.fetch_add(pointer.bytes.into(), Ordering::Relaxed);
        }
        Ok(())
    }

    /// The number of the value log file for an entry's segment, which is adopted now if that is worthwhile.
    /// Returns `None` if the body must be copied.
    fn adopted_file(
        &self,
        wal: &Wal,
        files: &mut ValueFiles,
        adoptions: &mut Adoptions,
        entry: LoggedEntry,
        location: BodyLocation,
        needed_bytes: u64,
    ) -> Result<Option<u64>, Error> {
        let is_worthwhile = self.limits.adopts_every_segment
            || adoptions.is_worthwhile(location.incarnation, wal.segment_bytes());
        let segment = adoptions.0.get_mut(&location.incarnation).expect("its body was just counted");
        if segment.state == AdoptionState::Undecided && is_worthwhile {
            let has_space = self.disk.has_space_for(wal.segment_bytes() + needed_bytes);
            let file = if has_space { files.adopt(wal, entry, location)? } else { None };
            segment.state = file.map_or(AdoptionState::Rejected, |file| AdoptionState::Adopted { file });
        }
        Ok(match segment.state {
            AdoptionState::Adopted { file } => Some(file),
            AdoptionState::Undecided | AdoptionState::Rejected => None,
        })
    }

    /// Closes adopted files, so that compaction counts their unused parts as garbage: the old files, or all
    /// of them if disk space is short.
    pub(super) fn close_adoptions(&self, writes: &mut WriteState) {
        if let Some(wal) = self.wal().filter(|_| !writes.adoptions.0.is_empty()) {
            let oldest = wal.newest_incarnation().saturating_sub(RECENT_SEGMENTS);
            let kept = if wal.has_space_to_lend() { oldest } else { u64::MAX };
            writes.adoptions.close_before(kept, &mut writes.files);
        }
    }

    /// Tells the WAL to delete the spares of removed files. This is a separate step because startup may
    /// remove files before the store is connected to the WAL.
    pub(super) fn end_loans(&self) -> Result<(), Error> {
        match self.wal() {
            Some(wal) if self.has_removed_files.swap(false, Ordering::Relaxed) => {
                // Sync the removal first: a link that a power cut restored would need its spare again.
                if !Canary::RemovalNotSynced.is_planted() {
                    let _not_set_aside = self.reads.read();
                    self.disk.sync_names(&self.dir)?;
                }
                wal.end_loans()
            }
            _ => Ok(()),
        }
    }
}
