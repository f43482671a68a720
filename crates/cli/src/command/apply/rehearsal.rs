//! Simulates the steps on a copy of the namespace, using the same code as the cluster's catalog.

use std::collections::BTreeSet;

use phalanx_client::{
    AccessAction, AccessQuestion, Error, QueueSettings, SubscriptionSettings, TopicSettings,
};
use phalanx_formats::escape::escape_line;
use phalanx_gateway::objects::{PlannedRow, Stored};
use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_server::api::precheck::Refusal;
use phalanx_server::api::rehearsal::{QuotaShare, Rehearsal};

use super::namespace_plan::NamespacePlan;
use super::object_steps::ObjectStep;
use super::refusals::refused;
use crate::command::export::some_of;
use crate::object_kinds::title;
use crate::resources::{DEAD_LETTER, DeclaredPolicy, DeclaredQueue, Resource, ResourceChange};
use crate::terminal::output::note;

/// The errors with which the catalog would reject steps.
pub(super) async fn refusals(plan: &NamespacePlan) -> Result<Vec<String>, Error> {
    let mut rehearsal = copy_of_namespace(plan).await?;
    let stages = plan.stages();
    let mut refusals = try_native(&mut rehearsal, &stages.early);
    refusals.extend(try_objects(&mut rehearsal, &plan.objects));
    refusals.extend(try_native(&mut rehearsal, &stages.late));
    refusals.extend(try_native(&mut rehearsal, &stages.pruned));
    Ok(refusals)
}

fn try_objects(rehearsal: &mut Rehearsal, steps: &[ObjectStep]) -> Vec<String> {
    let mut resized_protocols = BTreeSet::new();
    let mut refusals = Vec::new();
    for step in steps {
        let Some(footprint) = &step.footprint else { continue };
        if footprint.resizes_others {
            resized_protocols.insert(&step.id.protocol);
        }
        let knows_size = !resized_protocols.contains(&step.id.protocol);
        let refusal = footprint.rows.iter().find_map(|row| try_row(rehearsal, row, knows_size));
        refusals.extend(refusal.map(|why| format!("{}: {why}", title(&step.id))));
    }
    refusals
}

fn try_row(rehearsal: &mut Rehearsal, row: &PlannedRow, knows_size: bool) -> Refusal {
    if !knows_size || matches!(row.stored, Stored::Subscription(_)) {
        return rehearsal.count(row.stored.name());
    }
    let settings = v1::QueueSettings {
        bytes_max: row.bytes_max,
        body_bytes_max: row.body_bytes_max,
        parts: row.parts,
        ignore_groups: row.ignore_groups,
        ..Default::default()
    };
    let is_topic = matches!(row.stored, Stored::Topic(_));
    rehearsal.occupy(row.stored.name(), QuotaShare { is_topic, settings })
}

fn try_native(rehearsal: &mut Rehearsal, stage: &[ResourceChange]) -> Vec<String> {
    let mut refusals = Vec::new();
    for similar_steps in stage.chunk_by(ResourceChange::can_run_with) {
        let mut steps: Vec<&ResourceChange> = similar_steps.iter().collect();
        steps.sort_by_key(|step| step.resource().colocation_target().is_some());
        // Steps may refer to each other, so those with references are retried once all resources exist.
        steps.retain(|step| {
            let resource = step.resource();
            try_step(rehearsal, step).is_some()
                || !resource.references().is_empty()
                || resource.forward_target().is_some()
        });
        for step in steps {
            refusals.extend(try_step(rehearsal, step).map(|why| refused(step.resource(), &why)));
        }
    }
    refusals
}

async fn copy_of_namespace(plan: &NamespacePlan) -> Result<Rehearsal, Error> {
    let admin = plan.client.admin();
    let namespace = plan.client.namespace();
    // Check the permissions first, because a denied read would show up in the audit log.
    let questions = [
        AccessQuestion::new(AccessAction::Observe, "", ""),
        AccessQuestion::new(AccessAction::Browse, namespace, ""),
        AccessQuestion::new(AccessAction::Cluster, "", ""),
    ];
    let decisions = match admin.check_access(None, &questions).await {
        Err(error) if error.is_unsupported() => Vec::new(),
        check => check?.decisions,
    };
    let [sees_level, sees_policies, sees_quotas] =
        [0, 1, 2].map(|index: usize| decisions.get(index).is_some_and(|one| one.is_allowed));
    // The steps need none of these reads, so a failed read only makes the check less complete.
    let level = if sees_level { admin.status().await.map_or(0, |status| status.feature_level) } else { 0 };
    if level > 0 && !Feature::Declarations.is_in(level) {
        note_unstored_declarations(plan);
    }
    let policies = if sees_policies { DeclaredPolicy::read_all(&admin).await.ok() } else { None };
    // A policy may give new queues the `bytes_max` with which they fit the quota.
    let knows_usage = sees_quotas && policies.is_some();
    let access = if knows_usage { admin.access_list().await.unwrap_or_default() } else { Vec::new() };

    let mut rehearsal = Rehearsal::new(namespace, level);
    for policy in policies.unwrap_or_default() {
        put(&mut rehearsal, &Resource::Policy(policy));
    }
    for resource in &plan.existing {
        put(&mut rehearsal, &resource.without_dead_letter());
    }
    if let Some(entry) = access.iter().find(|entry| entry.name.strip_prefix("namespace:") == Some(namespace))
    {
        rehearsal.limit(entry.quota.queues, entry.quota.bytes);
    }
    Ok(rehearsal)
}

