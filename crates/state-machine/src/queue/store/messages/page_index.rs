//! Builds a *page index*: a summary of a range of pages (checkpoint rows of messages) with hashes instead of
//! payloads. A node that starts reads the index instead of the pages.
//!
//! The index has the same packed columns as memory, so a load only copies and validates them. State rows are
//! loaded on top of it, as they are on top of pages, so deliveries do not invalidate it.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use super::Messages;
use super::groups::NO_GROUP;
use super::slot::Slot;
use super::table::PageMeta;
use crate::digest;
use crate::ids::Sequence;
use crate::queue::collections::columns::{Columns, Row};
use crate::queue::collections::seq_map::{CHUNK, Pack as _, PackedChunk, bits, chunk_of, first_in_chunk};

/// The format version. Raise it when the packed form of slots or spans changes: the next start then reads the
/// pages instead.
pub(super) const INDEX_FORMAT: u32 = 1;
/// No index crosses a multiple of this many chunks, so that a rebuilt index fits between its old neighbours.
const INDEX_CHUNKS_MAX: u64 = 64;
/// An index ends early after about this many payload bytes, because a start must read them all if one of its
/// pages changed.
const COVERED_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// An index saves no time if it covers fewer pages than this, and also fewer bytes than `COVERED_BYTES_MIN`.
const COVERED_PAGES_MIN: u64 = 4;
const COVERED_BYTES_MIN: u64 = 64 * 1024;

/// The index of a range of pages. Stored.
#[derive(prost::Message)]
pub(super) struct PageIndex {
    /// The format version: [`INDEX_FORMAT`].
    #[prost(uint32, tag = "1")]
    pub(super) format: u32,
    /// The chunks, in ascending order.
    #[prost(message, repeated, tag = "2")]
    pub(super) chunks: Vec<IndexedChunk>,
    /// The ordering keys. The group of an indexed slot is a position in this list.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(super) keys: Vec<Bytes>,
}

/// The index of the pages in one chunk of 64 sequences. Stored.
#[derive(prost::Message)]
pub(super) struct IndexedChunk {
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
    /// A bit for each message in a page: see [`PageMeta::written`].
    #[prost(fixed64, tag = "2")]
    pub(super) written: u64,
    /// A bit for each message that starts a page: see [`PageMeta::page_starts`].
    #[prost(fixed64, tag = "3")]
    pub(super) page_starts: u64,
    /// Encoded [`Columns`] with a slot for each bit of `written`.
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) slots: Bytes,
    /// A bit for each message that has a span of records.
    #[prost(fixed64, tag = "5")]
    pub(super) with_span: u64,
    /// Encoded [`Columns`] with a span for each bit of `with_span`.
    #[prost(bytes = "bytes", tag = "6")]
    pub(super) spans: Bytes,
}

/// The sequences that one index would cover, and their pages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct IndexSpan {
    /// The first sequence of the first page.
    pub(crate) first: Sequence,
    /// The exclusive end, which is the start of a chunk.
    pub(crate) end: Sequence,
    pub(crate) page_count: u64,
    pub(crate) message_count: u64,
    pub(crate) is_worth_an_index: bool,
    /// Hash of the page boundaries and their messages. It shows whether the pages have changed.
    layout_hash: u64,
}

impl IndexSpan {
    /// Whether every sequence of the span is in a page.
    pub(crate) fn is_full(&self) -> bool {
        // There is no sequence 0, so the first chunk has one message less.
        self.message_count == self.end - first_in_chunk(chunk_of(self.first)).max(1)
    }
}

impl Messages {
    /// The first page from the chunk of `from` on.
    pub(in crate::queue) fn first_page_from(&self, from: Sequence) -> Option<Sequence> {
        // Each checkpoint writes all messages, so if this chunk has no page, no later one has.
        let (number, chunk) = self.table.slots.chunks_from(chunk_of(from)).next()?;
        bits(chunk.meta.page_starts).next().map(|at| first_in_chunk(number) + at)
    }

