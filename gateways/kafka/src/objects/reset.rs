//! Resets the offsets of a group that has no members.
//!
//! A preview returns the exact offsets that it found, and the confirmed run commits those. `latest` therefore
//! never skips records that arrived while the operator was reading the preview.

use std::collections::BTreeSet;
use std::slice;
use std::sync::Arc;
use std::time::SystemTime;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use phalanx_client::{AccessAction, unix_ms};
use phalanx_gateway::objects::{Action, Field, Input, Inputs, ObjectError, ObjectId, Outcome, Table, Value};
use tokio::time::Instant;

use super::groups::{check_inactive, find, topic_link};
use super::reset_target::{FORMS, Target, Targets, parse_offsets, parse_partitions};
use super::{FIGURES_WAIT_MAX, check_inputs, counted};
use crate::api::{in_order, positions};
use crate::connection::Session;
use crate::coordinator::OffsetRow;
use crate::coordinator::lag::ConsumedTopics;
use crate::coordinator::snapshot::GroupSnapshot;
use crate::limits::CALLS_PER_REQUEST_MAX;
use crate::share::ShareProgress;
use crate::share::lifecycle::LockedGroup;
use crate::topics::KafkaTopic;
use crate::upgrade::Barrier;

/// What a reset does in one partition.
struct OffsetChange {
    topic: Arc<KafkaTopic>,
    partition: i32,
    committed: Option<u64>,
    /// The offset of the first record that the group has not committed and that still exists.
    position: u64,
    new_offset: u64,
    end_offset: u64,
    /// Why the new offset differs from the requested one. Usually empty.
    note: &'static str,
}

pub(super) fn action(topics: BTreeSet<&str>) -> Action {
    let topic = Input::new("topic", "Topic").with_hint("empty for all topics of the group");
    Action::new("reset", "Reset offsets")
        .with_change(true)
        .with_input(Input::new("to", "To").with_hint(FORMS).with_default("1h").with_required(true))
        .with_input(topics.into_iter().fold(topic, Input::with_choice))
        .with_input(Input::new("partition", "Partitions").with_hint("such as 3 or 0,4-7; empty for all"))
}

pub(super) async fn run(
    session: &Session,
    id: &ObjectId,
    inputs: &Inputs,
    is_preview: bool,
) -> Result<Outcome, ObjectError> {
    let (coordinator, group) = find(session, id).await?;
    session.check_group(AccessAction::Receive, &group.id, (!is_preview).then_some("kafka/OffsetCommit"))?;
    check_inputs(inputs, &["to", "topic", "partition", "offsets"])?;
    check_inactive(&coordinator, &group)?;
    let changes = plan_all(session, &group, inputs).await.map_err(|error| match error {
        // `NotFound` would be mistaken for the response of a gateway that does not have the group.
        ObjectError::NotFound(text) => ObjectError::Invalid(text),
        other => other,
    })?;
    let outcome = Outcome::new(summary(&group.id, &changes, is_preview))
        .with_table(Table::new("Offsets").with_rows(changes.iter().map(|change| change.fields(session))));
    if is_preview {
        let mut confirmed = inputs.clone();
        confirmed.insert("offsets".to_owned(), exact_offsets(&changes));
        return Ok(outcome.with_confirmed_inputs(confirmed));
    }
    let partitions = changes.iter().map(|change| (change.topic.name.clone(), change.partition)).collect();
    coordinator.book_missed(&session.gateway, partitions).await;
    if group.is_share_group {
        let locked = LockedGroup::if_empty(&session.gateway, &coordinator, &group.id).await?;
        return reset_share_group(&locked, &changes).await.map(|()| outcome);
    }
    coordinator.reset(&group.id, changes.iter().map(|change| change.row(&group.id)).collect())?;
    coordinator.flush().await?;
    Ok(outcome)
}

