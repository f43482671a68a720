//! Zero-copy reads of checkpoint rows, for callers that verify the payloads themselves.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Buf, BufMut as _, Bytes};

use super::frame::HEAD_BYTES;
use super::replica::ReplicaCheckpoint;
use crate::{Error, keyspace};

/// A value or row held as slices of its read buffers. Taking bytes that lie within one buffer copies nothing.
#[derive(Debug, Default)]
pub struct StoredParts {
    /// The buffers, each with a non-empty range.
    parts: VecDeque<(Bytes, Range<usize>)>,
    bytes: usize,
}

impl StoredParts {
    /// Appends a range of a buffer. It extends the last part if it follows that in the same buffer.
    pub(super) fn push(&mut self, buffer: Bytes, range: Range<usize>) {
        if range.is_empty() {
            return;
        }
        self.bytes += range.len();
        if let Some((last_buffer, last)) = self.parts.back_mut()
            && last_buffer.as_ptr_range() == buffer.as_ptr_range()
            && last.end == range.start
        {
            last.end = range.end;
        } else {
            self.parts.push_back((buffer, range));
        }
    }

    pub(super) fn append(&mut self, other: Self) {
        for (buffer, range) in other.parts {
            self.push(buffer, range);
        }
    }
}

impl From<Bytes> for StoredParts {
    fn from(whole: Bytes) -> Self {
        let mut parts = Self::default();
        let range = 0..whole.len();
        parts.push(whole, range);
        parts
    }
}

impl Buf for StoredParts {
    fn remaining(&self) -> usize {
        self.bytes
    }

    fn chunk(&self) -> &[u8] {
        self.parts.front().map(|(buffer, range)| &buffer[range.clone()]).unwrap_or_default()
    }

    fn advance(&mut self, mut bytes: usize) {
        self.bytes -= bytes;
        while let Some((_, range)) = self.parts.front_mut() {
            let part_bytes = range.end - range.start;
            if bytes < part_bytes {
                range.start += bytes;
                break;
            }
            bytes -= part_bytes;
            self.parts.pop_front();
        }
    }

    fn copy_to_bytes(&mut self, bytes: usize) -> Bytes {
        if let Some((buffer, range)) = self.parts.front()
            && range.start + bytes <= range.end
        {
            let shared = buffer.slice(range.start..range.start + bytes);
            self.advance(bytes);
            return shared;
        }
        let mut joined: Vec<u8> = Vec::with_capacity(bytes);
        joined.put(Buf::take(self, bytes));
        joined.into()
    }
}

impl ReplicaCheckpoint {
    /// Reads all rows from `first` to `last`. There is no size limit, so the caller must know their size.
    ///
    /// The read does not block commits, and verifies nothing: a row may be corrupt, lack pieces, or mix two
    /// versions. The caller must check everything that it uses against its own hashes, and reread what fails
    /// with [`Self::get`], which records damage.
    ///
    /// # Errors
    /// As [`Engine::scan_parts`](super::Engine::scan_parts).
    pub fn unverified_rows(&self, first: &[u8], last: &[u8]) -> Result<Vec<StoredParts>, Error> {
        let Some(generation) = self.generation() else { return Ok(Vec::new()) };
        let start = keyspace::row_start(self.inner.replica, generation, first);
        let end = keyspace::row_end(self.inner.replica, generation, last);
        let mut rows: Vec<StoredParts> = Vec::new();
        for (stored_key, mut piece) in self.inner.engine.scan_parts(&start, &end)? {
            piece.advance(HEAD_BYTES.min(piece.remaining()));
            let is_first_piece = stored_key.ends_with(&0_u16.to_be_bytes());
            if is_first_piece {
                rows.push(piece);
            } else if let Some(row) = rows.last_mut() {
                row.append(piece);
            }
        }
        Ok(rows)
    }

    /// Prefetches about `bytes` of the rows between `after` and `end`, both exclusive.
    pub fn read_ahead(&self, after: &[u8], end: &[u8], bytes: usize) {
        let Some(generation) = self.generation() else { return };
        let start = keyspace::row_end(self.inner.replica, generation, after);
        let end = keyspace::row_start(self.inner.replica, generation, end);
        self.inner.engine.read_ahead(&start, &end, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytes_that_span_a_gap_are_copied() {
        let buffer = Bytes::from_static(b"abcde-fg");
        let mut parts = StoredParts::default();
        for range in [0..2, 2..5, 6..8] {
            parts.push(buffer.clone(), range);
        }
        assert_eq!(parts.copy_to_bytes(4).as_ptr_range(), buffer[..4].as_ptr_range());
        assert_eq!(parts.copy_to_bytes(3), "efg");
        assert!(!parts.has_remaining() && parts.copy_to_bytes(0).is_empty());
    }
}
