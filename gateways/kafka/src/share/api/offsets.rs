//! `DescribeShareGroupOffsets`, `AlterShareGroupOffsets` and `DeleteShareGroupOffsets`.

use std::collections::BTreeSet;
use std::sync::Arc;

use phalanx_client::AccessAction;

use crate::api::in_order;
use crate::codec::messages::*;
use crate::codec::{ErrorCode, Uuid};
use crate::connection::Session;
use crate::coordinator::Coordinator;
use crate::error::Refusal;
use crate::share::ShareProgress;
use crate::share::lifecycle::LockedGroup;
use crate::topics::KafkaTopic;

type Found = Result<Arc<KafkaTopic>, Refusal>;

pub(crate) async fn describe(
    session: &Session,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut response = DescribeShareGroupOffsetsResponse::default();
    let mut seen = BTreeSet::new();
    for DescribeShareGroupOffsetsRequestGroup { group_id: group, topics } in request.groups {
        if !seen.insert(group.clone()) {
            continue;
        }
        response.groups.push(match describe_group(session, &group, topics).await {
            Ok(topics) => {
                DescribeShareGroupOffsetsResponseGroup { group_id: group, topics, ..Default::default() }
            }
            Err(Refusal { code, message }) => DescribeShareGroupOffsetsResponseGroup {
                group_id: group,
                error_code: code,
                error_message: message,
                topics: Vec::new(),
            },
        });
    }
    response
}

async fn describe_group(
    session: &Session,
    group: &str,
    topics: Option<Vec<TopicPartitions>>,
) -> Result<Vec<DescribeShareGroupOffsetsResponseTopic>, Refusal> {
    let coordinator = coordinator_for(session, AccessAction::Observe, group, None).await?;
    let topics = match topics {
        Some(topics) => topics,
        None => all_partitions(session, &coordinator, group).await?,
    };
    let mut described = Vec::new();
    for TopicPartitions { name, partitions } in topics {
        let topic = &session.topic(&name).await;
        let read = |index| describe_partition(session, group, topic, index);
        let partitions = in_order(partitions.into_iter().map(read)).await;
        // Tools omit a partition with an error, and would show too low a lag.
        if partitions.iter().any(|one| is_transient(one.error_code)) {
            return Err(ErrorCode::CoordinatorLoadInProgress.into());
        }
        described.push(DescribeShareGroupOffsetsResponseTopic {
            topic_name: name,
            topic_id: id_of(topic),
            partitions,
        });
    }
    Ok(described)
}

/// All partitions of the group's topics that still exist and that the caller may describe.
async fn all_partitions(
    session: &Session,
    coordinator: &Coordinator,
    group: &str,
) -> Result<Vec<TopicPartitions>, ErrorCode> {
    let mut topics = Vec::new();
    for row in coordinator.share_topics(group) {
        match session.topic(&row.name).await {
            Ok(topic) if topic.uuid == row.id.get() => {
                topics.push(TopicPartitions { name: row.name, partitions: (0..row.planned_count).collect() });
            }
            Err(refusal) if is_transient(refusal.code) => return Err(ErrorCode::CoordinatorLoadInProgress),
            _ => {}
        }
    }
    Ok(topics)
}

async fn describe_partition(
    session: &Session,
    group: &str,
    topic: &Found,
    index: i32,
) -> DescribeShareGroupOffsetsResponsePartition {
    let read = async {
        let (topic, _) = session.log_of(topic, index, AccessAction::Observe)?;
        ShareProgress::read(&session.gateway.own, group, &topic, index).await
    };
    let none = DescribeShareGroupOffsetsResponsePartition { partition_index: index, ..Default::default() };
    match read.await {
        // Kafka has no offset before the first delivery. Here there is one as soon as a record waits.
        Ok(Some(progress)) if !progress.is_initial || progress.lag > 0 => {
            DescribeShareGroupOffsetsResponsePartition {
                start_offset: progress.start_offset as i64,
                lag: progress.lag as i64,
                ..none
            }
        }
        Ok(_) | Err(Refusal { code: ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopic, .. }) => {
            none
        }
        Err(Refusal { code, message }) => {
            DescribeShareGroupOffsetsResponsePartition { error_code: code, error_message: message, ..none }
        }
    }
}

