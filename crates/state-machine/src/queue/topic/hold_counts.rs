//! Reference counts: for each message of a topic, how many subscriptions still need it.
//!
//! Neighbours usually have the same count, so a packed chunk takes almost no space. Invariant: every chunk
//! that is not packed is in `unpacked_chunks`.

use crate::ids::Sequence;
use crate::queue::collections::columns::Columns;
use crate::queue::collections::seq_map::{PackedMap, chunk_of};

/// With this many unpacked chunks, they are packed without waiting for a checkpoint. This bounds the work of
/// packing, and the memory of a load.
const UNPACKED_CHUNKS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct HoldCounts {
    counts: PackedMap<u32, ChunkMeta>,
    /// The chunks that are not packed. Some may be gone already.
    unpacked_chunks: Vec<u64>,
    /// Payload bytes that were published since the topic was created or loaded.
    published_bytes: u64,
}

#[derive(Debug, Default)]
struct ChunkMeta {
    /// `published_bytes` before the first message of the chunk.
    bytes_before: u64,
    /// `bytes_before` is set. An `Option` would take the chunk into the allocator's next size class.
    has_begun: bool,
    in_unpacked_chunks: bool,
}

impl HoldCounts {
    /// Adds a loaded chunk, with its `live` messages and their payload bytes.
    pub(super) fn push_chunk(&mut self, chunk: u64, live: u64, bytes: u64) {
        let meta =
            ChunkMeta { bytes_before: self.published_bytes, has_begun: true, in_unpacked_chunks: false };
        self.counts.push_packed(chunk, live, Columns::default(), meta);
        self.published_bytes += bytes;
    }

    /// Adds a newly appended message.
    pub(super) fn push(&mut self, sequence: Sequence, bytes: u32) {
        let meta = self.counts.push(sequence, 0);
        if !meta.has_begun {
            meta.bytes_before = self.published_bytes;
            meta.has_begun = true;
        }
        self.published_bytes += u64::from(bytes);
        if !std::mem::replace(&mut meta.in_unpacked_chunks, true) {
            self.note_unpacked(sequence);
        }
    }

    /// Changes the count of a message, and returns the new one; `None` if the message is gone.
    #[inline]
    pub(super) fn change(&mut self, sequence: Sequence, change: impl FnOnce(u32) -> u32) -> Option<u32> {
        let (count, meta) = self.counts.get_with_meta(sequence)?;
        *count = change(*count);
        let count = *count;
        if !std::mem::replace(&mut meta.in_unpacked_chunks, true) {
            self.note_unpacked(sequence);
        }
        Some(count)
    }

    pub(super) fn remove(&mut self, sequence: Sequence) {
        let mut was_noted = true;
        self.counts
            .remove(sequence, |meta| was_noted = std::mem::replace(&mut meta.in_unpacked_chunks, true));
        if !was_noted {
            self.note_unpacked(sequence);
        }
    }

    fn note_unpacked(&mut self, sequence: Sequence) {
        if self.unpacked_chunks.len() >= UNPACKED_CHUNKS_MAX {
            self.pack();
        }
        self.unpacked_chunks.push(chunk_of(sequence));
    }

    pub(super) fn pack(&mut self) {
        for number in std::mem::take(&mut self.unpacked_chunks) {
            if let Some(chunk) = self.counts.chunk_mut(number) {
                chunk.meta.in_unpacked_chunks = false;
                chunk.pack();
            }
        }
    }

    pub(super) fn is_held(&self, sequence: Sequence) -> bool {
        self.counts.get(sequence).is_some_and(|count| count > 0)
    }

    /// Payload bytes that were published in the chunks behind that of `sequence`.
    pub(super) fn bytes_behind_chunk_of(&self, sequence: Sequence) -> u64 {
        let next = self.counts.chunks_from(chunk_of(sequence) + 1).next();
        next.map_or(0, |(_, chunk)| self.published_bytes - chunk.meta.bytes_before)
    }

    /// All messages with their counts, in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Sequence, u32)> {
        self.counts.iter()
    }

    /// Checks the invariant of the module.
    pub(super) fn check(&self) -> Result<(), String> {
        self.counts.check()?;
        let mut unpacked = self.counts.chunks_from(0).filter(|(_, chunk)| !chunk.is_packed());
        match unpacked.find(|(number, _)| !self.unpacked_chunks.contains(number)) {
            Some((number, _)) => Err(format!("the holds of chunk {number} would never be packed")),
            None => Ok(()),
        }
    }
}
