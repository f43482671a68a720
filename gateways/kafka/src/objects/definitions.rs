//! `export` and `apply` of topics.

use std::collections::HashMap;

use phalanx_client::{AccessAction, Extended, Topic};
use phalanx_gateway::catalog_objects::{OVERLAY_KEY, Overlay, SettingValues};
use phalanx_gateway::objects::{Change, Definition, Export, Footprint, ObjectError, Spec, Stored};
use phalanx_operator::whole_topics::KeptBinding;
use serde_json::{Value as Json, json};

use super::TOPIC;
use super::spec::{CONFIGS, INHERITED, PARTITIONS, TopicSpec};
use super::topics::{check_may_manage, visible};
use crate::api::configs::{check_manages, replaced, warn_of_unmet};
use crate::api::in_order;
use crate::api::topics::create_one;
use crate::codec::ErrorCode;
use crate::codec::messages::CreatableTopic;
use crate::connection::Session;
use crate::error::Refusal;
use crate::topics::configs::TopicConfigs;
use crate::topics::known::KNOWN;
use crate::topics::{KafkaTopic, TOPIC_ID_ANNOTATION, partition_name};

const OWN_ANNOTATIONS: &[&str] = &[TOPIC_ID_ANNOTATION];

pub(super) async fn export(session: &Session) -> Result<Export, ObjectError> {
    let mut export = Export::default();
    let topics = visible(session).await?;
    let logs = session.gateway.own.admin().extended().list_topics().await?;
    let logs = logs.iter().filter(|log| session.allows(AccessAction::Observe, &log.name, None));
    let logs: HashMap<_, _> = logs.map(|log| (&log.name, log)).collect();
    for topic in topics {
        let mut spec = Spec::from_iter([(PARTITIONS.to_owned(), json!(topic.partitions))]);
        // Include the configs inherited from the gateway's defaults: another cluster may retain less.
        if !topic.configs.all_given().is_empty() {
            spec.insert(CONFIGS.to_owned(), json!(topic.configs.all_given()));
        }
        if !topic.configs.all_inherited().is_empty() {
            spec.insert(INHERITED.to_owned(), json!(topic.configs.all_inherited()));
        }
        let implied = SettingValues::of(&topic.log_settings());
        let overlay = |(partition, name): (usize, String)| {
            Some((partition.to_string(), deviation(&implied, logs.get(&name)?)?))
        };
        let overlays: Spec = topic.log_names().enumerate().filter_map(overlay).collect();
        if !overlays.is_empty() {
            spec.insert(OVERLAY_KEY.to_owned(), overlays.into());
        }
        let definition = Definition::new(TOPIC.name, &topic.name, spec);
        export
            .definitions
            .push(topic.log_names().map(Stored::Topic).fold(definition, Definition::with_stored));
    }
    let mut kept = KeptBinding::list(&session.gateway.own, None).await?;
    kept.retain(|one| session.allows(AccessAction::Observe, &partition_name(&one.topic, 0), None));
    if let [first, others @ ..] = &kept[..] {
        let names = format!("{} and {} more", first.key(), others.len());
        let names = if others.is_empty() { first.key() } else { names };
        export = export.with_left_out(format!("bindings that wait for their deleted topic: {names}"));
    }
    if session.gateway.has_journal().await != Some(false) {
        export = export.with_left_out(
            "consumer groups, their offsets and settings, and transactional ids: a backup has them",
        );
    }
    Ok(export)
}

pub(super) async fn apply(
    session: &Session,
    definition: &Definition,
    is_dry_run: bool,
) -> Result<Change, ObjectError> {
    let gateway = &session.gateway;
    let name = &definition.name;
    let spec = TopicSpec::parse(&definition.spec)?;
    let current = match session.if_visible(name, gateway.topics.read_settled(name).await) {
        Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => None,
        found => Some(found?),
    };
    let partitions = spec
        .partitions
        .or(current.as_ref().map(|topic| topic.partitions))
        .unwrap_or(gateway.settings.partitions);
    if let Some((beyond, _)) = spec.overlays.range(partitions..).next() {
        return Err(ObjectError::Invalid(format!("{OVERLAY_KEY}.{beyond}: the topic has no such partition")));
    }
    let change = if let Some(topic) = current {
        update(session, &topic, &spec, is_dry_run).await?
    } else {
        let wanted = CreatableTopic {
            name: name.clone(),
            num_partitions: partitions,
            configs: spec.configs.clone(),
            ..Default::default()
        };
        create_one(session, &wanted, is_dry_run).await?;
        if !is_dry_run && !spec.inherited.is_empty() {
            let defaults = gateway.settings.with_defaults(TopicConfigs::default());
            let mark = |_: &mut i32, configs: &mut TopicConfigs| {
                configs.mark_inherited(&spec.inherited, &defaults);
                Ok(())
            };
            gateway.topics.change(name, false, mark).await?;
        }
        Change::Created
    };
    if !is_dry_run && change != Change::Unchanged {
        let topic = gateway.topics.read(name).await?;
        for partition in spec.overlays.keys() {
            apply_overlay(session, &topic, &spec, *partition, false).await?;
        }
    }
    Ok(change)
}

