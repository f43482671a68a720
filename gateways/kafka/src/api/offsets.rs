//! `OffsetCommit`, `OffsetFetch` and `OffsetDelete`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use phalanx_client::{AccessAction, unix_ms};

use super::code_of;
use super::groups::coordinator_for;
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::coordinator::{MemberClaim, OffsetRow};
use crate::error::Refusal;
use crate::feature_level::OFFSET_DETAILS_LEVEL;
use crate::limits::{OFFSET_METADATA_BYTES_MAX, OFFSET_RETENTION_MS_MAX};

pub(crate) async fn commit(session: &Session, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let OffsetCommitRequest { group, generation, member, instance, retention_ms, topics } = request;
    let retention_ms = granted_retention_ms(retention_ms, session.gateway.settings.offsets_retention_ms);
    let (rows, mut topics) = check_offsets(session, &group, topics, retention_ms).await;
    let committed = async {
        let coordinator = coordinator_for(session, &group).await?;
        coordinator.commit(
            &group,
            MemberClaim { member: &member, instance: instance.as_deref(), generation },
            rows,
        )?;
        coordinator.flush().await
    };
    set_error(&mut topics, committed.await);
    OffsetCommitResponse { topics, ..Default::default() }
}

/// The offsets that may be committed, and the answer for all.
pub(super) async fn check_offsets(
    session: &Session,
    group: &str,
    topics: Vec<CommitTopic>,
    retention_ms: Option<u64>,
) -> (Vec<OffsetRow>, Vec<TopicErrors>) {
    let (mut rows, mut answers, committed_ms) = (Vec::new(), Vec::new(), unix_ms(SystemTime::now()));
    let is_group_valid = session.check_group(AccessAction::Receive, group, None);
    let has_epochs = topics.iter().flat_map(|topic| &topic.partitions).any(|one| one.leader_epoch >= 0);
    let keeps_details = (has_epochs || retention_ms.is_some())
        && session.gateway.level.is_at_least(OFFSET_DETAILS_LEVEL).await;
    for CommitTopic { name, partitions } in topics {
        let topic = session.topic(&name).await;
        let mut check = |CommitPartition { index, offset, leader_epoch, metadata, .. }| {
            is_group_valid?;
            let (topic, _) = session.log_of(&topic, index, AccessAction::Browse).map_err(topic_error)?;
            if metadata.len() > OFFSET_METADATA_BYTES_MAX {
                return Err(ErrorCode::OffsetMetadataTooLarge);
            }
            let (group, topic, topic_id) = (group.to_owned(), topic.name.clone(), topic.id);
            rows.push(OffsetRow {
                group,
                topic,
                topic_id,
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
        let partitions =
            partitions.into_iter().map(|one| PartitionError { index: one.index, error: code_of(check(one)) });
        answers.push(TopicErrors { partitions: partitions.collect(), name });
    }
    (rows, answers)
}

/// `None`: the commit has not asked for a retention of its own.
fn granted_retention_ms(asked_ms: i64, operators_ms: u64) -> Option<u64> {
    Some(u64::try_from(asked_ms).ok()?.min(OFFSET_RETENTION_MS_MAX.max(operators_ms)))
}

/// Gives the outcome to all partitions that have no error of their own.
pub(super) fn set_error(topics: &mut [TopicErrors], outcome: Result<(), ErrorCode>) {
    let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    partitions.filter(|one| one.error == ErrorCode::None).for_each(|one| one.error = code_of(outcome));
}

/// Clients do not expect errors about leaders from a coordinator.
pub(super) fn topic_error(refusal: Refusal) -> ErrorCode {
    match refusal.code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopic => ErrorCode::UnknownTopicOrPartition,
        ErrorCode::TopicAuthorizationFailed => refusal.code,
        _ => ErrorCode::CoordinatorLoadInProgress,
    }
}

pub(crate) async fn fetch(
    session: &Session,
    version: i16,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let OffsetFetchRequest { group, topics, groups, requires_stable } = request;
    let (mut response, mut seen) = (OffsetFetchResponse::default(), BTreeSet::new());
    // librdkafka's admin client crashes if the broker that it was sent to is not the coordinator.
    session.gateway.brokers.await_late_win().await;
    if version < 8 {
        match fetch_group(session, &group, None, topics.as_deref(), requires_stable).await {
            Ok(topics) => response.topics = topics,
            Err(error) => {
                // Versions 0 and 1 have room for an error only in the partitions.
                let refuse = |TopicPartitions { name, partitions }| {
                    let partitions = partitions.into_iter().map(|index| PartitionOffset {
                        index,
                        error,
                        ..Default::default()
                    });
                    TopicOffsets { name, partitions: partitions.collect() }
                };
                response.topics = topics.filter(|_| version < 2).into_iter().flatten().map(refuse).collect();
                response.error = error;
            }
        }
    }
    for OffsetFetchGroup { group, member, epoch, topics } in groups {
        let claim = member.as_deref().filter(|_| epoch >= 0).map(|member| MemberClaim {
            member,
            instance: None,
            generation: epoch,
        });
        if seen.insert(group.clone()) {
            response.groups.push(
                match fetch_group(session, &group, claim, topics.as_deref(), requires_stable).await {
                    Ok(topics) => GroupOffsets { group, topics, error: ErrorCode::None },
                    Err(error) => GroupOffsets { group, topics: Vec::new(), error },
                },
            );
        }
    }
    response
}

/// `wanted` is `None` for all offsets of the group.
async fn fetch_group(
    session: &Session,
    group: &str,
    claim: Option<MemberClaim<'_>>,
    wanted: Option<&[TopicPartitions]>,
    requires_stable: bool,
) -> Result<Vec<TopicOffsets>, ErrorCode> {
    session.check_group(AccessAction::Observe, group, None)?;
    let (committed, pending) = session.gateway.coordinator().await?.offsets(group, claim).await?;
    let mut asked: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    match wanted {
        Some(topics) => {
            topics.iter().for_each(|topic| asked.entry(&topic.name).or_default().extend(&topic.partitions))
        }
        None => committed.keys().for_each(|(topic, index)| asked.entry(topic).or_default().extend([index])),
    }
    let mut answers = Vec::new();
    for (name, indexes) in asked {
        let (topic_id, error) = match session.topic(name).await.map_err(topic_error) {
            Ok(topic) => (Some(topic.id), ErrorCode::None),
            Err(ErrorCode::UnknownTopicOrPartition) => (None, ErrorCode::None),
            Err(error @ ErrorCode::TopicAuthorizationFailed) => (None, error),
            Err(error) => return Err(error),
        };
        let answer = |index| {
            let key = (name.to_owned(), index);
            let none = PartitionOffset { index, error, ..Default::default() };
            // What was committed for an earlier topic of this name says nothing about this one.
            match committed.get(&key).filter(|row| Some(row.topic_id) == topic_id) {
                _ if requires_stable && topic_id.is_some() && pending.contains(&key) => {
                    Some(PartitionOffset { error: ErrorCode::UnstableOffsetCommit, ..none })
                }
                Some(row) => Some(PartitionOffset {
                    offset: row.offset,
                    leader_epoch: row.leader_epoch.unwrap_or(-1),
                    metadata: row.metadata.clone(),
                    ..none
                }),
                None => wanted.map(|_| none),
            }
        };
        let partitions: Vec<PartitionOffset> = indexes.into_iter().filter_map(answer).collect();
        if !partitions.is_empty() {
            answers.push(TopicOffsets { name: name.to_owned(), partitions });
        }
    }
    Ok(answers)
}

pub(crate) async fn delete(session: &Session, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let deleted = async {
        session.check_group(AccessAction::Manage, &request.group, Some("kafka/OffsetDelete"))?;
        let coordinator = session.gateway.coordinator().await?;
        let mut topics = Vec::new();
        for TopicPartitions { name, partitions } in request.topics {
            let error = match session.topic(&name).await {
                Ok(_) => coordinator.delete_offsets(&request.group, &name, &partitions)?,
                Err(refusal) => topic_error(refusal),
            };
            let partitions = partitions.into_iter().map(|index| PartitionError { index, error }).collect();
            topics.push(TopicErrors { name, partitions });
        }
        coordinator.flush().await?;
        Ok(OffsetDeleteResponse { topics, ..Default::default() })
    };
    deleted.await.unwrap_or_else(|error| OffsetDeleteResponse { error, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_cannot_keep_its_offsets_for_ever() {
        let granted = [-1, 5, i64::MAX].map(|asked_ms| granted_retention_ms(asked_ms, 1));
        assert_eq!(granted, [None, Some(5), Some(OFFSET_RETENTION_MS_MAX)]);
        let operators_ms = 2 * OFFSET_RETENTION_MS_MAX;
        assert_eq!(granted_retention_ms(i64::MAX, operators_ms), Some(operators_ms));
    }
}
