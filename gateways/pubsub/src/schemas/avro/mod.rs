//! Apache Avro, by its specification 1.11. A logical type counts as the type that it annotates.

mod binary;
mod json;
mod parse;
mod resolution;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

pub(super) use binary::check_binary;
pub(super) use json::check_json;
pub(super) use parse::parse;
pub(super) use resolution::check_reads;

/// A position in [`Schema::types`]. Types refer to each other by it, so recursion and reuse take no memory.
type TypeId = usize;

pub(super) struct Schema {
    types: Vec<Type>,
    root: TypeId,
}

struct Type {
    /// The full name of a named type, and otherwise a word such as `int` or `array`.
    name: Arc<str>,
    /// The type's aliases, without namespaces.
    aliases: HashSet<String>,
    kind: Kind,
}

enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed { size: u64 },
    Enum { symbols: HashSet<String>, has_default: bool },
    Array(TypeId),
    Map(TypeId),
    Union { branches: Vec<TypeId>, by_name: HashMap<Arc<str>, TypeId> },
    Record(Record),
}

#[derive(Default)]
struct Record {
    fields: Vec<Field>,
    positions: HashMap<String, usize>,
}

struct Field {
    name: String,
    aliases: Vec<String>,
    type_id: TypeId,
    has_default: bool,
}

impl Record {
    fn field(&self, name: &str) -> Option<&Field> {
        self.positions.get(name).map(|position| &self.fields[*position])
    }
}

fn unqualified(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, last)| last)
}
