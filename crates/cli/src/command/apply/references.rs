//! Checks the references that the catalog of a single namespace cannot validate.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::Error;
use phalanx_gateway::objects::{ObjectError, ObjectId, Objects};
use phalanx_host::PROTOCOLS;

use super::namespace_plan::NamespacePlan;
use super::refusals::{missing, refused};
use crate::object_kinds::title;
use crate::resources::{Resource, ResourceChange};

/// Suffix that turns the name of an SNS topic into the name of its native topic.
const SNS_TOPIC_SUFFIX: &str = ".topic";

/// The reference errors of `plan`, which is one of `plans`.
pub(super) async fn refusals(plan: &NamespacePlan, plans: &[NamespacePlan]) -> Vec<String> {
    let mut refusals = of_objects(plan).await;
    for refusal in of_footprints(plan, plans).await {
        // A plain name is also listed as a prerequisite, for older gateways, so avoid reporting it twice.
        if !refusals.contains(&refusal) {
            refusals.push(refusal);
        }
    }
    refusals.extend(of_colocation_cycles(plan));
    for step in &plan.native.steps {
        let ResourceChange::Create(Resource::Standalone(source, _)) = step else { continue };
        let may_bring = |other: &NamespacePlan| {
            other.client.namespace() == source.namespace
                && (other.known.contains(&source.topic) || !other.objects.is_empty())
        };
        if source.namespace.is_empty() || plans.iter().any(may_bring) {
            continue;
        }
        let admin = plan.client.in_namespace(&source.namespace).admin();
        if let Err(error @ (Error::QueueNotFound { .. } | Error::Denied { .. })) =
            admin.kind_of(&source.topic).await
        {
            refusals.push(refused(step.resource(), &error.to_string()));
        }
    }
    refusals
}

async fn of_objects(plan: &NamespacePlan) -> Vec<String> {
    let objects = Objects::new(plan.client.clone());
    // Service Bus ignores the case of names.
    let key = |id: &ObjectId| (id.protocol.clone(), id.kind.clone(), id.name.to_lowercase());
    let mut found: BTreeSet<_> = plan.objects.iter().map(|step| key(&step.id)).collect();
    let mut refusals = Vec::new();
    for step in &plan.objects {
        let Some(kind) = PROTOCOLS.named(&step.id.protocol).and_then(|one| one.kind(&step.id.kind)) else {
            continue;
        };
        'needed: for needed in kind.prerequisites {
            let Some(name) = needed.name(&step.definition, &step.change) else { continue };
            let id_of = |kind: &&str| ObjectId::new(&step.id.protocol, *kind, &step.id.namespace, name);
            let ids: Vec<ObjectId> = needed.kinds.iter().map(id_of).collect();
            if ids.iter().any(|id| found.contains(&key(id))) || may_be_native(plan, name) {
                continue;
            }
            for id in ids {
                if !matches!(objects.describe(&id).await, Err(ObjectError::NotFound(_))) {
                    found.insert(key(&id));
                    continue 'needed;
                }
            }
            refusals.push(format!("{}: {}", title(&step.id), missing(name)));
        }
    }
    refusals
}

/// Follows the references that only a gateway can resolve, also into other namespaces.
async fn of_footprints(plan: &NamespacePlan, plans: &[NamespacePlan]) -> Vec<String> {
    let objects = Objects::new(plan.client.clone());
    let mut found: BTreeSet<&ObjectId> =
        plans.iter().flat_map(|one| &one.objects).map(|step| &step.id).collect();
    let mut refusals = Vec::new();
    for step in &plan.objects {
        let Some(footprint) = &step.footprint else { continue };
        for id in &footprint.needs {
            let is_native = plans
                .iter()
                .any(|one| one.client.namespace() == id.namespace && one.known.contains(&id.name));
            if is_native
                || found.contains(id)
                || !matches!(objects.describe(id).await, Err(ObjectError::NotFound(_)))
            {
                found.insert(id);
                continue;
            }
            let is_here = id.namespace == step.id.namespace;
            let name = if is_here { id.name.clone() } else { format!("{}/{}", id.namespace, id.name) };
            refusals.push(format!("{}: {}", title(&step.id), missing(&name)));
        }
    }
    refusals
}

/// Gateways also serve native queues and topics, and older files declare their objects as such.
fn may_be_native(plan: &NamespacePlan, name: &str) -> bool {
    [name.to_owned(), name.to_lowercase(), format!("{name}{SNS_TOPIC_SUFFIX}")]
        .iter()
        .any(|native| plan.known.contains(native))
}

/// Detects a cycle of `colocate_with` among new queues and topics.
fn of_colocation_cycles(plan: &NamespacePlan) -> Option<String> {
    let created = plan.native.steps.iter().filter(|step| matches!(step, ResourceChange::Create(_)));
    let mut waiting: BTreeMap<String, &str> = created
        .map(ResourceChange::resource)
        .filter_map(|one| Some((one.name(), one.colocation_target()?)))
        .collect();
    while let Some((first, mut next)) = waiting.pop_first() {
        let mut chain = BTreeSet::from([first]);
        while let Some((name, colocation_target)) = waiting.remove_entry(next) {
            chain.insert(name);
            next = colocation_target;
        }
        // A resource that names itself is reported by another check.
        if chain.len() > 1 && chain.contains(next) {
            return Some(format!("colocate_with leads from {next:?} back to it: leave it out there"));
        }
    }
    None
}
