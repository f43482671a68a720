//! The field types of methods, properties and tables.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use thiserror::Error;

use super::table::NESTING_MAX;

/// Longest short string, bytes.
pub const SHORT_STRING_BYTES_MAX: usize = u8::MAX as usize;

/// Why bytes are not AMQP 0-9-1.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the texts say it")]
pub enum DecodeError {
    #[error("a frame of {bytes} bytes is larger than the agreed frame_max of {max}")]
    FrameTooLarge { bytes: u64, max: usize },
    #[error("a frame does not end with the byte 206")]
    FrameEnd,
    #[error("unknown frame type {0}")]
    FrameType(u8),
    #[error("unknown method {method} of class {class}")]
    UnknownMethod { class: u16, method: u16 },
    #[error("a content header of class {0}, where only class 60 has content")]
    ContentClass(u16),
    #[error("unknown property flags in {0:#06x}")]
    PropertyFlags(u16),
    #[error("unknown type {0:?} of a value in a table")]
    ValueType(char),
    #[error("tables and arrays are nested more than {NESTING_MAX} deep")]
    TooDeep,
    #[error("a name or a routing key is not UTF-8")]
    NotUtf8,
    #[error("a field is cut off")]
    Truncated,
    #[error("{0} bytes follow the last field")]
    TrailingBytes(usize),
}

/// Reads fields. Adjacent bits share a byte, from its lowest bit on.
pub(super) struct Reader {
    rest: Bytes,
    bits: u8,
    /// Selects the next bit in `bits`; 0: it is in a new byte.
    bit_mask: u8,
}

impl Reader {
    pub(super) fn new(bytes: Bytes) -> Self {
        Self { rest: bytes, bits: 0, bit_mask: 0 }
    }

    pub(super) fn read<T: Field>(&mut self) -> Result<T, DecodeError> {
        T::read(self)
    }

    pub(super) fn short_bytes(&mut self) -> Result<Bytes, DecodeError> {
        let length = self.read::<u8>()?;
        self.take(length.into())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Reads a value that must take all remaining bytes.
    pub(super) fn read_all<T: Field>(mut self) -> Result<T, DecodeError> {
        let value = self.read()?;
        if self.is_empty() { Ok(value) } else { Err(DecodeError::TrailingBytes(self.rest.len())) }
    }

    fn take(&mut self, length: usize) -> Result<Bytes, DecodeError> {
        if length <= self.rest.len() { Ok(self.rest.split_to(length)) } else { Err(DecodeError::Truncated) }
    }
}

/// Appends fields to a buffer.
pub(super) struct Writer<'a> {
    buffer: &'a mut BytesMut,
    /// Selects the next bit in the last byte; 0: it needs a new byte.
    bit_mask: u8,
}

impl<'a> Writer<'a> {
    pub(super) fn new(buffer: &'a mut BytesMut) -> Self {
        Self { buffer, bit_mask: 0 }
    }

    pub(super) fn write<T: Field>(&mut self, value: &T) -> &mut Self {
        value.write(self);
        self
    }

    pub(super) fn raw(&mut self, bytes: &[u8]) {
        self.bit_mask = 0;
        self.buffer.put_slice(bytes);
    }

    /// Cuts what does not fit into a short string.
    pub(super) fn short_bytes(&mut self, bytes: &[u8]) {
        let length = bytes.len().min(SHORT_STRING_BYTES_MAX);
        self.write(&(length as u8)).raw(&bytes[..length]);
    }

    /// Writes what `content` writes, behind its length.
    pub(super) fn with_length(&mut self, content: impl FnOnce(&mut Self)) {
        self.write(&0_u32);
        let start = self.buffer.len();
        content(self);
        let length = (self.buffer.len() - start) as u32;
        self.buffer[start - size_of::<u32>()..start].copy_from_slice(&length.to_be_bytes());
    }
}

pub(super) trait Field: Sized {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError>;
    fn write(&self, writer: &mut Writer<'_>);
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Field for $number {
            fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
                let number = Self::from_be_bytes(*reader.rest.first_chunk().ok_or(DecodeError::Truncated)?);
                reader.rest.advance(size_of::<Self>());
                reader.bit_mask = 0;
                Ok(number)
            }

            fn write(&self, writer: &mut Writer<'_>) {
                writer.raw(&self.to_be_bytes());
            }
        }
    )*};
}
numbers!(u8, i8, u16, i16, u32, i32, u64, i64, f32, f64);

/// A bit.
impl Field for bool {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        if reader.bit_mask == 0 {
            reader.bits = reader.read()?;
            reader.bit_mask = 1;
        }
        let is_set = reader.bits & reader.bit_mask != 0;
        reader.bit_mask <<= 1;
        Ok(is_set)
    }

    fn write(&self, writer: &mut Writer<'_>) {
        if writer.bit_mask == 0 {
            writer.write(&0_u8).bit_mask = 1;
        }
        if let (true, Some(last)) = (*self, writer.buffer.last_mut()) {
            *last |= writer.bit_mask;
        }
        writer.bit_mask <<= 1;
    }
}

/// A short string. A longer text, such as that of an error, is cut at a character.
impl Field for String {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Self::from_utf8(reader.short_bytes()?.to_vec()).map_err(|_| DecodeError::NotUtf8)
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.short_bytes(&self.as_bytes()[..self.floor_char_boundary(SHORT_STRING_BYTES_MAX)]);
    }
}

/// A long string.
impl Field for Bytes {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let length = reader.read::<u32>()?;
        reader.take(length as usize)
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.with_length(|writer| writer.raw(self));
    }
}
