//! The framing of each value in the checkpoint store: a version, a CRC over key and value, the number of
//! pieces, and the payload.
//!
//! ```text
//! version:u8  crc32c:u32le (of key, then all that follows)  pieces:u16le  payload
//! ```
//! A row longer than [`PIECE_BYTES_MAX`] is split into pieces under keys of their own. Each piece says how
//! many there are.

use bytes::{BufMut as _, Bytes};

use crate::Error;
use crate::format::Fields;

use super::engine::ValueHead;

/// The format version. Frames with any other version are rejected.
const VERSION: u8 = 1;
/// The maximum payload of one piece, in bytes. A page of messages with its header fits into one piece.
///
/// The limit comes from sled: a leaf holds up to 16 items, plus those of a merged neighbour with fewer than
/// four. A leaf that reached a quarter of a segment would become a blob file, which sled never syncs.
pub(super) const PIECE_BYTES_MAX: usize = 36 * 1024;
/// The size of the frame header, in bytes.
pub(super) const HEAD_BYTES: usize = 1 + 4 + 2;

pub(super) fn crc(key: &[u8], pieces: u16, payload: &[u8]) -> u32 {
    let crc = crc32c::crc32c(key);
    let crc = crc32c::crc32c_append(crc, &pieces.to_le_bytes());
    crc32c::crc32c_append(crc, payload)
}

/// Frames one piece of a row that has `pieces` of them.
pub(super) fn encode(key: &[u8], pieces: u16, payload: &[u8]) -> Bytes {
    [&head(key, pieces, &[payload]), payload].concat().into()
}

/// The frame header for a payload that consists of `parts`.
pub(super) fn head(key: &[u8], pieces: u16, parts: &[&[u8]]) -> [u8; HEAD_BYTES] {
    let mut parts = parts.iter().copied().filter(|part| !part.is_empty());
    let first = crc(key, pieces, parts.next().unwrap_or_default());
    let mut head = [0; HEAD_BYTES];
    let mut fields = &mut head[..];
    fields.put_u8(VERSION);
    fields.put_u32_le(parts.fold(first, crc32c::crc32c_append));
    fields.put_u16_le(pieces);
    head
}

/// Verifies a framed value, and returns its row's number of pieces and its payload.
pub(super) fn decode(key: &[u8], framed: &Bytes) -> Result<(u16, Bytes), Error> {
    let corrupt =
        |why: &str| Error::Corrupt { what: format!("checkpoint row {}", hex(key)), why: why.to_owned() };
    let mut fields = Fields::new(framed);
    let head = (|| Some((fields.u8()?, fields.u32()?, fields.u16()?)))();
    let (version, stored, pieces) = head.ok_or_else(|| corrupt("it is shorter than its head"))?;
    if version != VERSION {
        return Err(corrupt(&format!("it has format version {version}, this program reads {VERSION}")));
    }
    let payload = framed.slice(HEAD_BYTES..);
    if crc(key, pieces, &payload) != stored {
        return Err(corrupt("its checksum does not match"));
    }
    Ok((pieces, payload))
}

/// The payload of a framed value, without verification. Returns `None` if the value is shorter than a header.
pub(super) fn unverified_payload(framed: &Bytes) -> Option<Bytes> {
    (framed.len() >= HEAD_BYTES).then(|| framed.slice(HEAD_BYTES..))
}

/// Reads the number of pieces from a frame header. The checksum is verified only if `head` holds the whole
/// value.
pub(super) fn decode_head(key: &[u8], head: &ValueHead) -> Result<u16, Error> {
    match head.start.get(..HEAD_BYTES) {
        Some(&[VERSION, .., low, high]) if head.start.len() < head.bytes => {
            Ok(u16::from_le_bytes([low, high]))
        }
        _ => decode(key, &head.start).map(|(pieces, _)| pieces),
    }
}

/// The checksum that this value would have under an empty key, or `None` if it is too long for a piece. A CRC
/// is linear, so the key's contribution can be removed without reading the payload.
pub(super) fn crc_without_key(key: &[u8], head: &ValueHead) -> Option<u32> {
    /// Bytes of the head that the checksum covers: the number of pieces.
    const COVERED_BYTES: usize = 2;
    static ZEROS: [u8; COVERED_BYTES + PIECE_BYTES_MAX] = [0; COVERED_BYTES + PIECE_BYTES_MAX];
    let stored = Fields::new(head.start.get(1..)?).u32()?;
    let zeros = ZEROS.get(..COVERED_BYTES + head.bytes.checked_sub(HEAD_BYTES)?)?;
    Some(stored ^ !crc32c::crc32c_append(!crc32c::crc32c(key), zeros))
}

/// A stored pair's contribution to the manifest's row digest. `framed` is the start of the value, and `bytes`
/// its length. The stored checksum is trusted, so the pair must have just been encoded or verified.
pub(super) fn fingerprint(framed: &[u8], bytes: usize) -> u64 {
    let mut crc = [0; 4];
    crc.copy_from_slice(&framed[1..5]);
    // Spreads the crc over 64 bits (splitmix64), so that sums of many do not cancel out.
    let mut mixed =
        (u64::from(u32::from_le_bytes(crc)) << 32 | bytes as u64).wrapping_add(0x9E37_79B9_7F4A_7C15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}

/// The number of pieces for a row of `bytes`, or `None` if the row is too large.
pub(super) fn piece_count(bytes: usize) -> Option<u16> {
    u16::try_from(bytes.div_ceil(PIECE_BYTES_MAX).max(1)).ok()
}

/// Formats the start of a key as hex, for error messages.
pub(super) fn hex(key: &[u8]) -> String {
    /// Number of bytes shown.
    const SHOWN_BYTES_MAX: usize = 48;
    let mut text: String = key.iter().take(SHOWN_BYTES_MAX).map(|byte| format!("{byte:02x}")).collect();
    if key.len() > SHOWN_BYTES_MAX {
        text.push_str("...");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_belongs_to_its_key() {
        let framed = encode(b"key", 3, b"payload");
        assert_eq!(decode(b"key", &framed).unwrap(), (3, Bytes::from_static(b"payload")));
        assert!(matches!(decode(b"kez", &framed), Err(Error::Corrupt { .. })));
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_detected() {
        let framed = encode(b"key", 1, b"payload");
        for bit in 0..framed.len() * 8 {
            let mut flipped = framed.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(b"key", &Bytes::from(flipped)).is_err(), "bit {bit}");
        }
        for cut in 0..framed.len() {
            assert!(decode(b"key", &framed.slice(..cut)).is_err(), "cut {cut}");
        }
    }
}
