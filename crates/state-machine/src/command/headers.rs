//! Changes to the headers of a message. A payload is immutable, so they are stored separately and applied on
//! delivery.

use std::collections::BTreeMap;

use bytes::Bytes;

/// Changes to the headers of one message.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HeaderChanges {
    /// The changes, applied in order.
    #[prost(message, repeated, tag = "1")]
    pub changes: Vec<HeaderChange>,
}

/// Sets or removes one header.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HeaderChange {
    /// Name of the header.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The new value; absent = the header is removed.
    #[prost(bytes = "vec", optional, tag = "2")]
    pub value: Option<Vec<u8>>,
}

impl HeaderChanges {
    /// Changes the headers that a message was sent with.
    pub fn apply_to(&self, headers: &mut BTreeMap<String, Bytes>) {
        for HeaderChange { name, value } in &self.changes {
            match value {
                Some(value) => headers.insert(name.clone(), Bytes::copy_from_slice(value)),
                None => headers.remove(name),
            };
        }
    }

    /// Merges these changes onto `earlier` ones. The result has the last change for each name, sorted by
    /// name.
    pub(crate) fn after(&self, earlier: Option<&Self>) -> Self {
        let mut by_name = BTreeMap::new();
        for change in earlier.into_iter().chain([self]).flat_map(|all| &all.changes) {
            by_name.insert(&change.name, change);
        }
        Self { changes: by_name.into_values().cloned().collect() }
    }

    /// What they count in the limits, bytes: names, values, and about the memory around each.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        const OVERHEAD_BYTES: usize = 64;
        let of =
            |one: &HeaderChange| OVERHEAD_BYTES + one.name.len() + one.value.as_ref().map_or(0, Vec::len);
        self.changes.iter().map(of).sum::<usize>() as u64
    }
}
