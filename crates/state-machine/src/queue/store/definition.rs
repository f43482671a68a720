//! The definition of a queue: its uid, name and settings, and the traits that follow from them.

use crate::command::{PutQueue, QueueKind, QueueSettings};
use crate::ids::QueueUid;
use crate::recogniser::Traits;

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
    /// It shares one word with `traits`, for the same reason.
    namespace_bytes: u32,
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

fn full_name(put: &PutQueue) -> Box<str> {
    [put.namespace.as_str(), put.name.as_str()].concat().into()
}

impl Definition {
    pub(in crate::queue) fn new(put: &PutQueue, kind: QueueKind, row_uid: QueueUid) -> Self {
        let (requested_settings, settings) = resolve(put.settings.clone());
        Self {
            uid: put.uid,
            row_uid,
            full_name: full_name(put),
            namespace_bytes: put.namespace.len() as u32,
            traits: Traits::of(kind, &put.name, &settings),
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
        self.full_name = full_name(put);
        self.namespace_bytes = put.namespace.len() as u32;
        self.traits = Traits::of(kind, &put.name, &self.settings);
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
        self.full_name.split_at(self.namespace_bytes as usize)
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_traits_take_no_word_of_their_own() {
        assert_eq!(size_of::<Definition>(), size_of::<QueueSettings>() + 7 * size_of::<u64>());
    }
}
