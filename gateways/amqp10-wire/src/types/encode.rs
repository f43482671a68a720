//! The encoder of AMQP values, which picks the shortest encoding. The elements of an array share the widest
//! one.

use bytes::{BufMut, Bytes, BytesMut};

use super::format_code as code;
use crate::{Array, Map, Type, Value};

impl Value {
    pub fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Null => out.put_u8(code::NULL),
            Self::Bool(true) => out.put_u8(code::TRUE),
            Self::Bool(false) => out.put_u8(code::FALSE),
            Self::Uint(0) => out.put_u8(code::UINT0),
            Self::Ulong(0) => out.put_u8(code::ULONG0),
            Self::Uint(number @ ..=255) => out.put_slice(&[code::SMALLUINT, *number as u8]),
            Self::Ulong(number @ ..=255) => out.put_slice(&[code::SMALLULONG, *number as u8]),
            Self::Int(number @ -128..=127) => out.put_slice(&[code::SMALLINT, *number as u8]),
            Self::Long(number @ -128..=127) => out.put_slice(&[code::SMALLLONG, *number as u8]),
            Self::Binary(bytes) => variable(code::VBIN8, bytes, out),
            Self::String(text) => variable(code::STR8, text.as_bytes(), out),
            Self::Symbol(symbol) => variable(code::SYM8, symbol.as_bytes(), out),
            Self::List(elements) => list(elements, out),
            Self::Map(entries) => map(entries, out),
            Self::Array(array) if !array.is_uniform() => list(&array.elements, out),
            Self::Array(array) => compound(code::ARRAY8, array.elements.len(), out, &|out| array.put(out)),
            Self::Described(described) => {
                out.put_u8(code::DESCRIBED);
                described.descriptor.encode(out);
                described.value.encode(out);
            }
            fixed => {
                out.put_u8(Type::of(fixed).expect("only a described value has no primitive type") as u8);
                fixed.put_widest(out);
            }
        }
    }

    pub fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }

    /// Writes what follows the constructor in the widest encoding.
    fn put_widest(&self, out: &mut BytesMut) {
        match self {
            Self::Null => {}
            Self::Bool(value) => out.put_u8((*value).into()),
            Self::Ubyte(number) => out.put_u8(*number),
            Self::Ushort(number) => out.put_u16(*number),
            Self::Uint(number) => out.put_u32(*number),
            Self::Ulong(number) => out.put_u64(*number),
            Self::Byte(number) => out.put_i8(*number),
            Self::Short(number) => out.put_i16(*number),
            Self::Int(number) => out.put_i32(*number),
            Self::Long(number) | Self::Timestamp(number) => out.put_i64(*number),
            Self::Float(number) => out.put_f32(*number),
            Self::Double(number) => out.put_f64(*number),
            Self::Decimal32(bytes) => out.put_slice(bytes),
            Self::Decimal64(bytes) => out.put_slice(bytes),
            Self::Decimal128(bytes) | Self::Uuid(bytes) => out.put_slice(bytes),
            Self::Char(character) => out.put_u32((*character).into()),
            Self::Binary(bytes) => put_sized(bytes, out),
            Self::String(text) => put_sized(text.as_bytes(), out),
            Self::Symbol(symbol) => put_sized(symbol.as_bytes(), out),
            Self::List(elements) => put_counted(elements.len(), out, &|out| put_elements(elements, out)),
            Self::Map(entries) => put_counted(entries.len() * 2, out, &|out| put_entries(entries, out)),
            Self::Array(array) => put_counted(array.elements.len(), out, &|out| array.put(out)),
            Self::Described(_) => unreachable!("an array with a described element is not uniform"),
        }
    }
}

impl Array {
    fn is_uniform(&self) -> bool {
        self.elements.iter().all(|element| match element {
            Value::Array(inner) if !inner.is_uniform() => false,
            _ => Type::of(element) == Some(self.element_type),
        })
    }

    fn put(&self, out: &mut BytesMut) {
        for descriptor in &self.descriptors {
            out.put_u8(code::DESCRIBED);
            descriptor.encode(out);
        }
        out.put_u8(self.element_type as u8);
        for element in &self.elements {
            element.put_widest(out);
        }
    }
}

/// Always three bytes: the Service Bus SDK for Python reads the third and skips the others.
pub(crate) fn descriptor(descriptor: u8, out: &mut BytesMut) {
    out.put_slice(&[code::DESCRIBED, code::SMALLULONG, descriptor]);
}

pub(crate) fn variable(narrow_code: u8, bytes: &[u8], out: &mut BytesMut) {
    if let Ok(size) = u8::try_from(bytes.len()) {
        out.put_slice(&[narrow_code, size]);
        out.put_slice(bytes);
    } else {
        out.put_u8(narrow_code | code::WIDE);
        put_sized(bytes, out);
    }
}

pub(crate) fn list(elements: &[Value], out: &mut BytesMut) {
    compound(code::LIST8, elements.len(), out, &|out| put_elements(elements, out));
}

pub(crate) fn map(entries: &Map, out: &mut BytesMut) {
    compound(code::MAP8, entries.len() * 2, out, &|out| put_entries(entries, out));
}

/// Writes the wide encoding, and narrows it if it turns out small. So no size is computed twice.
pub(crate) fn compound(narrow_code: u8, count: usize, out: &mut BytesMut, elements: &dyn Fn(&mut BytesMut)) {
    const WIDE_HEAD_BYTES: usize = 9;
    const NARROW_HEAD_BYTES: usize = 3;
    if narrow_code == code::LIST8 && count == 0 {
        return out.put_u8(code::LIST0);
    }
    let start = out.len();
    out.put_u8(narrow_code | code::WIDE);
    put_counted(count, out, elements);
    let element_bytes = out.len() - start - WIDE_HEAD_BYTES;
    if let (Ok(size), Ok(count)) = (u8::try_from(element_bytes + 1), u8::try_from(count)) {
        out[start..start + NARROW_HEAD_BYTES].copy_from_slice(&[narrow_code, size, count]);
        out.copy_within(start + WIDE_HEAD_BYTES.., start + NARROW_HEAD_BYTES);
        out.truncate(start + NARROW_HEAD_BYTES + element_bytes);
    }
}

fn put_counted(count: usize, out: &mut BytesMut, elements: &dyn Fn(&mut BytesMut)) {
    out.put_u32(0);
    let start = out.len();
    out.put_u32(count as u32);
    elements(out);
    let size = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&size.to_be_bytes());
}

fn put_sized(bytes: &[u8], out: &mut BytesMut) {
    out.put_u32(bytes.len() as u32);
    out.put_slice(bytes);
}

fn put_elements(elements: &[Value], out: &mut BytesMut) {
    for element in elements {
        element.encode(out);
    }
}

fn put_entries(entries: &Map, out: &mut BytesMut) {
    for (key, value) in entries {
        key.encode(out);
        value.encode(out);
    }
}
