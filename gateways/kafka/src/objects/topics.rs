//! Shows a Kafka topic as one object with its partitions. Native topics are listed as such, not here.

use std::collections::HashSet;
use std::sync::Arc;

use phalanx_client::{AccessAction, LogBounds, TopicInfo};
use phalanx_formats::format::millis;
use phalanx_gateway::objects::{
    Action, Detail, Field, Inputs, Object, ObjectError, ObjectId, Outcome, Page, Query, Stored, Table, Value,
};
use phalanx_operator::books::records_by_offsets;
use tokio::time::{Instant, sleep};

use super::rates::{ProduceRates, SPAN_MIN};
use super::{FIGURES_WAIT_MAX, TOPIC, check_inputs, counted, id_of, send};
use crate::api::configs::check_manages;
use crate::codec::ErrorCode;
use crate::connection::Session;
use crate::partitions::{TopicBounds, read_partitions};
use crate::topics::known::KNOWN;
use crate::topics::{BindingsAfter, KafkaTopic};

/// The configs that are shown even if they have their default values.
const MAIN_CONFIGS: [&str; 4] = ["cleanup.policy", "max.message.bytes", "retention.bytes", "retention.ms"];

struct TopicFigures {
    bounds: TopicBounds,
    /// The info of each partition, if it could be read.
    infos: Vec<Option<TopicInfo>>,
    /// The records of each partition by its books, if its offsets cannot tell.
    booked_records: Vec<Option<u64>>,
    records_per_second: Option<f64>,
}

pub(super) async fn list(
    session: &Session,
    rates: &ProduceRates,
    query: &Query,
) -> Result<Page, ObjectError> {
    let mut topics = visible(session).await?;
    let mut page = query.page(topics.iter().map(|topic| bare_object(session, topic)));
    topics.retain(|topic| page.objects.binary_search_by_key(&&topic.name, |object| &object.id.name).is_ok());
    let mut figures = TopicFigures::read(session, &topics).await;
    // Searches and the metrics collector do not wait for a second sample of the rate.
    let may_wait = query.search.is_empty() && query.stored.is_none() && query.namespace.is_some();
    add_rates(session, rates, &mut figures, may_wait).await;
    for (object, figures) in page.objects.iter_mut().zip(&figures) {
        object.fields = figures.fields();
    }
    Ok(page)
}

pub(super) async fn describe(
    session: &Session,
    rates: &ProduceRates,
    id: &ObjectId,
) -> Result<Detail, ObjectError> {
    let topic = find(session, id).await?;
    let mut figures = TopicFigures::read(session, &[Arc::clone(&topic)]).await;
    add_rates(session, rates, &mut figures, true).await;
    let mut object = bare_object(session, &topic);
    object.fields = figures[0].fields();
    let mut detail = Detail::new(object).with_table(figures[0].partitions()).with_table(configs(&topic));
    let dormant = topic.configs.dormant_settings();
    if !dormant.is_empty() {
        detail = detail.with_fact("without_effect_until_set_again", dormant.join(", "));
    }
    if topic.log_names().all(|log| session.allows(AccessAction::Manage, &log, None)) {
        detail = detail.with_action(Action::new("delete", "Delete").with_change(true));
    }
    if topic.log_names().any(|log| session.allows(AccessAction::Send, &log, None)) {
        detail = detail.with_action(send::action());
    }
    Ok(detail)
}

pub(super) async fn delete(
    session: &Session,
    id: &ObjectId,
    inputs: &Inputs,
    is_preview: bool,
) -> Result<Outcome, ObjectError> {
    check_inputs(inputs, &["topic_id"])?;
    let topic = find(session, id).await?;
    if !is_preview {
        check_manages(session, &id.name, 0, "kafka/DeleteTopics").await?;
    }
    check_may_manage(session, &topic, 0)?;
    if inputs.get("topic_id").is_some_and(|previewed| *previewed != topic.id.to_string()) {
        return Err(ObjectError::Conflict(format!("topic {} was created anew since the preview", id.name)));
    }
    if !is_preview {
        session.gateway.note_deletion(&id.name).await;
        session.gateway.topics.delete(&id.name, Some(topic.uuid), BindingsAfter::Ended).await?;
        return Ok(Outcome::new(format!("Topic {} is deleted.", id.name)));
    }
    let records = TopicFigures::read(session, &[Arc::clone(&topic)]).await[0].record_count();
    let summary = format!(
        "This deletes topic {} with {} in {}, their subscriptions and bindings, and the groups' offsets.",
        id.name,
        records.map_or("all records".to_owned(), |count| counted(count, "record")),
        counted(topic.partitions as u64, "partition"),
    );
    Ok(Outcome::new(summary).with_confirmed_inputs([("topic_id".to_owned(), topic.id.to_string())].into()))
}

/// The Kafka topics that the caller may describe, sorted by name.
pub(super) async fn visible(session: &Session) -> Result<Vec<Arc<KafkaTopic>>, ObjectError> {
    let mut topics = session.gateway.topics.list().await?;
    topics.retain(|topic| !topic.is_native && session.may_see(topic));
    Ok(topics)
}

/// Like [`check_manages`], but not audited: the audit log must not show a change that was only previewed.
pub(super) fn check_may_manage(
    session: &Session,
    topic: &KafkaTopic,
    partitions: i32,
) -> Result<(), ObjectError> {
    let mut logs = (0..partitions.max(topic.partitions)).map(|partition| topic.log_name(partition));
    match logs.find(|log| !session.allows(AccessAction::Manage, log, None)) {
        Some(log) => Err(ObjectError::Denied(format!("not allowed to manage {log}"))),
        None => Ok(()),
    }
}

