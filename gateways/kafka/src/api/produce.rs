//! `Produce`. Regardless of `acks`, a batch is acknowledged once it is on disk on a majority of replicas.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use phalanx_client::{AccessAction, ProducerSequence, unix_ms};
use phalanx_gateway::Reservation;
use phalanx_kafka_records::{ProducerStamp, RecordBatch, from_message_set, is_message_set};
use tokio::sync::oneshot;

use super::enlist::{RequestTransaction, enlist};
use super::record_limits;
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::error::Refusal;
use crate::limits::BATCH_BYTES_MAX;
use crate::partitions::{CheckedBatch, Destination, Stored};
use crate::topics::KafkaTopic;
use crate::upgrade::stage;

/// The base offset reported for staged records, whose offsets are unknown until they are committed. Most
/// clients count up from the base offset, so -1 would give the second record the offset 0.
const UNKNOWN_OFFSET: i64 = -(1 << 40);

/// Maximum record errors reported for one rejected batch.
pub(super) const INVALID_RECORDS_MAX: usize = 1024;

/// Why a batch was not stored.
pub(super) struct BatchRefusal {
    pub(super) refusal: Refusal,
    /// The batch indexes of the invalid records (KIP-467). Producers may retry the other records.
    pub(super) invalid_records: Vec<i32>,
}

impl<Cause: Into<Refusal>> From<Cause> for BatchRefusal {
    fn from(cause: Cause) -> Self {
        Self { refusal: cause.into(), invalid_records: Vec::new() }
    }
}

/// A batch that is queued for appending.
struct Enqueued {
    outcome: oneshot::Receiver<Result<Stored, Refusal>>,
    append_time_ms: i64,
    /// The base offset to report if the real one is unknown.
    unknown_offset: i64,
}

/// The batches of a request for one topic, each with the index of its partition.
type EnqueuedPartitions = Vec<(i32, Result<Enqueued, BatchRefusal>)>;

/// Validates the batches and queues them for appending. The returned future waits until they are stored.
pub(crate) async fn begin(
    session: &Session,
    version: i16,
    request: ProduceRequest,
    memory: Arc<Reservation>,
) -> impl Future<Output = ProduceResponse> + use<> {
    let bytes = record_bytes(&request);
    let transaction = match &request.transactional_id {
        Some(id) => {
            // The gateway appends transactional batches under its own identity, so it applies the caller's
            // quota here. It throttles first, so that the coordinator's response is fresh.
            Box::pin(session.gateway.callers.throttle(&session.caller, bytes)).await;
            Box::pin(enlist(session, version, id, &request.topic_data)).await
        }
        None => Err(ErrorCode::TransactionalIdAuthorizationFailed.into()),
    };
    let mut pending = Vec::new();
    for TopicProduceData { name, partition_data: partitions } in request.topic_data {
        let topic = if !(-1..=1).contains(&request.acks) {
            Err(ErrorCode::InvalidRequiredAcks.into())
        } else {
            session.topic(&name).await
        };
        let mut enqueued = Vec::new();
        for partition in partitions {
            let index = partition.index;
            let records = partition.records.clone();
            let mut outcome = enqueue(session, version, &topic, partition, &transaction, &memory).await;
            if let Err(BatchRefusal { refusal, .. }) = &mut outcome
                && let Some(stamp) = RecordBatch::accept(records).ok().and_then(|batch| batch.producer())
                && !stamp.is_transactional
            {
                session.lanes.note_refusal(&name, index, sequence_of(stamp), refusal);
            }
            enqueued.push((index, outcome));
        }
        pending.push((name, enqueued));
    }
    let in_flight = session.lanes.end_request(bytes);
    async move {
        let mut response = response_to(pending).await;
        if let Ok(transaction) = transaction {
            transaction.conclude(&mut response).await;
        }
        drop(in_flight);
        drop(memory);
        response
    }
}

async fn response_to(pending: Vec<(String, EnqueuedPartitions)>) -> ProduceResponse {
    let mut response = ProduceResponse::default();
    for (name, enqueued) in pending {
        let mut partitions = Vec::new();
        for (index, enqueued) in enqueued {
            partitions.push(match stored(enqueued).await {
                Ok(produced) => PartitionProduceResponse { index, ..produced },
                // After `UNKNOWN_PRODUCER_ID`, Java retries forever unless it gets a log start offset.
                Err(BatchRefusal { refusal, invalid_records }) => PartitionProduceResponse {
                    index,
                    error_code: refusal.code,
                    error_message: refusal.message,
                    record_errors: invalid_records
                        .into_iter()
                        .map(|index| BatchIndexAndErrorMessage {
                            batch_index: index,
                            batch_index_error_message: None,
                        })
                        .collect(),
                    log_start_offset: 0,
                    ..Default::default()
                },
            });
        }
        response.responses.push(TopicProduceResponse { name, partition_responses: partitions });
    }
    response
}

