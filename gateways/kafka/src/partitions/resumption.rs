//! Lets an idempotent producer go on in a partition that does not know it: one that was deleted and created
//! again, or that the producer has not used for a week. librdkafka would end with a fatal error otherwise.
//!
//! Kafka takes any batch of an unknown producer, also one that has overtaken a refused one. Here the batch is
//! refused once, with a code that clients repeat. They repeat their oldest batch first, and only that one
//! resumes the producer.

use std::collections::HashMap;

use phalanx_client::ProducerSequence;

use super::Stored;
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::limits::PARTITIONS_MAX;

/// For each log, the oldest batch of one connection that was refused and has not been stored since.
#[derive(Default)]
pub(super) struct RefusedBatches(HashMap<String, ProducerSequence>);

impl RefusedBatches {
    pub(super) fn is_oldest(&self, log: &str, batch: Option<ProducerSequence>) -> bool {
        batch.is_some() && self.0.get(log) == batch.as_ref()
    }

    /// Notes the outcome of a batch, and makes it one that the client repeats if its producer is unknown.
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