pub(super) async fn find(session: &Session, id: &ObjectId) -> Result<Arc<KafkaTopic>, ObjectError> {
    let missing = [ErrorCode::UnknownTopicOrPartition, ErrorCode::InvalidTopic];
    match session.gateway.topics.read(&id.name).await {
        Ok(topic) if !topic.is_native && session.may_see(&topic) => Ok(topic),
        Err(refusal) if !missing.contains(&refusal.code) => Err(refusal.into()),
        _ => Err(ObjectError::not_found(id)),
    }
}

fn bare_object(session: &Session, topic: &KafkaTopic) -> Object {
    topic
        .log_names()
        .map(Stored::Topic)
        .fold(Object::new(id_of(session, &TOPIC, &topic.name)), Object::with_stored)
}

fn configs(KafkaTopic { configs, .. }: &KafkaTopic) -> Table {
    let names = KNOWN.iter().map(|(name, ..)| *name);
    let shown = names.filter(|name| MAIN_CONFIGS.contains(name) || configs.given(name).is_some());
    Table::new("Configs").with_rows(shown.map(|name| {
        let source = match configs.given(name) {
            None => "default",
            Some(_) if configs.is_inherited(name) => "broker",
            Some(_) => "topic",
        };
        vec![Field::new("name", name), Field::new("value", configs.get(name)), Field::new("source", source)]
    }))
}

async fn add_rates(session: &Session, rates: &ProduceRates, figures: &mut [TopicFigures], may_wait: bool) {
    let measured = rates.measure(figures.iter().map(|one| &one.bounds), Instant::now());
    let mut unmeasured = Vec::new();
    for (one, rate) in figures.iter_mut().zip(measured) {
        one.records_per_second = rate;
        if may_wait && rate.is_none() && one.bounds.produced_count().is_some() {
            unmeasured.push(one);
        }
    }
    if unmeasured.is_empty() {
        return;
    }
    sleep(SPAN_MIN).await;
    let topics: Vec<_> = unmeasured.iter().map(|one| Arc::clone(&one.bounds.topic)).collect();
    let later = TopicBounds::read(&session.client, &topics, Instant::now() + FIGURES_WAIT_MAX).await;
    for (one, rate) in unmeasured.into_iter().zip(rates.measure(later.iter(), Instant::now())) {
        one.records_per_second = rate;
    }
}

impl TopicFigures {
    async fn read(session: &Session, topics: &[Arc<KafkaTopic>]) -> Vec<Self> {
        let deadline = Instant::now() + FIGURES_WAIT_MAX;
        let read_info = |log: String| async move { session.client.admin().topic_info(&log).await.ok() };
        let (bounds, infos) = tokio::join!(
            TopicBounds::read(&session.client, topics, deadline),
            read_partitions(topics, deadline, read_info),
        );
        let unclear: &HashSet<String> = &bounds
            .iter()
            .flat_map(|one| one.topic.log_names().zip(&one.partitions))
            .filter_map(|(log, bounds)| records_by_offsets((*bounds)?).is_none().then_some(log))
            .collect();
        let read_books = |log: String| async move {
            Some(session.client.admin().books(unclear.get(&log)?).await.ok()?.here)
        };
        let booked = read_partitions(topics, deadline, read_books).await;
        let figures = |((bounds, infos), booked_records)| Self {
            bounds,
            infos,
            booked_records,
            records_per_second: None,
        };
        bounds.into_iter().zip(infos).zip(booked).map(figures).collect()
    }

    fn records_in(&self, partition: usize) -> Option<u64> {
        let topic = &self.bounds.topic;
        // Compaction leaves gaps in the offsets, so count messages. Each is one record, unless the topic has
        // batches from before it was compacted.
        if topic.is_compacted && !topic.configs.is_compacted_late() {
            return self.infos[partition].as_ref().map(|info| info.stored);
        }
        records_by_offsets(self.bounds.partitions[partition]?).or(self.booked_records[partition])
    }

    fn record_count(&self) -> Option<u64> {
        (0..self.infos.len()).map(|partition| self.records_in(partition)).sum()
    }

    fn fields(&self) -> Vec<Field> {
        let bytes: Option<u64> = self.infos.iter().map(|info| Some(info.as_ref()?.bytes)).sum();
        vec![
            Field::new("partitions", self.infos.len() as u64),
            Field::new("records", Value::count_or_unknown(self.record_count())),
            Field::new("bytes", bytes.map_or(Value::Unknown, Value::Bytes)),
            Field::new("sent_per_second", self.records_per_second.map_or(Value::Unknown, Value::Rate)),
            Field::new("cleanup_policy", self.bounds.topic.configs.get("cleanup.policy")),
        ]
    }

    fn partitions(&self) -> Table {
        Table::new("Partitions").with_rows(self.bounds.topic.log_names().enumerate().map(
            |(partition, log)| {
                let offset = |pick: fn(LogBounds) -> u64| {
                    Value::count_or_unknown(self.bounds.partitions[partition].map(pick))
                };
                let info = |pick: fn(&TopicInfo) -> Value| {
                    self.infos[partition].as_ref().map_or(Value::Unknown, pick)
                };
                vec![
                    Field::new("partition", partition as u64),
                    Field::new("records", Value::count_or_unknown(self.records_in(partition))),
                    Field::new("first_offset", offset(|bounds| bounds.first_offset)),
                    Field::new("end_offset", offset(|bounds| bounds.end_offset)),
                    Field::new("bytes", info(|info| Value::Bytes(info.bytes))),
                    Field::new(
                        "oldest",
                        info(|info| info.oldest_age.map(millis).map_or(Value::Empty, Value::Duration)),
                    ),
                    Field::new("leader_node", info(|info| info.leader_node.into())),
                    Field::new("log", Stored::Topic(log)),
                ]
            },
        ))
    }
}