async fn enqueue(
    session: &Session,
    version: i16,
    topic: &Result<Arc<KafkaTopic>, Refusal>,
    partition: PartitionProduceData,
    transaction: &Result<RequestTransaction, Refusal>,
    memory: &Arc<Reservation>,
) -> Result<Enqueued, BatchRefusal> {
    let gateway = &session.gateway;
    let (topic, log) = session.led_log_of(topic, partition.index, AccessAction::Send)?;
    // A fenced producer must learn that, whatever else is wrong with its batch.
    if let Err(refusal) = transaction
        && matches!(refusal.code, ErrorCode::InvalidProducerEpoch | ErrorCode::InvalidProducerIdMapping)
    {
        return Err(refusal.clone().into());
    }
    let bytes = partition.records.len();
    let bytes_max = topic.configs.batch_bytes_max();
    if bytes > bytes_max {
        let message = format!("the batch has {bytes} bytes, and max.message.bytes is {bytes_max}");
        return Err(Refusal::new(ErrorCode::MessageTooLarge, message).into());
    }
    let (mut batch, memory) = if version < 3 && is_message_set(&partition.records) {
        Box::pin(convert(session, partition.records)).await?
    } else {
        (RecordBatch::accept(partition.records)?, Arc::clone(memory))
    };
    let mut append_time_ms = -1;
    if topic.configs.has_append_time() {
        append_time_ms = unix_ms(SystemTime::now()) as i64;
        batch = batch.with_append_time(append_time_ms);
    }
    let summary = gateway.opener.summarize(&batch).await?;
    record_limits::check(gateway, &topic.configs, &batch, &summary).await?;
    if topic.is_compacted && !summary.has_keys && topic.configs.is_compacted() {
        let invalid_records =
            gateway.opener.run(&batch, |batch| batch.find_keyless(INVALID_RECORDS_MAX)).await?;
        let refusal =
            Refusal::new(ErrorCode::InvalidRecord, "a record for a compacted topic must have a key");
        return Err(BatchRefusal { refusal, invalid_records });
    }
    let stamp = batch.producer();
    let producer = stamp.map(sequence_of);
    let mut checked = CheckedBatch {
        batch,
        summary,
        producer,
        resumes_producer: false,
        ignores_limits: false,
        transaction: 0,
    };
    let mut to = Destination { topic, partition: partition.index, stage: None };
    let mut client = &session.client;
    if let Some(stamp) = stamp.filter(|stamp| stamp.is_transactional) {
        let transaction = transaction.as_ref().map_err(Clone::clone)?;
        if (stamp.id, stamp.epoch) != (transaction.stamp.id, transaction.stamp.epoch) {
            return Err(ErrorCode::InvalidProducerIdMapping.into());
        }
        if !transaction.logs.contains(&log) {
            // The partition, or the permission to write to it, is newer than the coordinator's response.
            return Err(ErrorCode::NotEnoughReplicas.into());
        }
        // A transaction blocks readers, which nodes allow only to callers that manage the topic.
        client = &gateway.own;
        checked.transaction = transaction.number;
        if transaction.number == 0 {
            stage::check_fits(&to.topic, &checked)?;
            checked.producer.iter_mut().for_each(|producer| producer.id = stage::sequence_id(&log));
            to.stage = Some(stage::log_name(&transaction.id, stamp.id, stamp.epoch));
        }
    }
    let outcome = session.lanes.enqueue((gateway, client), to, checked, memory);
    let unknown_offset = if session.knows_unknown_offset { -1 } else { UNKNOWN_OFFSET };
    Ok(Enqueued { outcome, append_time_ms, unknown_offset })
}

fn record_bytes(request: &ProduceRequest) -> usize {
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    partitions.map(|partition| partition.records.len()).sum()
}

fn sequence_of(stamp: ProducerStamp) -> ProducerSequence {
    ProducerSequence::new(stamp.id as u64, stamp.epoch as u32, stamp.sequence as u32)
}

/// Up-converts a legacy message set to a record batch. The memory comes from the response pool: the request
/// has reserved only its compressed size, and could deadlock waiting for more of its own pool.
async fn convert(session: &Session, message_set: Bytes) -> Result<(RecordBatch, Arc<Reservation>), Refusal> {
    session.lanes.flush();
    let mut memory = session.gateway.response_memory.reserve(BATCH_BYTES_MAX).await;
    let batch = session.gateway.opener.spawn(move || from_message_set(message_set, BATCH_BYTES_MAX)).await?;
    if batch.bytes().len() > BATCH_BYTES_MAX {
        return Err(ErrorCode::MessageTooLarge.into());
    }
    memory.shrink_to(batch.bytes().len());
    Ok((batch, Arc::new(memory)))
}

async fn stored(enqueued: Result<Enqueued, BatchRefusal>) -> Result<PartitionProduceResponse, BatchRefusal> {
    let Enqueued { outcome, append_time_ms, unknown_offset } = enqueued?;
    let Stored { offset, start_offset } = outcome.await.map_err(|_| ErrorCode::RequestTimedOut)??;
    Ok(PartitionProduceResponse {
        base_offset: offset.map_or(unknown_offset, |offset| offset as i64),
        log_append_time_ms: append_time_ms,
        log_start_offset: start_offset.map_or(-1, |offset| offset as i64),
        ..Default::default()
    })
}
