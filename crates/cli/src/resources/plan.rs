//! Plans the steps from the current native resources of a namespace to those that a file declares.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::Annotations;
use serde::Serialize;

use super::{Observed, Resource, ResourceFile, ResourceKind};
use crate::annotations::DeclaredAnnotations;

/// A setting that changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// Name of the setting.
    pub setting: &'static str,
    /// Current value.
    pub from: String,
    /// New value.
    pub to: String,
}

/// One change to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResourceChange {
    /// Create a missing resource.
    Create(Resource),
    /// Change the settings of a resource.
    Update {
        /// The resource as declared.
        wanted: Resource,
        /// Only if the resource still has this version; `None`: in any case.
        if_version: Option<u64>,
        /// Settings that change.
        differences: Vec<Difference>,
    },
    /// Delete a resource that the file does not name.
    Delete(Resource),
}

impl ResourceChange {
    /// The resource that the step changes.
    pub fn resource(&self) -> &Resource {
        match self {
            Self::Create(resource) | Self::Update { wanted: resource, .. } | Self::Delete(resource) => {
                resource
            }
        }
    }

    /// The same step, but without a dead-letter target.
    pub fn without_dead_letter(self) -> Self {
        match self {
            Self::Create(resource) => Self::Create(resource.without_dead_letter()),
            Self::Update { wanted, if_version, differences } => {
                Self::Update { wanted: wanted.without_dead_letter(), if_version, differences }
            }
            Self::Delete(resource) => Self::Delete(resource),
        }
    }

    /// The later step that sets the dead-letter target, once that exists.
    pub fn dead_letter_step(&self) -> Self {
        Self::Update { wanted: self.resource().clone(), if_version: None, differences: Vec::new() }
    }

    /// Whether it deletes.
    pub fn is_deletion(&self) -> bool {
        matches!(self, Self::Delete(_))
    }

    /// Whether the steps depend on each other at most through dead-letter targets and shared shards.
    pub fn can_run_with(&self, other: &Self) -> bool {
        // Queues and topics may refer to each other.
        let stage = |step: &Self| (step.is_deletion(), step.resource().kind().max(ResourceKind::Topic));
        stage(self) == stage(other)
    }
}

/// The steps that make a cluster match a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// First creations and updates, in the order of references. Then deletions, in reverse. A binding whose
    /// target was deleted is deleted and created again.
    pub steps: Vec<ResourceChange>,
    /// Number of resources that already match.
    pub unchanged: usize,
    /// Resources that the file does not name, and that stay because pruning was not requested.
    pub unnamed: Vec<String>,
    /// Resources that the file does not name, and that stay in any case because they belong to gateways.
    pub of_gateways: Vec<String>,
    /// Resources that exist with another declaration than the file's. They keep theirs, since it is fixed.
    pub declared_otherwise: Vec<String>,
}

/// Compares a file with the cluster.
///
/// # Errors
/// When the file asks for something that no step can do.
pub fn plan(
    file: &ResourceFile,
    current: &ResourceFile,
    observed: &Observed,
    prune: bool,
) -> Result<Plan, String> {
    let key = |resource: &Resource| (resource.kind(), resource.name());
    let mut known: BTreeMap<(ResourceKind, String), Resource> =
        current.resources().into_iter().map(|resource| (key(&resource), resource)).collect();
    let mut seen = BTreeSet::new();
    let mut plan = Plan::default();
    for mut wanted in file.resources() {
        if let Resource::Standalone(source, _) = &mut wanted {
            source.make_relative_to(current.namespace.as_deref().unwrap_or_default());
        }
        let (kind, name) = key(&wanted);
        // The kinds up to bindings share one set of names.
        if !seen.insert((kind.max(ResourceKind::Binding), name.clone())) {
            return Err(format!("{} {name:?} is declared twice", kind.noun()));
        }
        if let Some(setting) = wanted.misplaced_setting() {
            let noun = kind.noun();
            return Err(format!("{noun} {name:?}: {setting} is not a setting of a {noun}"));
        }
        let Some(resource) = known.remove(&(kind, name.clone())) else {
            plan.steps.push(ResourceChange::Create(wanted.with_implied_declaration(file.is_export)));
            continue;
        };
        if wanted.declaration().is_some() && wanted.declaration() != resource.declaration() {
            plan.declared_otherwise.push(name.clone());
        }
        if kind == ResourceKind::Binding && observed.deleted_targets.contains(&name) {
            // A new queue of that name is a different queue, which only a new binding can feed.
            plan.steps.push(ResourceChange::Delete(resource));
            plan.steps.push(ResourceChange::Create(wanted));
            continue;
        }
        let mut differences = resource.differences(&wanted);
        differences.extend(annotation_difference(&resource, &wanted));
        let fixed = differences.iter().find(|difference| kind.is_fixed(difference.setting));
        if let Some(Difference { setting, .. }) = fixed {
            let noun = kind.noun();
            return Err(format!(
                "{noun} {name:?}: {setting} cannot change; delete the {noun} first, or use another name"
            ));
        }
        if differences.is_empty() {
            plan.unchanged += 1;
        } else {
            let if_version = observed.versions.get(&(kind, name)).copied();
            plan.steps.push(ResourceChange::Update { wanted, if_version, differences });
        }
    }
    for topic in file.topics.iter().filter(|topic| topic.is_external) {
        known.remove(&(ResourceKind::Topic, topic.name.clone()));
    }
    if file.spares_stored {
        known.retain(|_, resource| matches!(resource, Resource::Policy(_) | Resource::Schedule(_)));
    }
    let of_gateways = known.extract_if(.., |(_, name), resource| {
        resource.stored().is_some() && observed.of_gateways.contains(name)
    });
    plan.of_gateways.extend(of_gateways.map(|((_, name), _)| name));
    known.retain(|id, _| !observed.unexported.contains(id));
    if prune {
        plan.steps.extend(known.into_values().rev().map(ResourceChange::Delete));
    } else {
        plan.unnamed.extend(known.into_keys().map(|(_, name)| name));
    }
    Ok(plan)
}

/// The annotations that change. Those of a resource for which the file names none stay as they are.
fn annotation_difference(current: &Resource, wanted: &Resource) -> Option<Difference> {
    let current = current.annotations().unwrap_or_default();
    let wanted = wanted.annotations()?;
    let changed = |from: &Annotations, to: &Annotations| {
        let changed = from.iter().filter(|(key, value)| to.get(*key) != Some(value));
        let changed = changed.map(|(key, value)| (key.clone(), value.clone())).collect();
        serde_json::to_string(&DeclaredAnnotations(changed)).unwrap_or_default()
    };
    let from = changed(&current, &wanted);
    let to = changed(&wanted, &current);
    (current != wanted).then_some(Difference { setting: "annotations", from, to })
}
