//! Appends, in several parts, a batch that has too many records for one call. Kafka limits only the
//! compressed size of a batch, so clients cannot know of any other limit.
//!
//! The parts carry sequence numbers, and each but the last blocks other appends, so their offsets are
//! contiguous. If a gateway dies between two parts, the producer's retry is split the same way, and adds the
//! rest.

use std::time::Duration;

use phalanx_client::limits::APPEND_MESSAGES_MAX;
use phalanx_client::{Error, ProducerSequence, TopicLog};
use phalanx_levels::Feature;
use tokio::time::Instant;

use super::append::{OVERHEAD_BYTES, append, refusal};
use super::transactional::confirm_repetition;
use super::{CARRIER_BIT, SEQUENCE_MODULUS};
use super::{CheckedBatch, Destination, Stored};
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::gateway::GatewayState;

/// Maximum of records times subscriptions in one append.
const MATCHES_MAX: usize = 1 << 20;
/// This many records always fit into one append, even with the maximum number of subscriptions.
const RECORDS_MIN: usize = 64;
/// How long a partition's subscription count is cached.
const FAN_OUT_AGE_MAX: Duration = Duration::from_secs(5);

/// The maximum records of these batches that one call can append as individual messages.
pub(super) async fn records_max(gateway: &GatewayState, to: &Destination, batches: &[CheckedBatch]) -> usize {
    if batches.iter().all(|one| one.batch.count() as usize <= RECORDS_MIN) {
        return APPEND_MESSAGES_MAX;
    }
    let mut known = to.topic.fan_outs.lock().get(&to.partition).copied();
    if known.is_none_or(|(_, read_at)| read_at.elapsed() >= FAN_OUT_AGE_MAX)
        && let Ok(count) = Box::pin(read_fan_out(gateway, &to.topic.log_name(to.partition))).await
    {
        let read = (count, Instant::now());
        to.topic.fan_outs.lock().insert(to.partition, read);
        known = Some(read);
    }
    // Rounded, so that a retry is split the same way even if a subscription was added or removed.
    APPEND_MESSAGES_MAX.min(MATCHES_MAX / known.map_or(1, |(count, _)| count.next_power_of_two()))
}

async fn read_fan_out(gateway: &GatewayState, log: &str) -> Result<usize, Error> {
    let admin = gateway.own.admin();
    let (info, bindings) = tokio::try_join!(admin.topic_info(log), admin.list_bindings(log))?;
    Ok(info.subscriptions as usize + bindings.len())
}

/// Whether the records of a batch, as messages, take more than one call.
pub(super) async fn are_needed(gateway: &GatewayState, to: &Destination, one: &CheckedBatch) -> bool {
    one.needs_parts(gateway.settings.batch_bytes_max())
        || one.batch.count() as usize > records_max(gateway, to, std::slice::from_ref(one)).await
}

pub(super) async fn append_in_parts(
    gateway: &GatewayState,
    log: &TopicLog,
    to: &Destination,
    one: &CheckedBatch,
) -> Result<Stored, Refusal> {
    let bytes_max = gateway.settings.call_bytes_max();
    let records_max = records_max(gateway, to, std::slice::from_ref(one)).await;
    let _memory = gateway.opened_memory.reserve(one.summary.opened_bytes + 2 * bytes_max).await;
    let mut messages = one.messages(gateway, &to.topic).await?.peekable();
    let mut producer =
        one.producer.unwrap_or_else(|| ProducerSequence::new(rand::random::<u64>() | CARRIER_BIT, 0, 0));
    // Once a partition has accepted the first part, it must not reject the others for being full.
    let passes_limits = gateway.features.has(Feature::WholeCommits);
    let own_log = gateway.own.log(to.topic.log_name(to.partition));
    let mut stored = Stored::default();
    let mut stored_count = 0;
    // Leading records of a retry that the partition has stored, but whose offsets it has forgotten.
    let mut forgotten_count = 0;
    while messages.peek().is_some() {
        let mut bytes = 0;
        let fitting = std::iter::from_fn(|| {
            messages.next_if(|next| {
                let is_first = bytes == 0;
                bytes += next.message.size() + OVERHEAD_BYTES * (1 + next.message.headers.len());
                is_first || bytes <= bytes_max
            })
        });
        let mut part = one.with_messages(fitting.take(records_max));
        let count = part.messages.len() as u32;
        let is_first = stored_count == 0;
        part.producer = Some(producer);
        part.resumes_producer &= is_first;
        part.ignores_limits |= passes_limits && !is_first;
        part.is_continued = messages.peek().is_some();
        match append(gateway, if is_first { log } else { &own_log }, vec![part]).await.remove(0) {
            Ok(appended) if stored_count == forgotten_count => {
                stored = Stored {
                    offset: appended.first_offset.checked_sub(forgotten_count),
                    start_offset: appended.log_start_offset,
                };
            }
            Ok(appended) => {
                stored.offset = stored.offset.filter(|first| first + stored_count == appended.first_offset)
            }
            Err(Error::Duplicate { .. }) => forgotten_count += u64::from(count),
            Err(error) => return Err(refusal(error)),
        }
        stored_count += u64::from(count);
        producer.first = (producer.first + count) % SEQUENCE_MODULUS;
    }
    if forgotten_count == 0 {
        return Ok(stored);
    }
    // The check decompresses the batch again, in the memory that is reserved for this copy.
    drop(messages);
    confirm_position(gateway, &own_log, one, stored).await
}

/// Checks in the log that a retried batch is where its later parts suggest.
async fn confirm_position(
    gateway: &GatewayState,
    log: &TopicLog,
    one: &CheckedBatch,
    stored: Stored,
) -> Result<Stored, Refusal> {
    let confirmed = match stored.offset {
        Some(offset) => Box::pin(confirm_repetition(gateway, log, one, offset)).await,
        None => Err(ErrorCode::DuplicateSequenceNumber.into()),
    };
    match confirmed {
        Ok(()) => Ok(stored),
        // In a transaction, the sequence numbers may belong to an aborted batch.
        Err(refusal) if one.transaction != 0 => Err(refusal),
        Err(_) => Ok(Stored { offset: None, ..stored }),
    }
}
