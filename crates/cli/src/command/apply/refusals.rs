//! Predicts which steps of a plan the cluster would reject. The gateways have already validated their
//! definitions.

use std::collections::BTreeSet;

use phalanx_client::{AccessAction, AccessQuestion, QueueSettings, SubscriptionSettings, TopicSettings};
use phalanx_gateway::objects::{Change, Inputs, ObjectError, Objects};
use phalanx_proto::v1;
use phalanx_server::api::precheck::{self, Refusal};

use super::namespace_plan::NamespacePlan;
use super::object_steps::ObjectStep;
use super::{footprints, references, rehearsal, spellings};
use crate::object_kinds::title;
use crate::resources::{DEAD_LETTER, Resource, ResourceChange, overlay_settings};
use crate::terminal::output::Outcome;

/// Maximum number of questions in one access check.
const QUESTIONS_MAX: usize = 1_000;

/// Adds the predicted errors to the refusals of each plan.
pub(super) async fn predict(plans: &mut [NamespacePlan]) -> Outcome {
    for plan in plans.iter_mut() {
        Box::pin(footprints::read(plan)).await?;
        let clashes = footprints::clashes(plan);
        plan.refusals.extend(clashes);
    }
    spellings::order(plans);
    let mut of_references = Vec::new();
    for plan in plans.iter() {
        of_references.push(Box::pin(references::refusals(plan, plans)).await);
    }
    for (plan, of_references) in plans.iter_mut().zip(of_references) {
        plan.refusals.extend(of_references);
        let rows = plan.objects.iter().flat_map(|step| &step.footprint).flat_map(|one| &one.rows);
        let planned: BTreeSet<String> = rows.map(|row| row.stored.name().to_owned()).collect();
        let without_footprint =
            plan.objects.iter().filter(|step| !step.is_deletion() && step.footprint.is_none());
        let new_words: BTreeSet<String> = without_footprint.flat_map(|step| words(&step.id.name)).collect();
        // An older gateway does not report the names that it will use, but it derives them from the object's
        // name.
        let may_exist = |name: &str| {
            plan.known.contains(name)
                || planned.contains(name)
                || words(name).any(|word| new_words.contains(&word))
        };
        for step in plan.native.steps.iter().filter(|step| !step.is_deletion()) {
            let resource = step.resource();
            let refusal = bad_name(step)
                .or_else(|| bad_settings(resource, plan.client.namespace()))
                .or_else(|| bad_reference(step, &may_exist));
            plan.refusals.extend(refusal.map(|why| refused(resource, &why)));
        }
        for step in plan.objects.iter().filter(|step| !step.is_deletion()) {
            plan.refusals
                .extend(bad_overlay(step, &may_exist).map(|why| format!("{}: {why}", title(&step.id))));
        }
        predict_denials(plan).await?;
        let has_rows = !plan.native.steps.is_empty() || !planned.is_empty();
        if plan.refusals.is_empty() {
            plan.refusals = Box::pin(spellings::refusals(plan)).await;
        }
        if plan.refusals.is_empty() && has_rows {
            let refusals = Box::pin(rehearsal::refusals(plan)).await?;
            plan.refusals.extend(refusals);
        }
    }
    Ok(())
}

fn words(name: &str) -> impl Iterator<Item = String> {
    name.split(|letter: char| !letter.is_alphanumeric()).map(str::to_lowercase)
}

pub(super) fn missing(name: &str) -> String {
    format!("it needs {name:?}, which neither exists nor is declared")
}

pub(super) fn refused(resource: &Resource, why: &str) -> String {
    format!("{} {}: {why}", resource.kind().noun(), resource.name())
}

fn bad_name(step: &ResourceChange) -> Refusal {
    let ResourceChange::Create(resource) = step else { return None };
    let (topic, name, settings) = match resource {
        Resource::Queue(one) => (None, &one.name, Some(&one.settings)),
        Resource::Topic(one) => (None, &one.name, None),
        Resource::Subscription(topic, one) => (Some(topic.as_str()), &one.name, Some(&one.settings)),
        Resource::Standalone(_, one) => (Some(""), &one.name, Some(&one.settings)),
        Resource::Binding(topic, one) => (Some(topic.as_str()), &one.name, None),
        Resource::Policy(one) => return precheck::new_plain_name(&one.name),
        Resource::Schedule(one) => return precheck::new_plain_name(&one.name),
    };
    let settings = settings.map(|settings| settings.to::<QueueSettings>().to_wire());
    precheck::new_name(topic, name, settings.unwrap_or_default())
}

