//! Protocol Buffers: one file of proto2 or proto3, without imports, with one message at its top level.

mod binary;
mod compatibility;
mod json;
mod parse;
mod source;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

pub(super) use binary::check_binary;
pub(super) use compatibility::check_reads;
pub(super) use json::check_json;
pub(super) use parse::parse;
use prost_types::field_descriptor_proto::{Label, Type};

use super::definition::{Violation, ensure};

/// What checks need of the descriptors, which take many times the memory.
pub(super) struct Schema {
    messages: Vec<Message>,
    enums: Vec<Enum>,
    /// A position in `messages`.
    root: usize,
    /// Whether the syntax is proto3, where strings must be UTF-8 and enums accept any number.
    is_proto3: bool,
}

#[derive(Default)]
struct Message {
    /// The fields, keyed by field number.
    fields: BTreeMap<u32, Field>,
    /// The field numbers, keyed by name and by JSON name.
    numbers: HashMap<String, u32>,
    required: Vec<u32>,
}

struct Field {
    name: String,
    json_name: String,
    label: Label,
    kind: Kind,
    /// The position of its `oneof` in the message.
    oneof: Option<i32>,
}

/// The numbers are positions in the lists of the [`Schema`].
#[derive(Clone, Copy)]
enum Kind {
    Scalar(Type),
    Enum(usize),
    Message(usize),
    Group(usize),
    /// A map, with the message type of its entries.
    Map(usize),
}

#[derive(PartialEq)]
struct Enum {
    by_name: HashMap<String, i32>,
    numbers: HashSet<i32>,
}

impl Message {
    fn check_required(&self, present: &BTreeSet<u32>) -> Result<(), Violation> {
        for number in &self.required {
            ensure!(present.contains(number), "the required field {} is missing", self.fields[number].name);
        }
        Ok(())
    }
}
