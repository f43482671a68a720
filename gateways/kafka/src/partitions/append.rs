//! Appends batches to a partition: as one message per batch, or as one message per record if clients of other
//! protocols may read them.

use std::sync::Arc;
use std::time::SystemTime;

use phalanx_client::limits::{APPEND_BATCHES_MAX, APPEND_MESSAGES_MAX};
use phalanx_client::{
    AppendBatch, AppendMessage, Appended, Client, Error, Message, ProducerSequence, TopicLog, unix_ms,
};
use phalanx_kafka_records::{BatchSummary, CONTENT_TYPE, Record, RecordBatch, to_fitting_message};
use phalanx_levels::Feature;

use super::{parts, transactional};
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::gateway::GatewayState;
use crate::topics::KafkaTopic;
use crate::upgrade::stage;

/// Approximate overhead of a record or a header, in memory and in a call.
pub(super) const OVERHEAD_BYTES: usize = 128;
/// Maximum overhead of a whole batch in a call. A staged batch also carries its topic's name.
const WHOLE_OVERHEAD_BYTES: usize = 512;
/// A timestamp less than this far in the future is ordinary clock skew, and does not extend retention.
const AHEAD_MS_MIN: u64 = 100;

/// A batch whose records have been validated.
pub(crate) struct CheckedBatch {
    pub(crate) batch: RecordBatch,
    pub(crate) summary: BatchSummary,
    pub(crate) producer: Option<ProducerSequence>,
    pub(crate) resumes_producer: bool,
    /// Whether the batch bypasses the partition's limits, because its commit is already decided.
    pub(crate) ignores_limits: bool,
    /// The transaction number, or 0 if the batch is staged or not transactional.
    pub(crate) transaction: u64,
}

/// Where a batch was stored. Each field is `None` if it is unknown.
#[derive(Clone, Copy, Default)]
pub(crate) struct Stored {
    /// The base offset of the batch.
    pub(crate) offset: Option<u64>,
    /// The log start offset of the partition.
    pub(crate) start_offset: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct Destination {
    pub(crate) topic: Arc<KafkaTopic>,
    pub(crate) partition: i32,
    /// The stage in which the batches wait until their transaction commits, if they are staged.
    pub(crate) stage: Option<String>,
}

impl CheckedBatch {
    /// Whether the records, as individual messages, are too many or too large for one call.
    pub(crate) fn needs_parts(&self, bytes_max: usize) -> bool {
        self.batch.count() as usize > APPEND_MESSAGES_MAX || self.bytes_as_messages() > bytes_max
    }

    /// Converts the records to messages lazily.
    pub(super) async fn messages(
        &self,
        gateway: &GatewayState,
        topic: &KafkaTopic,
    ) -> Result<impl Iterator<Item = AppendMessage> + Send + use<>, Refusal> {
        let has_append_time = self.batch.has_append_time() && gateway.features.has(Feature::AppendTime);
        let is_compacted = topic.is_compacted;
        let bytes_max = gateway.settings.batch_bytes_max();
        let convert = move |(_, record): (i64, Record)| {
            to_fitting_message(&record, is_compacted, has_append_time, bytes_max)
        };
        Ok(gateway.opener.run(&self.batch, RecordBatch::iter_records).await?.map(convert))
    }

    /// The estimated size of the records as individual messages. Headers may be stored twice.
    fn bytes_as_messages(&self) -> usize {
        let copies = if self.summary.header_count > self.batch.count() as usize { 2 } else { 1 };
        copies * self.summary.opened_bytes
            + OVERHEAD_BYTES * (self.batch.count() as usize + self.summary.header_count)
    }

    fn as_whole(&self, to: &Destination) -> AppendBatch {
        let mut message = Message::new(self.batch.bytes().clone()).content_type(CONTENT_TYPE);
        if to.stage.is_some() {
            message = stage::with_destination(message, &to.topic, to.partition);
        }
        let time_ms = u64::try_from(self.summary.highest_time_ms).ok();
        let mut whole = self.with_messages([AppendMessage::new(message, self.batch.count(), time_ms)]);
        whole.if_no_subscriptions = to.stage.is_none();
        whole
    }