/// Gateways' own creations are treated alike below that level, so the steps are not refused.
fn note_unstored_declarations(plan: &NamespacePlan) {
    let declared = plan.native.steps.iter().filter_map(|step| match step {
        ResourceChange::Create(one) if !one.declaration()?.is_recognised => Some(one.name()),
        _ => None,
    });
    if let Some(names) = some_of(declared.collect()) {
        let level = Feature::Declarations.level();
        note(&format!("not stored below feature level {level}: the declaration of {}", escape_line(&names)));
    }
}

fn try_step(rehearsal: &mut Rehearsal, step: &ResourceChange) -> Refusal {
    match step {
        ResourceChange::Delete(Resource::Policy(policy)) => rehearsal.delete_policy(&policy.name),
        ResourceChange::Delete(_) => None,
        // An unchanged reference to a deleted target is allowed, whatever has that name now.
        ResourceChange::Update { wanted, differences, .. }
            if differences.iter().all(|one| one.setting != DEAD_LETTER) =>
        {
            put(rehearsal, &wanted.without_dead_letter())
        }
        ResourceChange::Create(wanted) | ResourceChange::Update { wanted, .. } => put(rehearsal, wanted),
    }
}

fn put(rehearsal: &mut Rehearsal, resource: &Resource) -> Refusal {
    let annotations =
        resource.annotations().map(|all| v1::Annotations { entries: all.into_iter().collect() });
    let declaration = resource.declaration_to_wire();
    let colocate_with = resource.colocation_target().unwrap_or_default().to_owned();
    match resource {
        Resource::Queue(one) => rehearsal.queue(v1::CreateQueueRequest {
            name: one.name.clone(),
            settings: Some(one.settings.to::<QueueSettings>().to_wire()),
            colocate_with,
            annotations,
            declaration,
            ..Default::default()
        }),
        Resource::Topic(one) => rehearsal.topic(v1::CreateTopicRequest {
            name: one.name.clone(),
            settings: Some(one.settings.to::<TopicSettings>().to_wire()),
            colocate_with,
            annotations,
            declaration,
            ..Default::default()
        }),
        Resource::Subscription(topic, one) => rehearsal.subscription(v1::CreateSubscriptionRequest {
            topic: topic.clone(),
            annotations,
            declaration,
            ..subscription(one)
        }),
        Resource::Standalone(source, _) if !source.namespace.is_empty() => rehearsal.count(&resource.name()),
        Resource::Standalone(source, one) => rehearsal.subscription(v1::CreateSubscriptionRequest {
            source: Some(v1::TopicName { namespace: String::new(), name: source.topic.clone() }),
            annotations,
            declaration,
            ..subscription(one)
        }),
        Resource::Binding(topic, one) => rehearsal.binding(v1::CreateBindingRequest {
            topic: topic.clone(),
            name: one.name.clone(),
            target: one.to.clone(),
            pattern: one.pattern.clone(),
            filter: one.filter.clone(),
            annotations,
            ..Default::default()
        }),
        Resource::Policy(one) => rehearsal.policy(v1::Policy {
            name: one.name.clone(),
            pattern: one.pattern.clone(),
            precedence: one.precedence,
            settings: Some(one.settings.to::<QueueSettings>().to_wire()),
        }),
        Resource::Schedule(one) => rehearsal.schedule(&one.queue, &one.name, one.message.body.len() as u64),
    }
}

fn subscription(declared: &DeclaredQueue) -> v1::CreateSubscriptionRequest {
    let settings = declared.settings.to::<SubscriptionSettings>();
    v1::CreateSubscriptionRequest {
        name: declared.name.clone(),
        settings: Some(settings.to_wire()),
        pattern: settings.base.pattern,
        filter: settings.base.filter,
        ..Default::default()
    }
}
