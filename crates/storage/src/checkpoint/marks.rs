//! Row marks: the key, length and checksum of a row. During a snapshot transfer, two replicas compare marks
//! to find the rows that need not be sent.
//!
//! A mark is computed from the frame headers of a row's pieces, without reading the value log.
//!
//! Invariant: a mark does not depend on the replica or generation that stores the row.

use bytes::Bytes;

use crate::Error;
use crate::keyspace;

use super::engine::ValueHead;
use super::frame::{self, PIECE_BYTES_MAX};
use super::rows::{ReplicaRows, SCAN_BYTES, SCAN_PAIRS, damaged_row};

/// A row's key, length and checksum. Rows with equal marks are very likely, but not certain, to be equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowMark {
    /// The key of the row.
    pub key: Bytes,
    /// The length of its value.
    pub value_bytes: u64,
    /// crc32c over the checksums of the value's pieces. Nodes exchange it, so it must never change.
    pub checksum: u32,
}

/// The stored pairs of one row, with only the headers of their values.
pub(super) struct RowHeads {
    pub(super) key: Bytes,
    pub(super) pairs: Vec<(Vec<u8>, ValueHead)>,
}

impl RowMark {
    /// The mark of a row.
    #[must_use]
    pub fn of(key: Bytes, value: &[u8]) -> Self {
        let pieces = frame::piece_count(value.len()).unwrap_or(u16::MAX);
        let mut mark = Self::empty(key);
        for piece in 0..usize::from(pieces) {
            let from = piece * PIECE_BYTES_MAX;
            let payload = &value[from..value.len().min(from + PIECE_BYTES_MAX)];
            mark.add_piece(payload.len(), frame::crc(&[], pieces, payload));
        }
        mark
    }

    /// The size of key and value.
    #[must_use]
    pub fn row_bytes(&self) -> usize {
        self.key.len() + self.value_bytes as usize
    }

    fn empty(key: Bytes) -> Self {
        Self { key, value_bytes: 0, checksum: 0 }
    }

    fn add_piece(&mut self, payload_bytes: usize, crc: u32) {
        self.value_bytes += payload_bytes as u64;
        self.checksum = crc32c::crc32c_append(self.checksum, &crc.to_le_bytes());
    }
}

impl RowHeads {
    /// Computes the row's mark. Fails if a header is corrupt or a piece is missing.
    pub(super) fn mark(&self) -> Result<RowMark, Error> {
        let mut mark = RowMark::empty(self.key.clone());
        for (stored_key, head) in &self.pairs {
            if usize::from(frame::decode_head(stored_key, head)?) != self.pairs.len() {
                return Err(damaged_row(stored_key, "its row has lost another piece"));
            }
            let crc = frame::crc_without_key(stored_key, head);
            let crc = crc.ok_or_else(|| damaged_row(stored_key, "it is longer than a piece"))?;
            mark.add_piece(head.bytes - frame::HEAD_BYTES, crc);
        }
        Ok(mark)
    }
}

impl ReplicaRows {
    /// The headers of the next rows of a generation with keys above `after`; at least one row if any is left.
    /// The caller must exclude concurrent writes.
    pub(super) fn row_heads(&self, generation: u32, after: Option<&[u8]>) -> Result<Vec<RowHeads>, Error> {
        let start = match after {
            Some(key) => keyspace::row_end(self.replica, generation, key),
            None => keyspace::generation_start(self.replica, generation),
        };
        let end = keyspace::generation_end(self.replica, generation);
        let mut rows: Vec<RowHeads> = Vec::new();
        for (stored_key, head) in self.engine.scan_heads(&start, &end, SCAN_PAIRS, SCAN_BYTES)? {
            let (_, key, _) = keyspace::parse_row(self.replica, &stored_key)
                .ok_or_else(|| damaged_row(&stored_key, "it is not the key of a row"))?;
            match rows.last_mut() {
                Some(row) if row.key == key => row.pairs.push((stored_key, head)),
                _ => rows.push(RowHeads { key: key.into(), pairs: vec![(stored_key, head)] }),
            }
        }
        // The scan may have ended inside a row.
        if let Some(last) = rows.last_mut() {
            *last = self.heads_of(generation, last.key.clone())?;
        }
        Ok(rows)
    }

    /// The headers of one row's pieces. There are none if the row does not exist.
    pub(super) fn heads_of(&self, generation: u32, key: Bytes) -> Result<RowHeads, Error> {
        let start = keyspace::row_start(self.replica, generation, &key);
        let end = keyspace::row_end(self.replica, generation, &key);
        let pairs = self.engine.scan_heads(&start, &end, usize::from(u16::MAX), usize::MAX)?;
        Ok(RowHeads { key, pairs })
    }
}
