//! Loads messages from a *page index* instead of their pages, one chunk of 64 at a time. The index has the
//! slots in packed form and no payloads, which makes a start with a large backlog fast.
//!
//! Sizes and hashes are summed from the slots, so the digest verifies an index just as it verifies pages.

use bytes::Bytes;

use super::MessagesLoader;
use crate::ids::Sequence;
use crate::invariants::ensure;
use crate::limits::{GROUP_KEY_BYTES_MAX, MESSAGE_RECORDS_MAX};
use crate::machine::LoadError;
use crate::queue::collections::columns::{COLUMNS, Columns, Row};
use crate::queue::collections::seq_map::{CHUNK, Pack as _, bits, chunk_of, first_in_chunk};
use crate::queue::persist::rows::decode;
use crate::queue::store::messages::groups::NO_GROUP;
use crate::queue::store::messages::page_index::{INDEX_FORMAT, IndexedChunk, PageIndex};
use crate::queue::store::messages::slot::Slot;
use crate::queue::store::messages::table::PageMeta;
use crate::rows::RecordSpan;

/// An ordering key of an index, and its interned group; [`NO_GROUP`] until its first message is loaded.
type IndexedKey = (Bytes, u32);

impl MessagesLoader {
    /// Loads the index of the pages from `first` on.
    pub(in crate::queue) fn load_page_index(
        &mut self,
        first: Sequence,
        value: &Bytes,
    ) -> Result<(), LoadError> {
        // The whole index is garbage: a purge removes all messages, and a page written into this range
        // afterwards would have invalidated the index.
        if self.is_garbage(first) {
            return Ok(());
        }
        self.open_chunk_of(first);
        let index: PageIndex = decode(value, "page index")?;
        ensure(index.format == INDEX_FORMAT, "a page index of another format")?;
        let fits = |key: &Bytes| (1..=GROUP_KEY_BYTES_MAX).contains(&key.len());
        ensure(index.keys.iter().all(fits), "a group key of the wrong length")?;
        let mut keys: Vec<IndexedKey> = index.keys.into_iter().map(|key| (key, NO_GROUP)).collect();
        let mut rows = [[0; COLUMNS]; CHUNK as usize];
        for chunk in &index.chunks {
            self.check_chunk_position(first, chunk)?;
            self.load_slots(chunk, &mut keys, &mut rows[..chunk.written.count_ones() as usize])?;
            if chunk.with_span != 0 {
                self.load_spans(chunk, &mut rows[..chunk.with_span.count_ones() as usize])?;
            }
        }
        Ok(())
    }

    /// Validates a chunk's bit masks, and that it comes after the chunks loaded so far.
    fn check_chunk_position(&mut self, first: Sequence, chunk: &IndexedChunk) -> Result<(), LoadError> {
        let IndexedChunk { number, written, page_starts, with_span, .. } = *chunk;
        ensure(written != 0 && (page_starts | with_span) & !written == 0, "a page without its first")?;
        ensure(written.trailing_zeros() == page_starts.trailing_zeros(), "a message without a page")?;
        let is_next = self.last_sequence == 0 || chunk_of(self.last_sequence) < number;
        let start = number.checked_mul(CHUNK).filter(|_| is_next).ok_or("chunks are out of order")?;
        ensure(start + u64::from(written.trailing_zeros()) >= first, "an index under another one's key")?;
        self.sequence_of(start, written.ilog2()).map(drop)
    }

    fn load_slots(
        &mut self,
        chunk: &IndexedChunk,
        keys: &mut [IndexedKey],
        rows: &mut [Row],
    ) -> Result<(), LoadError> {
        let mut columns = read_columns(&chunk.slots, rows)?;
        let table = &mut self.messages.table;
        for row in rows.iter() {
            if !Slot::is_as_in_page(row) {
                return Err("an index with a message that no page can have".into());
            }
            let slot = Slot::from_row(*row).as_in_page();
            table.hash_sum = table.hash_sum.wrapping_add(slot.hash());
            table.bytes += u64::from(slot.payload_bytes);
            table.body_bytes += u64::from(slot.body_bytes);
            table.ready_bytes += slot.ready_bytes();
        }
        // The index refers to groups by their position in its own list of keys. Translate them to interned
        // groups.
        if !columns.is_zero(Slot::GROUP_COLUMN) {
            for column in
                rows.iter_mut().map(|row| &mut row[Slot::GROUP_COLUMN]).filter(|column| **column != 0)
            {
                let (key, group) = keys.get_mut(*column as usize - 1).ok_or("a group without its key")?;
                match *group {
                    NO_GROUP => *group = self.messages.groups.acquire(key),
                    known => self.messages.groups.acquire_again(known),
                }
                *column = u64::from(*group) + 1;
            }
            columns = Columns::new(rows);
        }
        let IndexedChunk { number, written, page_starts, .. } = *chunk;
        let meta = PageMeta { written, durable: written, page_starts, ..PageMeta::default() };
        table.slots.push_packed(number, written, columns, meta);
        Ok(())
    }

    fn load_spans(&mut self, chunk: &IndexedChunk, rows: &mut [Row]) -> Result<(), LoadError> {
        read_columns(&chunk.spans, rows)?;
        for (at, row) in bits(chunk.with_span).zip(rows) {
            let span = RecordSpan::from_row(*row);
            ensure(span.extra < MESSAGE_RECORDS_MAX, "a message with too many records")?;
            self.messages.spans.push(first_in_chunk(chunk.number) + at, span);
        }
        self.messages.spans.pack(chunk.number);
        Ok(())
    }
}

fn read_columns(stored: &[u8], rows: &mut [Row]) -> Result<Columns, LoadError> {
    let columns = Columns::from_bytes(stored, rows.len()).ok_or("columns of the wrong length")?;
    columns.read_all(rows);
    Ok(columns)
}
