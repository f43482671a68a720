//! Keeps a transient failure from looking like a gap in an idempotent producer's sequence.
//!
//! The batches that were sent after a rejected one do not follow the last stored record. After
//! `OUT_OF_ORDER_SEQUENCE_NUMBER`, librdkafka bumps its epoch and renumbers all its outstanding batches, so
//! those with an unknown outcome are stored twice, in any partition. A retriable error keeps their sequence
//! numbers.

use std::collections::HashMap;

use phalanx_client::ProducerSequence;

use super::SEQUENCE_MODULUS;
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::limits::PARTITIONS_MAX;

/// The most batches that an idempotent producer has in flight for one partition.
const BATCHES_MAX: usize = 5;
/// An upper bound on the length of a valid topic name.
const TOPIC_BYTES_MAX: usize = 255;

/// The batches that the client of one connection was told to retry, by topic and partition.
#[derive(Default)]
pub(super) struct AwaitedRetries(HashMap<(String, i32), Vec<ProducerSequence>>);

impl AwaitedRetries {
    /// Records the outcome of a batch. Turns a sequence gap into a retriable error if a pending retry
    /// explains it.
    pub(super) fn note(
        &mut self,
        topic: &str,
        partition: i32,
        batch: ProducerSequence,
        refusal: Option<&mut Refusal>,
    ) {
        if self.0.is_empty() && refusal.is_none() || topic.len() > TOPIC_BYTES_MAX {
            return;
        }
        let key = (topic.to_owned(), partition);
        let mut awaited = self.0.remove(&key).unwrap_or_default();
        awaited.retain(|one| one.id == batch.id && one.epoch == batch.epoch && one.first != batch.first);
        let is_earlier = |one: &ProducerSequence| {
            batch.first.wrapping_sub(one.first) % SEQUENCE_MODULUS < SEQUENCE_MODULUS / 2
        };
        match refusal {
            None => awaited.retain(|one| !is_earlier(one)),
            Some(gap)
                if gap.code == ErrorCode::OutOfOrderSequenceNumber && awaited.iter().any(is_earlier) =>
            {
                *gap = Refusal::new(ErrorCode::NotEnoughReplicas, "an earlier batch must be retried first");
            }
            Some(refusal) if is_retried(refusal.code) && awaited.len() < BATCHES_MAX => awaited.push(batch),
            Some(_) => {}
        }
        if !awaited.is_empty() && self.0.len() < PARTITIONS_MAX as usize {
            self.0.insert(key, awaited);
        }
    }
}

fn is_retried(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::RequestTimedOut
            | ErrorCode::UnknownTopicOrPartition
    )
}
