//! Lets an idempotent producer resume in a partition that has no state for it, because the partition was
//! recreated or has forgotten the idle producer. librdkafka would otherwise fail with a fatal error.
//!
//! Kafka accepts any batch of an unknown producer, even one that has overtaken a rejected batch. Here the
//! batch is rejected once, with a retriable error. Clients retry their oldest batch first, and only that
//! batch resumes the producer.

use std::collections::HashMap;

use phalanx_client::ProducerSequence;

use super::Stored;
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::limits::PARTITIONS_MAX;

/// For each log, the oldest batch of one connection that was rejected and has not been stored since.
#[derive(Default)]
pub(super) struct RefusedBatches(HashMap<String, ProducerSequence>);

impl RefusedBatches {
    pub(super) fn is_oldest(&self, log: &str, batch: Option<ProducerSequence>) -> bool {
        batch.is_some() && self.0.get(log) == batch.as_ref()
    }

    /// Records the outcome of a batch, and turns `UNKNOWN_PRODUCER_ID` into a retriable error.
    pub(super) fn note(&mut self, log: &str, batch: ProducerSequence, outcome: &mut Result<Stored, Refusal>) {
        let Err(refusal) = outcome else {
            self.0.remove(log);
            return;
        };
        if self.0.len() >= PARTITIONS_MAX as usize && !self.0.contains_key(log) {
            return;
        }
        let oldest = self.0.entry(log.to_owned()).or_insert(batch);
        if (oldest.id, oldest.epoch) != (batch.id, batch.epoch) || batch.first < oldest.first {
            *oldest = batch;
        }
        if refusal.code == ErrorCode::UnknownProducerId {
            refusal.code = ErrorCode::NotEnoughReplicas;
        }
    }
}
