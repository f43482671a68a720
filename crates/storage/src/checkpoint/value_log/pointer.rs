//! Encodes the pointer that the tree (sled or redb) holds instead of a value that is in the value log.
//!
//! ```text
//! 2:u8  crc32c:u32le (of key, then all that follows)  file:u64le  offset:u64le  bytes:u32le  start:8 bytes
//! 3:u8  the same fields  head_bytes:u8  head  tail
//! ```
//! The second kind points into an adopted segment of the log, which has only the middle of the value.
//!
//! The first byte is where a [frame](crate::checkpoint::frame) has its version. So a pointer that is damaged,
//! or read by a program without a value log, is rejected as a row.

use bytes::{BufMut as _, Bytes};

use crate::checkpoint::engine::ValueHead;
use crate::format::Fields;

const TAG: u8 = 2;
const TAG_WITH_PARTS: u8 = 3;
/// The maximum number of its value's bytes that a pointer can hold inline.
pub(super) const INLINE_BYTES_MAX: usize = u8::MAX as usize;
/// Bytes before the fields.
const HEAD_BYTES: usize = 1 + 4;
const POINTER_BYTES: usize = HEAD_BYTES + 8 + 8 + 4 + 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ValuePointer {
    pub(super) file: u64,
    pub(super) offset: u64,
    /// The length of the range in the file, without the [`inline_parts`].
    pub(super) bytes: u32,
    /// The first bytes of the value, which include its frame header. With them, its row can be deleted
    /// without reading the file.
    pub(super) start: [u8; 8],
}

fn crc(key: &[u8], fields: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), fields)
}

impl ValuePointer {
    pub(super) fn encode(self, key: &[u8]) -> Bytes {
        self.encode_with_parts(key, &[], &[])
    }

    /// Encodes a pointer for a value that consists of `head`, the range in the file, and `tail`.
    pub(super) fn encode_with_parts(self, key: &[u8], head: &[u8], tail: &[u8]) -> Bytes {
        let inline_bytes = head.len() + tail.len();
        assert!(inline_bytes <= INLINE_BYTES_MAX, "a value with larger parts is copied");
        let mut stored = Vec::with_capacity(POINTER_BYTES + usize::from(inline_bytes > 0) + inline_bytes);
        stored.put_u8(if inline_bytes == 0 { TAG } else { TAG_WITH_PARTS });
        stored.put_u32_le(0);
        stored.put_u64_le(self.file);
        stored.put_u64_le(self.offset);
        stored.put_u32_le(self.bytes);
        stored.put_slice(&self.start);
        if inline_bytes > 0 {
            stored.put_u8(head.len() as u8);
            stored.put_slice(head);
            stored.put_slice(tail);
        }
        let crc = crc(key, &stored[HEAD_BYTES..]);
        (&mut stored[1..]).put_u32_le(crc);
        stored.into()
    }

    /// Decodes a pointer. Returns `None` if `stored` is an ordinary value, or is corrupt.
    pub(super) fn decode(key: &[u8], stored: &[u8]) -> Option<Self> {
        let mut fields = Fields::new(stored);
        let is_whole = match fields.u8()? {
            TAG => stored.len() == POINTER_BYTES,
            TAG_WITH_PARTS => split_parts(stored).is_some(),
            _ => false,
        };
        if !is_whole || fields.u32()? != crc(key, &stored[HEAD_BYTES..]) {
            return None;
        }
        Some(Self {
            file: fields.u64()?,
            offset: fields.u64()?,
            bytes: fields.u32()?,
            start: *stored[..POINTER_BYTES].last_chunk()?,
        })
    }
}

fn split_parts(stored: &[u8]) -> Option<(&[u8], &[u8])> {
    let (head_bytes, parts) = stored.get(POINTER_BYTES..)?.split_first()?;
    parts.split_at_checked(usize::from(*head_bytes))
}

/// The bytes that a valid pointer holds inline: those before and after its range in the file.
pub(super) fn inline_parts(stored: &[u8]) -> (&[u8], &[u8]) {
    split_parts(stored).unwrap_or_default()
}

/// The start and length of the value that a pair of the tree holds or points to.
pub(super) fn head_of(key: &[u8], stored: Bytes) -> ValueHead {
    match ValuePointer::decode(key, &stored) {
        Some(pointer) => {
            let (head, tail) = inline_parts(&stored);
            let bytes = head.len() + pointer.bytes as usize + tail.len();
            ValueHead { start: Bytes::copy_from_slice(&pointer.start), bytes }
        }
        None => stored.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POINTER: ValuePointer = ValuePointer { file: 3, offset: 4096, bytes: 2050, start: *b"12345678" };

    #[test]
    fn a_pointer_belongs_to_its_key() {
        let stored = POINTER.encode(b"key");
        assert_eq!(ValuePointer::decode(b"key", &stored), Some(POINTER));
        assert_eq!(ValuePointer::decode(b"kez", &stored), None);
    }

    #[test]
    fn no_flipped_bit_makes_another_pointer() {
        for stored in [POINTER.encode(b"key"), POINTER.encode_with_parts(b"key", b"head", b"tail")] {
            for bit in 0..stored.len() * 8 {
                let mut flipped = stored.to_vec();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(ValuePointer::decode(b"key", &flipped), None, "bit {bit}");
            }
        }
    }
}
