//! `Logs.Append`: appends batches of records to a topic.
//!
//! All batches of a call are one command, so they keep their order and are committed together. Each batch
//! still gets its own result, and may be rejected alone.
//!
//! Before the log, a batch is checked only against limits that depend on no state. So a retry is never
//! rejected here if the first attempt was accepted.

use std::time::Duration;

use phalanx_proto::v1;
use phalanx_state_machine::command::{
    Append, AppendBatch, Command, CommandKind, IfLatest, MessageRecords, ProducerSequence, Send,
};
use phalanx_state_machine::limits::{APPEND_BATCHES_MAX, APPEND_CONDITIONS_MAX, SEND_MESSAGES_MAX};
use phalanx_state_machine::reply::{Appended, Rejection, Reply};
use tokio::time::Instant;
use tonic::Status;

use super::{no_topic, with_log};
use crate::api::messages::limits::{BATCH_BYTES_MAX, GROUP_BYTES_MAX};
use crate::api::messages::{accept_each, at_most};
use crate::routing::router::LocalQueue;
use crate::status::Reason;
use crate::{convert, status};

/// Polling interval of a call that waits for the remaining parts of another producer's batch.
const CONTINUATION_POLL: Duration = Duration::from_millis(5);
/// Number of polls after which the call proposes again anyway, because only the state machine knows when that
/// producer has timed out.
const CONTINUATION_POLLS_MAX: usize = 200;

/// Checks the limits of a whole call.
pub(super) fn check_size(batches: &[v1::AppendBatch]) -> Result<(), Status> {
    if batches.is_empty() {
        return Err(status::invalid("batches", "must hold at least one batch"));
    }
    let messages = || batches.iter().flat_map(|batch| &batch.messages);
    let bytes = messages().filter_map(|one| one.message.as_ref()).map(|message| message.len()).sum();
    let conditions = batches.iter().map(|batch| batch.if_latest.len()).sum();
    at_most("batches", "count", batches.len(), APPEND_BATCHES_MAX)?;
    at_most("batches", "messages together", messages().count(), SEND_MESSAGES_MAX)?;
    at_most("batches", "bytes together", bytes, BATCH_BYTES_MAX)?;
    at_most("batches", "conditions together", conditions, APPEND_CONDITIONS_MAX)
}

/// Whether `keeps_key` would have an effect, which is so only in a compacted topic. In other topics a sender
/// may set it at any feature level.
pub(super) fn needs_kept_keys(local: &LocalQueue, batches: &[v1::AppendBatch]) -> bool {
    batches.iter().flat_map(|batch| &batch.messages).any(|one| one.keeps_key)
        && local
            .replica
            .group
            .read(|machine| machine.queue_settings(local.uid).is_some_and(|(settings, _)| settings.compact))
}

/// Whether the batch uses a field that came with the feature level of log transactions.
pub(super) fn needs_transactions_level(batch: &v1::AppendBatch) -> bool {
    batch.transaction != 0
        || batch.marker != 0
        || batch.is_continued
        || batch.messages.iter().any(|one| one.deletes_key || one.extra_retention_ms != 0)
}

