//! Encodes and decodes batches. A batch is the WAL's unit of one write and one sync: a 48-byte header, then
//! records, then zero padding up to a block boundary.
//!
//! Header layout, little-endian: magic u32, version u16, kind u8, zero u8, incarnation u64, number u64,
//! content bytes u32, record count u32, CRC over the records' header CRCs u32, slot u32, zero u32, header CRC
//! u32. The slot identifies the segment's file, and the incarnation identifies one use of that file.
//!
//! The header lies within one 512-byte sector, which a disk writes atomically. So a crash leaves either the
//! old header or the new one, and anything else is corruption.
//!
//! Invariant: batch k + 1 of an incarnation is written only after the sync of batch k has returned.

use super::record::{self, CrcSeed, Decoded, RecordHeader};
use crate::disk::{HUGE_BYTES_MIN, alignment_gap};
use crate::format::{BLOCK_BYTES, Fields, block_ceil};
use bytes::Bytes;

/// Size of a batch's header, bytes.
pub(crate) const HEADER_BYTES: usize = 48;
const COVERED_BYTES: usize = HEADER_BYTES - 4;
const MAGIC: u32 = u32::from_le_bytes(*b"PXWB");
/// The format version of batches and of everything in them.
pub(crate) const VERSION: u16 = 1;
/// Bodies below this size are copied into the batch, which is cheaper than tracking a reference. In bytes.
const SHARED_BYTES_MIN: usize = 4 * 1024;

/// The purpose of a batch. The numbers are stored on disk: never reuse one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum BatchKind {
    /// The first batch of every segment. Holds the manifest of live segments and the state of every group.
    Head = 1,
    /// Entries and control records.
    Data = 2,
    /// Proves to recovery that the previous batch was synced. It is empty, or has the state of every group.
    Mark = 3,
    /// The first block of a file that was preallocated and never used.
    Blank = 4,
}

/// A batch header that has passed its CRC check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchHeader {
    pub(crate) kind: BatchKind,
    pub(crate) slot: u32,
    pub(crate) incarnation: u64,
    /// The batch's sequence number. Consecutive batches of a segment have consecutive numbers.
    pub(crate) number: u64,
    /// The size of the records, without the batch header and the padding.
    pub(crate) content_bytes: u32,
    pub(crate) record_count: u32,
    records_crc: u32,
}

impl BatchHeader {
    /// The batch's size on disk, including header and padding.
    pub(crate) fn extent(&self) -> u64 {
        block_ceil(HEADER_BYTES as u64 + u64::from(self.content_bytes))
    }

    /// Decodes the header at the start of `bytes`, which were read from `offset` in their segment. Returns
    /// `None` if there is no valid header.
    pub(crate) fn decode(bytes: &[u8], offset: u64) -> Option<Self> {
        let covered = bytes.get(..COVERED_BYTES)?;
        let mut fields = Fields::new(bytes);
        let magic = fields.u32()?;
        let version = fields.u16()?;
        if magic != MAGIC || version != VERSION {
            return None;
        }
        let kind = match fields.u8()? {
            1 => BatchKind::Head,
            2 => BatchKind::Data,
            3 => BatchKind::Mark,
            4 => BatchKind::Blank,
            _ => return None,
        };
        let _zero = fields.u8()?;
        let incarnation = fields.u64()?;
        let number = fields.u64()?;
        let content_bytes = fields.u32()?;
        let record_count = fields.u32()?;
        let records_crc = fields.u32()?;
        let slot = fields.u32()?;
        let _zero = fields.u32()?;
        let is_valid = fields.u32()? == CrcSeed::new(incarnation).crc_at(offset, covered);
        is_valid.then_some(Self { kind, slot, incarnation, number, content_bytes, record_count, records_crc })
    }
}

/// Builds batches, one at a time, in a buffer that is reused.
#[derive(Default)]
pub(crate) struct BatchBuilder {
    bytes: Vec<u8>,
    /// Where the batch begins in `bytes`. The address is aligned for direct I/O, unless `bytes` has since
    /// been reallocated.
    start: usize,
    /// Large bodies that are referenced instead of copied, each with the position in `bytes` where it
    /// belongs.
    shared: Vec<(usize, Bytes)>,
    shared_bytes: usize,
    /// Where the batch will be written in its segment.
    offset: u64,
    seed: Option<CrcSeed>,
    record_count: u32,
    records_crc: u32,
}

impl BatchBuilder {
    /// Starts a batch that will be written at `offset` in the segment with this incarnation.
    pub(crate) fn begin(&mut self, incarnation: u64, offset: u64) {
        debug_assert!(offset.is_multiple_of(BLOCK_BYTES as u64), "batches start at blocks");
        self.release_bodies();
        self.bytes.clear();
        self.bytes.reserve(2 * BLOCK_BYTES);
        self.start = alignment_gap(&self.bytes);
        self.bytes.resize(self.start + HEADER_BYTES, 0);
        self.offset = offset;
        self.seed = Some(CrcSeed::new(incarnation));
        self.record_count = 0;
        self.records_crc = 0;
    }

