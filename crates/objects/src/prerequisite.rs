//! What must exist before an object can be made, so that `apply` can check it before it changes anything.

use crate::{Change, Definition};

/// Another object of the same protocol and namespace that a [`Definition`] names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Prerequisite {
    /// It has one of these kinds.
    pub kinds: &'static [&'static str],
    /// The keys that lead to its name in the spec.
    keys: &'static [&'static str],
    /// Without keys: what follows its name in the name of the definition.
    separator: &'static str,
    unchecked_prefix: Option<&'static str>,
}

impl Prerequisite {
    /// The spec has its name under these nested keys.
    #[must_use]
    pub const fn in_spec(kinds: &'static [&'static str], keys: &'static [&'static str]) -> Self {
        Self { kinds, keys, separator: "", unchecked_prefix: None }
    }

    /// The name of the definition begins with its name and this separator.
    #[must_use]
    pub const fn in_name(kinds: &'static [&'static str], separator: &'static str) -> Self {
        Self { kinds, keys: &[], separator, unchecked_prefix: None }
    }

    /// Leaves out the names with this prefix, such as those of objects that always exist.
    #[must_use]
    pub const fn except(self, prefix: &'static str) -> Self {
        Self { unchecked_prefix: Some(prefix), ..self }
    }

    /// Its name, if this change needs it. An update may keep a reference to something that was deleted.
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
