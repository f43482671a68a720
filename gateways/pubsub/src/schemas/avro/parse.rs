//! Parses a schema definition. `serde_json` rejects 128 levels of nesting, which bounds the recursion here.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use serde_json::Value;

use super::{Field, Kind, Record, Schema, Type, TypeId, unqualified};
use crate::schemas::definition::{Violation, check_name_length, ensure};
use crate::schemas::input::{is_non_finite, not_json};

const PRIMITIVES: [(&str, Kind); 8] = [
    ("null", Kind::Null),
    ("boolean", Kind::Boolean),
    ("int", Kind::Int),
    ("long", Kind::Long),
    ("float", Kind::Float),
    ("double", Kind::Double),
    ("bytes", Kind::Bytes),
    ("string", Kind::String),
];

#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    by_name: HashMap<Arc<str>, TypeId>,
}

pub(in crate::schemas) fn parse(text: &str) -> Result<Schema, Violation> {
    let json: Value = serde_json::from_str(text).map_err(not_json)?;
    let mut parser = Parser::default();
    for (name, kind) in PRIMITIVES {
        parser.define(name, kind)?;
    }
    let root = parser.any_type(&json, "")?;
    Ok(Schema { types: parser.types, root })
}

impl Parser {
    fn any_type(&mut self, json: &Value, namespace: &str) -> Result<TypeId, Violation> {
        match json {
            Value::String(name) => self.find(name, namespace),
            Value::Array(branches) => self.union(branches, namespace),
            _ => match string(json, "type")? {
                "array" => {
                    let items = self.any_type(member(json, "items")?, namespace)?;
                    Ok(self.add("array", Kind::Array(items)))
                }
                "map" => {
                    let values = self.any_type(member(json, "values")?, namespace)?;
                    Ok(self.add("map", Kind::Map(values)))
                }
                "record" | "error" | "enum" | "fixed" => self.named_type(json, namespace),
                name => self.find(name, namespace),
            },
        }
    }

    fn union(&mut self, list: &[Value], namespace: &str) -> Result<TypeId, Violation> {
        let mut branches = Vec::new();
        let mut by_name = HashMap::new();
        for json in list {
            ensure!(!json.is_array(), "a union contains a union");
            let branch = self.any_type(json, namespace)?;
            let name = &self.types[branch].name;
            ensure!(by_name.insert(Arc::clone(name), branch).is_none(), "a union has {name} twice");
            branches.push(branch);
        }
        Ok(self.add("union", Kind::Union { branches, by_name }))
    }

    fn named_type(&mut self, json: &Value, enclosing: &str) -> Result<TypeId, Violation> {
        let name = qualified(string(json, "name")?, json["namespace"].as_str().unwrap_or(enclosing));
        check_name_length(&name)?;
        check_identifier(unqualified(&name))?;
        // The name comes first, because fields may refer to their own record.
        let id = self.define(&name, Kind::Record(Record::default()))?;
        self.types[id].aliases = aliases(json).collect();
        self.types[id].kind = match string(json, "type")? {
            "enum" => enumeration(json)?,
            "fixed" => Kind::Fixed { size: json["size"].as_u64().ok_or("a fixed type needs a \"size\"")? },
            _ => self.record(json, name.rsplit_once('.').map_or("", |(namespace, _)| namespace))?,
        };
        Ok(id)
    }

    fn record(&mut self, json: &Value, namespace: &str) -> Result<Kind, Violation> {
        let mut record = Record::default();
        for (position, json) in array(json, "fields")?.iter().enumerate() {
            let name = string(json, "name")?;
            check_identifier(name)?;
            ensure!(
                record.positions.insert(name.to_owned(), position).is_none(),
                "two fields are named {name}"
            );
            record.fields.push(self.field(name, json, namespace).map_err(|error| error.in_field(name))?);
        }
        Ok(Kind::Record(record))
    }

