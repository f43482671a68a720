//! Asks gateways which queues and topics they are about to make, and finds names that two steps need.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use phalanx_gateway::objects::{ObjectError, Objects, Stored};
use phalanx_host::PROTOCOLS;

use super::namespace_plan::NamespacePlan;
use super::object_steps::{CONCURRENT_QUESTIONS_MAX, ObjectStep};
use super::refusals::refused;
use crate::object_kinds::title;
use crate::resources::{Resource, ResourceChange};
use crate::terminal::output::{Failure, Outcome, note};

/// What has a native name when a step runs.
struct NameHolder {
    stored: Stored,
    title: String,
    /// The gateway whose annotations a native resource has. That gateway takes it for its own.
    marked_by: Option<&'static str>,
}

/// Fills in [`ObjectStep::footprint`].
pub(super) async fn read(plan: &mut NamespacePlan) -> Outcome {
    let objects = Objects::new(plan.client.clone());
    let mut steps: Vec<&mut ObjectStep> =
        plan.objects.iter_mut().filter(|step| !step.is_deletion()).collect();
    let mut older = BTreeSet::new();
    for some in steps.chunks_mut(CONCURRENT_QUESTIONS_MAX) {
        let mut questions = Vec::new();
        for step in some.iter() {
            questions.push(objects.footprint(&step.id.protocol, &step.id.namespace, &step.definition));
        }
        let answers = join_all(questions).await;
        for (step, answer) in some.iter_mut().zip(answers) {
            match answer {
                Ok(footprint) => step.footprint = Some(footprint),
                // The definition has passed its dry run, so it is the question that the gateway cannot read.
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

/// Goes through the steps in the order of the real run. Returns why some would find their name taken.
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
