//! Field tables: the arguments of queues and exchanges, and the headers of messages.

use bytes::{Bytes, BytesMut};

use super::field::{DecodeError, Field, Reader, Writer};

/// Tables and arrays inside each other. The limit bounds the stack.
pub(super) const NESTING_MAX: usize = 64;

/// Named values in the order in which they were written. Names are at most 255 bytes long.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FieldTable(pub Vec<(String, FieldValue)>);

/// A value with its type. The types are those of RabbitMQ, which differ from the specification.
#[derive(Clone, Debug, PartialEq)]
pub enum FieldValue {
    /// `t`
    Boolean(bool),
    /// `b`
    I8(i8),
    /// `B`
    U8(u8),
    /// `s`
    I16(i16),
    /// `u`
    U16(u16),
    /// `I`
    I32(i32),
    /// `i`
    U32(u32),
    /// `l`
    I64(i64),
    /// `L`: the same as `l` for RabbitMQ, but py-amqp reads only this one with a sign.
    LongLong(i64),
    /// `f`
    F32(f32),
    /// `d`
    F64(f64),
    /// `D`: the value is `unscaled / 10^scale`.
    Decimal {
        /// Digits behind the point.
        scale: u8,
        /// All digits as one number.
        unscaled: i32,
    },
    /// `S`: text in most cases, but any bytes are allowed.
    LongString(Bytes),
    /// `x`
    ByteArray(Bytes),
    /// `A`
    Array(Vec<FieldValue>),
    /// `T`: seconds since 1970.
    Timestamp(u64),
    /// `F`
    Table(FieldTable),
    /// `V`
    Void,
}

impl FieldTable {
    /// The value with this name; the first one if there are several.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&FieldValue> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value)
    }

    /// Replaces the value with this name, or adds it at the end.
    pub fn set(&mut self, name: &str, value: impl Into<FieldValue>) {
        match self.0.iter_mut().find(|(key, _)| key == name) {
            Some((_, old)) => *old = value.into(),
            None => self.0.push((name.to_owned(), value.into())),
        }
    }

    /// Removes all values with this name, and returns the first.
    pub fn remove(&mut self, name: &str) -> Option<FieldValue> {
        self.0.extract_if(.., |(key, _)| key == name).map(|(_, value)| value).reduce(|first, _| first)
    }

    /// Appends the table, which begins with its length.
    pub fn encode(&self, buffer: &mut BytesMut) {
        Writer::new(buffer).write(self);
    }

    /// What [`encode`](Self::encode) appends.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        self.encode(&mut buffer);
        buffer.freeze()
    }

    /// Reads what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// When the bytes are not exactly one table.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        Reader::new(bytes).read_all()
    }

    /// Reads a table that lacks its length, as in the login with AMQPLAIN.
    pub(crate) fn decode_entries(bytes: Bytes) -> Result<Self, DecodeError> {
        read_table(bytes, 0)
    }
}

impl FieldValue {
    /// The value of an integer of any width.
    #[must_use]
    pub fn as_i64(&self) -> Option<i64> {
        match *self {
            Self::I8(number) => Some(number.into()),
            Self::U8(number) => Some(number.into()),
            Self::I16(number) => Some(number.into()),
            Self::U16(number) => Some(number.into()),
            Self::I32(number) => Some(number.into()),
            Self::U32(number) => Some(number.into()),
            Self::I64(number) | Self::LongLong(number) => Some(number),
            _ => None,
        }
    }

    /// The text of a long string that is UTF-8.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        if let Self::LongString(bytes) = self { str::from_utf8(bytes).ok() } else { None }
    }

    /// The value of a boolean.
    #[must_use]
    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Boolean(value) = self { Some(*value) } else { None }
    }

    /// The entries of a table.
    #[must_use]
    pub fn as_table(&self) -> Option<&FieldTable> {
        if let Self::Table(table) = self { Some(table) } else { None }
    }

    /// The values of an array.
    #[must_use]
    pub fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(values) = self { Some(values) } else { None }
    }
}

impl From<&str> for FieldValue {
    fn from(text: &str) -> Self {
        Self::from(text.to_owned())
    }
}

