//! A FIFO log of remembered ids, compressed by column in chunks of 64 entries.
//!
//! The times and sequences of neighbouring entries differ in few bits, so an entry takes little more than the
//! 16 bytes of its id. Chunk boundaries differ between replicas, so no result may depend on them.

use std::collections::VecDeque;

use crate::ids::{Id128, TimestampMs};
use crate::queue::collections::columns::{Columns, Row};
use crate::queue::collections::seq_map::CHUNK;

const CHUNK_ENTRIES: usize = CHUNK as usize;
/// The column of [`IdEntry::expires_ms`].
const EXPIRY_COLUMN: usize = 2;

/// The part of a remembered value that is packed by column.
pub(super) type Numbers = [u64; 4];

#[derive(Clone, Copy, Debug)]
pub(super) struct IdEntry<'a> {
    pub(super) id: Id128,
    /// When the id stops counting, machine time, exclusive.
    pub(super) expires_ms: TimestampMs,
    pub(super) numbers: Numbers,
    /// The part of the value that does not fit into `numbers`. Usually empty.
    pub(super) extra: &'a [u8],
}

#[derive(Debug)]
struct Chunk {
    columns: Columns,
    extras: Box<[u8]>,
}

#[derive(Debug, Default)]
pub(super) struct IdLog {
    /// The packed chunks, oldest first. Each has [`CHUNK_ENTRIES`] entries.
    chunks: VecDeque<Chunk>,
    /// The newest entries, unpacked until they fill a chunk.
    tail: Vec<Row>,
    tail_extras: Vec<u8>,
    /// How many entries at the front of the first chunk (or of the tail, if there is no chunk) are already
    /// removed.
    removed: usize,
}

impl IdLog {
    pub(super) fn len(&self) -> usize {
        self.chunks.len() * CHUNK_ENTRIES + self.tail.len() - self.removed
    }

    /// The entry at `position`, counted from the oldest one.
    pub(super) fn get(&self, position: usize) -> Option<IdEntry<'_>> {
        let at = position + self.removed;
        let (row, extras) = match self.chunks.get(at / CHUNK_ENTRIES) {
            Some(chunk) => (chunk.columns.row(at % CHUNK_ENTRIES, CHUNK_ENTRIES), &chunk.extras[..]),
            None => (*self.tail.get(at - self.chunks.len() * CHUNK_ENTRIES)?, &self.tail_extras[..]),
        };
        let [hi, lo, expires_ms, numbers @ .., extra_end] = row;
        let extra = &extras[self.extra_start(at, extra_end)..extra_end as usize];
        Some(IdEntry { id: Id128 { hi, lo }, expires_ms, numbers, extra })
    }

    /// Where an entry's `extra` starts. Rows store only the end, so this is the end of the previous entry in
    /// the chunk.
    fn extra_start(&self, at: usize, extra_end: u64) -> usize {
        let Some(before) = (at % CHUNK_ENTRIES).checked_sub(1).filter(|_| extra_end != 0) else { return 0 };
        let [.., start] = match self.chunks.get(at / CHUNK_ENTRIES) {
            Some(chunk) => chunk.columns.row(before, CHUNK_ENTRIES),
            None => self.tail[before],
        };
        start as usize
    }

    pub(super) fn push(&mut self, entry: IdEntry<'_>) {
        let IdEntry { id, expires_ms, numbers: [a, b, c, d], extra } = entry;
        self.tail_extras.extend_from_slice(extra);
        self.tail.push([id.hi, id.lo, expires_ms, a, b, c, d, self.tail_extras.len() as u64]);
        if self.tail.len() == CHUNK_ENTRIES {
            // Copy into an allocation of the exact size. An allocator may keep the whole block when it is
            // asked to shrink it.
            let extras = std::mem::take(&mut self.tail_extras).as_slice().into();
            self.chunks.push_back(Chunk { columns: Columns::new(&self.tail), extras });
            self.tail.clear();
        }
    }

    /// Removes the oldest entry, which must exist.
    pub(super) fn pop(&mut self) {
        self.removed += 1;
        if self.removed == CHUNK_ENTRIES {
            self.removed = 0;
            self.chunks.pop_front();
            if self.chunks.len() < self.chunks.capacity() / 4 {
                self.chunks.shrink_to_fit();
            }
        }
    }

    /// Caps all expiry times at `until_ms`.
    pub(super) fn shorten(&mut self, until_ms: TimestampMs) {
        let shorten = |row: &mut Row| row[EXPIRY_COLUMN] = row[EXPIRY_COLUMN].min(until_ms);
        let mut rows = [Row::default(); CHUNK_ENTRIES];
        for chunk in &mut self.chunks {
            chunk.columns.read_all(&mut rows);
            rows.iter_mut().for_each(shorten);
            chunk.columns = Columns::new(&rows);
        }
        self.tail.iter_mut().for_each(shorten);
    }
}
