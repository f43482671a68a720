//! The stage: a log that buffers the batches of a transaction until it commits. Used only below feature level
//! 10, and for transactions that were open during an upgrade or in an older backup.
//!
//! Each epoch of a transactional producer has its own stage, so deleting the stage fences that producer at
//! every gateway. Its messages are whole batches with the headers `topic`, `topic-id` and `partition`. The
//! names and ids in this module are stored formats.

use std::collections::{BTreeMap, HashMap};

use phalanx_client::{Client, Error, FetchedMessage, Message, ProducerSequence, TopicSettings};
use phalanx_kafka_records::{RecordBatch, whole_batch};
use phalanx_levels::Feature;

use crate::api::in_order;
use crate::codec::ErrorCode;
use crate::coordinator::rows::TransactionRow;
use crate::error::Refusal;
use crate::gateway::GatewayState;
use crate::limits::BATCH_BYTES_MAX;
use crate::partitions::{CARRIER_BIT, CheckedBatch, Destination, SEQUENCE_MODULUS, append_all};
use crate::topics::{KafkaTopic, hash, partition_name};

/// The partition that a staged batch is for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct StagedFor {
    topic: String,
    topic_id: u64,
    partition: i32,
}

pub(crate) fn with_destination(batch: Message, topic: &KafkaTopic, partition: i32) -> Message {
    let batch = batch.header("topic", topic.name.clone()).header("topic-id", topic.id.to_string());
    batch.header("partition", partition.to_string())
}

/// The name of a producer epoch's stage. It includes the transactional id, which access rules refer to.
pub(crate) fn log_name(transactional_id: &str, producer_id: i64, epoch: i16) -> String {
    format!("~gateway.kafka.stage.{:016x}.{producer_id:x}.{epoch}", hash(transactional_id))
}

/// The producer id of a partition's batches within the stage. Sequence numbers are per partition, so each
/// partition counts as a separate producer there.
pub(crate) fn sequence_id(partition_log: &str) -> u64 {
    hash(partition_log)
}

/// The hash that identifies a partition in the row of a staged transaction.
pub(crate) fn partition_hash(topic: &str, partition: i32) -> u64 {
    hash(&partition_name(topic, partition))
}

/// Rejects a batch that would make the commit fail later, at a coordinator of an older version or in a native
/// topic.
pub(crate) fn check_fits(topic: &KafkaTopic, one: &CheckedBatch) -> Result<(), Refusal> {
    if one.needs_parts(BATCH_BYTES_MAX) || !one.summary.fits_messages {
        let message = "this many records or such large headers in a transaction need feature level 10";
        return Err(Refusal::new(ErrorCode::MessageTooLarge, message));
    }
    if topic.is_native && one.summary.opened_bytes > topic.configs.batch_bytes_max() {
        return Err(Refusal::new(ErrorCode::MessageTooLarge, "the batch is too large after decompression"));
    }
    Ok(())
}

pub(crate) async fn create(own: &Client, name: &str) -> Result<(), Error> {
    let settings = TopicSettings {
        // Retention must remove nothing. The stage is trimmed after each transaction.
        retain_bytes: Some(64 << 40),
        length_max: Some(1_000_000_000),
        body_bytes_max: Some(BATCH_BYTES_MAX as u64),
        ..TopicSettings::default()
    };
    own.admin().create_topic(name, settings).await.map(drop)
}

pub(crate) async fn end_offset(gateway: &GatewayState, row: &TransactionRow) -> Result<u64, Error> {
    Ok(gateway.own.log(row.stage()).bounds().await?.end_offset)
}