    /// The span of an index that starts with the page `first`, and ends by `end_max`. It always includes the
    /// chunk of that page.
    pub(in crate::queue) fn index_span(&self, first: Sequence, end_max: Sequence) -> IndexSpan {
        let next_chunk = chunk_of(first) + 1;
        let end_chunk = chunk_of(end_max).clamp(next_chunk, next_chunk.next_multiple_of(INDEX_CHUNKS_MAX));
        let mut span = IndexSpan { first, end: first_in_chunk(end_chunk), ..IndexSpan::default() };
        let mut bytes = 0;
        for (number, chunk) in self.written_chunks(first, span.end) {
            let PageMeta { written, page_starts, .. } = chunk.meta;
            span.page_count += u64::from(page_starts.count_ones());
            span.message_count += u64::from(written.count_ones());
            span.layout_hash = digest::words(span.layout_hash, &[number, written, page_starts]);
            // Estimate the chunk's size from one message, so that a search need not unpack them all.
            let sample = chunk.at(chunk.live().ilog2().into()).map_or(0, |slot| slot.payload_bytes);
            bytes += u64::from(sample) * u64::from(written.count_ones());
            if bytes >= COVERED_BYTES_MAX {
                span.end = first_in_chunk(number + 1);
                break;
            }
        }
        span.is_worth_an_index = span.page_count >= COVERED_PAGES_MIN || bytes >= COVERED_BYTES_MIN;
        span
    }

    fn written_chunks(
        &self,
        first: Sequence,
        end: Sequence,
    ) -> impl Iterator<Item = (u64, &PackedChunk<Slot, PageMeta>)> {
        let chunks = self.table.slots.chunks_from(chunk_of(first));
        chunks.take_while(move |(number, chunk)| *number < chunk_of(end) && chunk.meta.written != 0)
    }

    /// Encodes the index of a span. `None` if its pages have changed, or if a message is gone from memory but
    /// not yet from the checkpoint.
    pub(in crate::queue) fn page_index(&self, span: &IndexSpan) -> Option<Bytes> {
        if self.index_span(span.first, span.end) != *span {
            return None;
        }
        let mut index = PageIndex { format: INDEX_FORMAT, ..PageIndex::default() };
        let mut key_positions = BTreeMap::new();
        for (number, chunk) in self.written_chunks(span.first, span.end) {
            let PageMeta { written, durable, dirty, page_starts, .. } = chunk.meta;
            if written != durable || dirty & !chunk.live() != 0 {
                return None;
            }
            // A settled message gets an empty slot as a placeholder. Loading its state row removes it again.
            let mut slots = [Slot::default(); CHUNK as usize];
            chunk.for_each(|at, slot| slots[at as usize] = slot.as_in_page());
            let to_row = |at: u64| {
                let mut slot = slots[at as usize];
                if slot.group != NO_GROUP {
                    slot.group = *key_positions.entry(slot.group).or_insert_with(|| {
                        index.keys.push(self.groups.key(slot.group));
                        index.keys.len() as u32 - 1
                    });
                }
                slot.to_row()
            };
            let rows: Vec<Row> = bits(written).map(to_row).collect();
            let slots = Columns::new(&rows).to_bytes().into();
            let (with_span, spans) = self.index_records(number, written);
            index.chunks.push(IndexedChunk { number, written, page_starts, slots, with_span, spans });
        }
        Some(index.encode_to_vec().into())
    }

    /// Computes [`IndexedChunk::with_span`] and [`IndexedChunk::spans`] for a chunk.
    fn index_records(&self, chunk: u64, written: u64) -> (u64, Bytes) {
        if self.spans.is_empty() {
            return (0, Bytes::new());
        }
        let mut with_span = 0;
        let mut rows = Vec::new();
        for at in bits(written) {
            if let Some(span) = self.spans.get(first_in_chunk(chunk) + at) {
                with_span |= 1 << at;
                rows.push(span.to_row());
            }
        }
        (with_span, Columns::new(&rows).to_bytes().into())
    }
}