impl From<String> for FieldValue {
    fn from(text: String) -> Self {
        Self::LongString(text.into())
    }
}

impl From<bool> for FieldValue {
    fn from(value: bool) -> Self {
        Self::Boolean(value)
    }
}

impl From<i64> for FieldValue {
    fn from(number: i64) -> Self {
        Self::I64(number)
    }
}

impl From<FieldTable> for FieldValue {
    fn from(table: FieldTable) -> Self {
        Self::Table(table)
    }
}

impl Field for FieldTable {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        read_table(reader.read()?, 0)
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.with_length(|writer| {
            self.0.iter().for_each(|(name, value)| write_value(writer.write(name), value));
        });
    }
}

fn read_table(bytes: Bytes, depth: usize) -> Result<FieldTable, DecodeError> {
    read_each(bytes, |reader| Ok((reader.read()?, read_value(reader, depth)?))).map(FieldTable)
}

fn read_each<T>(
    bytes: Bytes,
    read: impl Fn(&mut Reader) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let mut reader = Reader::new(bytes);
    std::iter::from_fn(|| (!reader.is_empty()).then(|| read(&mut reader))).collect()
}

fn read_value(reader: &mut Reader, depth: usize) -> Result<FieldValue, DecodeError> {
    if depth > NESTING_MAX {
        return Err(DecodeError::TooDeep);
    }
    Ok(match reader.read::<u8>()? {
        b't' => FieldValue::Boolean(reader.read::<u8>()? != 0),
        b'b' => FieldValue::I8(reader.read()?),
        b'B' => FieldValue::U8(reader.read()?),
        b's' => FieldValue::I16(reader.read()?),
        b'u' => FieldValue::U16(reader.read()?),
        b'I' => FieldValue::I32(reader.read()?),
        b'i' => FieldValue::U32(reader.read()?),
        b'l' => FieldValue::I64(reader.read()?),
        b'L' => FieldValue::LongLong(reader.read()?),
        b'f' => FieldValue::F32(reader.read()?),
        b'd' => FieldValue::F64(reader.read()?),
        b'S' => FieldValue::LongString(reader.read()?),
        b'x' => FieldValue::ByteArray(reader.read()?),
        b'T' => FieldValue::Timestamp(reader.read()?),
        b'D' => FieldValue::Decimal { scale: reader.read()?, unscaled: reader.read()? },
        b'A' => FieldValue::Array(read_each(reader.read()?, |reader| read_value(reader, depth + 1))?),
        b'F' => FieldValue::Table(read_table(reader.read()?, depth + 1)?),
        b'V' => FieldValue::Void,
        other => return Err(DecodeError::ValueType(other.into())),
    })
}

fn write_value(writer: &mut Writer<'_>, value: &FieldValue) {
    match value {
        FieldValue::Boolean(value) => writer.write(&b't').write(&u8::from(*value)),
        FieldValue::I8(value) => writer.write(&b'b').write(value),
        FieldValue::U8(value) => writer.write(&b'B').write(value),
        FieldValue::I16(value) => writer.write(&b's').write(value),
        FieldValue::U16(value) => writer.write(&b'u').write(value),
        FieldValue::I32(value) => writer.write(&b'I').write(value),
        FieldValue::U32(value) => writer.write(&b'i').write(value),
        FieldValue::I64(value) => writer.write(&b'l').write(value),
        FieldValue::LongLong(value) => writer.write(&b'L').write(value),
        FieldValue::F32(value) => writer.write(&b'f').write(value),
        FieldValue::F64(value) => writer.write(&b'd').write(value),
        FieldValue::LongString(value) => writer.write(&b'S').write(value),
        FieldValue::ByteArray(value) => writer.write(&b'x').write(value),
        FieldValue::Timestamp(value) => writer.write(&b'T').write(value),
        FieldValue::Decimal { scale, unscaled } => writer.write(&b'D').write(scale).write(unscaled),
        FieldValue::Array(values) => {
            writer.write(&b'A').with_length(|writer| values.iter().for_each(|one| write_value(writer, one)));
            writer
        }
        FieldValue::Table(table) => writer.write(&b'F').write(table),
        FieldValue::Void => writer.write(&b'V'),
    };
}
