//! What is checked before a batch of a transaction is acknowledged. Its commit cannot refuse it any more.

use std::time::Duration;

use phalanx_client::{Appended, Error, TopicLog};
use phalanx_kafka_records::{Record, RecordBatch, whole_batch};
use tokio::time::Instant;

use super::append::refusal;
use super::{CheckedBatch, Destination};
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::gateway::GatewayState;

/// A partition that had room is not asked again for this long.
const ROOM_AGE_MAX: Duration = Duration::from_secs(1);

/// A commit passes the limits of its partitions, so this is where a full one holds its producers back.
pub(super) async fn check_room(gateway: &GatewayState, to: &Destination) -> Result<(), Refusal> {
    if to.topic.had_room_at.lock().get(&to.partition).is_some_and(|at| at.elapsed() < ROOM_AGE_MAX) {
        return Ok(());
    }
    match gateway.own.log(to.topic.log_name(to.partition)).is_full().await {
        Ok(false) => {
            to.topic.had_room_at.lock().insert(to.partition, Instant::now());
            Ok(())
        }
        Ok(true) => Err(Refusal::new(ErrorCode::NotEnoughReplicas, "the partition is full")),
        Err(error) => Err(Refusal::new(ErrorCode::NotLeaderOrFollower, error.to_string())),
    }
}

/// Lets a batch count as a repetition only if the stage has these very records.
///
/// When librdkafka aborts, it gives the numbers of the batches that it was about to repeat to those of its
/// next transaction, although the first attempt may have arrived.
pub(super) async fn confirm(
    gateway: &GatewayState,
    stage: &TopicLog,
    one: &CheckedBatch,
    outcome: Result<Appended, Error>,
) -> Result<u64, Refusal> {
    // After this code a producer aborts, and goes on with a new epoch.
    let reused = || Refusal::new(ErrorCode::UnknownProducerId, "another batch had these sequence numbers");
    let offset = match outcome {
        Ok(appended) if appended.repeated => appended.first_offset,
        Ok(appended) => return Ok(appended.first_offset),
        Err(Error::Duplicate { .. }) => return Err(reused()),
        Err(error) => return Err(refusal(error)),
    };
    let page = stage.fetch(offset, 1).await?;
    if page.bounds.end_offset <= offset {
        return Err(ErrorCode::RequestTimedOut.into());
    }
    let first = page.messages.first().filter(|first| first.offset == offset);
    let staged = first.and_then(whole_batch).ok_or_else(reused)?;
    if staged == one.batch {
        return Ok(offset);
    }
    // The gateway, and some clients, give a repetition another time.
    let timeless = |(_, record)| Record { time_ms: 0, ..record };
    let is_same = move |batch: &RecordBatch| {
        Ok(batch.records()?.into_iter().map(timeless).eq(staged.records()?.into_iter().map(timeless)))
    };
    if gateway.opener.run(&one.batch, is_same).await? { Ok(offset) } else { Err(reused()) }
}
