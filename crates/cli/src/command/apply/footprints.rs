//! Asks the gateways which queues and topics they would create, and detects names that two steps both need.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use phalanx_gateway::objects::{ObjectError, Objects, Stored};
use phalanx_host::PROTOCOLS;

use super::namespace_plan::NamespacePlan;
use super::object_steps::{CONCURRENT_REQUESTS_MAX, ObjectStep};
use super::refusals::refused;
use crate::object_kinds::title;
use crate::resources::{Resource, ResourceChange};
use crate::terminal::output::{Failure, Outcome, note};

/// The resource or object that holds a native name at the time a step runs.
struct NameHolder {
    stored: Stored,
    title: String,
    /// The gateway whose annotations a native resource has. That gateway treats the resource as its own.
    marked_by: Option<&'static str>,
}

/// Fills in [`ObjectStep::footprint`].
pub(super) async fn read(plan: &mut NamespacePlan) -> Outcome {
    let objects = Objects::new(plan.client.clone());
    let mut steps: Vec<&mut ObjectStep> =
        plan.objects.iter_mut().filter(|step| !step.is_deletion()).collect();
    let mut older = BTreeSet::new();
    for batch in steps.chunks_mut(CONCURRENT_REQUESTS_MAX) {
        let mut requests = Vec::new();
        for step in batch.iter() {
            requests.push(objects.footprint(&step.id.protocol, &step.id.namespace, &step.definition));
        }
        let responses = join_all(requests).await;
        for (step, response) in batch.iter_mut().zip(responses) {
            match response {
                Ok(footprint) => step.footprint = Some(footprint),
                // The definition has passed its dry run, so the gateway must be too old to know this request.
                Err(ObjectError::Invalid(_)) => _ = older.insert(step.id.protocol.clone()),
                Err(why) => {
                    return Err(Failure::new(format!("{}: {why} (nothing was changed)", title(&step.id))));
                }
            }
        }
    }
    for protocol in older {
        note(&format!("not checked: the names and the quota that the older {protocol} gateway will use"));
    }
    Ok(())
}

/// Simulates the steps in the order of the real run, and returns an error for each whose name would be taken.
pub(super) fn clashes(plan: &NamespacePlan) -> Vec<String> {
    let stages = plan.stages();
    let mut holders = BTreeMap::new();
    for resource in plan.existing.iter().chain(created(&stages.early)) {
        let Some(stored) = resource.stored() else { continue };
        let owner = PROTOCOLS.owner_of(&stored, &resource.annotations().unwrap_or_default());
        let title = format!("{} {}", resource.kind().noun(), resource.name());
        let marked_by = owner.map(|(protocol, _)| protocol.name);
        holders.insert(resource.name(), NameHolder { stored, title, marked_by });
    }
    let mut refusals = Vec::new();
    let mut of_objects = BTreeSet::new();
    for step in &plan.objects {
        refusals.extend(clash(step, &holders).map(|why| format!("{}: {why}", title(&step.id))));
        for row in step.footprint.iter().flat_map(|footprint| &footprint.rows) {
            let holder = NameHolder { stored: row.stored.clone(), title: title(&step.id), marked_by: None };
            holders.insert(row.stored.name().to_owned(), holder);
            of_objects.insert(row.stored.name());
        }
    }
    for resource in created(&stages.late) {
        if resource.stored().is_some_and(|stored| of_objects.contains(stored.name())) {
            refusals.push(refused(resource, &holders[&resource.name()].refusal()));
        }
    }
    refusals
}

fn created(steps: &[ResourceChange]) -> impl Iterator<Item = &Resource> {
    steps.iter().filter(|step| matches!(step, ResourceChange::Create(_))).map(ResourceChange::resource)
}

fn clash(step: &ObjectStep, holders: &BTreeMap<String, NameHolder>) -> Option<String> {
    let footprint = step.footprint.as_ref()?;
    for row in &footprint.rows {
        let Some(holder) = holders.get(row.stored.name()) else { continue };
        let is_usable = row.may_exist || holder.marked_by == Some(step.id.protocol.as_str());
        if holder.stored != row.stored || !is_usable {
            return Some(holder.refusal());
        }
    }
    let mut excluded = footprint.excludes.iter();
    let holder = excluded.find_map(|one| holders.get(one.name()).filter(|holder| holder.stored == *one));
    holder.map(NameHolder::refusal)
}

impl NameHolder {
    fn refusal(&self) -> String {
        format!("it needs the name {:?}, which is taken by {}", self.stored.name(), self.title)
    }
}