pub(super) async fn footprint(session: &Session, definition: &Definition) -> Result<Footprint, ObjectError> {
    let name = &definition.name;
    let mut spec = TopicSpec::parse(&definition.spec)?;
    let current_count = match session.if_visible(name, session.gateway.topics.read_settled(name).await) {
        Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => None,
        found => Some(found?.partitions),
    };
    // No config and no feature level changes the sizes that count in a quota.
    let implied = SettingValues::of(&TopicConfigs::default().settings(0));
    let mut footprint = Footprint::default();
    for partition in 0..spec.partitions.or(current_count).unwrap_or(session.gateway.settings.partitions) {
        let log = Stored::Topic(partition_name(name, partition));
        let is_new = current_count.is_none_or(|count| partition >= count);
        let overlay = spec.overlays.remove(&partition).unwrap_or_default();
        footprint.rows.extend(overlay.planned_rows(log, implied.clone(), is_new));
    }
    // All partitions are created before the first gets its overlay.
    footprint.rows.sort_by_key(|row| row.may_exist);
    if current_count.is_none() {
        footprint.excludes.push(Stored::Topic(name.clone()));
    }
    Ok(footprint)
}

async fn update(
    session: &Session,
    topic: &KafkaTopic,
    spec: &TopicSpec,
    is_dry_run: bool,
) -> Result<Change, ObjectError> {
    if topic.is_native {
        return Err(ObjectError::Conflict(format!(
            "{} is a topic that was not created through Kafka",
            topic.name
        )));
    }
    let defaults = session.gateway.settings.with_defaults(TopicConfigs::default());
    let edit = |partitions: &mut i32, configs: &mut TopicConfigs| {
        if spec.partitions.is_some_and(|wanted| wanted < *partitions) {
            let message = format!("the topic has {partitions} partitions: the count can only increase");
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        *partitions = spec.partitions.unwrap_or(*partitions);
        let wanted = replaced(configs, &spec.configs)?;
        configs.change_to(wanted, &defaults);
        configs.mark_inherited(&spec.inherited, &defaults);
        Ok(())
    };
    let mut partitions = topic.partitions;
    let mut configs = topic.configs.clone();
    edit(&mut partitions, &mut configs)?;
    let mut changed = Vec::new();
    if partitions != topic.partitions {
        changed.push(format!("{PARTITIONS}: {} -> {partitions}", topic.partitions));
    }
    for (name, ..) in KNOWN.iter().filter(|(name, ..)| configs.get(name) != topic.configs.get(name)) {
        changed.push(format!("{name}: {} -> {}", topic.configs.get(name), configs.get(name)));
    }
    let was_own = |name: &String| topic.configs.given(name).is_some() && !topic.configs.is_inherited(name);
    changed.extend(spec.inherited.iter().any(was_own).then(|| INHERITED.to_owned()));
    let compare = |partition| Box::pin(apply_overlay(session, topic, spec, partition, true));
    for (partition, differs) in in_order((0..topic.partitions).map(compare)).await.into_iter().enumerate() {
        changed.extend(differs?.then(|| format!("{OVERLAY_KEY}.{partition}")));
    }
    if changed.is_empty() {
        return Ok(Change::Unchanged);
    }
    if is_dry_run {
        check_may_manage(session, topic, partitions)?;
    } else {
        check_manages(session, &topic.name, partitions, "kafka/AlterConfigs").await?;
    }
    warn_of_unmet(session, &topic.name, &configs).await;
    let spared = spec.overlays.keys().copied().collect();
    session.gateway.topics.change_sparing(&topic.name, is_dry_run, &spared, edit).await?;
    Ok(Change::Updated(changed))
}

/// Applies the file's native settings to one partition. Returns whether the partition differed from the file.
/// One for which the file has no table keeps what operators have set.
async fn apply_overlay(
    session: &Session,
    topic: &KafkaTopic,
    spec: &TopicSpec,
    partition: i32,
    is_dry_run: bool,
) -> Result<bool, ObjectError> {
    let admin = session.client.admin();
    let log = match admin.extended().topic_info(&topic.log_name(partition)).await {
        // The partition was force-deleted. Changing the topic recreates it.
        Err(error) if is_dry_run && error.is_queue_missing() => return Ok(true),
        info => info?.topic(),
    };
    let Some(overlay) = spec.overlays.get(&partition) else { return Ok(false) };
    let implied = SettingValues::of(&topic.log_settings());
    let mut settings = implied.clone();
    let mut annotations = log.annotations.clone();
    overlay.apply_to(&mut settings, &mut annotations, OWN_ANNOTATIONS);
    let wanted = Overlay::between(&implied, &settings, &annotations, OWN_ANNOTATIONS).to_json();
    let differs = wanted != deviation(&implied, &log);
    if differs && !is_dry_run {
        admin.extended().update_topic(&log.name, settings.to(), Some(annotations), Some(log.version)).await?;
    }
    Ok(differs)
}

/// The native settings and annotations by which a partition differs from what its topic's configs imply.
fn deviation(implied: &SettingValues, log: &Extended<Topic>) -> Option<Json> {
    Overlay::between(implied, &SettingValues::of(&log.settings()), &log.annotations, OWN_ANNOTATIONS)
        .to_json()
}