    fn field(&mut self, name: &str, json: &Value, namespace: &str) -> Result<Field, Violation> {
        let type_id = self.any_type(member(json, "type")?, namespace)?;
        let default = json.get("default");
        ensure!(default.is_none_or(|value| self.is_default(type_id, value)), "the default has another type");
        let aliases = aliases(json).collect();
        Ok(Field { name: name.to_owned(), aliases, type_id, has_default: default.is_some() })
    }

    /// Looks at the outermost level only. A default does not name the branches of its unions, and to try
    /// them all at each level takes exponential time.
    fn is_default(&self, id: TypeId, value: &Value) -> bool {
        match &self.types[id].kind {
            Kind::Null => value.is_null(),
            Kind::Boolean => value.is_boolean(),
            Kind::Int | Kind::Long => value.is_i64(),
            Kind::Float | Kind::Double => value.is_number() || value.as_str().is_some_and(is_non_finite),
            Kind::Bytes | Kind::String | Kind::Fixed { .. } | Kind::Enum { .. } => value.is_string(),
            Kind::Array(_) => value.is_array(),
            Kind::Map(_) | Kind::Record(_) => value.is_object(),
            Kind::Union { branches, .. } => branches.iter().any(|branch| self.is_default(*branch, value)),
        }
    }

    fn find(&self, name: &str, namespace: &str) -> Result<TypeId, Violation> {
        let global = self.by_name.get(name);
        let primitive = global.filter(|id| **id < PRIMITIVES.len());
        let found = primitive.or_else(|| self.by_name.get(qualified(name, namespace).as_str())).or(global);
        found.copied().ok_or_else(|| format!("the type {name} is not defined").into())
    }

    fn define(&mut self, name: &str, kind: Kind) -> Result<TypeId, Violation> {
        let id = self.add(name, kind);
        ensure!(self.by_name.insert(name.into(), id).is_none(), "the type {name} is defined twice");
        Ok(id)
    }

    fn add(&mut self, name: &str, kind: Kind) -> TypeId {
        self.types.push(Type { name: name.into(), aliases: HashSet::new(), kind });
        self.types.len() - 1
    }
}

fn enumeration(json: &Value) -> Result<Kind, Violation> {
    let mut symbols = HashSet::new();
    for symbol in array(json, "symbols")? {
        let symbol = symbol.as_str().ok_or("a symbol is not a string")?;
        check_identifier(symbol)?;
        ensure!(symbols.insert(symbol.to_owned()), "an enum has {symbol} twice");
    }
    let default = json["default"].as_str();
    ensure!(
        default.is_none_or(|symbol| symbols.contains(symbol)),
        "the default of an enum is not its symbol"
    );
    Ok(Kind::Enum { symbols, has_default: default.is_some() })
}

fn qualified(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

fn check_identifier(name: &str) -> Result<(), Violation> {
    let begins_well = name.starts_with(|first: char| !first.is_ascii_digit());
    let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    ensure!(begins_well && is_word, "a name must match [A-Za-z_][A-Za-z0-9_]*, unlike {name:?}");
    check_name_length(name)
}

fn aliases(json: &Value) -> impl Iterator<Item = String> {
    let names = json["aliases"].as_array().into_iter().flatten().filter_map(Value::as_str);
    // One that is too long matches no name.
    names.map(unqualified).filter(|name| check_name_length(name).is_ok()).map(str::to_owned)
}

fn member<'a>(json: &'a Value, key: &str) -> Result<&'a Value, Violation> {
    json.get(key).ok_or_else(|| format!("{key:?} is missing in {json}").into())
}

fn string<'a>(json: &'a Value, key: &str) -> Result<&'a str, Violation> {
    member(json, key)?.as_str().ok_or_else(|| format!("{key:?} is not a string in {json}").into())
}

fn array<'a>(json: &'a Value, key: &str) -> Result<&'a Vec<Value>, Violation> {
    member(json, key)?.as_array().ok_or_else(|| format!("{key:?} is not an array in {json}").into())
}
