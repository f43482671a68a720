//! Keeps segments of the log as files of the value log, in place of copies of their bodies (docs/adr/0091).
//!
//! Invariants: a file's name is durable before a pointer into it is written; a file gets no new pointer once
//! it is being swept or removed.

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

/// Less than this share of a segment says too little about the load.
const SAMPLE_DIVISOR: u64 = 8;
/// Checkpoints may be this many segments behind the log.
const RECENT_SEGMENTS: u64 = 3;

/// What checkpoints have wanted of the recent segments, by incarnation.
#[derive(Default)]
pub(super) struct Adoptions(BTreeMap<u64, WantedSegment>);

struct WantedSegment {
    /// The size of the bodies that checkpoints have stored. They lie between `start` and `end`.
    bytes: u64,
    start: u64,
    end: u64,
    state: AdoptionState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AdoptionState {
    Undecided,
    Adopted { file: u64 },
    Refused,
}

impl WantedSegment {
    /// A sweep would copy the bodies of a file of which a third is garbage.
    fn is_dense(&self, segment_bytes: u64) -> bool {
        self.bytes >= segment_bytes / SAMPLE_DIVISOR && 3 * self.bytes > 2 * (self.end - self.start)
    }
}

impl Adoptions {
    fn want(&mut self, incarnation: u64, start: u64, bytes: u64) {
        let first = WantedSegment { bytes: 0, start, end: start, state: AdoptionState::Undecided };
        let segment = self.0.entry(incarnation).or_insert(first);
        segment.bytes += bytes;
        segment.start = segment.start.min(start);
        segment.end = segment.end.max(start + bytes);
    }

    /// A segment has only begun when it is adopted, so those before it speak for it.
    fn is_worthwhile(&self, incarnation: u64, segment_bytes: u64) -> bool {
        let mut recent = self.0.range(incarnation.saturating_sub(RECENT_SEGMENTS)..=incarnation);
        recent.any(|(_, segment)| segment.is_dense(segment_bytes))
    }

    /// No more pointers into this file are made.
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

    /// Makes values durable, and puts their pointers in their place. They count as live from now on.
    /// Spares leave `needed_bytes` of the disk to the rest of the batch.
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
                    adoptions.want(location.incarnation, offset, value.body_bytes() as u64);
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
            // Rows are read in the order of their keys.
            copied.sort_by_key(|(key, _)| *key);
            append_values(files, copied)?;
        }
        for pointer in pointers {
            files.add_live(pointer);
            self.adopted_bytes.fetch_add(pointer.bytes.into(), Ordering::Relaxed);
        }
        Ok(())
    }

    /// The file that the segment of an entry is in the value log, if it is adopted or should be now.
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
            segment.state = file.map_or(AdoptionState::Refused, |file| AdoptionState::Adopted { file });
        }
        Ok(match segment.state {
            AdoptionState::Adopted { file } => Some(file),
            AdoptionState::Undecided | AdoptionState::Refused => None,
        })
    }

    /// Lets sweeps see what is unused in adopted files: in old ones, and in all if space is short.
    pub(super) fn close_adoptions(&self, writes: &mut WriteState) {
        if let Some(wal) = self.wal().filter(|_| !writes.adoptions.0.is_empty()) {
            let oldest = wal.newest_incarnation().saturating_sub(RECENT_SEGMENTS);
            let kept = if wal.has_space_to_lend() { oldest } else { u64::MAX };
            writes.adoptions.close_before(kept, &mut writes.files);
        }
    }

    /// Has the log drop the spares of removed files. A start may remove some before it knows the log.
    pub(super) fn end_loans(&self) -> Result<(), Error> {
        match self.wal() {
            Some(wal) if self.has_removed_files.swap(false, Ordering::Relaxed) => {
                // A name that a power cut brought back would need its spare again.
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
