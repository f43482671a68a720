//! The definition of a queue: its uid, name and settings, and its traits.

use phalanx_levels::Traits;

use crate::command::{PutQueue, QueueKind, QueueSettings};
use crate::ids::QueueUid;
use crate::recogniser::traits_of;

/// A queue's identity and settings. They change only together, with a newer version. Invariant: `settings`
/// are the requested ones with all defaults filled in.
#[derive(Debug)]
pub(in crate::queue) struct Definition {
    uid: QueueUid,
    /// The uid in the keys of its rows. A queue that came from another shard has a separate one, so that rows
    /// left over from an earlier migration cannot pass for its own.
    row_uid: QueueUid,
    /// Namespace and name in one allocation, which keeps a queue in its size class of the allocator.
    full_name: Box<str>,
    /// It shares one word with the next two fields, for the same reason. The catalog keeps it below 256.
    namespace_bytes: u8,
    declared_traits: Option<Traits>,
    traits: Traits,
    version: u64,
    /// The settings as requested; `None` if they equal `settings`, which is usual because the catalog fills
    /// in the defaults.
    requested_settings: Option<Box<QueueSettings>>,
    settings: QueueSettings,
}

/// The requested settings if they differ, and those with all defaults filled in.
fn resolve(requested: QueueSettings) -> (Option<Box<QueueSettings>>, QueueSettings) {
    let settings = requested.resolved();
    ((requested != settings).then(|| Box::new(requested)), settings)
}

/// Namespace and name in one string, and the length of the namespace.
fn full_name(put: &PutQueue) -> (Box<str>, u8) {
    let full_name = [put.namespace.as_str(), put.name.as_str()].concat().into();
    (full_name, u8::try_from(put.namespace.len()).unwrap_or(0))
}

impl Definition {
    pub(in crate::queue) fn new(put: &PutQueue, kind: QueueKind, row_uid: QueueUid) -> Self {
        let (requested_settings, settings) = resolve(put.settings.clone());
        let (full_name, namespace_bytes) = full_name(put);
        let declared_traits = put.declared_traits.map(Traits::from_bits);
        Self {
            uid: put.uid,
            row_uid,
            full_name,
            namespace_bytes,
            declared_traits,
            traits: traits_of(declared_traits, kind, &put.name, &settings),
            version: put.version,
            requested_settings,
            settings,
        }
    }

    /// Takes over a newer version; `false` if this one is not newer.
    pub(in crate::queue) fn update(&mut self, put: &PutQueue, kind: QueueKind) -> bool {
        if put.version <= self.version {
            return false;
        }
        self.version = put.version;
        (self.requested_settings, self.settings) =
            resolve(put.settings.clone().with_fixed_of(&self.settings));
        (self.full_name, self.namespace_bytes) = full_name(put);
        self.traits = traits_of(self.declared_traits, kind, &put.name, &self.settings);
        true
    }

    pub(in crate::queue) fn turn_on_compaction(&mut self) {
        self.settings.compact = true;
        if let Some(requested) = &mut self.requested_settings {
            requested.compact = true;
        }
    }

    pub(in crate::queue) fn uid(&self) -> QueueUid {
        self.uid
    }

    pub(in crate::queue) fn set_row_uid(&mut self, row_uid: QueueUid) {
        self.row_uid = row_uid;
    }

    pub(in crate::queue) fn row_uid(&self) -> QueueUid {
        self.row_uid
    }

    /// Namespace and name, for people and for the catalog.
    pub(in crate::queue) fn full_name(&self) -> (&str, &str) {
        self.full_name.split_at(self.namespace_bytes.into())
    }

    pub(in crate::queue) fn version(&self) -> u64 {
        self.version
    }

    pub(in crate::queue) fn requested_settings(&self) -> &QueueSettings {
        self.requested_settings.as_deref().unwrap_or(&self.settings)
    }

    pub(in crate::queue) fn settings(&self) -> &QueueSettings {
        &self.settings
    }

    pub(in crate::queue) fn traits(&self) -> Traits {
        self.traits
    }

    pub(in crate::queue) fn declared_traits(&self) -> Option<Traits> {
        self.declared_traits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_traits_take_no_word_of_their_own() {
        assert_eq!(size_of::<Definition>(), size_of::<QueueSettings>() + 7 * size_of::<u64>());
    }
}
