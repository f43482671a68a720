//! `OffsetCommit`, `OffsetFetch` and `OffsetDelete`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use phalanx_client::{AccessAction, unix_ms};
use phalanx_levels::Feature;

use super::code_of;
use super::groups::coordinator_for;
use crate::codec::messages::*;
use crate::codec::{ErrorCode, Uuid};
use crate::connection::Session;
use crate::coordinator::commits::as_classic_error;
use crate::coordinator::{MemberClaim, OffsetRow};
use crate::error::Refusal;
use crate::limits::COMMIT_ID_BYTES_MAX;
use crate::topics::KafkaTopic;

/// A topic that a request names, or the error of looking it up for the caller.
type FoundTopic = Result<Arc<KafkaTopic>, Refusal>;

pub(crate) async fn commit(
    session: &Session,
    version: i16,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let OffsetCommitRequest {
        group_id: group,
        generation_id_or_member_epoch: generation,
        member_id: member,
        group_instance_id: instance,
        retention_time_ms: retention_ms,
        topics,
        topics_by_id,
    } = request;
    let retention_ms = u64::try_from(retention_ms).ok();
    let ids: Vec<Uuid> = topics_by_id.iter().map(|topic| topic.topic_id).collect();
    let (rows, mut topics) = if version < 10 {
        check_offsets(session, &group, topics, retention_ms).await
    } else {
        check_offsets_by_id(session, &group, topics_by_id).await
    };
    let committed = async {
        let coordinator = coordinator_for(session, &group).await?;
        let claim = MemberClaim { member: &member, instance: instance.as_deref(), generation };
        coordinator.book_missed(&session.gateway, coordinator.possible_jumps(claim, &rows)).await;
        coordinator
            .commit(&group, claim, rows)
            .map_err(|error| if version < 9 { as_classic_error(error) } else { error })?;
        coordinator.note_refused(&group, &topics);
        coordinator.flush().await
    };
    let outcome = committed.await;
    if outcome == Err(ErrorCode::NotCoordinator) {
        // Other gateways may still direct the client here, and librdkafka would use up its six attempts
        // before they agree. Only the error is delayed: a delayed commit could overwrite a later one.
        session.gateway.brokers.await_late_win().await;
    }
    set_error(&mut topics, outcome);
    let with_id = |(id, topic): (Uuid, &TopicResult)| OffsetCommitResponseTopicById {
        topic_id: id,
        partitions: topic.partitions.clone(),
    };
    OffsetCommitResponse {
        topics_by_id: ids.into_iter().zip(&topics).map(with_id).collect(),
        topics,
        ..Default::default()
    }
}

/// Validates the offsets of a commit. Returns the rows to store, and a result for every partition.
pub(super) async fn check_offsets(
    session: &Session,
    group: &str,
    topics: Vec<OffsetCommitRequestTopic>,
    retention_ms: Option<u64>,
) -> (Vec<OffsetRow>, Vec<TopicResult>) {
    let mut found = Vec::new();
    for topic in &topics {
        found.push(session.topic(&topic.name).await);
    }
    check_found(session, group, topics, found, retention_ms)
}

/// Like [`check_offsets`], for topics given by id. The results are in request order and have no names.
pub(super) async fn check_offsets_by_id(
    session: &Session,
    group: &str,
    topics: Vec<OffsetCommitRequestTopicById>,
) -> (Vec<OffsetRow>, Vec<TopicResult>) {
    let ids: Vec<Uuid> = topics.iter().map(|topic| topic.topic_id).collect();
    let topics = topics
        .into_iter()
        .map(|topic| OffsetCommitRequestTopic { name: String::new(), partitions: topic.partitions })
        .collect();
    check_found(session, group, topics, session.topics_by_id(&ids).await, None)
}

