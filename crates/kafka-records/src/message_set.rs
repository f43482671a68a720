//! Message sets, the record formats 0 and 1 from before Kafka 0.11. They are converted, and never stored.

use std::ops::ControlFlow;

use bytes::{Buf as _, BufMut as _, Bytes};

use crate::batch::{BatchBuilder, CODEC, HAS_APPEND_TIME, MAGIC, RecordBatch, invalid};
use crate::compression::decompress;
use crate::error::BatchError;
use crate::record::{Record, RecordView};

// Byte offsets of a message's fields.
const MESSAGE_SIZE: usize = 8;
const CRC: usize = 12;

const TRUNCATED: BatchError = BatchError::Corrupt("the length of a message does not match its header");

/// The format version of a legacy message set. Neither version has headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageFormat {
    /// Format 0, without timestamps, used up to Kafka 0.9.
    WithoutTime = 0,
    /// Format 1, with timestamps, used by Kafka 0.10.
    WithTime = 1,
}

/// Returns `true` if `bytes` begins with a message in format 0 or 1.
#[must_use]
pub fn is_message_set(bytes: &[u8]) -> bool {
    bytes.get(MAGIC).is_some_and(|magic| *magic < 2)
}

/// Up-converts a message set to an uncompressed record batch.
///
/// # Errors
/// Returns an error if the set is malformed, or if its compressed messages together expand to more than
/// `opened_bytes_max`.
pub fn from_message_set(mut set: Bytes, opened_bytes_max: usize) -> Result<RecordBatch, BatchError> {
    let mut builder = BatchBuilder::new(0);
    let mut count = 0;
    let mut room = opened_bytes_max;
    let mut push = |record: &Record| {
        builder.push(count, record);
        count += 1;
    };
    while !set.is_empty() {
        let (codec, record) = split_message(&mut set)?;
        if codec == 0 {
            push(&record);
            continue;
        }
        let mut inner = decompress(codec, record.value.unwrap_or_default(), room)?;
        room -= inner.len();
        while !inner.is_empty() {
            match split_message(&mut inner)? {
                (0, record) => push(&record),
                _ => return Err(invalid("compressed messages must not be nested")),
            }
        }
    }
    let mut bytes = Vec::new();
    builder.finish(None, &mut bytes);
    RecordBatch::accept(bytes.into())
}

/// Splits the first message off `set`, and returns its codec and contents.
fn split_message(set: &mut Bytes) -> Result<(i16, Record), BatchError> {
    set.try_get_i64().map_err(|_| TRUNCATED)?;
    let mut message = split_sized(set)?.ok_or(TRUNCATED)?;
    if message.try_get_u32().map_err(|_| TRUNCATED)? != checksum(&message) {
        return Err(BatchError::Corrupt("a message does not match its checksum"));
    }
    let [magic, attributes] = message.try_get_u16().map_err(|_| TRUNCATED)?.to_be_bytes();
    let time_ms = match magic {
        0 => -1,
        1 => message.try_get_i64().map_err(|_| TRUNCATED)?,
        _ => return Err(invalid("a message set must be in format 0 or 1")),
    };
    let key = split_sized(&mut message)?;
    let value = split_sized(&mut message)?;
    Ok((i16::from(attributes) & CODEC, Record { time_ms, key, value, headers: Vec::new() }))
}

fn split_sized(input: &mut Bytes) -> Result<Option<Bytes>, BatchError> {
    match usize::try_from(input.try_get_i32().map_err(|_| TRUNCATED)?) {
        Ok(length) if length > input.len() => Err(TRUNCATED),
        length => Ok(length.ok().map(|length| input.split_to(length))),
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

/// Down-converts record batches to an uncompressed message set.
#[derive(Debug)]
pub struct MessageSetWriter {
    format: MessageFormat,
    first_offset: i64,
    bytes_max: usize,
    is_full: bool,
    output: Vec<u8>,
}

impl MessageSetWriter {
    /// Creates a writer for the records from `first_offset` on. It writes at most `bytes_max` bytes, but
    /// always at least one record.
    #[must_use]
    pub fn new(format: MessageFormat, first_offset: i64, bytes_max: usize) -> Self {
        Self { format, first_offset, bytes_max, is_full: false, output: Vec::new() }
    }

    /// Converts consecutive record batches to a message set.
    ///
    /// # Errors
    /// Returns the same errors as [`RecordBatch::summarize`].
    pub fn convert(mut self, mut batches: Bytes) -> Result<Vec<u8>, BatchError> {
        while !batches.is_empty() && !self.is_full {
            let batch = RecordBatch::split_from(&mut batches)?;
            batch.walk(&batch.open()?, |view, time_ms| self.push(&batch, view, time_ms))?;
        }
        // Callers account for the result's memory by its length.
        self.output.shrink_to_fit();
        Ok(self.output)
    }

    fn push(&mut self, batch: &RecordBatch, view: &RecordView<'_>, time_ms: i64) -> ControlFlow<()> {
        let offset = batch.base_offset().wrapping_add(view.offset_delta);
        if offset < self.first_offset {
            return ControlFlow::Continue(());
        }
        let start = self.output.len();
        let output = &mut self.output;
        let has_time = self.format == MessageFormat::WithTime;
        output.put_i64(offset);
        output.put_bytes(0, MAGIC - MESSAGE_SIZE);
        output.put_u8(self.format as u8);
        output.put_u8(if has_time && batch.has_append_time() { HAS_APPEND_TIME as u8 } else { 0 });
        if has_time {
            output.put_i64(time_ms);
        }
        let sizes = [view.key, view.value].map(|bytes| size_of::<i32>() + bytes.map_or(0, <[u8]>::len));
        if start > 0 && output.len() + sizes.iter().sum::<usize>() > self.bytes_max {
            output.truncate(start);
            self.is_full = true;
            return ControlFlow::Break(());
        }
        for bytes in [view.key, view.value] {
            output.put_i32(bytes.map_or(-1, |bytes| bytes.len() as i32));
            output.put_slice(bytes.unwrap_or_default());
        }
        let message = &mut output[start..];
        let length = message.len() - CRC;
        let sum = checksum(&message[MAGIC..]);
        (&mut message[MESSAGE_SIZE..]).put_u32(length as u32);
        (&mut message[CRC..]).put_u32(sum);
        ControlFlow::Continue(())
    }
}
