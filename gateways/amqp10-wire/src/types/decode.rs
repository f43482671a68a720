//! The decoder of AMQP values.
//!
//! No size or count is trusted. A size must fit within the enclosing value. Before anything is allocated, a
//! count is charged to a budget that is proportional to the input's length. So time and memory are linear in
//! the input.

use std::ops::Range;

use bytes::Bytes;

use super::descriptor;
use super::format_code as code;
use crate::limits::{ELEMENT_COUNT_MAX, NESTING_DEPTH_MAX, ZERO_WIDTH_ELEMENT_COUNT_MAX};
use crate::{Array, Described, Map, Type, Value};

/// Why bytes are not what they should be. The text never quotes the input, so it is short and safe to log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    #[error("a value is cut short: its size or count goes beyond the bytes that hold it")]
    Truncated,
    #[error("{0:#04x} is not a format code")]
    FormatCode(u8),
    #[error("values are nested more than {NESTING_DEPTH_MAX} deep")]
    TooDeep,
    #[error("lists, maps and arrays have more than {count_max} elements, the limit for this input")]
    TooManyElements { count_max: usize },
    #[error("expected {expected}, found {found}")]
    WrongType { expected: &'static str, found: &'static str },
    #[error("{}: {cause}", name.replace('_', "-"))]
    Field { name: &'static str, cause: Box<DecodeError> },
    #[error("a frame has {size} bytes, and must have 8 to {max_frame_size}")]
    FrameSize { size: u32, max_frame_size: u32 },
    #[error("a frame header has a wrong {0}")]
    FrameHeader(&'static str),
    #[error("{0}")]
    Invalid(&'static str),
}

impl Value {
    /// Decodes an input that is exactly one value.
    pub fn decode(input: &Bytes) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(input, ELEMENT_COUNT_MAX);
        let value = decoder.value()?;
        if decoder.is_at_end() { Ok(value) } else { Err(DecodeError::Invalid("bytes follow the value")) }
    }
}

/// A position in an input. It must not be used after an error.
pub(crate) struct Decoder<'a> {
    input: &'a Bytes,
    position: usize,
    /// Where the innermost list, map or array ends.
    end: usize,
    depth: usize,
    element_count: usize,
    element_count_max: usize,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(input: &'a Bytes, element_count_max: usize) -> Self {
        Self {
            input,
            position: 0,
            end: input.len(),
            depth: 0,
            element_count: 0,
            element_count_max: element_count_max.min(input.len() + ZERO_WIDTH_ELEMENT_COUNT_MAX),
        }
    }

    pub(crate) fn position(&self) -> usize {
        self.position
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.position == self.end
    }

    /// A performative or a section: the code of its descriptor, and its value.
    pub(crate) fn described(&mut self, expected: &'static str) -> Result<(u8, Value), DecodeError> {
        if self.byte()? != code::DESCRIBED {
            return Err(DecodeError::WrongType { expected, found: "no descriptor" });
        }
        self.count_elements(1)?;
        Ok((descriptor::code(&self.value()?)?, self.value()?))
    }

    fn value(&mut self) -> Result<Value, DecodeError> {
        let format_code = self.byte()?;
        if format_code != code::DESCRIBED {
            return self.primitive(format_code);
        }
        self.descend()?;
        self.count_elements(2)?;
        let described = Described { descriptor: self.value()?, value: self.value()? };
        self.depth -= 1;
        Ok(described.into())
    }

    fn primitive(&mut self, format_code: u8) -> Result<Value, DecodeError> {
        Ok(match format_code {
            code::NULL => Value::Null,
            code::TRUE => Value::Bool(true),
            code::FALSE => Value::Bool(false),
            code::BOOLEAN => Value::Bool(self.byte()? != 0),
            code::UBYTE => Value::Ubyte(self.byte()?),
            code::USHORT => Value::Ushort(u16::from_be_bytes(self.fixed()?)),
            code::UINT0 => Value::Uint(0),
            code::SMALLUINT => Value::Uint(self.byte()?.into()),
            code::UINT => Value::Uint(u32::from_be_bytes(self.fixed()?)),
            code::ULONG0 => Value::Ulong(0),
            code::SMALLULONG => Value::Ulong(self.byte()?.into()),
            code::ULONG => Value::Ulong(u64::from_be_bytes(self.fixed()?)),
            code::BYTE => Value::Byte(self.byte()?.cast_signed()),
            code::SHORT => Value::Short(i16::from_be_bytes(self.fixed()?)),
            code::SMALLINT => Value::Int(self.byte()?.cast_signed().into()),
            code::INT => Value::Int(i32::from_be_bytes(self.fixed()?)),
            code::SMALLLONG => Value::Long(self.byte()?.cast_signed().into()),
            code::LONG => Value::Long(i64::from_be_bytes(self.fixed()?)),
            code::FLOAT => Value::Float(f32::from_be_bytes(self.fixed()?)),
            code::DOUBLE => Value::Double(f64::from_be_bytes(self.fixed()?)),
            code::DECIMAL32 => Value::Decimal32(self.fixed()?),
            code::DECIMAL64 => Value::Decimal64(self.fixed()?),
            code::DECIMAL128 => Value::Decimal128(self.fixed()?),
            code::CHAR => char::from_u32(u32::from_be_bytes(self.fixed()?))
                .ok_or(DecodeError::Invalid("a char is not a Unicode character"))?
                .into(),
            code::TIMESTAMP => Value::Timestamp(i64::from_be_bytes(self.fixed()?)),
            code::UUID => Value::Uuid(self.fixed()?),
            code::VBIN8 | code::VBIN32 => Value::Binary(self.input.slice(self.variable(format_code)?)),
            code::STR8 | code::STR32 => Value::String(self.text(format_code)?),
            code::SYM8 | code::SYM32 => Value::symbol(self.text(format_code)?),
            code::LIST0 => Value::List(Vec::new()),
            code::LIST8 | code::LIST32 => self.compound(format_code, Self::list)?,
            code::MAP8 | code::MAP32 => self.compound(format_code, Self::map)?,
            code::ARRAY8 | code::ARRAY32 => self.compound(format_code, Self::array)?,
            _ => return Err(DecodeError::FormatCode(format_code)),
        })
    }

    fn compound(
        &mut self,
        format_code: u8,
        elements: fn(&mut Self, usize) -> Result<Value, DecodeError>,
    ) -> Result<Value, DecodeError> {
        self.descend()?;
        let content = self.variable(format_code)?;
        let outer_end = std::mem::replace(&mut self.end, content.end);
        self.position = content.start;
        let count = self.size(format_code)?;
        self.count_elements(count)?;
        let value = elements(self, count)?;
        if !self.is_at_end() {
            return Err(DecodeError::Invalid(
                "the size of a list, map or array is more than its elements take",
            ));
        }
        self.end = outer_end;
        self.depth -= 1;
        Ok(value)
    }

    fn list(&mut self, count: usize) -> Result<Value, DecodeError> {
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(self.value()?);
        }
        Ok(Value::List(elements))
    }

    fn map(&mut self, count: usize) -> Result<Value, DecodeError> {
        if !count.is_multiple_of(2) {
            return Err(DecodeError::Invalid("a map has a key without a value"));
        }
        let mut entries = Vec::with_capacity(count / 2);
        for _ in 0..count / 2 {
            entries.push((self.value()?, self.value()?));
        }
        Ok(Value::Map(Map(entries)))
    }

    fn array(&mut self, count: usize) -> Result<Value, DecodeError> {
        // The Service Bus SDK for Python gives an empty array no constructor.
        let mut format_code = if count == 0 && self.is_at_end() { code::NULL } else { self.byte()? };
        let mut descriptors = Vec::new();
        while format_code == code::DESCRIBED {
            self.count_elements(1)?;
            descriptors.push(self.value()?);
            format_code = self.byte()?;
        }
        let element_type = Type::from_format_code(format_code).ok_or(DecodeError::FormatCode(format_code))?;
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(self.primitive(format_code)?);
        }
        Ok(Array { descriptors, element_type, elements }.into())
    }

    fn descend(&mut self) -> Result<(), DecodeError> {
        self.depth += 1;
        if self.depth > NESTING_DEPTH_MAX { Err(DecodeError::TooDeep) } else { Ok(()) }
    }

    fn count_elements(&mut self, count: usize) -> Result<(), DecodeError> {
        self.element_count = self.element_count.saturating_add(count);
        if self.element_count > self.element_count_max {
            return Err(DecodeError::TooManyElements { count_max: self.element_count_max });
        }
        Ok(())
    }

    fn text(&mut self, format_code: u8) -> Result<String, DecodeError> {
        let range = self.variable(format_code)?;
        utf8(&self.input[range])
    }

    fn variable(&mut self, format_code: u8) -> Result<Range<usize>, DecodeError> {
        let size = self.size(format_code)?;
        self.advance(size)
    }

    /// A size or a count.
    fn size(&mut self, format_code: u8) -> Result<usize, DecodeError> {
        if format_code & code::WIDE == 0 {
            self.byte().map(usize::from)
        } else {
            Ok(u32::from_be_bytes(self.fixed()?) as usize)
        }
    }

    #[inline]
    fn byte(&mut self) -> Result<u8, DecodeError> {
        Ok(self.input[self.advance(1)?.start])
    }

    #[inline]
    fn fixed<const WIDTH: usize>(&mut self) -> Result<[u8; WIDTH], DecodeError> {
        let range = self.advance(WIDTH)?;
        Ok(self.input[range].try_into().expect("the range has this width"))
    }

    #[inline]
    fn advance(&mut self, size: usize) -> Result<Range<usize>, DecodeError> {
        if size > self.end - self.position {
            return Err(DecodeError::Truncated);
        }
        self.position += size;
        Ok(self.position - size..self.position)
    }
}

pub(super) fn utf8(bytes: &[u8]) -> Result<String, DecodeError> {
    str::from_utf8(bytes).map(str::to_owned).map_err(|_| DecodeError::Invalid("a string is not UTF-8"))
}
