//! Consumer groups with their members and their lag.

use std::collections::BTreeSet;
use std::slice;
use std::sync::Arc;

use phalanx_client::AccessAction;
use phalanx_formats::format::listed;
use phalanx_gateway::objects::{
    Action, Detail, Field, Object, ObjectError, ObjectId, Outcome, Page, Problem, Query, Severity, Stored,
    Table, Value,
};
use phalanx_gateway::relay::FailureReasons;
use tokio::time::Instant;

use super::group_lag::GroupLag;
use super::{FIGURES_WAIT_MAX, GROUP, TOPIC, counted, id_of, reset};
use crate::connection::Session;
use crate::coordinator::Coordinator;
use crate::coordinator::lag::ConsumedTopics;
use crate::coordinator::snapshot::GroupSnapshot;
use crate::share::lifecycle;
use crate::topics::KafkaTopic;

/// Maximum topics that are named in a group's row of the list.
const NAMED_TOPICS_MAX: usize = 3;

pub(super) async fn list(session: &Session, query: &Query) -> Result<Page, ObjectError> {
    let gateway = &session.gateway;
    let Some(coordinator) = gateway.coordinator_if_used().await? else { return Ok(Page::new(Vec::new())) };
    let deadline = Instant::now() + FIGURES_WAIT_MAX;
    let mut by_name = query.clone();
    by_name.stored = None;
    let is_wanted = |group: &GroupSnapshot| {
        may(session, AccessAction::Observe, &group.id)
            && by_name.matches(&Object::new(id_of(session, &GROUP, &group.id)))
    };
    // Take one more than a page, to tell whether another page follows.
    let count_max = if query.only_trouble || query.stored.is_some() {
        usize::MAX
    } else {
        query.limit.max(1).saturating_add(1)
    };
    let mut groups: Vec<_> = coordinator.snapshots().filter(is_wanted).take(count_max).collect();
    let mut topics = ConsumedTopics::find(gateway, &groups, deadline).await;
    if let Some(stored) = &query.stored {
        let has_it = |topic: &KafkaTopic| topic.log_names().any(|log| log == stored.name());
        groups.retain(|group| topics.topics_of(group).iter().any(|one| has_it(&one.topic)));
    }
    let failures = dead_letter_failures(session, &groups, deadline).await;
    topics.read(gateway, &groups, deadline).await;
    let history = coordinator.history.lock();
    let mut unmeasured_count = 0;
    let mut page = query.page(groups.iter().map(|group| {
        let lag = GroupLag::new(session, group, &topics, &history);
        unmeasured_count += u64::from(!lag.is_measured);
        object(session, &lag, &failures)
    }));
    if query.only_trouble && unmeasured_count > 0 {
        page.gaps.push(format!("the lag of {} is unknown", counted(unmeasured_count, GROUP.title)));
    }
    if query.only_trouble && history.is_full {
        page.gaps.push("consumer groups read too many partitions to follow the trend of all".to_owned());
    }
    Ok(page)
}

pub(super) async fn describe(session: &Session, id: &ObjectId) -> Result<Detail, ObjectError> {
    let (coordinator, group) = find(session, id).await?;
    let deadline = Instant::now() + FIGURES_WAIT_MAX;
    let mut topics = ConsumedTopics::find(&session.gateway, slice::from_ref(&group), deadline).await;
    let failures = dead_letter_failures(session, slice::from_ref(&group), deadline).await;
    topics.read(&session.gateway, slice::from_ref(&group), deadline).await;
    let history = coordinator.history.lock();
    let lag = GroupLag::new(session, &group, &topics, &history);
    let protocol = match (group.is_share_group, group.has_consumer_protocol) {
        (true, _) => "share",
        (_, true) => "consumer",
        _ => "classic",
    };
    let mut detail = Detail::new(object(session, &lag, &failures))
        .with_fact("group_protocol", protocol)
        .with_fact("protocol_type", Value::text_or_empty(&group.described.protocol_type))
        .with_fact("assignor", Value::text_or_empty(&group.described.protocol_data))
        .with_fact("generation", group.generation.max(0) as u64)
        .with_fact("coordinator", session.gateway.settings.broker_id as u64)
        .with_table(partitions(session, &lag))
        .with_table(members(&lag));
    if may(session, AccessAction::Receive, &group.id) {
        detail = detail.with_action(reset::action(topic_names(&lag)));
    }
    if may(session, AccessAction::Manage, &group.id) {
        detail = detail.with_action(Action::new("delete", "Delete").with_change(true));
    }
    Ok(detail)
}

pub(super) async fn delete(
    session: &Session,
    id: &ObjectId,
    is_preview: bool,
) -> Result<Outcome, ObjectError> {
    let (coordinator, group) = find(session, id).await?;
    session.check_group(AccessAction::Manage, &group.id, (!is_preview).then_some("kafka/DeleteGroups"))?;
    check_inactive(&coordinator, &group)?;
    if is_preview {
        return Ok(Outcome::new(format!(
            "This deletes group {} with its offsets. Its consumers then start where auto.offset.reset says.",
            group.id
        )));
    }
    if group.is_share_group {
        lifecycle::delete_group(&session.gateway, &coordinator, &group.id).await?;
    } else {
        coordinator.delete_group(&group.id)?;
        coordinator.flush().await?;
    }
    Ok(Outcome::new(format!("Group {} is deleted.", group.id)))
}

