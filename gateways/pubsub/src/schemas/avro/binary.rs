//! The binary encoding: one datum, without a header.

use super::{Kind, Schema, TypeId};
use crate::schemas::definition::{Budget, Violation, descend, ensure};
use crate::schemas::input::{BinaryInput, utf8};

/// Nulls and records take no bytes, so a few bytes can stand for any number of them. A message may have this
/// many values, and [`VALUES_PER_BYTE_MAX`] more for each byte.
const VALUES_BASE_MAX: usize = 4_096;
const VALUES_PER_BYTE_MAX: usize = 8;

struct Reader<'a> {
    schema: &'a Schema,
    input: BinaryInput<'a>,
    budget: Budget,
}

pub(in crate::schemas) fn check_binary(schema: &Schema, message: &[u8]) -> Result<(), Violation> {
    let values_max = VALUES_BASE_MAX + VALUES_PER_BYTE_MAX * message.len();
    let budget = Budget::new(values_max, "the message has too many values that take no bytes");
    let mut reader = Reader { schema, input: BinaryInput(message), budget };
    reader.value(schema.root, 0)?;
    ensure!(reader.input.0.is_empty(), "{} bytes follow the end of the value", reader.input.0.len());
    Ok(())
}

impl<'a> Reader<'a> {
    fn value(&mut self, id: TypeId, depth: usize) -> Result<(), Violation> {
        self.budget.spend(1)?;
        match &self.schema.types[id].kind {
            Kind::Null => Ok(()),
            Kind::Boolean => {
                ensure!(matches!(self.input.take(1)?, [0 | 1]), "a boolean is neither 0 nor 1");
                Ok(())
            }
            Kind::Int => i32::try_from(self.long()?).map(drop).map_err(|_| "an int is out of range".into()),
            Kind::Long => self.long().map(drop),
            Kind::Float => self.input.take(4).map(drop),
            Kind::Double => self.input.take(8).map(drop),
            Kind::Bytes => self.bytes().map(drop),
            Kind::String => utf8(self.bytes()?).map(drop),
            Kind::Fixed { size } => self.input.take(*size).map(drop),
            Kind::Enum { symbols, .. } => self.index(symbols.len()).map(drop),
            Kind::Array(items) => self.blocks(|reader| reader.value(*items, descend(depth)?)),
            Kind::Map(values) => self.blocks(|reader| {
                utf8(reader.bytes()?)?;
                reader.value(*values, descend(depth)?)
            }),
            Kind::Union { branches, .. } => {
                let index = self.index(branches.len())?;
                self.value(branches[index], depth)
            }
            Kind::Record(record) => record.fields.iter().try_for_each(|field| {
                self.value(field.type_id, descend(depth)?).map_err(|error| error.in_field(&field.name))
            }),
        }
    }

    fn blocks(&mut self, item: impl Fn(&mut Self) -> Result<(), Violation>) -> Result<(), Violation> {
        loop {
            let count = self.long()?;
            if count == 0 {
                return Ok(());
            }
            let stated_bytes = if count < 0 { Some(self.long()?) } else { None };
            let bytes_before = self.input.0.len();
            for _ in 0..count.unsigned_abs() {
                item(self)?;
            }
            // Readers that skip a block rely on its size.
            let bytes = (bytes_before - self.input.0.len()) as i64;
            ensure!(stated_bytes.is_none_or(|stated| stated == bytes), "a block states a wrong size");
        }
    }

    fn index(&mut self, count: usize) -> Result<usize, Violation> {
        let index = self.long()?;
        ensure!((0..count as i64).contains(&index), "an enum or union has no member {index}");
        Ok(index as usize)
    }

    fn bytes(&mut self) -> Result<&'a [u8], Violation> {
        let length = u64::try_from(self.long()?).map_err(|_| "a length is negative")?;
        self.input.take(length)
    }

    fn long(&mut self) -> Result<i64, Violation> {
        let zigzag = self.input.varint()?;
        Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
    }
}