fn bad_settings(resource: &Resource, namespace: &str) -> Refusal {
    match resource {
        Resource::Queue(one) => precheck::queue(one.settings.to::<QueueSettings>().to_wire()),
        Resource::Topic(one) => precheck::topic(one.settings.to::<TopicSettings>().to_wire()),
        Resource::Subscription(_, one) | Resource::Standalone(_, one) => {
            let settings = one.settings.to::<SubscriptionSettings>();
            precheck::subscription(settings.to_wire())
                .or_else(|| precheck::conditions(&settings.pattern, &settings.filter))
        }
        Resource::Binding(_, one) => precheck::conditions(&one.pattern, &one.filter),
        Resource::Policy(one) => {
            precheck::policy(namespace, &one.name, &one.pattern, one.settings.to::<QueueSettings>().to_wire())
        }
        Resource::Schedule(one) => precheck::schedule(v1::Schedule {
            name: one.name.clone(),
            cron: one.cron.clone(),
            time_zone: one.time_zone.clone(),
            message: Some(one.message.clone().into_wire()),
            ..v1::Schedule::default()
        }),
    }
}

/// Validates an object's native settings. A gateway writes them after the object, so its dry run does not
/// cover them.
fn bad_overlay(step: &ObjectStep, may_exist: &dyn Fn(&str) -> bool) -> Refusal {
    // An unchanged reference to a deleted target is allowed.
    let is_target_new = match &step.change {
        Change::Updated(keys) => keys.iter().any(|key| key.ends_with(DEAD_LETTER)),
        _ => true,
    };
    overlay_settings(&step.definition.spec).iter().find_map(|settings| {
        let mut queue = settings.to::<QueueSettings>().to_wire();
        if is_target_new && !queue.dead_letter.is_empty() && !may_exist(&queue.dead_letter) {
            return Some(missing(&queue.dead_letter));
        }
        // Only the gateway knows the values that it gives these settings, so use ones that always pass.
        queue.body_bytes_max = queue.body_bytes_max.max(1);
        let topic = v1::TopicSettings {
            compact: true,
            body_bytes_max: 1,
            ..settings.to::<TopicSettings>().to_wire()
        };
        precheck::queue(queue).or_else(|| precheck::topic(topic))
    })
}

fn bad_reference(step: &ResourceChange, may_exist: &dyn Fn(&str) -> bool) -> Refusal {
    let resource = step.resource();
    let references = match step {
        // An unchanged reference to a deleted target is allowed.
        ResourceChange::Update { differences, .. } => {
            let is_new = |target: &&str| differences.iter().any(|difference| difference.to == *target);
            resource.dead_letter().filter(is_new).into_iter().collect()
        }
        _ => resource.references(),
    };
    if resource.stored().is_some_and(|stored| references.contains(&stored.name())) {
        return Some("it refers to itself".to_owned());
    }
    references.into_iter().find(|name| !may_exist(name)).map(missing)
}

async fn predict_denials(plan: &mut NamespacePlan) -> Outcome {
    let admin = plan.client.admin();
    let mut needed = Vec::new();
    for step in &plan.native.steps {
        let resource = step.resource();
        let name = match resource {
            Resource::Policy(_) => String::new(),
            Resource::Schedule(one) => one.queue.clone(),
            Resource::Binding(topic, _) => topic.clone(),
            other => other.name(),
        };
        needed.push((resource, AccessQuestion::new(AccessAction::Manage, plan.client.namespace(), name)));
        if !step.is_deletion() {
            for target in resource.dead_letter().into_iter().chain(resource.forward_target()) {
                needed.push((
                    resource,
                    AccessQuestion::new(AccessAction::Send, plan.client.namespace(), target),
                ));
            }
        }
    }
    for batch in needed.chunks(QUESTIONS_MAX) {
        let questions: Vec<_> = batch.iter().map(|(_, question)| question.clone()).collect();
        let check = match admin.check_access(None, &questions).await {
            // The node is older, or a name is invalid, which is already reported.
            Err(error) if error.is_unsupported() || !plan.refusals.is_empty() => continue,
            check => check?,
        };
        for ((resource, question), decision) in
            batch.iter().zip(&check.decisions).filter(|(_, one)| !one.is_allowed)
        {
            // Permission to manage a topic includes its subscriptions, unless a rule denies that.
            if let Resource::Subscription(topic, _) = resource
                && question.action == AccessAction::Manage
                && decision.rule.is_none()
            {
                let of_topic = [AccessQuestion::new(AccessAction::Manage, &question.namespace, topic)];
                if admin.check_access(None, &of_topic).await?.decisions.iter().all(|one| one.is_allowed) {
                    continue;
                }
            }
            let why = match question.action {
                AccessAction::Send => format!("{} may not send to {:?}", check.subject, question.queue),
                _ => format!("{} may not manage it", check.subject),
            };
            plan.refusals.push(refused(resource, &why));
        }
    }
    let objects = Objects::new(plan.client.clone());
    for step in plan.objects.iter().filter(|step| step.is_deletion()) {
        // Only a denial counts here: earlier steps may remove the cause of other errors.
        if let Err(ObjectError::Denied(why)) = objects.act(&step.id, "delete", &Inputs::new(), true).await {
            plan.refusals.push(format!("{}: {why}", title(&step.id)));
        }
    }
    Ok(())
}
