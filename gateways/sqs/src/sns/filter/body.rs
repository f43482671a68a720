//! Matches the fields of a policy against a JSON body.
//!
//! Fields below an array must match in the same element. So each part of the body yields the *sets* of fields
//! that it can match together: an object combines the sets of its members, an array offers those of any
//! element. A set is a number with a bit for each field.

use std::sync::Arc;

use serde_json::Value;

use super::Field;
use super::condition::Scalar;
use super::parse::FIELDS_MAX;

/// Has a bit for each set of fields.
type FieldSets = u32;
const _: () = assert!(1 << FIELDS_MAX <= FieldSets::BITS);
const ONLY_THE_EMPTY_SET: FieldSets = 1;

struct Walk<'a> {
    fields: &'a [Arc<Field>],
    /// The set of fields that have a value anywhere.
    present: u32,
}

pub(super) fn matches(fields: &[Arc<Field>], body: &Value) -> bool {
    let mut walk = Walk { fields, present: 0 };
    let sets = walk.visit(body, None);
    let rightly_absent = walk.set_of(Field::accepts_absence) & !walk.present;
    let all = walk.set_of(|_| true);
    members(sets).any(|set| set | rightly_absent == all)
}

impl Walk<'_> {
    /// The parser has limited the depth of `value`.
    fn visit(&mut self, value: &Value, path: Option<&str>) -> FieldSets {
        let mut sets = ONLY_THE_EMPTY_SET;
        if let Some(scalar) = Scalar::of_json(value) {
            let is_here = |field: &Field| Some(field.path.as_str()) == path;
            self.present |= self.set_of(is_here);
            sets |= 1 << self.set_of(|field| is_here(field) && field.accepts(&scalar));
        }
        for item in value.as_array().into_iter().flatten() {
            sets |= self.visit(item, path);
        }
        for (name, member) in value.as_object().into_iter().flatten() {
            let path = path.map_or_else(|| name.clone(), |path| format!("{path}.{name}"));
            if self.fields.iter().any(|field| field.path.starts_with(&path)) {
                sets = combine(sets, self.visit(member, Some(&path)));
            }
        }
        sets
    }

    fn set_of(&self, is_member: impl Fn(&Field) -> bool) -> u32 {
        let members = self.fields.iter().enumerate().filter(|(_, field)| is_member(field));
        members.map(|(index, _)| 1 << index).sum()
    }
}

/// The unions of a set on the left with one on the right.
fn combine(left: FieldSets, right: FieldSets) -> FieldSets {
    let unions = members(left).flat_map(|one| members(right).map(move |other| one | other));
    unions.fold(0, |sets, union| sets | 1 << union)
}

fn members(sets: FieldSets) -> impl Iterator<Item = u32> {
    (0..FieldSets::BITS).filter(move |set| sets & 1 << set != 0)
}
