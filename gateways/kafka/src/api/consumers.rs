//! `ConsumerGroupHeartbeat` and `ConsumerGroupDescribe`: groups of the consumer protocol (KIP-848).

use std::collections::BTreeSet;

use phalanx_client::AccessAction;
use regex::bytes::{Regex, RegexBuilder};
use tokio::time::timeout;

use super::acls::group_operations;
use super::groups::coordinator_for;
use super::in_order;
use crate::codec::messages::*;
use crate::codec::{ErrorCode, RequestHeader};
use crate::connection::Session;
use crate::coordinator::consumers::{Assignor, Heartbeat, JOIN_EPOCH, PAUSE_EPOCH, SubscribedTopics};
use crate::error::Refusal;
use crate::feature_level::CONSUMER_PROTOCOL_LEVEL;
use crate::limits::{ID_BYTES_MAX, MIB, SUBSCRIBED_PARTITIONS_MAX, SUBSCRIBED_TOPICS_MAX};
use crate::topics::KafkaTopic;

/// Largest compiled pattern, bytes.
const PATTERN_BYTES_MAX: usize = MIB;

pub(crate) async fn heartbeat(
    session: &Session,
    header: &RequestHeader,
    mut request: ConsumerHeartbeatRequest,
) -> ConsumerHeartbeatResponse {
    // From version 1 on, members make their own ids.
    if header.version == 0 && request.epoch == JOIN_EPOCH && request.member.is_empty() {
        request.member = format!("{:032x}", rand::random::<u128>());
    }
    let answered = async {
        check(&request)?;
        let coordinator = coordinator_for(session, &request.group).await?;
        let is_possible = session.gateway.level.has_reached(CONSUMER_PROTOCOL_LEVEL).await;
        if !is_possible.map_err(|_| ErrorCode::CoordinatorLoadInProgress)? {
            let message = "group.protocol=consumer needs feature level 9: run `phalanx cluster upgrade`";
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        let timing = session.gateway.group_configs.get(&request.group).consumer;
        let mut topics = None;
        if request.epoch >= JOIN_EPOCH {
            let (names, pattern) = coordinator.subscription_after(&request);
            // While the catalog does not answer, the member goes on with the topics that it has.
            let wait_max = timing.heartbeat_interval / 2;
            topics = timeout(wait_max, resolve(session, &names, &pattern)).await.unwrap_or(Ok(None))?;
        }
        let heartbeat =
            Heartbeat { request, topics, client_id: &header.client_id, client_host: session.client_host() };
        let outcome = coordinator.consumer_heartbeat(heartbeat, timing);
        coordinator.flush().await?;
        outcome
    };
    answered.await.unwrap_or_else(|Refusal { code, message }| ConsumerHeartbeatResponse {
        error: code,
        message,
        ..Default::default()
    })
}

fn check(request: &ConsumerHeartbeatRequest) -> Result<(), Refusal> {
    let invalid = |why: &str| Err(Refusal::new(ErrorCode::InvalidRequest, why));
    let mut ids = [&request.group, &request.member].into_iter().chain(&request.instance);
    if !ids.all(|id| (1..=ID_BYTES_MAX).contains(&id.len())) {
        return invalid(&format!("the id of a group, a member or an instance has 1 to {ID_BYTES_MAX} bytes"));
    }
    let is_whole =
        request.rebalance_timeout_ms >= 0 && (request.topics.is_some() || request.pattern.is_some());
    if request.epoch < PAUSE_EPOCH || request.epoch == JOIN_EPOCH && !is_whole {
        return invalid("a member begins with the epoch 0, a rebalance timeout and a subscription");
    }
    if request.assignor.as_ref().is_some_and(|name| Assignor::named(name).is_none()) {
        return Err(Refusal::new(ErrorCode::UnsupportedAssignor, "the assignors are uniform and range"));
    }
    Ok(())
}

/// The topics that a subscription means for this caller now. `None`: they cannot be read.
async fn resolve(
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
        "a member has at most {SUBSCRIBED_TOPICS_MAX} topics and {SUBSCRIBED_PARTITIONS_MAX} partitions"
    );
    Refusal::new(ErrorCode::InvalidRequest, message)
}

/// It must match a whole name.
fn compile(pattern: &str) -> Result<Regex, Refusal> {
    let regex =
        RegexBuilder::new(&format!("^(?:{pattern})$")).unicode(false).size_limit(PATTERN_BYTES_MAX).build();
    regex.map_err(|error| Refusal::new(ErrorCode::InvalidRegularExpression, error.to_string()))
}

pub(crate) async fn describe(
    session: &Session,
    mut request: DescribeConsumersRequest,
) -> DescribeConsumersResponse {
    let (coordinator, mut seen) = (session.gateway.coordinator().await, BTreeSet::new());
    request.groups.retain(|group| seen.insert(group.clone()));
    let groups = request.groups.into_iter().map(|group| {
        let allowed = session.check_group(AccessAction::Observe, &group, None);
        match allowed.and_then(|()| coordinator.clone()?.describe_consumers(&group)) {
            Ok(described) => DescribedConsumers {
                operations: group_operations(session, &group, request.with_operations),
                group,
                ..described
            },
            Err(error) => DescribedConsumers { group, error, ..Default::default() },
        }
    });
    DescribeConsumersResponse { groups: groups.collect(), ..Default::default() }
}