    pub(super) fn with_messages(&self, messages: impl IntoIterator<Item = AppendMessage>) -> AppendBatch {
        let mut batch = AppendBatch::new(messages);
        batch.producer = self.producer;
        batch.resumes_producer = self.resumes_producer;
        batch.ignores_limits = self.ignores_limits;
        batch.transaction = self.transaction;
        batch
    }
}

/// Appends batches in order, and returns the outcome of each.
pub(crate) async fn append_all(
    gateway: &GatewayState,
    client: &Client,
    to: &Destination,
    batches: &[CheckedBatch],
) -> Vec<Result<Stored, Refusal>> {
    if to.stage.is_some()
        && let Err(refusal) = transactional::check_room(gateway, to).await
    {
        return vec![Err(refusal); batches.len()];
    }
    let log = client.log(to.stage.clone().unwrap_or_else(|| to.topic.log_name(to.partition)));
    let mut outcomes = Vec::with_capacity(batches.len());
    let bytes_max = gateway.settings.call_bytes_max();
    while outcomes.len() < batches.len() {
        let rest = &batches[outcomes.len()..];
        // A retry is deduplicated only in the form of its first attempt, so a batch with parts tries both.
        if to.stage.is_none()
            && to.topic.stores_messages(to.partition)
            && (to.topic.always_stores_messages() || !parts::are_needed(gateway, to, &rest[0]).await)
        {
            let limits = (parts::records_max(gateway, to, rest).await, bytes_max);
            let call = first_call(rest, limits, |one| (one.batch.count() as usize, one.bytes_as_messages()));
            outcomes.extend(append_messages(gateway, &log, to, call).await);
            continue;
        }
        let call = first_call(rest, (APPEND_MESSAGES_MAX, bytes_max), |one| {
            (1, one.batch.bytes().len() + WHOLE_OVERHEAD_BYTES)
        });
        let appended = append(gateway, &log, call.iter().map(|one| one.as_whole(to)).collect()).await;
        let mut needs_messages = false;
        for (one, outcome) in call.iter().zip(appended) {
            if outcome.as_ref().is_err_and(Error::has_subscriptions) {
                to.topic.note_subscription(to.partition);
                needs_messages = true;
            }
            needs_messages |= matches!(outcome, Err(Error::SequenceGap { .. }))
                && to.stage.is_none()
                && parts::are_needed(gateway, to, one).await;
            // The later batches of an idempotent producer then failed with a sequence gap. Resend them too.
            if needs_messages && outcome.as_ref().is_err_and(|error| !error.is_outcome_unknown()) {
                outcomes.extend(append_messages(gateway, &log, to, std::slice::from_ref(one)).await);
            } else {
                outcomes.push(conclude(gateway, &log, to, one, outcome).await);
            }
        }
    }
    outcomes
}

async fn conclude(
    gateway: &GatewayState,
    log: &TopicLog,
    to: &Destination,
    one: &CheckedBatch,
    outcome: Result<Appended, Error>,
) -> Result<Stored, Refusal> {
    let appended = outcome.map_err(refusal)?;
    if appended.repeated && (one.transaction != 0 || to.stage.is_some()) {
        Box::pin(transactional::confirm_repetition(gateway, log, one, appended.first_offset)).await?;
    }
    Ok(Stored { offset: Some(appended.first_offset), start_offset: appended.log_start_offset })
}

/// The longest prefix of `batches` that fits into one call, but at least one batch. `size` returns the
/// message count and the bytes of a batch.
fn first_call(
    batches: &[CheckedBatch],
    (messages_max, bytes_max): (usize, usize),
    size: impl Fn(&CheckedBatch) -> (usize, usize),
) -> &[CheckedBatch] {
    let mut messages = 0;
    let mut bytes = 0;
    let fitting =
        batches.iter().take(APPEND_BATCHES_MAX).map(size).take_while(|(more_messages, more_bytes)| {
            messages += more_messages;
            bytes += more_bytes;
            messages <= messages_max && bytes <= bytes_max
        });
    &batches[..fitting.count().max(1)]
}

async fn append_messages(
    gateway: &GatewayState,
    log: &TopicLog,
    to: &Destination,
    batches: &[CheckedBatch],
) -> Vec<Result<Stored, Refusal>> {
    if let [one] = batches
        && parts::are_needed(gateway, to, one).await
    {
        return vec![Box::pin(parts::append_in_parts(gateway, log, to, one)).await];
    }
    let _memory =
        gateway.opened_memory.reserve(batches.iter().map(CheckedBatch::bytes_as_messages).sum()).await;
    let mut opened = Vec::new();
    for one in batches {
        match one.messages(gateway, &to.topic).await {
            Ok(messages) => opened.push(one.with_messages(messages)),
            Err(refusal) => return vec![Err(refusal); batches.len()],
        }
    }
    let mut outcomes = Vec::new();
    for (one, outcome) in batches.iter().zip(append(gateway, log, opened).await) {
        outcomes.push(conclude(gateway, log, to, one, outcome).await);
    }
    outcomes
}

pub(super) async fn append(
    gateway: &GatewayState,
    log: &TopicLog,
    mut batches: Vec<AppendBatch>,
) -> Vec<Result<Appended, Error>> {
    let now_ms = unix_ms(SystemTime::now());
    for batch in &mut batches {
        let ahead_ms =
            |one: &AppendMessage| one.time_ms?.checked_sub(now_ms).filter(|ms| *ms >= AHEAD_MS_MIN);
        if batch.is_continued || batch.messages.iter().any(|one| one.deletes_key || ahead_ms(one).is_some()) {
            let is_supported = gateway.features.has(Feature::LogTransactions);
            batch.is_continued &= is_supported;
            for one in &mut batch.messages {
                one.deletes_key &= is_supported;
                // Kafka counts retention from a record's timestamp.
                one.extra_retention_ms = ahead_ms(one).filter(|_| is_supported).unwrap_or(0);
            }
        }
    }
    let count = batches.len();
    log.append(batches).await.unwrap_or_else(|error| vec![Err(error); count])
}

pub(super) fn refusal(error: Error) -> Refusal {
    match error {
        Error::Invalid { message } => Refusal::new(ErrorCode::InvalidRecord, message),
        // Clients retry on this code without refreshing their metadata.
        _ if error.retry_after().is_some() || error.needs_feature_level() => {
            Refusal::new(ErrorCode::NotEnoughReplicas, error.to_string())
        }
        _ => error.into(),
    }
}