/// Appends the batches of a committing transaction to their partitions.
///
/// This is idempotent, even if several gateways run it: each transaction is one epoch of one producer in the
/// partitions, and its records are numbered from 0 in stage order, so each is stored once.
pub(crate) async fn carry_out(gateway: &GatewayState, row: &TransactionRow) -> Result<(), Refusal> {
    let stage = gateway.own.log(row.stage());
    let mut sequences: HashMap<StagedFor, u32> = HashMap::new();
    let mut offset = row.stage_start;
    let ignores_limits = gateway.features.has(Feature::WholeCommits);
    while offset < row.stage_end {
        let page = match stage.fetch(offset, 0).await {
            // A stage is deleted only after its commit. The journal of a backup may be older than that.
            Err(error) if error.is_queue_missing() => return Ok(()),
            page => page?,
        };
        if page.bounds.first_offset >= row.stage_end || page.bounds.end_offset < offset {
            // An earlier attempt had finished.
            return Ok(());
        }
        offset = offset.max(page.next_offset);
        let mut by_partition: BTreeMap<StagedFor, Vec<CheckedBatch>> = BTreeMap::new();
        for (position, batch) in
            page.messages.iter().filter(|one| one.offset < row.stage_end).filter_map(read_staged)
        {
            if row.has_partition(&position.topic, position.partition) == Some(false) {
                // Producers add a partition before they write to it, so this batch was aborted.
                tracing::warn!(transactional_id = row.id, position.topic, "skipped a late batch");
                continue;
            }
            let next = sequences.entry(position.clone()).or_default();
            let producer =
                ProducerSequence::new(row.producer_id as u64 | CARRIER_BIT, row.commit_count, *next);
            *next = (*next + batch.count()) % SEQUENCE_MODULUS;
            let summary = gateway.opener.summarize(&batch).await?;
            by_partition.entry(position).or_default().push(CheckedBatch {
                batch,
                summary,
                producer: Some(producer),
                resumes_producer: false,
                ignores_limits,
                transaction: 0,
            });
        }
        let carried =
            by_partition.into_iter().map(|(position, batches)| carry_to(gateway, position, batches));
        in_order(carried).await.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(())
}

async fn carry_to(
    gateway: &GatewayState,
    StagedFor { topic: name, topic_id, partition }: StagedFor,
    batches: Vec<CheckedBatch>,
) -> Result<(), Refusal> {
    // Do not trust the cache alone: a newly added partition must not look like a deleted one.
    let topic = match gateway.topics.get_with(&name, partition).await {
        Ok(topic) if topic.id == topic_id => Ok(topic),
        _ => gateway.topics.read(&name).await,
    };
    let outcomes = match topic {
        // A later topic of this name must not get what was produced for the deleted one.
        Ok(topic) if topic.id != topic_id => return Ok(()),
        Ok(topic) => {
            append_all(gateway, &gateway.own, &Destination { topic, partition, stage: None }, &batches).await
        }
        Err(refusal) => vec![Err(refusal)],
    };
    let mut refusals = outcomes.into_iter().filter_map(Result::err);
    match refusals.find(|refusal| refusal.code != ErrorCode::DuplicateSequenceNumber) {
        // The topic was deleted, and perhaps created again, since the transaction began.
        None
        | Some(Refusal { code: ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownProducerId, .. }) => {
            Ok(())
        }
        // The partition has a later commit of this producer, so it has this commit too.
        Some(Refusal { code: ErrorCode::InvalidProducerEpoch, .. }) => Ok(()),
        Some(refusal) => Err(refusal),
    }
}

fn read_staged(staged: &FetchedMessage) -> Option<(StagedFor, RecordBatch)> {
    let header = |name| str::from_utf8(staged.message.headers.get(name)?).ok();
    let topic_id = header("topic-id")?.parse().ok()?;
    let partition = header("partition")?.parse().ok()?;
    Some((StagedFor { topic: header("topic")?.to_owned(), topic_id, partition }, whole_batch(staged)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_stages_stay_the_same() {
        assert_eq!(log_name("abc", 255, 3), "~gateway.kafka.stage.ba7816bf8f01cfea.ff.3");
        assert_eq!(sequence_id("abc"), 0xba78_16bf_8f01_cfea);
        assert_eq!(partition_hash("t", 1), sequence_id("t~1"));
    }
}
