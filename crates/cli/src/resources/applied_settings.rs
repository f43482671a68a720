//! The newer settings that files have given to resources and objects.
//!
//! A file without `known_level` shows its age only by its lines, so deleting one can make it look too old to
//! know that setting. A setting that a file has set is known to it (ADR 0103).

use std::collections::{BTreeMap, BTreeSet};

use phalanx_levels::Feature;
use phalanx_proto::secrets::mask_url;
use serde::{Deserialize, Serialize};

use super::unknown_settings::level_of;
use super::{Resource, ResourceFile, ResourceKind, kind_path, overlay_settings};

/// The keys of settings, by the kind and the name of what has them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedSettings(BTreeMap<String, BTreeSet<String>>);

impl AppliedSettings {
    /// The kind of the record that has them.
    pub const RECORD_KIND: &str = "phalanx.apply";

    /// The settings of a file that only their own lines prove it to know. All that it declares gets an entry.
    pub fn of(file: &ResourceFile) -> Self {
        let with_sections = Feature::FileSections.level();
        let mut all = BTreeMap::new();
        for ((kind, name), settings) in file.clone().settings_mut() {
            let certain = if file.is_export || kind == ResourceKind::Policy { with_sections } else { 1 };
            let newer = settings.iter().filter(|(setting, _)| level_of(kind, setting) > certain);
            all.insert(id(kind.noun(), &name), newer.map(|(setting, _)| setting.key.to_owned()).collect());
        }
        for (protocol, kinds) in &file.objects {
            for (kind, object) in kinds.iter().flat_map(|(kind, all)| all.iter().map(move |one| (kind, one)))
            {
                let tables = overlay_settings(&object.spec);
                let settings = tables.iter().flat_map(|table| table.iter()).map(|(setting, _)| setting);
                let newer = settings.filter(|setting| setting.level > with_sections);
                let keys = newer.map(|setting| setting.key.to_owned()).collect();
                all.insert(id(&kind_path(protocol, kind), &object.name), keys);
            }
        }
        Self(all)
    }

    /// Whether a file has set this setting.
    pub(super) fn has(&self, kind: &str, name: &str, key: &str) -> bool {
        self.0.get(&id(kind, name)).is_some_and(|keys| keys.contains(key))
    }

    /// Adds the settings of a file that is about to be applied.
    pub fn add(&mut self, declared: &Self) {
        for (id, keys) in declared.0.iter().filter(|(_, keys)| !keys.is_empty()) {
            self.0.entry(id.clone()).or_default().extend(keys.iter().cloned());
        }
    }

    /// Takes the settings of a file that was applied, in place of the earlier ones of the same resources.
    pub fn replace(&mut self, declared: &Self) {
        self.0.retain(|id, _| !declared.0.contains_key(id));
        self.add(declared);
    }

    /// Whether [`Self::replace`] would change nothing.
    pub fn agrees_with(&self, declared: &Self) -> bool {
        declared.0.iter().all(|(id, keys)| self.0.get(id).map_or(keys.is_empty(), |known| known == keys))
    }

    /// Adds an empty entry for each queue, topic and subscription of `earlier` that is neither declared nor
    /// `existing`, so that [`Self::replace`] forgets it.
    pub fn forget_deleted(&mut self, earlier: &Self, existing: &[Resource]) {
        let existing: BTreeSet<_> = existing.iter().map(|one| id(one.kind().noun(), &one.name())).collect();
        let kinds =
            [ResourceKind::Queue, ResourceKind::Topic, ResourceKind::Subscription].map(ResourceKind::noun);
        for id in earlier.0.keys().filter(|id| !existing.contains(*id)) {
            if id.split_once(' ').is_some_and(|(kind, _)| kinds.contains(&kind)) {
                self.0.entry(id.clone()).or_default();
            }
        }
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The name of an object can be an endpoint with a secret.
fn id(kind: &str, name: &str) -> String {
    format!("{kind} {}", mask_url(name))
}