pub(crate) async fn alter(
    session: &Session,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let AlterShareGroupOffsetsRequest { group_id: group, topics: wanted } = request;
    let mut topics = Vec::new();
    let altered = async {
        let operation = Some("kafka/AlterShareGroupOffsets");
        let coordinator = coordinator_for(session, AccessAction::Receive, &group, operation).await?;
        let locked = LockedGroup::new(&session.gateway, &coordinator, &group).await;
        locked.create()?;
        coordinator.check_share_group_is_empty(&group)?;
        for topic in wanted {
            topics.push(alter_topic(session, &locked, topic).await);
        }
        Ok(coordinator.flush().await?)
    };
    let (error_code, error_message) = Refusal::split(altered.await);
    AlterShareGroupOffsetsResponse { error_code, error_message, responses: topics, ..Default::default() }
}

async fn alter_topic(
    session: &Session,
    locked: &LockedGroup<'_>,
    wanted: AlterShareGroupOffsetsRequestTopic,
) -> AlterShareGroupOffsetsResponseTopic {
    let AlterShareGroupOffsetsRequestTopic { topic_name: name, partitions } = wanted;
    let mut found = session.topic(&name).await;
    let id = id_of(&found);
    if partitions.iter().any(|one| session.log_of(&found, one.partition_index, AccessAction::Browse).is_ok())
        && let Ok(topic) = found.clone()
    {
        found = locked.prepare(&topic).await.and(found);
    }
    let found = &found;
    let alter = |AlterShareGroupOffsetsRequestPartition { partition_index: index, start_offset }| async move {
        let reset = async {
            let (topic, _) = session.log_of(found, index, AccessAction::Browse)?;
            let negative = |_| Refusal::new(ErrorCode::InvalidRequest, "a start offset cannot be negative");
            locked.reset(&topic, index, u64::try_from(start_offset).map_err(negative)?).await
        };
        let (error_code, error_message) = Refusal::split(reset.await);
        AlterShareGroupOffsetsResponsePartition { partition_index: index, error_code, error_message }
    };
    AlterShareGroupOffsetsResponseTopic {
        topic_name: name,
        topic_id: id,
        partitions: in_order(partitions.into_iter().map(alter)).await,
    }
}

pub(crate) async fn delete(
    session: &Session,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let DeleteShareGroupOffsetsRequest { group_id: group, topics: wanted } = request;
    let mut topics = Vec::new();
    let deleted = async {
        let operation = Some("kafka/DeleteShareGroupOffsets");
        let coordinator = coordinator_for(session, AccessAction::Manage, &group, operation).await?;
        let locked = LockedGroup::if_empty(&session.gateway, &coordinator, &group).await?;
        for DeleteShareGroupOffsetsRequestTopic { topic_name: name } in wanted {
            let found = session.topic(&name).await;
            let deleted = async {
                for index in 0..found.clone()?.partitions {
                    session.log_of(&found, index, AccessAction::Browse)?;
                }
                let why = "There is no offset information to delete.";
                let row = coordinator.share_topic(&group, id_of(&found));
                locked.delete_topic(row.ok_or(Refusal::new(ErrorCode::UnknownTopicOrPartition, why))?).await
            };
            let (error_code, error_message) = Refusal::split(deleted.await);
            topics.push(DeleteShareGroupOffsetsResponseTopic {
                topic_name: name,
                topic_id: id_of(&found),
                error_code,
                error_message,
            });
        }
        Ok(())
    };
    let (error_code, error_message) = Refusal::split(deleted.await);
    DeleteShareGroupOffsetsResponse { error_code, error_message, responses: topics, ..Default::default() }
}

async fn coordinator_for(
    session: &Session,
    action: AccessAction,
    group: &str,
    operation: Option<&'static str>,
) -> Result<Arc<Coordinator>, ErrorCode> {
    session.check_group(action, group, operation)?;
    if group.is_empty() { Err(ErrorCode::InvalidGroupId) } else { session.gateway.coordinator().await }
}

fn id_of(topic: &Found) -> Uuid {
    topic.as_ref().map_or(0, |topic| topic.uuid)
}

fn is_transient(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::RequestTimedOut | ErrorCode::NotLeaderOrFollower)
}
