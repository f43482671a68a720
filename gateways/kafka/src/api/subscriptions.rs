//! Finds the topics that the members of a group subscribe to.

use std::collections::BTreeSet;

use phalanx_levels::Feature;

use super::in_order;
use crate::codec::ErrorCode;
use crate::connection::Session;
use crate::coordinator::consumers::{SubscribedTopics, TopicsByName};
use crate::error::Refusal;
use crate::limits::{SUBSCRIBED_PARTITIONS_MAX, SUBSCRIBED_TOPICS_MAX};
use crate::topics::KafkaTopic;
use crate::topics::pattern::compile;

/// Whether every node is able to coordinate a group that mixes classic and consumer protocol members.
pub(super) fn can_mix(session: &Session) -> bool {
    session.gateway.features.has(Feature::MixedGroups)
}

/// Looks up the topics of a classic member. Topics that it may not describe count as missing: the member
/// learns of the denial from `Metadata`.
pub(super) async fn look_up_visible(
    session: &Session,
    names: BTreeSet<String>,
) -> Result<TopicsByName, ErrorCode> {
    look_up(session, names, |topic| session.may_see(topic)).await.map_err(|refusal| refusal.code)
}

/// Looks up the id and partition count of each topic. A topic that fails `is_wanted` counts as missing.
pub(super) async fn look_up(
    session: &Session,
    names: BTreeSet<String>,
    is_wanted: impl Fn(&KafkaTopic) -> bool,
) -> Result<TopicsByName, Refusal> {
    if names.len() > SUBSCRIBED_TOPICS_MAX {
        return Err(too_large());
    }
    let found = in_order(names.iter().map(|name| session.gateway.topics.get(name))).await;
    let mut topics = TopicsByName::new();
    for (name, found) in names.into_iter().zip(found) {
        let topic = match found.map_err(|refusal| refusal.code) {
            Ok(topic) => is_wanted(&topic).then_some((topic.uuid, topic.partitions)),
            Err(ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopic) => None,
            Err(_) => return Err(ErrorCode::CoordinatorLoadInProgress.into()),
        };
        topics.insert(name, topic);
    }
    let partitions: i32 = topics.values().flatten().map(|(_, count)| count).sum();
    if partitions > SUBSCRIBED_PARTITIONS_MAX { Err(too_large()) } else { Ok(topics) }
}

/// Resolves a subscription's names and regular expression to the caller's current topics. `None` if the
/// topics cannot be read.
pub(super) async fn resolve(
    session: &Session,
    names: &[String],
    pattern: &str,
) -> Result<Option<SubscribedTopics>, Refusal> {
    let pattern = (!pattern.is_empty()).then(|| compile(pattern)).transpose()?;
    if names.len() > SUBSCRIBED_TOPICS_MAX {
        return Err(too_large());
    }
    let mut topics = SubscribedTopics::new();
    let mut add = |topic: &KafkaTopic| topics.insert(topic.uuid, (topic.name.clone(), topic.partitions));
    for found in in_order(names.iter().map(|name| session.topic(name))).await {
        match found.map_err(|refusal| refusal.code) {
            Ok(topic) => drop(add(&topic)),
            Err(ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopic) => {}
            Err(error @ ErrorCode::TopicAuthorizationFailed) => return Err(error.into()),
            Err(_) => return Ok(None),
        }
    }
    if let Some(pattern) = pattern {
        let Some(all) = session.gateway.topics.recent().await else { return Ok(None) };
        for topic in
            all.iter().filter(|topic| pattern.is_match(topic.name.as_bytes()) && session.may_see(topic))
        {
            add(topic);
        }
    }
    if topics.len() > SUBSCRIBED_TOPICS_MAX
        || topics.values().map(|(_, count)| count).sum::<i32>() > SUBSCRIBED_PARTITIONS_MAX
    {
        return Err(too_large());
    }
    Ok(Some(topics))
}

fn too_large() -> Refusal {
    let message = format!(
        "a member can have at most {SUBSCRIBED_TOPICS_MAX} topics and {SUBSCRIBED_PARTITIONS_MAX} partitions"
    );
    Refusal::new(ErrorCode::InvalidRequest, message)
}
