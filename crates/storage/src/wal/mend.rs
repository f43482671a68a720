//! Corrects a single flipped bit in a header or in a small control record, in memory.
//!
//! These bytes say which group a record belongs to, or hold a vote, so their loss costs far more than their
//! size. CRC-32C tells one flipped bit from any two. Worse damage passes for one bit with a chance of their
//! number of bits in 2^32, which is why the large bodies of entries are never corrected.

use super::batch::{self, BatchHeader, BatchRecord};
use super::record::{self, CrcSeed, Decoded, RecordKind};

/// The largest body of a control record that is corrected, in bytes.
const BODY_BYTES_MAX: usize = 1024;

/// Corrects the batch header at the start of `bytes`, which were read from `offset`. Returns it if it is
/// valid afterwards.
pub(super) fn batch_header(bytes: &mut [u8], offset: u64) -> Option<BatchHeader> {
    let header = bytes.get_mut(..batch::HEADER_BYTES)?;
    flip_until(header, 0, |header| BatchHeader::decode(header, offset).is_some());
    BatchHeader::decode(header, offset)
}

/// Corrects the record header at the start of `bytes`, which were read from `offset`. Returns whether it did.
pub(super) fn record_header(bytes: &mut [u8], seed: CrcSeed, offset: u64) -> bool {
    let is_valid = |header: &[u8]| !matches!(record::decode(header, seed, offset), Decoded::BadHeader);
    bytes.get_mut(..record::HEADER_BYTES).is_some_and(|header| flip_until(header, 0, is_valid))
}

/// Corrects the records of the batch at `offset` in `segment`, as far as they can be read.
pub(super) fn records(segment: &mut [u8], offset: u64, header: &BatchHeader) {
    let seed = CrcSeed::new(header.incarnation);
    // Each round gets past one damaged header, and so reaches the records behind it.
    while let Some(BatchRecord::Unreadable { offset }) = batch::records(segment, offset, header).last() {
        if !segment.get_mut(offset as usize..).is_some_and(|rest| record_header(rest, seed, offset)) {
            break;
        }
    }
    let damaged = batch::records(segment, offset, header).filter_map(|item| match item {
        BatchRecord::BadBody { offset, header } if header.kind != RecordKind::Entry => Some(offset),
        _ => None,
    });
    for offset in damaged.collect::<Vec<_>>() {
        let rest = &mut segment[offset as usize..];
        if let Decoded::BadBody { body_bytes: body_bytes @ ..=BODY_BYTES_MAX, .. } =
            record::decode(rest, seed, offset)
            && let Some(whole) = rest.get_mut(..record::HEADER_BYTES + body_bytes)
        {
            let is_valid =
                |whole: &[u8]| matches!(record::decode(whole, seed, offset), Decoded::Valid { .. });
            flip_until(whole, record::HEADER_BYTES, is_valid);
        }
    }
}

/// Flips the one bit at or after byte `from` that makes invalid `bytes` valid. Returns whether there was one.
fn flip_until(bytes: &mut [u8], from: usize, is_valid: impl Fn(&[u8]) -> bool) -> bool {
    if is_valid(bytes) {
        return false;
    }
    for bit in from * 8..bytes.len() * 8 {
        bytes[bit / 8] ^= 1 << (bit % 8);
        if is_valid(bytes) {
            return true;
        }
        bytes[bit / 8] ^= 1 << (bit % 8);
    }
    false
}
