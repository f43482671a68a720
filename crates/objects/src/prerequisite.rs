//! Objects that must exist before another one can be created, so that `apply` can check for them before it
//! changes anything.

use crate::{Change, Definition};

/// Another object of the same protocol and namespace that a [`Definition`] names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Prerequisite {
    /// The kinds that the required object may have.
    pub kinds: &'static [&'static str],
    /// The keys that lead to its name in the spec.
    keys: &'static [&'static str],
    /// If there are no keys: the separator that follows the required name in the name of the definition.
    separator: &'static str,
    unchecked_prefix: Option<&'static str>,
}

impl Prerequisite {
    /// A prerequisite whose name is in the spec, under these nested keys.
    #[must_use]
    pub const fn in_spec(kinds: &'static [&'static str], keys: &'static [&'static str]) -> Self {
        Self { kinds, keys, separator: "", unchecked_prefix: None }
    }

    /// A prerequisite whose name is the part of the definition's name before `separator`.
    #[must_use]
    pub const fn in_name(kinds: &'static [&'static str], separator: &'static str) -> Self {
        Self { kinds, keys: &[], separator, unchecked_prefix: None }
    }

    /// Leaves out the names with this prefix, such as those of objects that always exist.
    #[must_use]
    pub const fn except(self, prefix: &'static str) -> Self {
        Self { unchecked_prefix: Some(prefix), ..self }
    }

    /// The name of the required object, if this change needs it. An update may keep a reference to an object
    /// that was deleted.
    #[must_use]
    pub fn name<'a>(&self, definition: &'a Definition, change: &Change) -> Option<&'a str> {
        let is_set = |key: &str| match change {
            Change::Created => true,
            Change::Updated(keys) => keys.iter().any(|changed| changed == key),
            Change::Unchanged | Change::Deleted => false,
        };
        let name = match self.keys.split_first() {
            Some((first, rest)) if is_set(first) => {
                rest.iter().try_fold(definition.spec.get(*first)?, |table, key| table.get(*key))?.as_str()?
            }
            None if *change == Change::Created => definition.name.split_once(self.separator)?.0,
            _ => return None,
        };
        self.unchecked_prefix.is_none_or(|prefix| !name.starts_with(prefix)).then_some(name)
    }
}