/// Serves an append on the leader. `topic_path` is `namespace/topic`. For `shares_frame`, see
/// [`accept_each`].
pub(super) async fn serve(
    local: LocalQueue,
    batches: &[v1::AppendBatch],
    topic_path: &str,
    shares_frame: bool,
    deadline: Instant,
) -> Result<v1::AppendResponse, Status> {
    // Only fail here if the name is not a topic's. A missing topic is left to the state machine, because this
    // replica may not have applied its creation yet.
    if with_log(&local, |_| ()).is_err_and(|error| status::has_reason(&error, Reason::QueueNotFound)) {
        return Err(no_topic());
    }
    let (rejections, applied) = loop {
        let mut append = Append { uid: local.uid, batches: Vec::with_capacity(batches.len()) };
        let mut rejections = Vec::with_capacity(batches.len());
        for batch in batches {
            let accepted = batch_from_proto(batch, topic_path, shares_frame, local.replica.clock.level());
            rejections.push(accepted.map(|batch| append.batches.push(batch)).err());
        }
        let command = Command::from(CommandKind::Append(append));
        match local.replica.batcher.enqueue(command, deadline)?.await? {
            Reply::Appended(results) => break (rejections, results),
            // Both rejections are temporary. `QueueFull` for the whole command means that another producer is
            // in the middle of a batch of several parts. `Unsupported` occurs because a shard learns of a new
            // feature level a moment after its node does.
            Reply::Rejected(Rejection::QueueFull(_) | Rejection::Unsupported)
                if Instant::now() < deadline =>
            {
                wait_for_continuation(&local).await;
            }
            other => return Err(status::unexpected_reply(other)),
        }
    };
    let log_start_offset = with_log(&local, |log| log.bounds().first_offset).ok();
    // Merge the results of the applied batches with the rejections before the log, in the order of the
    // request.
    let mut applied = applied.into_iter().map(|result| result_to_proto(result, log_start_offset));
    let results = rejections.into_iter().filter_map(|rejection_before_log| {
        rejection_before_log.as_ref().map(failed_result).or_else(|| applied.next())
    });
    Ok(v1::AppendResponse { results: results.collect() })
}

/// Waits until the topic expects no further part of a batch, or for a bounded time.
async fn wait_for_continuation(local: &LocalQueue) {
    for _ in 0..CONTINUATION_POLLS_MAX {
        tokio::time::sleep(CONTINUATION_POLL).await;
        if !with_log(local, |log| log.is_continued()).unwrap_or(false) {
            return;
        }
    }
}

fn batch_from_proto(
    batch: &v1::AppendBatch,
    topic_path: &str,
    shares_frame: bool,
    level: u32,
) -> Result<AppendBatch, Status> {
    let request = convert::optional_id("request_id", &batch.request_id)?;
    if request.is_some() && batch.producer.is_some() {
        return Err(status::invalid("producer", "must not be given together with request_id"));
    }
    for condition in &batch.if_latest {
        at_most("if_latest.key", "bytes", condition.key.len(), GROUP_BYTES_MAX)?;
    }
    let encoded = batch.messages.iter().map(|one| one.message.clone().unwrap_or_default()).collect();
    // The topic's limit on bodies can change, so only record the size here, and let the state machine check
    // it.
    let mut largest_body_bytes = 0;
    let messages = accept_each(encoded, topic_path, shares_frame, level, |_, body_bytes| {
        largest_body_bytes = largest_body_bytes.max(body_bytes as u64);
        Ok(())
    })?;
    let records = |one: &v1::AppendMessage| MessageRecords {
        count: one.records.max(1),
        time_ms: one.time_ms,
        keeps_key: one.keeps_key,
        deletes_key: one.deletes_key,
        extra_retention_ms: one.extra_retention_ms,
    };
    let condition = |one: &v1::IfLatest| IfLatest { key: one.key.clone(), offset: one.offset };
    Ok(AppendBatch {
        send: Send { request, messages, ..Send::default() },
        contents: batch.messages.iter().map(records).collect(),
        producer: batch.producer.map(|v1::ProducerSequence { id, epoch, first }| ProducerSequence {
            id,
            epoch,
            first,
        }),
        if_latest: batch.if_latest.iter().map(condition).collect(),
        if_no_subscriptions: batch.if_no_subscriptions,
        largest_body_bytes,
        resumes_producer: batch.resumes_producer,
        ignores_limits: batch.ignores_limits,
        transaction: batch.transaction,
        marker: batch.marker,
        is_continued: batch.is_continued,
    })
}

fn result_to_proto(result: Result<Appended, Rejection>, log_start_offset: Option<u64>) -> v1::AppendResult {
    match result {
        Ok(appended) => v1::AppendResult {
            failure: None,
            first_offset: appended.first_offset,
            first_sequence: appended.first_sequence,
            repeated: appended.is_repeated(),
            log_start_offset,
        },
        Err(rejection) => failed_result(&status::from_rejection(&rejection)),
    }
}

fn failed_result(error: &Status) -> v1::AppendResult {
    v1::AppendResult { failure: Some(status::to_failure(error, false)), ..v1::AppendResult::default() }
}
