//! Decompresses message bodies for display, up to a size limit.

use std::io::Read;

use bytes::Bytes;
use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};

use crate::messages::MessageView;

/// Maximum number of decompressed bytes that are shown of a body.
pub const DECOMPRESSED_BYTES_MAX: usize = 4 << 20;
/// Maximum zstd window, in bytes, as in RFC 9659. The decoder may fill its whole window before it returns a
/// byte.
const ZSTD_WINDOW_BYTES_MAX: u64 = 8 << 20;

/// The content of a compressed body.
pub struct Decompressed {
    /// Name of the compression, such as `gzip`.
    pub encoding: &'static str,
    /// The decompressed content, or its beginning.
    pub bytes: Bytes,
    /// `false`: the limit was reached, or the body is cut off or damaged.
    pub is_whole: bool,
}

/// Decompresses at most `bytes_max` bytes. `None`: the body is not compressed, or none of it can be decoded.
///
/// The format is detected from the magic bytes, because most protocols have no property for it.
#[must_use]
pub fn decompress(body: &[u8], view: &MessageView, bytes_max: usize) -> Option<Decompressed> {
    let is_declared =
        |name: &[u8]| view.find("contentencoding").is_some_and(|is| is.eq_ignore_ascii_case(name));
    let (encoding, reader): (_, Box<dyn Read + '_>) = match body {
        [0x1f, 0x8b, ..] => ("gzip", Box::new(MultiGzDecoder::new(body))),
        [0x28, 0xb5, 0x2f, 0xfd, header @ ..] if zstd_window_bytes(header)? <= ZSTD_WINDOW_BYTES_MAX => {
            ("zstd", Box::new(ruzstd::decoding::StreamingDecoder::new(body).ok()?))
        }
        [0x04, 0x22, 0x4d, 0x18, ..] => ("lz4", Box::new(lz4_flex::frame::FrameDecoder::new(body))),
        [0xff, 6, 0, 0, ..] => ("snappy", Box::new(snap::read::FrameDecoder::new(body))),
        // Plain text may begin with `x^`, which is also a zlib header.
        [0x78, 0x01 | 0x5e | 0x9c | 0xda, ..] if str::from_utf8(body).is_err() => {
            ("zlib", Box::new(ZlibDecoder::new(body)))
        }
        _ if is_declared(b"deflate") => ("deflate", Box::new(DeflateDecoder::new(body))),
        _ => return None,
    };
    let bytes_max = bytes_max.min(DECOMPRESSED_BYTES_MAX);
    let mut bytes = Vec::new();
    let is_whole =
        reader.take(bytes_max as u64 + 1).read_to_end(&mut bytes).is_ok() && bytes.len() <= bytes_max;
    bytes.truncate(bytes_max);
    (is_whole || !bytes.is_empty()).then(|| Decompressed { encoding, bytes: bytes.into(), is_whole })
}

/// Approximates the `Window_Size` of a `Frame_Header` (RFC 8878).
fn zstd_window_bytes(header: &[u8]) -> Option<u64> {
    let (descriptor, rest) = header.split_first()?;
    let is_single_segment = descriptor & 0x20 != 0;
    let has_dictionary = descriptor & 3 != 0;
    match descriptor >> 6 {
        _ if has_dictionary => None,
        _ if !is_single_segment => Some(1 << (10 + (rest.first()? >> 3))),
        0 | 1 => Some(1 << 17),
        2 => Some(u32::from_le_bytes(*rest.first_chunk()?).into()),
        _ => Some(u64::from_le_bytes(*rest.first_chunk()?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut body = Vec::new();
        flate2::bufread::GzEncoder::new(content, flate2::Compression::fast()).read_to_end(&mut body).unwrap();
        body
    }

    fn open(body: &[u8]) -> Option<(usize, bool)> {
        decompress(body, &MessageView::default(), usize::MAX)
            .map(|opened| (opened.bytes.len(), opened.is_whole))
    }

    #[test]
    fn a_body_is_opened_only_up_to_the_limit_and_says_if_something_is_missing() {
        let body = gzip(&[b'a'; 1 << 16]);
        assert_eq!(open(&body), Some((1 << 16, true)));
        assert_eq!(open(&body[..body.len() - 1]), Some((1 << 16, false)));
        assert_eq!(open(&body.repeat(10_000)), Some((DECOMPRESSED_BYTES_MAX, false)));
    }

    #[test]
    fn texts_and_huge_windows_are_left_as_they_are() {
        let zstd = |window| [0x28, 0xb5, 0x2f, 0xfd, 0, window, 9, 0, 0, b'a'];
        assert_eq!(open(&zstd(0)), Some((1, true)));
        assert_eq!([open(&zstd(16 << 3)), open(b"x^2 + y^2"), open(b"")], [None; 3]);
    }
}