    /// Adds a record. Returns its offset in the segment.
    pub(crate) fn push(&mut self, header: &RecordHeader, body: &[u8]) -> u64 {
        let offset = self.push_header(header, body);
        self.bytes.extend_from_slice(body);
        offset
    }

    /// Like [`Self::push`], but in a large batch it only references a large body, because the write copies
    /// the body anyway. A small batch stays contiguous, because it is written straight from this buffer.
    pub(crate) fn push_shared(&mut self, header: &RecordHeader, body: &Bytes) -> u64 {
        if body.len() < SHARED_BYTES_MIN || self.len() as usize + body.len() < HUGE_BYTES_MIN {
            return self.push(header, body);
        }
        let offset = self.push_header(header, body);
        self.shared.push((self.bytes.len(), body.clone()));
        self.shared_bytes += body.len();
        offset
    }

    fn push_header(&mut self, header: &RecordHeader, body: &[u8]) -> u64 {
        let offset = self.offset + self.len();
        let seed = self.seed.expect("begin() comes first");
        let crc = record::encode_header(&mut self.bytes, seed, offset, header, body);
        self.record_count += 1;
        self.records_crc = crc32c::crc32c_append(self.records_crc, &crc.to_le_bytes());
        offset
    }

    /// The batch's size so far, in bytes, including its header.
    pub(crate) fn len(&self) -> u64 {
        (self.bytes.len() - self.start + self.shared_bytes) as u64
    }

    pub(crate) fn record_count(&self) -> u32 {
        self.record_count
    }

    /// Completes the header and pads to a whole block.
    pub(crate) fn finish(&mut self, kind: BatchKind, slot: u32, incarnation: u64, number: u64) {
        let content = (self.len() - HEADER_BYTES as u64) as u32;
        let mut header = [0u8; HEADER_BYTES];
        header[0..4].copy_from_slice(&MAGIC.to_le_bytes());
        header[4..6].copy_from_slice(&VERSION.to_le_bytes());
        header[6] = kind as u8;
        header[8..16].copy_from_slice(&incarnation.to_le_bytes());
        header[16..24].copy_from_slice(&number.to_le_bytes());
        header[24..28].copy_from_slice(&content.to_le_bytes());
        header[28..32].copy_from_slice(&self.record_count.to_le_bytes());
        header[32..36].copy_from_slice(&self.records_crc.to_le_bytes());
        header[36..40].copy_from_slice(&slot.to_le_bytes());
        let crc = CrcSeed::new(incarnation).crc_at(self.offset, &header[..COVERED_BYTES]);
        header[COVERED_BYTES..].copy_from_slice(&crc.to_le_bytes());
        self.bytes[self.start..][..HEADER_BYTES].copy_from_slice(&header);
        self.bytes.resize(self.start + block_ceil(self.len()) as usize - self.shared_bytes, 0);
    }

    /// The batch after [`BatchBuilder::finish`], as one slice. Panics if [`Self::push_shared`] has referenced
    /// a body.
    pub(crate) fn finished(&self) -> &[u8] {
        assert!(self.shared.is_empty(), "a batch with shared bodies is in parts");
        &self.bytes[self.start..]
    }

    /// Passes the finished batch to `write` as consecutive slices, for a gather write.
    pub(crate) fn with_parts<R>(&self, write: impl FnOnce(&[&[u8]]) -> R) -> R {
        if self.shared.is_empty() {
            return write(&[self.finished()]);
        }
        let mut parts: Vec<&[u8]> = Vec::with_capacity(2 * self.shared.len() + 1);
        let mut from = self.start;
        for (at, body) in &self.shared {
            parts.push(&self.bytes[from..*at]);
            parts.push(body);
            from = *at;
        }
        parts.push(&self.bytes[from..]);
        write(&parts)
    }

    /// Drops the references to shared bodies. The batch must not be written afterwards.
    pub(crate) fn release_bodies(&mut self) {
        self.shared.clear();
        self.shared_bytes = 0;
    }
}

/// A record as it was read from a batch.
#[derive(Debug)]
pub(crate) enum BatchRecord<'a> {
    Valid {
        offset: u64,
        header: RecordHeader,
        body: &'a [u8],
    },
    BadBody {
        offset: u64,
        header: RecordHeader,
    },
    /// The record's header is corrupt, or the records do not match the batch header. The rest of the batch
    /// cannot be read.
    Unreadable {
        offset: u64,
    },
}

/// Iterates over the records of the batch at `offset` in `segment`. An `Unreadable` item is always the last.
pub(crate) fn records<'a>(segment: &'a [u8], offset: u64, header: &BatchHeader) -> Records<'a> {
    records_in_part(segment, 0, offset, header)
}

