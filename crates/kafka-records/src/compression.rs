//! Decompresses the records of a batch, with a limit on their size.

use std::io::{Read, Write as _};

use bytes::{Buf as _, Bytes};

use crate::error::BatchError;

/// Maximum size of a batch's records after decompression, in bytes.
pub const OPENED_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Java and kafka-python use xerial's framing for Snappy: this magic, two versions, and length-prefixed
/// blocks.
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
const XERIAL_HEADER_BYTES: usize = 16;
/// Three bytes of Snappy expand to at most 64.
const SNAPPY_RATIO_MAX: usize = 22;
/// The codec id of zstd. Its decoder may fill its whole window before it returns a byte, so a size limit does
/// not make it fast.
pub(crate) const ZSTD: i16 = 4;
pub(crate) const GZIP: i16 = 1;

pub(crate) fn gzip(input: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(input).and_then(|()| encoder.finish()).expect("writing to memory does not fail")
}

/// Decompresses `input` with the codec from a batch's attributes, to at most `bytes_max` bytes.
pub(crate) fn decompress(codec: i16, input: Bytes, bytes_max: usize) -> Result<Bytes, BatchError> {
    let mut output = Vec::new();
    match codec {
        0 => return Ok(input),
        GZIP => read_all(flate2::bufread::MultiGzDecoder::new(&input[..]), &mut output, bytes_max)?,
        2 => snappy(&input, &mut output, bytes_max)?,
        3 => read_all(lz4_flex::frame::FrameDecoder::new(&input[..]), &mut output, bytes_max)?,
        ZSTD => {
            let mut rest = &input[..];
            while !rest.is_empty() {
                read_all(
                    ruzstd::decoding::StreamingDecoder::new(&mut rest).map_err(damaged)?,
                    &mut output,
                    bytes_max,
                )?;
            }
        }
        _ => return Err(damaged("unknown codec")),
    }
    Ok(output.into())
}

fn read_all(reader: impl Read, output: &mut Vec<u8>, bytes_max: usize) -> Result<(), BatchError> {
    let room = bytes_max - output.len();
    reader.take(room as u64 + 1).read_to_end(output).map_err(damaged)?;
    check_size(output.len(), bytes_max)
}

fn snappy(input: &[u8], output: &mut Vec<u8>, bytes_max: usize) -> Result<(), BatchError> {
    if !input.starts_with(XERIAL_MAGIC) {
        return snappy_block(input, output, bytes_max);
    }
    let mut rest = input.get(XERIAL_HEADER_BYTES..).unwrap_or_default();
    while let Ok(length) = rest.try_get_u32() {
        let block = rest.split_off(..length as usize).ok_or_else(|| damaged("a block is truncated"))?;
        snappy_block(block, output, bytes_max)?;
    }
    Ok(())
}

fn snappy_block(block: &[u8], output: &mut Vec<u8>, bytes_max: usize) -> Result<(), BatchError> {
    let start = output.len();
    let end = start + snap::raw::decompress_len(block).map_err(damaged)?;
    check_size(end, bytes_max)?;
    if end - start > block.len() * SNAPPY_RATIO_MAX {
        return Err(damaged("a block declares an impossible length"));
    }
    output.resize(end, 0);
    snap::raw::Decoder::new().decompress(block, &mut output[start..]).map(drop).map_err(damaged)
}

fn check_size(bytes: usize, bytes_max: usize) -> Result<(), BatchError> {
    if bytes > bytes_max { Err(BatchError::TooLarge) } else { Ok(()) }
}

fn damaged(why: impl std::fmt::Display) -> BatchError {
    BatchError::Invalid(format!("the records cannot be decompressed: {why}"))
}
