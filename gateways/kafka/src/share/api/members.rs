//! `ShareGroupHeartbeat` and `ShareGroupDescribe`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::AccessAction;
use phalanx_gateway::LogLimit;
use tokio::time::timeout;

use super::admit;
use crate::api::acls::group_operations;
use crate::api::in_order;
use crate::codec::messages::*;
use crate::codec::{ErrorCode, RequestHeader};
use crate::connection::Session;
use crate::coordinator::consumers::JOIN_EPOCH;
use crate::coordinator::share::ShareHeartbeat;
use crate::error::Refusal;
use crate::limits::{SUBSCRIBED_PARTITIONS_MAX, SUBSCRIBED_TOPICS_MAX};
use crate::share::lifecycle::LockedGroup;
use crate::topics::KafkaTopic;

const LEAVE_EPOCH: i32 = -1;
/// How long a heartbeat waits for each of: its topics, the group's lock, and new stores.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The maximum heartbeat interval until all stores exist, since heartbeats create them.
const PREPARING_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn heartbeat(
    session: &Session,
    header: &RequestHeader,
    request: ShareGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let member = Some(request.member_id.clone());
    match answer(session, header, request).await {
        Ok(response) => ConsumerGroupHeartbeatResponse { member_id: member, ..response },
        Err(Refusal { code, message }) => {
            ConsumerGroupHeartbeatResponse { error_code: code, error_message: message, ..Default::default() }
        }
    }
}

async fn answer(
    session: &Session,
    header: &RequestHeader,
    request: ShareGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
    let gateway = &session.gateway;
    let group = admit(session, &request.group_id, &request.member_id)?.group;
    check(&request)?;
    let coordinator = gateway.coordinator().await?;
    if request.member_epoch == LEAVE_EPOCH {
        coordinator.leave_share_group(&group, &request.member_id)?;
        coordinator.flush().await?;
        return Ok(ConsumerGroupHeartbeatResponse { member_epoch: LEAVE_EPOCH, ..Default::default() });
    }
    let is_joining = request.member_epoch == JOIN_EPOCH;
    let known =
        if is_joining { Vec::new() } else { coordinator.share_subscription(&group, &request.member_id)? };
    // If the catalog does not respond in time, the member keeps its current topics.
    let names = request.subscribed_topic_names.as_ref().unwrap_or(&known);
    let topics = timeout(WAIT_MAX, resolve(session, names)).await.unwrap_or(Ok(None))?;
    let unprepared = || -> Vec<&KafkaTopic> {
        let ready_count = |id| coordinator.share_topic(&group, id).map_or(0, |row| row.ready_count);
        topics
            .iter()
            .flatten()
            .map(Arc::as_ref)
            .filter(|one| ready_count(one.uuid) < one.partitions)
            .collect()
    };
    let mut locked = None;
    if is_joining || !unprepared().is_empty() {
        locked = timeout(WAIT_MAX, LockedGroup::new(gateway, &coordinator, &group)).await.ok();
    }
    if is_joining {
        locked.as_ref().ok_or(ErrorCode::CoordinatorLoadInProgress)?.create()?;
    }
    if let Some(locked) = &locked {
        timeout(WAIT_MAX, prepare(locked, unprepared())).await.unwrap_or(Ok(()))?;
    }
    let timing = gateway.group_configs.get(&group).share;
    let heartbeat = ShareHeartbeat {
        request,
        topics: topics.as_ref().map(|topics| topics.iter().map(|topic| topic.uuid).collect()),
        timing,
        client_id: header.client_id.clone(),
        client_host: session.client_host(),
    };
    let outcome = coordinator.share_heartbeat(heartbeat, gateway.settings.groups.share_members as usize);
    drop(locked);
    coordinator.flush().await?;
    let (epoch, assignment) = outcome?;
    let interval_max = if unprepared().is_empty() { Duration::MAX } else { PREPARING_INTERVAL };
    let interval_ms = timing.heartbeat_interval.min(interval_max).as_millis() as i32;
    Ok(ConsumerGroupHeartbeatResponse {
        member_epoch: epoch,
        heartbeat_interval_ms: interval_ms,
        assignment,
        ..Default::default()
    })
}

fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), Refusal> {
    let rule = if request.member_epoch < LEAVE_EPOCH {
        "MemberEpoch is invalid."
    } else if request.member_epoch == JOIN_EPOCH
        && request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty)
    {
        "SubscribedTopicNames must be set in first request."
    } else if request.rack_id.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
        "RackId can't be empty."
    } else {
        return Ok(());
    };
    Err(Refusal::new(ErrorCode::InvalidRequest, rule))
}

/// The existing topics among `names`. `None` if they cannot be read.
async fn resolve(session: &Session, names: &[String]) -> Result<Option<Vec<Arc<KafkaTopic>>>, Refusal> {
    let too_large = || {
        let limits = format!("{SUBSCRIBED_TOPICS_MAX} topics and {SUBSCRIBED_PARTITIONS_MAX} partitions");
        Err(Refusal::new(ErrorCode::InvalidRequest, format!("a member can have at most {limits}")))
    };
    if names.len() > SUBSCRIBED_TOPICS_MAX {
        return too_large();
    }
    let mut topics = Vec::new();
    for found in in_order(names.iter().map(|name| session.topic(name))).await {
        match found.map_err(|refusal| refusal.code) {
            Ok(topic) => topics.push(topic),
            Err(ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopic) => {}
            Err(error @ ErrorCode::TopicAuthorizationFailed) => return Err(error.into()),
            Err(_) => return Ok(None),
        }
    }
    if topics.iter().map(|topic| topic.partitions).sum::<i32>() > SUBSCRIBED_PARTITIONS_MAX {
        return too_large();
    }
    Ok(Some(topics))
}

/// Creates the stores for these topics. Only a limit fails the heartbeat: after other errors, the next
/// heartbeat retries.
async fn prepare(locked: &LockedGroup<'_>, topics: Vec<&KafkaTopic>) -> Result<(), Refusal> {
    static LOG_LIMIT: LogLimit = LogLimit::new();
    for topic in topics {
        let Err(refusal) = locked.prepare(topic).await else { continue };
        if refusal.code == ErrorCode::GroupMaxSizeReached {
            return Err(refusal);
        }
        if let Some(silent) = LOG_LIMIT.admit() {
            tracing::warn!(
                topic = topic.name,
                ?refusal,
                silent,
                "a share group's stores for a topic cannot be created yet"
            );
        }
    }
    Ok(())
}

pub(crate) async fn describe(
    session: &Session,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let coordinator = session.gateway.coordinator().await;
    let mut response = ShareGroupDescribeResponse::default();
    let mut seen = BTreeSet::new();
    for group in request.group_ids {
        if !seen.insert(group.clone()) {
            continue;
        }
        let described = async {
            session.check_group(AccessAction::Observe, &group, Some("kafka/group.describe"))?;
            let described = coordinator.clone()?.describe_share_group(&group)?;
            for name in assigned_topics(&described) {
                if session.topic(name).await.is_err_and(|why| why.code == ErrorCode::TopicAuthorizationFailed)
                {
                    let why =
                        "The group has described topic(s) that the client is not authorized to describe.";
                    return Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, why));
                }
            }
            Ok(described)
        };
        response.groups.push(match described.await {
            Ok(described) => DescribedShareGroup {
                authorized_operations: group_operations(
                    session,
                    &group,
                    request.include_authorized_operations,
                ),
                group_id: group,
                ..described
            },
            Err(Refusal { code, message }) => DescribedShareGroup {
                group_id: group,
                error_code: code,
                error_message: message,
                ..Default::default()
            },
        });
    }
    response
}

fn assigned_topics(group: &DescribedShareGroup) -> BTreeSet<&str> {
    group
        .members
        .iter()
        .flat_map(|one| &one.assignment.topic_partitions)
        .map(|topic| topic.topic_name.as_str())
        .collect()
}