/// Finds a group that this gateway coordinates and that the caller may describe.
pub(super) async fn find(
    session: &Session,
    id: &ObjectId,
) -> Result<(Arc<Coordinator>, GroupSnapshot), ObjectError> {
    let coordinator = session.gateway.coordinator_if_used().await?;
    let group = coordinator.as_ref().and_then(|coordinator| coordinator.snapshot(&id.name));
    let visible = group.filter(|group| may(session, AccessAction::Observe, &group.id));
    coordinator.zip(visible).ok_or_else(|| ObjectError::not_found(id))
}

pub(super) fn check_inactive(coordinator: &Coordinator, group: &GroupSnapshot) -> Result<(), ObjectError> {
    let members = &group.described.members;
    if group.is_share_group {
        return Ok(coordinator.check_share_group_is_empty(&group.id)?);
    }
    let Some(first) = members.first() else { return Ok(coordinator.check_inactive(&group.id)?) };
    Err(ObjectError::Conflict(format!(
        "group {} has {} ({} at {}{}), whose next commit would undo this: stop its consumers first",
        group.id,
        counted(members.len() as u64, "active member"),
        first.client_id,
        first.client_host.trim_start_matches('/'),
        if members.len() > 1 { ", ..." } else { "" },
    )))
}

pub(super) fn topic_link(session: &Session, topic: &KafkaTopic) -> Value {
    if topic.is_native {
        Stored::Topic(topic.name.clone()).into()
    } else {
        id_of(session, &TOPIC, &topic.name).into()
    }
}

fn may(session: &Session, action: AccessAction, group: &str) -> bool {
    session.check_group(action, group, None).is_ok()
}

fn topic_names<'a>(lag: &GroupLag<'a>) -> BTreeSet<&'a str> {
    lag.partitions.iter().map(|one| one.topic.name.as_str()).collect()
}

/// Why share groups cannot write dead letters. Empty if the catalog cannot be read, so that the rest of a
/// group is still shown.
async fn dead_letter_failures(
    session: &Session,
    groups: &[GroupSnapshot],
    deadline: Instant,
) -> FailureReasons {
    if !groups.iter().any(|group| group.is_share_group) {
        return FailureReasons::default();
    }
    let read = tokio::time::timeout_at(deadline, session.gateway.dead_letter_failures.read()).await;
    read.ok().and_then(Result::ok).unwrap_or_default()
}

fn object(session: &Session, lag: &GroupLag<'_>, failures: &FailureReasons) -> Object {
    let names = topic_names(lag);
    let mut topics = listed(names.iter().take(NAMED_TOPICS_MAX));
    if names.len() > NAMED_TOPICS_MAX {
        topics += &format!(" and {} more", names.len() - NAMED_TOPICS_MAX);
    }
    let mut object = Object::new(id_of(session, &GROUP, &lag.group.id))
        .with_field("state", lag.group.state)
        .with_field("members", lag.group.described.members.len() as u64)
        .with_field("topics", if names.is_empty() { Value::Empty } else { topics.into() })
        .with_field("lag", Value::count_or_unknown(lag.total()))
        .with_field("lag_trend", lag.total().map_or(Value::Unknown, |_| Value::Trend(lag.trend())));
    object.stored =
        lag.partitions.iter().map(|one| Stored::Topic(one.topic.log_name(one.partition))).collect();
    object.trouble = match failures.get(&*lag.group.id) {
        Some(reason) => {
            Some(Problem::new(Severity::Stalled, format!("cannot write dead letters to {reason}")))
        }
        None => lag.trouble(Instant::now()),
    };
    object
}

fn partitions(session: &Session, lag: &GroupLag<'_>) -> Table {
    Table::new("Partitions").with_rows(lag.partitions.iter().map(|one| {
        let owners: Vec<_> = one
            .owners
            .iter()
            .map(|position| lag.group.described.members[*position].member_id.as_str())
            .collect();
        vec![
            Field::new("topic", topic_link(session, one.topic)),
            Field::new("partition", one.partition as u64),
            Field::new("lag", Value::count_or_unknown(one.lag())),
            Field::new("lag_trend", Value::Trend(lag.trend_of(one))),
            Field::new("offset", one.commit.map_or(Value::Empty, |commit| commit.offset.into())),
            Field::new("end_offset", Value::count_or_unknown(one.bounds.map(|bounds| bounds.end_offset))),
            Field::new(
                "committed",
                one.commit.and_then(|commit| commit.time_ms).map_or(Value::Empty, Value::Time),
            ),
            Field::new("member", Value::text_or_empty(&owners.join(", "))),
        ]
    }))
}

fn members(lag: &GroupLag<'_>) -> Table {
    let members = &lag.group.described.members;
    let mut owned = vec![Vec::new(); members.len()];
    for one in &lag.partitions {
        for position in &one.owners {
            owned[*position].push(one.lag());
        }
    }
    Table::new("Members").with_rows(members.iter().zip(owned).map(|(member, lags)| {
        vec![
            Field::new("member", member.member_id.as_str()),
            Field::new("client_name", Value::text_or_empty(&member.client_id)),
            Field::new("instance", member.group_instance_id.as_deref().map_or(Value::Empty, Value::from)),
            Field::new("address", Value::text_or_empty(member.client_host.trim_start_matches('/'))),
            Field::new("partitions", Value::count_or_unknown(lag.total().map(|_| lags.len() as u64))),
            Field::new("lag", Value::count_or_unknown(lag.total().and(lags.into_iter().sum()))),
        ]
    }))
}
