//! `ListOffsets` and `DeleteRecords`: positions in a partition.

use std::sync::Arc;

use phalanx_client::{AccessAction, TopicLog};
use phalanx_kafka_records::whole_batch;

use super::in_order;
use crate::acl::operations::DELETE_TOPIC;
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::coordinator::Barrier;
use crate::error::Refusal;
use crate::topics::KafkaTopic;

// What stands for a position in place of a time.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const HIGHEST_TIME: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

const READ_COMMITTED: i8 = 1;

pub(crate) async fn list_offsets(session: &Session, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let mut response = ListOffsetsResponse::default();
    let barrier = &Barrier::new(&session.gateway, request.isolation_level == READ_COMMITTED);
    for ListOffsetsTopic { name, partitions } in request.topics {
        let topic = &session.topic(&name).await;
        let list = |ListOffsetsPartition { index, time_ms, offsets_max, .. }| async move {
            match find(session, barrier, topic, index, time_ms).await {
                Ok((offset, time_ms)) => {
                    let offsets = Vec::from_iter((offset >= 0 && offsets_max > 0).then_some(offset));
                    ListedOffset { index, offsets, offset, time_ms, ..Default::default() }
                }
                Err(refusal) => ListedOffset { index, error: refusal.code, ..Default::default() },
            }
        };
        response
            .topics
            .push(ListedTopic { partitions: in_order(partitions.into_iter().map(list)).await, name });
    }
    response
}

/// The offset and the time of its record. -1: there is none.
pub(crate) async fn find(
    session: &Session,
    barrier: &Barrier<'_>,
    topic: &Result<Arc<KafkaTopic>, Refusal>,
    partition: i32,
    time_ms: i64,
) -> Result<(i64, i64), Refusal> {
    let (topic, name) = session.log_of(topic, partition, AccessAction::Observe)?;
    let log = session.client.log(&name);
    // A search by time must not miss a commit that is still on its way.
    if matches!(time_ms, HIGHEST_TIME | 0..) {
        barrier.wait_for_commits(&topic, partition).await?;
    }
    let found = match time_ms {
        LATEST => {
            barrier.wait(&topic, partition).await?;
            return Ok((log.bounds().await?.end_offset as i64, -1));
        }
        LATEST_TIERED => None,
        EARLIEST | EARLIEST_LOCAL => return Ok((log.bounds().await?.first_offset as i64, -1)),
        HIGHEST_TIME => log.find_highest_time().await?,
        0.. => log.find_time(time_ms as u64).await?,
        _ => return Err(ErrorCode::UnsupportedVersion.into()),
    };
    let Some(found) = found else { return Ok((-1, -1)) };
    let first = (found.offset as i64, found.time_ms as i64);
    if found.records <= 1 {
        return Ok(first);
    }
    // The caller learns only a position, so it needs no right to read the batch.
    let wanted_ms = if time_ms == HIGHEST_TIME { first.1 } else { time_ms };
    find_in_batch(session, &session.gateway.own.log(&name), found.offset, wanted_ms).await
}

async fn find_in_batch(
    session: &Session,
    log: &TopicLog,
    offset: u64,
    time_ms: i64,
) -> Result<(i64, i64), Refusal> {
    let page = log.fetch(offset, 1).await?;
    let Some((base, batch)) =
        page.messages.first().and_then(|first| Some((first.offset as i64, whole_batch(first)?)))
    else {
        return Ok((page.bounds.first_offset.max(offset) as i64, -1));
    };
    let (from, end) = (page.bounds.first_offset as i64 - base, base + i64::from(batch.count()));
    let found = session.gateway.opener.run(&batch, move |batch| batch.find_time(from, time_ms)).await?;
    // Without one, the record was deleted from this batch, and what follows is the nearest.
    Ok(found.map_or((end, -1), |(position, time_ms)| (base + position, time_ms)))
}

pub(crate) async fn delete_records(
    session: &Session,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let mut response = DeleteRecordsResponse::default();
    let barrier = &Barrier::new(&session.gateway, false);
    for DeleteRecordsTopic { name, partitions } in request.topics {
        let topic = &session.if_describable(&name, session.gateway.topics.get(&name).await).await;
        let delete = |DeleteRecordsPartition { index, offset }| async move {
            match trim(session, barrier, topic, index, offset).await {
                Ok(start) => TrimmedPartition { index, start_offset: start as i64, error: ErrorCode::None },
                Err(refusal) => TrimmedPartition { index, start_offset: -1, error: refusal.code },
            }
        };
        response
            .topics
            .push(TrimmedTopic { partitions: in_order(partitions.into_iter().map(delete)).await, name });
    }
    response
}

async fn trim(
    session: &Session,
    barrier: &Barrier<'_>,
    topic: &Result<Arc<KafkaTopic>, Refusal>,
    partition: i32,
    offset: i64,
) -> Result<u64, Refusal> {
    let topic = topic.clone()?;
    if !topic.has(partition) {
        return Err(ErrorCode::UnknownTopicOrPartition.into());
    }
    let name = topic.log_name(partition);
    let logs = std::slice::from_ref(&name);
    session.check_operation(&DELETE_TOPIC, &topic.name, logs, Some("kafka/DeleteRecords")).await?;
    if topic.configs.is_compacted() && !topic.configs.deletes() {
        return Err(ErrorCode::PolicyViolation.into());
    }
    if offset == LATEST {
        barrier.wait_for_commits(&topic, partition).await?;
    }
    let log = session.gateway.own.log(name);
    let end = log.bounds().await?.end_offset;
    let before =
        if offset == LATEST { Some(end) } else { u64::try_from(offset).ok().filter(|offset| *offset <= end) };
    Ok(log.trim(before.ok_or(ErrorCode::OffsetOutOfRange)?).await?.first_offset)
}
