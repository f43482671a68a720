//! Orders the creations of names that are spellings of each other, and predicts which are refused (ADR 0097).
//!
//! A path of Service Bus stays with its older object, and the catalog refuses `Orders` while the entity
//! `orders` exists. So `orders` is created after `Orders`, and both mean what they did in their original.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::{AccessAction, AccessQuestion, Trait};
use phalanx_formats::escape::escape_line;
use phalanx_gateway::Gateway as _;
use phalanx_gateway::objects::{Change, Stored};
use phalanx_gateway_ibmmq::{ALIAS_KIND, IbmMqGateway};
use phalanx_gateway_servicebus::ServiceBusGateway;
use phalanx_host::PROTOCOLS;
use phalanx_server::api::recognition::{QueueKind, objects_spelled_as};

use super::namespace_plan::NamespacePlan;
use super::object_steps::ObjectStep;
use crate::object_kinds::title;
use crate::resources::{Resource, ResourceChange};
use crate::terminal::output::note;

/// The catalog lets a queue that exists have its dead-letter queue, whatever its spelling.
const DEAD_LETTER_SUFFIX: &str = "/$deadletterqueue";

/// A name that exists, or that a step takes.
struct Holder {
    title: String,
    /// `None` for an alias.
    stored: Option<Stored>,
    case: Case,
    is_new: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Case {
    Exact,
    /// No other spelling can be created after it.
    Ignored,
    /// Nor can it be created after another spelling.
    Claimed,
}

type Holders = BTreeMap<String, Holder>;

impl NamespacePlan {
    pub(super) fn postpones(&self, step: &ResourceChange) -> bool {
        !self.postponed.is_empty() && self.postponed.contains(&step.resource().name())
    }

    pub(super) fn postpones_object(&self, step: &ObjectStep) -> bool {
        rows(step).any(|row| self.postponed.contains(row.name()))
    }
}

/// Fills in [`NamespacePlan::postponed`]. It needs the footprints.
pub(super) fn order(plans: &mut [NamespacePlan]) {
    let mut topics = BTreeSet::new();
    for plan in plans.iter_mut() {
        let mut new = holders(plan);
        new.retain(|_, holder| holder.is_new);
        let lower = new.keys().flat_map(|name| spelled_as(name, &new));
        plan.postponed = lower.map(|(name, _)| name.clone()).collect();
        topics.extend(plan.postponed.iter().map(|name| (plan.client.namespace().to_owned(), name.clone())));
    }
    if topics.is_empty() {
        return;
    }
    for plan in plans {
        name_rows_of_objects(plan);
        for resource in plan.native.steps.iter().map(ResourceChange::resource) {
            if let Resource::Standalone(source, _) = resource
                && topics.contains(&(source.namespace.clone(), source.topic.clone()))
            {
                plan.postponed.insert(resource.name());
            }
        }
        postpone_dependents(plan);
    }
}

/// The errors with which the catalog would reject the names of new queues, topics and aliases.
pub(super) async fn refusals(plan: &NamespacePlan) -> Vec<String> {
    let mut holders = holders(plan);
    if !holders.values().any(|holder| holder.is_new) {
        return Vec::new();
    }
    let mut refusals = Vec::new();
    for alias in existing_aliases(plan).await {
        let title = format!("the alias {alias}");
        let holder = Holder { title, stored: None, case: Case::Exact, is_new: false };
        let holder = holders.entry(alias).or_insert(holder);
        if holder.is_new && holder.stored.is_some() {
            refusals.push(format!("{}: an alias has that name: use its target, or delete it", holder.title));
        }
    }
    for (name, holder) in &holders {
        let has_source = name.strip_suffix(DEAD_LETTER_SUFFIX).is_some_and(|own| holders.contains_key(own));
        for (lower_name, lower) in spelled_as(name, &holders).filter(|_| !has_source) {
            let comes_first = !holder.is_new || (lower.is_new && !plan.postponed.contains(name));
            let (refused, other) = match lower.case {
                Case::Exact => continue,
                _ if !comes_first => (holder, lower),
                _ if !lower.is_new => continue,
                Case::Claimed => (lower, holder),
                // Its clients would all reach the other object. Only an export can mean that.
                Case::Ignored if !plan.is_export && is_written_as(plan, lower_name, name) => (lower, holder),
                Case::Ignored => {
                    let Holder { title, .. } = holder;
                    let text = format!("clients of Service Bus that write {name:?} reach {title}");
                    note(&escape_line(&format!("{} is created as an older entity: {text}", lower.title)));
                    continue;
                }
            };
            refusals.push(format!(
                "{}: the name is taken in another spelling by {}, and {lower_name:?} ignores case",
                refused.title, other.title
            ));
        }
    }
    for step in plan.objects.iter().filter(|step| is_new_alias(step)) {
        let other = holders.get(&step.id.name).filter(|holder| holder.stored.is_some());
        refusals
            .extend(other.map(|other| format!("{}: its name is taken by {}", title(&step.id), other.title)));
    }
    refusals
}

fn holders(plan: &NamespacePlan) -> Holders {
    let mut holders = Holders::new();
    let created = plan.native.steps.iter().filter(|step| matches!(step, ResourceChange::Create(_)));
    let existing = plan.existing.iter().map(|resource| (resource, false));
    for (resource, is_new) in existing.chain(created.map(|step| (step.resource(), true))) {
        let Some(stored) = resource.stored() else { continue };
        let owner = PROTOCOLS.owner_of(&stored, &resource.annotations().unwrap_or_default());
        let case = match resource.declaration() {
            Some(declaration) if declaration.traits.has(Trait::IgnoresCase) => Case::Claimed,
            _ => case_of(owner.map_or("", |(protocol, _)| protocol.name)),
        };
        let title = format!("{} {}", resource.kind().noun(), resource.name());
        holders.entry(resource.name()).or_insert(Holder { title, stored: Some(stored), case, is_new });
    }
    for step in &plan.objects {
        for row in rows(step) {
            let case = case_of(&step.id.protocol);
            let holder = Holder {
                title: title(&step.id),
                stored: Some(row.clone()),
                case,
                is_new: !plan.known.contains(row.name()),
            };
            holders.entry(row.name().to_owned()).or_insert(holder);
        }
    }
    for step in plan.objects.iter().filter(|step| is_new_alias(step)) {
        let holder = Holder { title: title(&step.id), stored: None, case: Case::Exact, is_new: true };
        holders.entry(step.id.name.clone()).or_insert(holder);
    }
    holders
}

fn case_of(gateway: &str) -> Case {
    if gateway == ServiceBusGateway::NAME { Case::Ignored } else { Case::Exact }
}

/// The holders that `name` is another spelling of.
fn spelled_as<'a>(
    name: &str,
    holders: &'a Holders,
) -> impl Iterator<Item = (&'a String, &'a Holder)> + use<'a> {
    let stored = objects_spelled_as(name).into_iter().map(|(kind, name)| match kind {
        QueueKind::Queue => Stored::Queue(name),
        QueueKind::Topic => Stored::Topic(name),
        QueueKind::Subscription | QueueKind::Binding => Stored::Subscription(name),
    });
    stored.collect::<BTreeSet<_>>().into_iter().filter_map(|stored| {
        holders.get_key_value(stored.name()).filter(|(_, holder)| holder.stored.as_ref() == Some(&stored))
    })
}

