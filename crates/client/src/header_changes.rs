//! Changes that a consumer makes to a message's headers when it settles the message.

use bytes::Bytes;
use phalanx_proto::v1;

/// Headers to set and to remove, for [`Client::settle_with_headers`](crate::Client::settle_with_headers).
///
/// The changes of one message are limited to 256 KiB in total, counting 64 extra bytes for each name. The
/// [headers that nodes write](crate::headers::dead_letter) cannot be changed. If a name is changed twice, the
/// later change wins.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HeaderChanges(v1::HeaderChanges);

impl HeaderChanges {
    /// Creates an empty set of changes.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a header, or replaces its value.
    #[must_use]
    pub fn set(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.0.set.insert(name.into(), value.into());
        self
    }

    /// Removes a header, if the message has it.
    #[must_use]
    pub fn remove(mut self, name: impl Into<String>) -> Self {
        let name = name.into();
        self.0.set.remove(&name);
        self.0.remove.push(name);
        self
    }

    /// Returns `true` if no header is set or removed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.set.is_empty() && self.0.remove.is_empty()
    }

    pub(crate) fn into_wire(mut self) -> Option<Box<v1::HeaderChanges>> {
        let v1::HeaderChanges { set, remove } = &mut self.0;
        remove.retain(|name| !set.contains_key(name));
        (!self.is_empty()).then(|| Box::new(self.0))
    }
}
