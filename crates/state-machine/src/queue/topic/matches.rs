//! The *match bits* of a subscription: one bit for each message of the topic that matched it and still waits.

use std::collections::{BTreeMap, BTreeSet};

use crate::digest;
use crate::ids::Sequence;
use crate::queue::collections::seq_map::{CHUNK, bit_of, bits, bits_down, chunk_of, first_in_chunk};
use crate::queue::persist::rows::RowWriter;
use crate::rows::{MatchRow, Table};

/// A bit for each message that matched and waits.
#[derive(Debug, Default)]
pub(super) struct Matches {
    by_chunk: BTreeMap<u64, u64>,
    /// Those of them on which the filter has failed, by chunk. See [`super::failed_filters`].
    failed: BTreeMap<u64, u64>,
    /// Sum of the hashes of all chunks.
    pub(super) hash_sum: u64,
    /// Chunks that changed since the last checkpoint.
    dirty: BTreeSet<u64>,
}

impl Matches {
    fn hash(chunk: u64, bits: u64) -> u64 {
        if bits == 0 { 0 } else { digest::words(30, &[chunk, bits]) }
    }

    fn failed_hash(chunk: u64, bits: u64) -> u64 {
        if bits == 0 { 0 } else { digest::words(30, &[chunk, 0, bits]) }
    }

    fn failed_in(&self, chunk: u64) -> u64 {
        self.failed.get(&chunk).copied().unwrap_or(0)
    }

    fn set_failed(&mut self, chunk: u64, bits: u64) {
        let before = if bits == 0 { self.failed.remove(&chunk) } else { self.failed.insert(chunk, bits) };
        self.hash_sum = self
            .hash_sum
            .wrapping_sub(Self::failed_hash(chunk, before.unwrap_or(0)))
            .wrapping_add(Self::failed_hash(chunk, bits));
    }

    /// Marks a match that was just added. The mark goes when the match does.
    pub(super) fn mark_failed(&mut self, sequence: Sequence) {
        let chunk = chunk_of(sequence);
        self.set_failed(chunk, self.failed_in(chunk) | bit_of(sequence));
    }

    pub(super) fn is_failed(&self, sequence: Sequence) -> bool {
        self.failed_in(chunk_of(sequence)) & bit_of(sequence) != 0
    }

    pub(super) fn has_failed(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Changes the bits of a chunk.
    pub(super) fn change(&mut self, chunk: u64, change: impl FnOnce(u64) -> u64) {
        let before = self.by_chunk.get(&chunk).copied().unwrap_or(0);
        let after = change(before);
        self.hash_sum =
            self.hash_sum.wrapping_sub(Self::hash(chunk, before)).wrapping_add(Self::hash(chunk, after));
        if after == 0 {
            self.by_chunk.remove(&chunk);
        } else {
            self.by_chunk.insert(chunk, after);
        }
        if self.has_failed() {
            self.set_failed(chunk, self.failed_in(chunk) & after);
        }
        self.dirty.insert(chunk);
    }

    /// Takes over the bits of a chunk from the checkpoint.
    pub(super) fn load(&mut self, chunk: u64, row: MatchRow) {
        self.change(chunk, |_| row.bits);
        self.set_failed(chunk, row.failed);
        self.dirty.remove(&chunk);
    }

    /// Takes all of them out, by chunk.
    pub(super) fn take_all(&mut self) -> BTreeMap<u64, u64> {
        self.hash_sum = 0;
        self.failed.clear();
        self.dirty.extend(self.by_chunk.keys());
        std::mem::take(&mut self.by_chunk)
    }

    /// The number of matches. It is not cached, so this counts them.
    pub(super) fn count(&self) -> u64 {
        self.by_chunk.values().map(|bits| u64::from(bits.count_ones())).sum()
    }

    /// Writes the rows that changed.
    pub(super) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        for chunk in std::mem::take(&mut self.dirty) {
            match self.by_chunk.get(&chunk) {
                Some(bits) => rows.put_numbered(
                    Table::Matches,
                    chunk,
                    &MatchRow { bits: *bits, failed: self.failed_in(chunk) },
                ),
                None => rows.delete_numbered(Table::Matches, chunk),
            }
        }
    }

    /// How many rows changed.
    pub(super) fn dirty_rows(&self) -> usize {
        self.dirty.len()
    }

    pub(super) fn contains(&self, sequence: Sequence) -> bool {
        self.by_chunk.get(&chunk_of(sequence)).is_some_and(|bits| bits & bit_of(sequence) != 0)
    }

    pub(super) fn first(&self) -> Option<Sequence> {
        let (chunk, bits) = self.by_chunk.first_key_value()?;
        Some(first_in_chunk(*chunk) + u64::from(bits.trailing_zeros()))
    }

    /// All matches from `from` on, in ascending order.
    pub(super) fn iter_from(&self, from: Sequence) -> impl Iterator<Item = Sequence> + '_ {
        let all = self.by_chunk.range(chunk_of(from)..);
        all.flat_map(|(chunk, mask)| bits(*mask).map(move |at| first_in_chunk(*chunk) + at))
            .filter(move |at| *at >= from)
    }

    /// All matches up to `from`, in descending order.
    pub(super) fn iter_down_from(&self, from: Sequence) -> impl Iterator<Item = Sequence> + '_ {
        let all = self.by_chunk.range(..=chunk_of(from)).rev();
        all.flat_map(|(chunk, mask)| bits_down(*mask).map(move |at| first_in_chunk(*chunk) + at))
            .filter(move |at| *at <= from)
    }

    pub(super) fn recompute(&self) -> u64 {
        let all = self.by_chunk.iter().map(|(chunk, bits)| Self::hash(*chunk, *bits));
        let failed = self.failed.iter().map(|(chunk, bits)| Self::failed_hash(*chunk, *bits));
        all.chain(failed).fold(0, u64::wrapping_add)
    }
}

const _: () = assert!(CHUNK == 64);
