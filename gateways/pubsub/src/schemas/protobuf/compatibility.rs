//! Compatibility between revisions: fields that are not required may be added or removed, and all others must
//! stay unchanged. Field names matter too, because JSON has no field numbers.

use std::collections::HashSet;

use prost_types::field_descriptor_proto::Label;

use super::{Kind, Schema};
use crate::schemas::definition::{Budget, Violation, ensure};

pub(in crate::schemas) fn check_reads(
    reader: &Schema,
    writer: &Schema,
    mut budget: Budget,
) -> Result<(), Violation> {
    let mut pending = vec![(reader.root, writer.root)];
    let mut seen_messages = HashSet::new();
    let mut seen_enums = HashSet::new();
    while let Some((read_id, written_id)) = pending.pop() {
        if !seen_messages.insert((read_id, written_id)) {
            continue;
        }
        let written = &writer.messages[written_id];
        for (number, field) in &reader.messages[read_id].fields {
            budget.spend(1)?;
            let name = &field.name;
            let Some(source) = written.fields.get(number) else {
                ensure!(field.label != Label::Required, "the required field {name} is added or removed");
                ensure!(!written.numbers.contains_key(name), "the number of the field {name} differs");
                continue;
            };
            ensure!(
                *name == source.name && field.json_name == source.json_name,
                "the field {name} is renamed"
            );
            ensure!(field.label == source.label, "the label of the field {name} differs");
            ensure!(field.oneof.is_some() == source.oneof.is_some(), "the oneof of the field {name} differs");
            match (field.kind, source.kind) {
                (Kind::Scalar(read), Kind::Scalar(written)) if read == written => {}
                (Kind::Enum(read), Kind::Enum(written)) => {
                    if seen_enums.insert((read, written)) {
                        budget.spend(reader.enums[read].by_name.len())?;
                        ensure!(reader.enums[read] == writer.enums[written], "the enum of {name} differs");
                    }
                }
                (Kind::Message(read), Kind::Message(written))
                | (Kind::Group(read), Kind::Group(written))
                | (Kind::Map(read), Kind::Map(written)) => pending.push((read, written)),
                _ => return Err(format!("the type of the field {name} differs").into()),
            }
        }
    }
    Ok(())
}