async fn reset_share_group(locked: &LockedGroup<'_>, changes: &[OffsetChange]) -> Result<(), ObjectError> {
    let by_topic: Vec<_> = changes.chunk_by(|left, right| left.topic.name == right.topic.name).collect();
    for changes in by_topic {
        locked.prepare(&changes[0].topic).await?;
        let resets = changes.iter().map(|one| locked.reset(&one.topic, one.partition, one.new_offset));
        in_order(resets).await.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(())
}

async fn plan_all(
    session: &Session,
    group: &GroupSnapshot,
    inputs: &Inputs,
) -> Result<Vec<OffsetChange>, ObjectError> {
    let barrier = Barrier::new(&session.gateway, false);
    let mut changes: Vec<OffsetChange> = Vec::new();
    for (name, partitions) in targets(session, group, inputs).await? {
        let topic = session.topic(&name).await?;
        let plan = |(partition, target)| Box::pin(plan(session, &barrier, group, &topic, partition, target));
        let planned = stream::iter(partitions).map(plan).buffered(CALLS_PER_REQUEST_MAX);
        changes.extend(planned.try_collect::<Vec<_>>().await?);
    }
    Ok(changes)
}

async fn targets(session: &Session, group: &GroupSnapshot, inputs: &Inputs) -> Result<Targets, ObjectError> {
    let input = |key: &str| inputs.get(key).map_or("", |text| text.trim());
    if !input("offsets").is_empty() {
        return parse_offsets(input("offsets")).map_err(ObjectError::Invalid);
    }
    let target = Target::parse(input("to"), unix_ms(SystemTime::now())).map_err(ObjectError::Invalid)?;
    let topics = match input("topic") {
        "" => topics_of(session, group).await?,
        name => vec![session.topic(name).await?],
    };
    if topics.is_empty() {
        return Err(ObjectError::Invalid("the group has no offsets: name a topic".to_owned()));
    }
    if topics.len() > 1 && !input("partition").is_empty() {
        return Err(ObjectError::Invalid(
            "the group reads several topics: name the topic of the partition".to_owned(),
        ));
    }
    let mut targets = Targets::new();
    for topic in topics {
        let partitions =
            parse_partitions(input("partition"), topic.partitions).map_err(ObjectError::Invalid)?;
        targets.insert(
            topic.name.clone(),
            partitions.into_iter().map(|partition| (partition, target)).collect(),
        );
    }
    Ok(targets)
}

async fn topics_of(session: &Session, group: &GroupSnapshot) -> Result<Vec<Arc<KafkaTopic>>, ObjectError> {
    let deadline = Instant::now() + FIGURES_WAIT_MAX;
    let topics = ConsumedTopics::find(&session.gateway, slice::from_ref(group), deadline).await;
    if !topics.is_complete_for(group) {
        return Err(ObjectError::Unavailable("the topics of the group cannot be read".to_owned()));
    }
    let visible = |topic: &Arc<KafkaTopic>| session.if_visible(&topic.name, Ok(Arc::clone(topic)));
    Ok(topics.topics_of(group).iter().map(|one| visible(&one.topic)).collect::<Result<_, _>>()?)
}

async fn plan(
    session: &Session,
    barrier: &Barrier<'_>,
    group: &GroupSnapshot,
    topic: &Arc<KafkaTopic>,
    partition: i32,
    target: Target,
) -> Result<OffsetChange, ObjectError> {
    let found = Ok(Arc::clone(topic));
    let (topic, log) = session.log_of(&found, partition, AccessAction::Browse)?;
    // Read the bounds first: a record that arrives after an unsuccessful search must not be skipped.
    let bounds = session.client.log(log).uncommitted().bounds().await?;
    let within = |offset: u64| offset.max(bounds.first_offset).min(bounds.end_offset);
    let commit = group.topics.get(&topic.name).and_then(|used| used.commits.get(&partition));
    let committed = if group.is_share_group {
        let progress = ShareProgress::read(&session.gateway.own, &group.id, &topic, partition).await?;
        progress.map(|progress| progress.start_offset)
    } else {
        commit.filter(|commit| commit.topic_id == topic.id).map(|commit| commit.offset)
    };
    let wanted = match target {
        Target::Earliest => Some(bounds.first_offset),
        Target::Latest => Some(bounds.end_offset),
        Target::Offset(offset) => Some(offset),
        Target::Shift(count) => Some(committed.unwrap_or(bounds.first_offset).saturating_add_signed(count)),
        Target::Time(time_ms) => {
            let time_ms = i64::try_from(time_ms).unwrap_or(i64::MAX);
            let (offset, _) = positions::find(session, barrier, &found, partition, time_ms).await?;
            u64::try_from(offset).ok()
        }
    };
    Ok(OffsetChange {
        topic,
        partition,
        committed,
        position: within(committed.unwrap_or(0)),
        new_offset: wanted.map_or(bounds.end_offset, within),
        end_offset: bounds.end_offset,
        note: match wanted {
            None => "no record since then",
            Some(offset) if offset < bounds.first_offset => "earlier records are gone",
            Some(offset) if offset > bounds.end_offset => "the partition ends here",
            Some(_) => "",
        },
    })
}

fn summary(group: &str, changes: &[OffsetChange], is_preview: bool) -> String {
    let records = |count: fn(&OffsetChange) -> u64| counted(changes.iter().map(count).sum(), "record");
    let (verb, tense) = if is_preview { ("would be", "would") } else { ("is", "will") };
    format!(
        "Group {group} {verb} reset in {}: it {tense} read {} again and skip {}.",
        counted(changes.len() as u64, "partition"),
        records(|change| change.position.saturating_sub(change.new_offset)),
        records(|change| change.new_offset.saturating_sub(change.position)),
    )
}

/// Formats the new offsets as [`parse_offsets`] reads them.
fn exact_offsets(changes: &[OffsetChange]) -> String {
    let topics = changes.chunk_by(|left, right| left.topic.name == right.topic.name).map(|changes| {
        let offsets: Vec<_> =
            changes.iter().map(|one| format!("{}={}", one.partition, one.new_offset)).collect();
        format!("{}:{}", changes[0].topic.name, offsets.join(","))
    });
    topics.collect::<Vec<_>>().join(" ")
}

impl OffsetChange {
    fn fields(&self, session: &Session) -> Vec<Field> {
        vec![
            Field::new("topic", topic_link(session, &self.topic)),
            Field::new("partition", self.partition as u64),
            Field::new("old_offset", self.committed.map_or(Value::Empty, Value::Count)),
            Field::new("new_offset", self.new_offset),
            Field::new("new_lag", self.end_offset - self.new_offset),
            Field::new("note", Value::text_or_empty(self.note)),
        ]
    }

    fn row(&self, group: &str) -> OffsetRow {
        OffsetRow {
            group: group.to_owned(),
            topic: self.topic.name.clone(),
            topic_id: self.topic.id,
            partition: self.partition,
            offset: self.new_offset as i64,
            committed_ms: unix_ms(SystemTime::now()),
            ..OffsetRow::default()
        }
    }
}
