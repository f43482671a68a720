//! The types that policies expect of attributes.

use std::collections::BTreeSet;

use super::FilterPolicy;
use super::condition::Condition;
use crate::message::Attributes;

/// The names of the attributes that are compared with strings, and with numbers.
#[derive(Debug, Default)]
pub(crate) struct ComparedTypes {
    texts: BTreeSet<String>,
    numbers: BTreeSet<String>,
}

impl ComparedTypes {
    pub(crate) fn of(policies: &[FilterPolicy]) -> Self {
        let mut types = Self::default();
        for field in policies.iter().flat_map(|policy| &policy.alternatives).flatten() {
            types.add(&field.path, &field.conditions);
        }
        types
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.texts.is_empty() && self.numbers.is_empty()
    }

    /// Whether an attribute is compared with a value of another type.
    pub(crate) fn differ_from(&self, attributes: &Attributes) -> bool {
        attributes.iter().any(|(name, attribute)| {
            (self.texts.contains(name) && !attribute.data_type.starts_with("String"))
                || (self.numbers.contains(name) && !attribute.data_type.starts_with("Number"))
        })
    }

    fn add(&mut self, name: &str, conditions: &[Condition]) {
        for condition in conditions {
            match condition {
                Condition::Exists(_) => {}
                Condition::AnythingBut(excluded) => self.add(name, excluded),
                Condition::Numeric(_) => {
                    self.numbers.insert(name.to_owned());
                }
                _ => {
                    self.texts.insert(name.to_owned());
                }
            }
        }
    }
}
