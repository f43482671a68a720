//! The checks that run before a transactional batch is acknowledged.

use std::time::Duration;

use phalanx_client::TopicLog;
use phalanx_kafka_records::{Record, RecordBatch, append_page};
use phalanx_levels::Feature;
use tokio::time::Instant;

use super::{CheckedBatch, Destination, Stored};
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::gateway::GatewayState;

/// How long a partition is assumed to still have room.
const ROOM_AGE_MAX: Duration = Duration::from_secs(1);

/// Applies back-pressure to staged writes if their partition is full. A staged commit bypasses the limits of
/// its partitions, so they must be checked here.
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

/// Accepts a batch as a duplicate only if the log has exactly these records.
///
/// When librdkafka aborts, it reuses the sequence numbers of the batches that it was about to retry for its
/// next transaction, although their first attempt may still arrive.
pub(super) async fn confirm_repetition(
    gateway: &GatewayState,
    log: &TopicLog,
    one: &CheckedBatch,
    first_offset: u64,
) -> Result<(), Refusal> {
    let log = log.clone().uncommitted();
    // Ignore timestamps: the gateway, and some clients, give a retry new ones.
    let timeless = |(_, record): (i64, Record)| Record { time_ms: 0, ..record };
    let mut repeated = gateway.opener.run(&one.batch, RecordBatch::iter_records).await?.map(timeless);
    let mut offset = first_offset;
    let end = offset + u64::from(one.batch.count());
    while offset < end {
        let mut page = log.fetch(offset, 0).await?;
        if page.bounds.end_offset <= offset {
            return Err(ErrorCode::RequestTimedOut.into());
        }
        page.messages.retain(|message| message.offset < end);
        let next_offset = page.next_offset;
        let mut batches = Vec::new();
        append_page(page, offset, false, &mut batches);
        let mut batches = bytes::Bytes::from(batches);
        while !batches.is_empty() {
            let batch = RecordBatch::split_from(&mut batches)?;
            let stored = gateway.opener.run(&batch, RecordBatch::iter_records).await?.map(timeless);
            if !stored.eq(repeated.by_ref().take(batch.count() as usize)) {
                return Err(ErrorCode::DuplicateSequenceNumber.into());
            }
        }
        offset = next_offset;
    }
    if repeated.next().is_none() { Ok(()) } else { Err(ErrorCode::DuplicateSequenceNumber.into()) }
}

/// Maps the outcome of a batch to the one that makes a transactional producer react correctly.
pub(super) fn explain(
    gateway: &GatewayState,
    to: &Destination,
    outcome: Result<Stored, Refusal>,
) -> Result<Stored, Refusal> {
    let refusal = match outcome {
        Ok(_) if to.stage.is_some() => return Ok(Stored::default()),
        Ok(stored) => return Ok(stored),
        Err(refusal) => refusal,
    };
    // The coordinator may have been a stale one. The producer learns its real state when it retries.
    let retry = Refusal::new(ErrorCode::NotEnoughReplicas, "the transaction has ended");
    Err(match refusal.code {
        // Producers treat this code as success. After `UNKNOWN_PRODUCER_ID` they abort and bump their epoch.
        ErrorCode::DuplicateSequenceNumber => {
            Refusal::new(ErrorCode::UnknownProducerId, "another batch had these sequence numbers")
        }
        ErrorCode::InvalidProducerEpoch if to.stage.is_none() => retry,
        // A stage is deleted by the next epoch, and also by an upgrade.
        ErrorCode::UnknownTopicOrPartition if to.stage.is_some() => {
            if gateway.features.has(Feature::Markers) {
                retry
            } else {
                Refusal::new(
                    ErrorCode::InvalidProducerEpoch,
                    "the producer was replaced, or its transaction timed out",
                )
            }
        }
        _ => refusal,
    })
}