fn check_found(
    session: &Session,
    group: &str,
    topics: Vec<OffsetCommitRequestTopic>,
    found: Vec<FoundTopic>,
    retention_ms: Option<u64>,
) -> (Vec<OffsetRow>, Vec<TopicResult>) {
    let mut rows = Vec::new();
    let mut answers = Vec::new();
    let committed_ms = unix_ms(SystemTime::now());
    let count: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
    let is_group_valid = match session.check_group(AccessAction::Receive, group, Some("kafka/group.read")) {
        Ok(()) if count * group.len() > COMMIT_ID_BYTES_MAX => Err(ErrorCode::InvalidCommitOffsetSize),
        Ok(()) => session.check_id_bytes(group.len(), ErrorCode::InvalidGroupId),
        denied => denied,
    };
    let has_epochs =
        topics.iter().flat_map(|topic| &topic.partitions).any(|one| one.committed_leader_epoch >= 0);
    let keeps_details =
        (has_epochs || retention_ms.is_some()) && session.gateway.features.has(Feature::OffsetDetails);
    for (OffsetCommitRequestTopic { name, partitions }, topic) in topics.into_iter().zip(found) {
        let mut check = |OffsetCommitRequestPartition {
                             partition_index: index,
                             committed_offset: offset,
                             committed_leader_epoch: leader_epoch,
                             committed_metadata: metadata,
                             ..
                         }| {
            is_group_valid?;
            let (topic, _) = session.log_of(&topic, index, AccessAction::Browse).map_err(topic_error)?;
            // Despite the name of its setting, Kafka counts the characters of a Java string.
            if metadata.encode_utf16().count() as i64 > session.gateway.settings.groups.offset_metadata_bytes
            {
                return Err(ErrorCode::OffsetMetadataTooLarge);
            }
            rows.push(OffsetRow {
                group: group.to_owned(),
                topic: topic.name.clone(),
                topic_id: topic.id,
                partition: index,
                offset,
                metadata,
                committed_ms,
                leader_epoch: (keeps_details && leader_epoch >= 0).then_some(leader_epoch),
                // 0 is what a client sends that has left the field unset.
                retention_ms: retention_ms.filter(|time_ms| keeps_details && *time_ms > 0),
            });
            Ok(())
        };
        let partitions = partitions.into_iter().map(|one| PartitionResult {
            partition_index: one.partition_index,
            error_code: code_of(check(one)),
        });
        answers.push(TopicResult { partitions: partitions.collect(), name });
    }
    (rows, answers)
}

/// Sets the error code of `outcome` on all partitions that have no error of their own.
pub(super) fn set_error(topics: &mut [TopicResult], outcome: Result<(), ErrorCode>) {
    let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    partitions
        .filter(|one| one.error_code == ErrorCode::None)
        .for_each(|one| one.error_code = code_of(outcome));
}

/// Maps a topic lookup error to a code that clients expect from a coordinator, which excludes leader errors.
pub(super) fn topic_error(refusal: Refusal) -> ErrorCode {
    match refusal.code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopic => ErrorCode::UnknownTopicOrPartition,
        ErrorCode::TopicAuthorizationFailed | ErrorCode::UnknownTopicId => refusal.code,
        _ => ErrorCode::CoordinatorLoadInProgress,
    }
}

pub(crate) async fn fetch(
    session: &Session,
    version: i16,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let OffsetFetchRequest { group_id: group, topics, groups, require_stable: requires_stable } = request;
    let mut response = OffsetFetchResponse::default();
    let mut seen = BTreeSet::new();
    // librdkafka's admin client crashes if the broker that it was sent to is not the coordinator.
    session.gateway.brokers.await_late_win().await;
    if version < 8 {
        let only = OffsetFetchRequestGroup { group_id: group, topics, ..Default::default() };
        match fetch_group(session, &only, requires_stable).await {
            Ok(topics) => response.topics = topics,
            Err(error) => {
                // Versions 0 and 1 have error codes only per partition.
                let refuse = |TopicPartitions { name, partitions }| {
                    let partitions = partitions.into_iter().map(|index| OffsetFetchResponsePartition {
                        partition_index: index,
                        error_code: error,
                        ..Default::default()
                    });
                    OffsetFetchResponseTopic { name, topic_id: 0, partitions: partitions.collect() }
                };
                response.topics =
                    only.topics.filter(|_| version < 2).into_iter().flatten().map(refuse).collect();
                response.error_code = error;
            }
        }
    }
    for asked in groups.into_iter().filter(|asked| seen.insert(asked.group_id.clone())) {
        response.groups.push(match fetch_group(session, &asked, requires_stable).await {
            Ok(topics) => {
                OffsetFetchResponseGroup { group_id: asked.group_id, topics, error_code: ErrorCode::None }
            }
            Err(error) => {
                OffsetFetchResponseGroup { group_id: asked.group_id, topics: Vec::new(), error_code: error }
            }
        });
    }
    response
}

/// A topic whose offsets are fetched.
struct AskedTopic {
    /// Empty if the request gives the topic id.
    name: String,
    id: Uuid,
    found: FoundTopic,
    indexes: BTreeSet<i32>,
}

