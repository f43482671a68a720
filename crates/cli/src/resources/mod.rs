//! The files of `phalanx apply`: what they declare, and the steps that make a cluster match them.
//!
//! A file fully describes each resource that it names: an omitted setting is reset to its default, unless the
//! setting is newer than the file, and no file has set it. Omitted annotations are kept, because other
//! programs may have set them.

mod applied_settings;
mod current;
mod declaration;
mod file_form;
mod object;
mod overlays;
mod plan;
mod policy;
mod queue;
mod resource;
mod schedule;
mod sections;
#[cfg(test)]
mod tests;
mod topic;
mod unknown_settings;

use std::collections::BTreeSet;

use serde::Serialize;

pub use applied_settings::AppliedSettings;
pub use current::Observed;
pub use object::{DeclaredObject, DeclaredObjects, kind_path};
pub use overlays::overlay_settings;
pub use plan::{Difference, Plan, ResourceChange, plan};
pub use policy::DeclaredPolicy;
pub use queue::{DEAD_LETTER, DeclaredQueue, DeclaredSource, DeclaredStandalone};
pub use resource::{Resource, ResourceKind};
pub use schedule::DeclaredSchedule;
pub use topic::{DeclaredBinding, DeclaredTopic};
pub use unknown_settings::{KNOWN_LEVEL, KeptSetting, level_of_keys};

/// The section of policies.
pub const POLICY: &str = "policy";
/// The section of schedules.
pub const SCHEDULE: &str = "schedule";
/// Begins the name of a deleted topic whose log stays for standalone subscriptions.
pub const DELETED_PREFIX: &str = "~deleted.";
/// First character of the names of reply queues and temporary subscriptions.
pub const TEMPORARY_PREFIX: char = '~';

/// A file for `phalanx apply`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ResourceFile {
    /// Namespace of everything in the file. `--namespace` takes precedence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The sections that the file describes completely, even if they are empty: [`POLICY`], [`SCHEDULE`], a
    /// protocol, or one of its kinds. Older files could contain none of these, and must not prune them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub covers: BTreeSet<String>,
    /// The feature level up to which the file knows the settings. Newer settings keep their values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known_level: Option<u32>,
    /// Whether `known_level` was inferred from the file's keys. The file may then know more, and have lost
    /// the only line that showed it.
    #[serde(skip)]
    pub is_level_inferred: bool,
    /// Whether the file has the key `covers` or `namespaces`, as every export does.
    #[serde(skip)]
    pub is_export: bool,
    /// Whether the file has other sections, but none for queues, topics or subscriptions. It then must not
    /// prune those.
    #[serde(skip)]
    pub spares_stored: bool,
    /// The queues.
    #[serde(rename = "queue")]
    pub queues: Vec<DeclaredQueue>,
    /// The topics, with their subscriptions and bindings.
    #[serde(rename = "topic", skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<DeclaredTopic>,
    /// The standalone subscriptions.
    #[serde(rename = "subscription", skip_serializing_if = "Vec::is_empty")]
    pub standalone: Vec<DeclaredStandalone>,
    /// The policies.
    #[serde(rename = "policy", skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<DeclaredPolicy>,
    /// The schedules.
    #[serde(rename = "schedule", skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<DeclaredSchedule>,
    /// The objects of gateways.
    #[serde(flatten)]
    pub objects: DeclaredObjects,
    /// One file for each of several namespaces, instead of all the fields above.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<ResourceFile>,
}

impl ResourceFile {
    /// Whether the file declares nothing of its own, like the empty file that a failed `export >` leaves.
    pub fn is_empty(&self) -> bool {
        self.queues.is_empty()
            && self.topics.is_empty()
            && self.standalone.is_empty()
            && self.policies.is_empty()
            && self.schedules.is_empty()
            && !self.has_objects()
    }

    /// Whether the file declares something that only a running gateway can create.
    pub fn has_objects(&self) -> bool {
        self.objects.values().flat_map(|kinds| kinds.values()).any(|objects| !objects.is_empty())
    }

    /// The file of each namespace.
    pub fn parts(&self) -> &[Self] {
        if self.namespaces.is_empty() { std::slice::from_ref(self) } else { &self.namespaces }
    }

    /// All declared resources, in the order in which they can be created.
    pub fn resources(&self) -> Vec<Resource> {
        let mut resources: Vec<Resource> = self.queues.iter().cloned().map(Resource::Queue).collect();
        for topic in &self.topics {
            resources.extend((!topic.is_external).then(|| Resource::Topic(topic.alone())));
            let subscriptions = topic.subscriptions.iter().cloned();
            resources.extend(subscriptions.map(|one| Resource::Subscription(topic.name.clone(), one)));
            let bindings = topic.bindings.iter().cloned();
            resources.extend(bindings.map(|one| Resource::Binding(topic.name.clone(), one)));
        }
        let standalone = self.standalone.iter().cloned();
        resources.extend(standalone.map(|one| Resource::Standalone(one.source, one.subscription)));
        resources.extend(self.policies.iter().cloned().map(Resource::Policy));
        resources.extend(self.schedules.iter().map(|one| Resource::Schedule(Box::new(one.clone()))));
        resources.sort_by_key(Resource::kind);
        resources
    }
}
