//! What a higher feature level means for the entities that exist (ADR 0087).

mod shared_paths;

use phalanx_client::{Client, Error};
use phalanx_gateway::upgrade::{LevelStep, UpgradeNote};
use phalanx_levels::Feature;

use self::shared_paths::SharedPaths;
use crate::entity::{EngineSettings, Entity};
use crate::rules;

const UNTIL: &str = "the entity is updated";

pub(crate) async fn preview_upgrade(client: Client, step: LevelStep) -> Result<Vec<UpgradeNote>, Error> {
    let mut notes = Vec::new();
    if !Feature::NamedTargets.is_in(step.to) {
        return Ok(notes);
    }
    let mut paths = SharedPaths::default();
    let mut add = |object: Option<Entity>| {
        if let Some(object) = &object {
            paths.add(object);
        }
        notes.extend(notes_of(object, step));
    };
    let admin = client.admin();
    for queue in admin.extended().list_queues().await? {
        add(Entity::of_queue(queue).ok());
    }
    for topic in admin.extended().list_topics().await? {
        let subscriptions = match admin.extended().list_subscriptions(&topic.name).await {
            Err(error) if error.is_queue_missing() => continue,
            listed => listed?,
        };
        for subscription in subscriptions {
            add(Entity::of_subscription(subscription, &topic.name).ok());
        }
        add(Entity::of_topic(topic).ok());
    }
    notes.extend(paths.notes());
    Ok(notes)
}

fn notes_of(entity: Option<Entity>, step: LevelStep) -> Vec<UpgradeNote> {
    let mut notes = Vec::new();
    let Some(entity) = entity.filter(Entity::is_of_service_bus) else { return notes };
    let object = format!("{} {}", entity.kind.noun(), entity.name);
    let (is_paused, takes_forwarded) = match &entity.settings {
        EngineSettings::Queue(queue) => (queue.extra.forward_paused, !queue.extra.refuses_forwarded),
        EngineSettings::Topic(topic) => (false, !topic.extra.refuses_forwarded),
        EngineSettings::Subscription(subscription) => (subscription.extra.forward_paused, false),
    };
    let forwards = entity.properties.forward_to.is_some() && !is_paused;
    if (forwards && entity.is_receive_disabled()) || (takes_forwarded && entity.is_send_disabled()) {
        let setting = format!("for forwarded messages, Status={:?}", entity.properties.status);
        notes.push(UpgradeNote::dormant(&object, &setting, UNTIL));
    }
    if let EngineSettings::Subscription(subscription) = &entity.settings
        && entity.properties.dead_letter_on_filter_error
        && rules::fails_silently(&subscription.filter, &entity.annotations)
    {
        notes.push(UpgradeNote::dormant(&object, "DeadLetteringOnFilterEvaluationExceptions", UNTIL));
    }
    if forwards && step.reaches(Feature::NamedTargets) {
        let text = "while its ForwardTo is deleted or full, its messages become dead letters and do not wait";
        notes.push(UpgradeNote::change(&object, text));
    }
    notes
}
