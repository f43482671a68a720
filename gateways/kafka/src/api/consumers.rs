//! `ConsumerGroupHeartbeat` and `ConsumerGroupDescribe`: groups of the consumer protocol (KIP-848).

use std::collections::BTreeSet;

use phalanx_client::AccessAction;
use phalanx_levels::Feature;
use tokio::time::{Instant, timeout_at};

use super::acls::group_operations;
use super::groups::coordinator_for;
use super::offsets::topic_error;
use super::subscriptions::{can_mix, look_up, resolve};
use crate::codec::messages::*;
use crate::codec::{ErrorCode, RequestHeader};
use crate::config::Settings;
use crate::connection::Session;
use crate::coordinator::Coordinator;
use crate::coordinator::consumers::{Heartbeat, JOIN_EPOCH, PAUSE_EPOCH, TopicsByName};
use crate::error::Refusal;

/// Bytes in the key of a member's journal row, in addition to the group id and the member id.
const KEY_OVERHEAD_BYTES: usize = 14;

pub(crate) async fn heartbeat(
    session: &Session,
    header: &RequestHeader,
    mut request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    // From version 1 on, members generate their own ids.
    if header.version == 0 && request.member_epoch == JOIN_EPOCH && request.member_id.is_empty() {
        request.member_id = format!("{:032x}", rand::random::<u128>());
    }
    let answered = async {
        check(&request, &session.gateway.settings)?;
        let coordinator = coordinator_for(session, &request.group_id).await?;
        if !session.gateway.features.has(Feature::ConsumerProtocol) {
            let message = "group.protocol=consumer needs feature level 9: run `phalanx cluster upgrade`";
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        let timing = session.gateway.group_configs.get(&request.group_id).consumer;
        // The two ids share one key, so each may take half of its length.
        let key_bytes = request.group_id.len() + request.member_id.len() + KEY_OVERHEAD_BYTES;
        session.check_id_bytes(key_bytes.div_ceil(2), ErrorCode::InvalidRequest)?;
        // If the catalog does not respond in time, the member keeps its current topics.
        let deadline = Instant::now() + timing.heartbeat_interval / 2;
        let mut topics = None;
        if request.member_epoch >= JOIN_EPOCH {
            let (names, pattern) = coordinator.subscription_after(&request);
            topics = timeout_at(deadline, resolve(session, &names, &pattern)).await.unwrap_or(Ok(None))?;
        }
        let heartbeat = Heartbeat {
            classic_topics: classic_topics(session, &coordinator, &request).await?,
            stores_details: session.gateway.features.has(Feature::MixedGroups),
            request,
            topics,
            client_id: &header.client_id,
            client_host: session.client_host(),
        };
        let outcome = coordinator.consumer_heartbeat(heartbeat, timing);
        coordinator.flush().await?;
        outcome
    };
    answered.await.unwrap_or_else(|Refusal { code, message }| ConsumerGroupHeartbeatResponse {
        error_code: code,
        error_message: message,
        ..Default::default()
    })
}

/// The topics of the classic group that this heartbeat upgrades to the consumer protocol. `None` if it
/// upgrades no group.
async fn classic_topics(
    session: &Session,
    coordinator: &Coordinator,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<Option<TopicsByName>, Refusal> {
    if request.member_epoch != JOIN_EPOCH {
        return Ok(None);
    }
    let Some(names) = coordinator.topics_to_upgrade(&request.group_id) else { return Ok(None) };
    if !can_mix(session) {
        let message = "both protocols in one group need feature level 10: run `phalanx cluster upgrade`";
        return Err(Refusal::new(ErrorCode::GroupIdNotFound, message));
    }
    // The other members keep their partitions, whether or not this caller may see them.
    look_up(session, names, |_| true).await.map(Some)
}

fn check(request: &ConsumerGroupHeartbeatRequest, settings: &Settings) -> Result<(), Refusal> {
    let invalid = |why: &str| Err(Refusal::new(ErrorCode::InvalidRequest, why));
    if [&request.group_id, &request.member_id].into_iter().chain(&request.instance_id).any(String::is_empty) {
        return invalid("the id of a group, a member or an instance cannot be empty");
    }
    let is_whole = request.rebalance_timeout_ms >= 0
        && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some());
    if request.member_epoch < PAUSE_EPOCH || request.member_epoch == JOIN_EPOCH && !is_whole {
        return invalid("a first heartbeat needs the epoch 0, a rebalance timeout and a subscription");
    }
    if let Some(name) =
        request.server_assignor.as_ref().filter(|name| !settings.consumer_assignors.contains(name))
    {
        let known = settings.consumer_assignors.join(", ");
        // This is Kafka's message. The name is truncated, since clients cannot decode a very long string.
        let message = format!("ServerAssignor {name:.255} is not supported. Supported assignors: {known}.");
        return Err(Refusal::new(ErrorCode::UnsupportedAssignor, message));
    }
    Ok(())
}

pub(crate) async fn describe(
    session: &Session,
    mut request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let coordinator = session.gateway.coordinator().await;
    let mut seen = BTreeSet::new();
    request.group_ids.retain(|group| seen.insert(group.clone()));
    let mut response = ConsumerGroupDescribeResponse::default();
    for group in request.group_ids {
        let described = async {
            session.check_group(AccessAction::Observe, &group, Some("kafka/group.describe"))?;
            if group.is_empty() {
                return Err(ErrorCode::InvalidGroupId.into());
            }
            let described = coordinator.clone()?.describe_consumers(&group)?;
            check_sees_topics(session, &described).await.map(|()| described)
        };
        response.groups.push(match described.await {
            Ok(described) => DescribedConsumerGroup {
                authorized_operations: group_operations(
                    session,
                    &group,
                    request.include_authorized_operations,
                ),
                group_id: group,
                ..described
            },
            Err(Refusal { code, message }) => DescribedConsumerGroup {
                group_id: group,
                error_code: code,
                error_message: message,
                ..Default::default()
            },
        });
    }
    response
}

async fn check_sees_topics(session: &Session, group: &DescribedConsumerGroup) -> Result<(), Refusal> {
    let mut names = BTreeSet::new();
    for member in &group.members {
        let topics =
            member.assignment.topic_partitions.iter().chain(&member.target_assignment.topic_partitions);
        names.extend(topics.map(|topic| &topic.topic_name));
    }
    for name in names {
        match session.topic(name).await.map_err(topic_error) {
            Ok(_) | Err(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