/// Like [`records`], but `segment` holds only the part of the file from offset `base` on.
fn records_in_part<'a>(segment: &'a [u8], base: u64, offset: u64, header: &BatchHeader) -> Records<'a> {
    let end = offset + HEADER_BYTES as u64 + u64::from(header.content_bytes);
    Records {
        segment,
        base,
        seed: CrcSeed::new(header.incarnation),
        offset: offset + HEADER_BYTES as u64,
        end,
        records_left: header.record_count,
        crc: 0,
        expected_crc: header.records_crc,
        is_cut_off: end > base + segment.len() as u64,
        is_done: false,
    }
}

pub(crate) struct Records<'a> {
    segment: &'a [u8],
    base: u64,
    seed: CrcSeed,
    offset: u64,
    end: u64,
    records_left: u32,
    crc: u32,
    expected_crc: u32,
    is_cut_off: bool,
    is_done: bool,
}

impl<'a> Iterator for Records<'a> {
    type Item = BatchRecord<'a>;

    fn next(&mut self) -> Option<BatchRecord<'a>> {
        if self.is_done {
            return None;
        }
        let offset = self.offset;
        let unreadable = BatchRecord::Unreadable { offset };
        if self.is_cut_off || self.records_left == 0 {
            self.is_done = true;
            // The batch is intact only if its records end exactly where its header says, and their combined
            // CRC matches.
            let whole = !self.is_cut_off && self.offset == self.end && self.crc == self.expected_crc;
            return if whole { None } else { Some(unreadable) };
        }
        let bytes = &self.segment[(offset - self.base) as usize..(self.end - self.base) as usize];
        let (item, crc, body_bytes) = match record::decode(bytes, self.seed, offset) {
            Decoded::Valid { header, body, crc } => {
                (BatchRecord::Valid { offset, header, body }, crc, body.len())
            }
            Decoded::BadBody { header, body_bytes, crc } => {
                (BatchRecord::BadBody { offset, header }, crc, body_bytes)
            }
            Decoded::BadHeader => {
                self.is_done = true;
                return Some(unreadable);
            }
        };
        self.records_left -= 1;
        self.crc = crc32c::crc32c_append(self.crc, &crc.to_le_bytes());
        self.offset = offset + (record::HEADER_BYTES + body_bytes) as u64;
        if self.offset > self.end {
            self.is_done = true;
            return Some(unreadable);
        }
        Some(item)
    }
}

/// True if every record of the batch passes its CRC checks.
pub(crate) fn is_intact(segment: &[u8], offset: u64, header: &BatchHeader) -> bool {
    is_intact_in_part(segment, 0, offset, header)
}

/// Like [`is_intact`], but `part` holds only the part of the file from offset `base` on.
pub(crate) fn is_intact_in_part(part: &[u8], base: u64, offset: u64, header: &BatchHeader) -> bool {
    records_in_part(part, base, offset, header).all(|item| matches!(item, BatchRecord::Valid { .. }))
}

/// Returns the incarnation, number, offset and content size of every valid batch header in a segment, sorted.
/// Tests use it to choose bytes to corrupt, so marks, which only repeat other records, have a size of 0.
#[must_use]
pub fn find_batches(segment: &[u8]) -> Vec<(u64, u64, u64, u32)> {
    let mut found = Vec::new();
    for (at, block) in segment.chunks(BLOCK_BYTES).enumerate() {
        let offset = (at * BLOCK_BYTES) as u64;
        if let Some(header) = BatchHeader::decode(block, offset).filter(|h| h.kind != BatchKind::Blank) {
            let content_bytes = if header.kind == BatchKind::Mark { 0 } else { header.content_bytes };
            found.push((header.incarnation, header.number, offset, content_bytes));
        }
    }
    found.sort_unstable();
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::record::RecordKind;

    #[test]
    fn batch_has_the_same_bytes_whether_its_bodies_are_shared_or_copied() {
        let unpadded = 2 * HUGE_BYTES_MIN - HEADER_BYTES - record::HEADER_BYTES;
        let cases = [
            (vec![7, HUGE_BYTES_MIN + 1, SHARED_BYTES_MIN, 0, SHARED_BYTES_MIN - 1], 5),
            (vec![unpadded], 3),
            (vec![SHARED_BYTES_MIN, 7], 1),
        ];
        let mut copied = BatchBuilder::default();
        let mut shared = BatchBuilder::default();
        for (sizes, part_count) in cases {
            copied.begin(3, BLOCK_BYTES as u64);
            shared.begin(3, BLOCK_BYTES as u64);
            for size in sizes {
                let header = RecordHeader::new(RecordKind::Entry, 1);
                let body: Bytes = (size..2 * size).map(|at| (at % 251) as u8).collect();
                assert_eq!(shared.push_shared(&header, &body), copied.push(&header, &body));
            }
            copied.finish(BatchKind::Data, 2, 3, 4);
            shared.finish(BatchKind::Data, 2, 3, 4);
            assert_eq!(shared.len(), copied.len());
            shared.with_parts(|parts| {
                assert_eq!(parts.len(), part_count);
                assert!(parts.concat() == copied.finished(), "{part_count} parts");
            });
        }
    }
}
