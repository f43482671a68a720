//! Encodes and decodes one record of a WAL batch: a 40-byte header and a body, each with a CRC-32C.
//!
//! Header layout, little-endian: kind u8, flags u8, zero u16, body bytes u32, group u64, index u64, term u64,
//! body CRC u32, header CRC u32.
//!
//! Segment files are recycled without being erased. So both CRCs are seeded with the segment's *incarnation*,
//! which differs for each use of a file, and the header's CRC also covers its own offset. Stale or misplaced
//! bytes then fail the check.

use crate::format::Fields;
use bytes::Bytes;

/// Size of a record's header, bytes.
pub(crate) const HEADER_BYTES: usize = 40;
/// The number of leading header bytes that the header's CRC covers.
const COVERED_BYTES: usize = HEADER_BYTES - 4;

/// The type of a record. The numbers are on disk: never reuse one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum RecordKind {
    /// A Raft log entry.
    Entry = 1,
    /// The group's vote, which is in the body.
    Vote = 2,
    /// The group's commit position.
    Committed = 3,
    /// Drops the entries after the position, or all entries if the header has no position.
    Truncate = 4,
    /// Drops the entries up to and including the position.
    Purge = 5,
    /// The number of the group's last durable checkpoint batch, which is in `index`.
    Checkpoint = 6,
    /// Deletes all state of the group.
    Forget = 7,
    /// Lifts a node-wide quarantine.
    Release = 8,
    /// The list of live segments. Occurs only in a segment's first batch.
    Manifest = 9,
    /// The full state of one group. Occurs only in a segment's first batch, and in marks.
    Group = 10,
}

impl RecordKind {
    fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Entry,
            2 => Self::Vote,
            3 => Self::Committed,
            4 => Self::Truncate,
            5 => Self::Purge,
            6 => Self::Checkpoint,
            7 => Self::Forget,
            8 => Self::Release,
            9 => Self::Manifest,
            10 => Self::Group,
            _ => return None,
        })
    }
}

/// The header flag which says that `index` and `term` hold a log position.
pub(crate) const FLAG_POSITION: u8 = 1;

/// A record's header, without the body's length and the CRCs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordHeader {
    pub(crate) kind: RecordKind,
    pub(crate) flags: u8,
    pub(crate) group: u64,
    pub(crate) index: u64,
    pub(crate) term: u64,
}

impl RecordHeader {
    pub(crate) fn new(kind: RecordKind, group: u64) -> Self {
        Self { kind, flags: 0, group, index: 0, term: 0 }
    }

    pub(crate) fn at(kind: RecordKind, group: u64, (term, index): (u64, u64)) -> Self {
        Self { kind, flags: FLAG_POSITION, group, index, term }
    }

    pub(crate) fn position(&self) -> Option<(u64, u64)> {
        (self.flags & FLAG_POSITION != 0).then_some((self.term, self.index))
    }
}

/// The initial value of every CRC in a segment, derived from the segment's incarnation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CrcSeed(u32);

impl CrcSeed {
    pub(crate) fn new(incarnation: u64) -> Self {
        let mut bytes = *b"phalanx-wal-v1\0\0........";
        bytes[16..].copy_from_slice(&incarnation.to_le_bytes());
        Self(crc32c::crc32c(&bytes))
    }

    pub(crate) fn crc(self, bytes: &[u8]) -> u32 {
        crc32c::crc32c_append(self.0, bytes)
    }

    /// The CRC of bytes that are valid only at `offset` in the segment.
    pub(crate) fn crc_at(self, offset: u64, bytes: &[u8]) -> u32 {
        crc32c::crc32c_append(self.crc(&offset.to_le_bytes()), bytes)
    }
}

/// Appends to `to` the header of a record that will be written at `offset`. Returns the header's CRC.
pub(crate) fn encode_header(
    to: &mut Vec<u8>,
    seed: CrcSeed,
    offset: u64,
    header: &RecordHeader,
    body: &[u8],
) -> u32 {
    let start = to.len();
    to.extend_from_slice(&[header.kind as u8, header.flags, 0, 0]);
    to.extend_from_slice(&(body.len() as u32).to_le_bytes());
    to.extend_from_slice(&header.group.to_le_bytes());
    to.extend_from_slice(&header.index.to_le_bytes());
    to.extend_from_slice(&header.term.to_le_bytes());
    to.extend_from_slice(&seed.crc(body).to_le_bytes());
    let crc = seed.crc_at(offset, &to[start..start + COVERED_BYTES]);
    to.extend_from_slice(&crc.to_le_bytes());
    crc
}

/// The result of decoding a record.
#[derive(Debug)]
pub(crate) enum Decoded<'a> {
    Valid {
        header: RecordHeader,
        body: &'a [u8],
        crc: u32,
    },
    /// The header is valid and the body is corrupt, so the affected group is known.
    BadBody {
        header: RecordHeader,
        body_bytes: usize,
        crc: u32,
    },
    /// The header is corrupt, so neither the group nor the start of the next record is known.
    BadHeader,
}

/// Decodes the record at the start of `bytes`, which were read from `offset` in the segment.
pub(crate) fn decode(bytes: &[u8], seed: CrcSeed, offset: u64) -> Decoded<'_> {
    decode_fields(bytes, seed, offset).unwrap_or(Decoded::BadHeader)
}

fn decode_fields(bytes: &[u8], seed: CrcSeed, offset: u64) -> Option<Decoded<'_>> {
    let covered = bytes.get(..COVERED_BYTES)?;
    let mut fields = Fields::new(bytes);
    let kind = fields.u8()?;
    let flags = fields.u8()?;
    let _zero = fields.u16()?;
    let body_bytes = fields.u32()? as usize;
    let group = fields.u64()?;
    let index = fields.u64()?;
    let term = fields.u64()?;
    let body_crc = fields.u32()?;
    let crc = fields.u32()?;
    if crc != seed.crc_at(offset, covered) {
        return None;
    }
    let header = RecordHeader { kind: RecordKind::from_byte(kind)?, flags, group, index, term };
    Some(match fields.bytes(body_bytes) {
        Some(body) if seed.crc(body) == body_crc => Decoded::Valid { header, body, crc },
        _ => Decoded::BadBody { header, body_bytes, crc },
    })
}

/// The encoded size of a record with this body, in bytes.
pub(crate) fn record_bytes(body: &Bytes) -> u64 {
    (HEADER_BYTES + body.len()) as u64
}