/// The topics and partitions of an `OffsetFetch`, without duplicates. A request without topics asks for all
/// partitions in `committed`.
async fn asked_topics(
    session: &Session,
    request: &OffsetFetchRequestGroup,
    committed: &BTreeMap<(String, i32), OffsetRow>,
) -> Vec<AskedTopic> {
    let mut by_name: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    let mut by_id: BTreeMap<Uuid, BTreeSet<i32>> = BTreeMap::new();
    match (&request.topics, &request.topics_by_id) {
        (Some(topics), _) => {
            topics.iter().for_each(|one| by_name.entry(&one.name).or_default().extend(&one.partitions))
        }
        (_, Some(topics)) => {
            topics.iter().for_each(|one| by_id.entry(one.topic_id).or_default().extend(&one.partitions))
        }
        _ => committed.keys().for_each(|(name, index)| by_name.entry(name).or_default().extend([index])),
    }
    let ids: Vec<Uuid> = by_id.keys().copied().collect();
    let mut asked = Vec::new();
    for (found, (id, indexes)) in session.topics_by_id(&ids).await.into_iter().zip(by_id) {
        asked.push(AskedTopic { name: String::new(), id, found, indexes });
    }
    for (name, indexes) in by_name {
        let found = session.topic(name).await;
        asked.push(AskedTopic {
            name: name.to_owned(),
            id: found.as_ref().map_or(0, |topic| topic.uuid),
            found,
            indexes,
        });
    }
    asked
}

async fn fetch_group(
    session: &Session,
    request: &OffsetFetchRequestGroup,
    requires_stable: bool,
) -> Result<Vec<OffsetFetchResponseTopic>, ErrorCode> {
    session.check_group(AccessAction::Observe, &request.group_id, Some("kafka/group.describe"))?;
    let member = request.member_id.as_deref().filter(|_| request.member_epoch >= 0);
    let claim = member.map(|member| MemberClaim { member, instance: None, generation: request.member_epoch });
    let (committed, pending) = session.gateway.coordinator().await?.offsets(&request.group_id, claim).await?;
    let names_topics = request.topics.is_some() || request.topics_by_id.is_some();
    let mut answers = Vec::new();
    for AskedTopic { name, id, found, indexes } in asked_topics(session, request, &committed).await {
        let name = found.as_ref().map_or(name, |topic| topic.name.clone());
        let (topic_id, error) = match found.map_err(topic_error) {
            Ok(topic) => (Some(topic.id), ErrorCode::None),
            Err(ErrorCode::UnknownTopicOrPartition) => (None, ErrorCode::None),
            Err(error @ (ErrorCode::TopicAuthorizationFailed | ErrorCode::UnknownTopicId)) => (None, error),
            Err(error) => return Err(error),
        };
        let answer = |index| {
            let key = (name.clone(), index);
            let none = OffsetFetchResponsePartition {
                partition_index: index,
                error_code: error,
                ..Default::default()
            };
            // Ignore an offset that was committed for a deleted topic of the same name.
            match committed.get(&key).filter(|row| Some(row.topic_id) == topic_id) {
                _ if requires_stable && topic_id.is_some() && pending.contains(&key) => {
                    Some(OffsetFetchResponsePartition { error_code: ErrorCode::UnstableOffsetCommit, ..none })
                }
                Some(row) => Some(OffsetFetchResponsePartition {
                    committed_offset: row.offset,
                    committed_leader_epoch: row.leader_epoch.unwrap_or(-1),
                    metadata: row.metadata.clone(),
                    ..none
                }),
                None => names_topics.then_some(none),
            }
        };
        let partitions: Vec<OffsetFetchResponsePartition> = indexes.into_iter().filter_map(answer).collect();
        if !partitions.is_empty() {
            answers.push(OffsetFetchResponseTopic { name, topic_id: id, partitions });
        }
    }
    Ok(answers)
}

pub(crate) async fn delete(session: &Session, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let deleted = async {
        session.check_group(AccessAction::Manage, &request.group_id, Some("kafka/OffsetDelete"))?;
        let coordinator = session.gateway.coordinator().await?;
        let mut topics = Vec::new();
        for TopicPartitions { name, partitions } in request.topics {
            let topic = session.topic(&name).await;
            let check =
                |index| code_of(session.log_of(&topic, index, AccessAction::Browse).map_err(topic_error));
            let partitions = partitions
                .into_iter()
                .map(|index| PartitionResult { partition_index: index, error_code: check(index) })
                .collect();
            topics.push(TopicResult { name, partitions });
        }
        coordinator.delete_offsets(&request.group_id, &mut topics)?;
        coordinator.flush().await?;
        Ok(OffsetDeleteResponse { topics, ..Default::default() })
    };
    deleted.await.unwrap_or_else(|error| OffsetDeleteResponse { error_code: error, ..Default::default() })
}
