//! The JSON encoding. A value names the branch of its union, so the check never backtracks.

use std::collections::BTreeSet;

use super::{Kind, Record, Schema, TypeId};
use crate::schemas::definition::{Violation, descend, ensure};
use crate::schemas::input::{JsonInput, Token, is_non_finite};

const UNION_FORM: &str = r#"a value of a union must name one of its types, like {"string": "x"}"#;

struct Reader<'a> {
    schema: &'a Schema,
    input: JsonInput<'a>,
}

pub(in crate::schemas) fn check_json(schema: &Schema, message: &[u8]) -> Result<(), Violation> {
    let mut input = JsonInput::new(message)?;
    let first = input.token()?;
    Reader { schema, input }.value(schema.root, first, 0)
}

impl Reader<'_> {
    fn value(&mut self, id: TypeId, first: Token<'_>, depth: usize) -> Result<(), Violation> {
        let expected = &self.schema.types[id];
        match (&expected.kind, first) {
            (Kind::Record(record), Token::ObjectStart) => self.record(record, descend(depth)?)?,
            (Kind::Array(items), Token::ArrayStart) => {
                while let Some(first) = self.input.item()? {
                    self.value(*items, first, descend(depth)?)?;
                }
            }
            (Kind::Map(values), Token::ObjectStart) => {
                while let Some((_, first)) = self.input.member()? {
                    self.value(*values, first, descend(depth)?)?;
                }
            }
            (Kind::Union { by_name, .. }, Token::Null) if by_name.contains_key("null") => {}
            (Kind::Union { by_name, .. }, first) => {
                ensure!(first == Token::ObjectStart, "{UNION_FORM}");
                let (name, first) = self.input.member()?.ok_or(UNION_FORM)?;
                self.value(*by_name.get(&*name).ok_or(UNION_FORM)?, first, depth)?;
                ensure!(self.input.token()? == Token::End, "{UNION_FORM}");
            }
            (kind, token) => {
                ensure!(is_scalar(kind, &token), "expected a value of the type {}", expected.name);
            }
        }
        Ok(())
    }

    fn record(&mut self, record: &Record, depth: usize) -> Result<(), Violation> {
        let mut seen = BTreeSet::new();
        while let Some((name, first)) = self.input.member()? {
            let field = record.field(&name).ok_or_else(|| format!("there is no field {name}"))?;
            ensure!(seen.insert(&field.name), "the field {name} is given twice");
            self.value(field.type_id, first, depth).map_err(|error| error.in_field(&name))?;
        }
        // A default is for readers. Writers must give every field.
        for field in &record.fields {
            ensure!(seen.contains(&field.name), "the field {} is missing", field.name);
        }
        Ok(())
    }
}

fn is_scalar(kind: &Kind, token: &Token<'_>) -> bool {
    let is_bytes = |text: &str| text.chars().all(|character| u8::try_from(character).is_ok());
    match (kind, token) {
        (Kind::Null, Token::Null)
        | (Kind::Boolean, Token::Boolean)
        | (Kind::Float | Kind::Double, Token::Number(_))
        | (Kind::String, Token::String(_)) => true,
        (Kind::Int, Token::Number(number)) => number.parse::<i32>().is_ok(),
        (Kind::Long, Token::Number(number)) => number.parse::<i64>().is_ok(),
        (Kind::Float | Kind::Double, Token::String(text)) => is_non_finite(text),
        (Kind::Bytes, Token::String(text)) => is_bytes(text),
        (Kind::Fixed { size }, Token::String(text)) => is_bytes(text) && text.chars().count() as u64 == *size,
        (Kind::Enum { symbols, .. }, Token::String(text)) => symbols.contains(&**text),
        _ => false,
    }
}