fn rows(step: &ObjectStep) -> impl Iterator<Item = &Stored> {
    step.footprint.iter().flat_map(|footprint| &footprint.rows).map(|row| &row.stored)
}

fn is_new_alias(step: &ObjectStep) -> bool {
    // Of that gateway's objects, only an alias keeps queues from its name.
    let excludes = step.footprint.as_ref().is_some_and(|footprint| !footprint.excludes.is_empty());
    step.change == Change::Created && step.id.protocol == IbmMqGateway::NAME && excludes
}

fn is_written_as(plan: &NamespacePlan, stored: &str, written: &str) -> bool {
    plan.objects.iter().any(|step| step.id.name == written && rows(step).any(|row| row.name() == stored))
}

/// When the entity `Orders` is created, its name finds the other object. So its definition, and those of its
/// subscriptions, say which rows they mean.
fn name_rows_of_objects(plan: &mut NamespacePlan) {
    let postponed = plan.objects.iter().filter(|step| plan.postpones_object(step));
    let ids: Vec<_> = postponed.map(|step| step.id.clone()).collect();
    for step in &mut plan.objects {
        let is_part = |name: &str| step.id.name.strip_prefix(name).is_some_and(|rest| rest.starts_with('/'));
        if ids.iter().any(|id| *id == step.id || (id.protocol == step.id.protocol && is_part(&id.name))) {
            step.definition.stored = rows(step).cloned().collect();
        }
    }
}

fn postpone_dependents(plan: &mut NamespacePlan) {
    let mut dependents = BTreeMap::<String, Vec<String>>::new();
    for resource in plan.native.steps.iter().map(ResourceChange::resource) {
        for name in resource.references() {
            dependents.entry(name.to_owned()).or_default().push(resource.name());
        }
    }
    // A gateway's subscriptions and dead-letter queues are named after their topic or source.
    for row in plan.objects.iter().flat_map(rows) {
        let is_named_after =
            matches!(row, Stored::Subscription(_)) || row.name().ends_with(DEAD_LETTER_SUFFIX);
        if let Some((parent, _)) = row.name().rsplit_once('/').filter(|_| is_named_after) {
            dependents.entry(parent.to_owned()).or_default().push(row.name().to_owned());
        }
    }
    let mut pending: Vec<String> = plan.postponed.iter().cloned().collect();
    while let Some(name) = pending.pop() {
        pending.extend(dependents.remove(&name).unwrap_or_default());
        plan.postponed.insert(name);
    }
    for step in &mut plan.native.steps {
        // A policy that has been applied meanwhile may have given it a new version.
        if let ResourceChange::Update { wanted, if_version, .. } = step
            && plan.postponed.contains(&wanted.name())
        {
            *if_version = None;
        }
    }
}

/// No step needs this read, so a failure only makes the check less complete.
async fn existing_aliases(plan: &NamespacePlan) -> Vec<String> {
    // A denied read would show up in the audit log.
    let question = [AccessQuestion::new(AccessAction::Browse, plan.client.namespace(), "")];
    let check = plan.client.admin().check_access(None, &question).await;
    if !check.is_ok_and(|check| check.decisions.iter().all(|one| one.is_allowed)) {
        return Vec::new();
    }
    let records = plan.client.records().list(ALIAS_KIND, "").await.unwrap_or_default();
    records.into_iter().map(|record| record.key).collect()
}
