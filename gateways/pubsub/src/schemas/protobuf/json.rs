//! The JSON mapping. Unknown fields are rejected, as parsers do by default.

use std::collections::BTreeSet;

use prost_types::field_descriptor_proto::{Label, Type};

use super::{Field, Kind, Message, Schema};
use crate::schemas::definition::{Violation, descend, ensure};
use crate::schemas::input::{JsonInput, Token, is_non_finite};

struct Reader<'a> {
    schema: &'a Schema,
    input: JsonInput<'a>,
}

pub(in crate::schemas) fn check_json(schema: &Schema, message: &[u8]) -> Result<(), Violation> {
    let mut input = JsonInput::new(message)?;
    let first = input.token()?;
    Reader { schema, input }.value(Kind::Message(schema.root), &first, 0)
}

impl Reader<'_> {
    fn value(&mut self, kind: Kind, first: &Token<'_>, depth: usize) -> Result<(), Violation> {
        let schema = self.schema;
        match kind {
            Kind::Scalar(scalar) => {
                let name = scalar.as_str_name().trim_start_matches("TYPE_");
                ensure!(is_scalar(scalar, first), "expected a value of the type {}", name.to_lowercase());
            }
            Kind::Enum(id) => {
                let known = &schema.enums[id];
                let is_name = matches!(first, Token::String(name) if known.by_name.contains_key(&**name));
                let is_allowed = |number| schema.is_proto3 || known.numbers.contains(&number);
                ensure!(is_name || integer(first).is_some_and(is_allowed), "the enum has no such value");
            }
            _ if *first != Token::ObjectStart => return Err("expected an object".into()),
            Kind::Message(id) | Kind::Group(id) => self.message(&schema.messages[id], descend(depth)?)?,
            Kind::Map(id) => self.map(&schema.messages[id], descend(depth)?)?,
        }
        Ok(())
    }

    fn message(&mut self, message: &Message, depth: usize) -> Result<(), Violation> {
        let mut present = BTreeSet::new();
        let mut oneofs = BTreeSet::new();
        while let Some((name, first)) = self.input.member()? {
            let number = message.numbers.get(&*name).ok_or_else(|| format!("there is no field {name}"))?;
            ensure!(!present.contains(number), "the field {name} is given twice");
            if first == Token::Null {
                continue;
            }
            present.insert(*number);
            let field = &message.fields[number];
            ensure!(field.oneof.is_none_or(|oneof| oneofs.insert(oneof)), "the oneof of {name} is set twice");
            self.field(field, &first, depth).map_err(|error| error.in_field(&field.name))?;
        }
        message.check_required(&present)
    }

    fn field(&mut self, field: &Field, first: &Token<'_>, depth: usize) -> Result<(), Violation> {
        if field.label != Label::Repeated || matches!(field.kind, Kind::Map(_)) {
            return self.value(field.kind, first, depth);
        }
        ensure!(*first == Token::ArrayStart, "expected an array");
        while let Some(first) = self.input.item()? {
            self.value(field.kind, &first, depth)?;
        }
        Ok(())
    }

    fn map(&mut self, entry: &Message, depth: usize) -> Result<(), Violation> {
        // A definition can mark any message as an entry, by an option.
        let keys = entry.fields.get(&1).ok_or("the map has no type for keys")?.kind;
        let values = entry.fields.get(&2).ok_or("the map has no type for values")?.kind;
        while let Some((key, first)) = self.input.member()? {
            let is_boolean = matches!((keys, &*key), (Kind::Scalar(Type::Bool), "true" | "false"));
            self.value(keys, &if is_boolean { Token::Boolean } else { Token::String(key) }, depth)?;
            self.value(values, &first, depth)?;
        }
        Ok(())
    }
}

fn is_scalar(scalar: Type, token: &Token<'_>) -> bool {
    match (scalar, token) {
        (Type::Bool, Token::Boolean) | (Type::String, Token::String(_)) => true,
        (Type::Bytes, Token::String(text)) => is_base64(text),
        (Type::Float | Type::Double, Token::String(text)) if is_non_finite(text) => true,
        (Type::Float, _) => numeral(token).parse().is_ok_and(f32::is_finite),
        (Type::Double, _) => numeral(token).parse().is_ok_and(f64::is_finite),
        (Type::Int32 | Type::Sint32 | Type::Sfixed32, _) => integer::<i32>(token).is_some(),
        (Type::Int64 | Type::Sint64 | Type::Sfixed64, _) => integer::<i64>(token).is_some(),
        (Type::Uint32 | Type::Fixed32, _) => integer::<u32>(token).is_some(),
        (Type::Uint64 | Type::Fixed64, _) => integer::<u64>(token).is_some(),
        _ => false,
    }
}

/// Any number may stand in quotes.
fn numeral<'a>(token: &'a Token<'_>) -> &'a str {
    match token {
        Token::Number(text) => text,
        Token::String(text) => text,
        _ => "",
    }
}

/// An integer may also be written like `1.0` or `1e3`.
fn integer<T: TryFrom<i128>>(token: &Token<'_>) -> Option<T> {
    let text = numeral(token);
    let from_float = || Some(text.parse::<f64>().ok().filter(|float| float.fract() == 0.0)? as i128);
    T::try_from(text.parse().ok().or_else(from_float)?).ok()
}

/// Both alphabets are allowed, with or without padding.
fn is_base64(text: &str) -> bool {
    let digits = text.trim_end_matches('=');
    digits.len() % 4 != 1
        && digits.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/-_".contains(&byte))
}
