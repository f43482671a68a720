//! Keeps the batches of one connection in order, with a queue (a *lane*) per partition.
//!
//! One append per partition is in flight, and the next one takes all batches that have arrived meanwhile.
//! Batches enter their lanes in [rounds](super::rounds). A waiting batch holds its request's memory
//! reservation, so the request pool bounds the number of batches and tasks.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use phalanx_client::{Client, ProducerSequence};
use phalanx_gateway::{KeyedBatcher, Lane, Reservation};
use tokio::sync::oneshot;

use super::resumption::RefusedBatches;
use super::retries::AwaitedRetries;
use super::rounds::ProduceRounds;
use super::{CheckedBatch, Destination, Stored, append_all, transactional};
use crate::error::Refusal;
use crate::gateway::GatewayState;

pub(crate) struct AppendLanes {
    rounds: ProduceRounds<RoundBatch>,
    retries: Arc<Mutex<AwaitedRetries>>,
}

/// A batch whose round has not started.
struct RoundBatch {
    gateway: Arc<GatewayState>,
    client: Client,
    to: Destination,
    batch: CheckedBatch,
    waiter: Waiter,
}

#[derive(Default)]
struct PartitionLanes {
    waiting: KeyedBatcher<LaneKey, (CheckedBatch, Waiter)>,
    refused: Arc<Mutex<RefusedBatches>>,
    retries: Arc<Mutex<AwaitedRetries>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct LaneKey {
    /// The log of the partition.
    log: String,
    /// The stage that the batches go to first, if they are staged.
    stage: Option<String>,
}

/// The request that waits for a batch's outcome.
struct Waiter {
    done: oneshot::Sender<Result<Stored, Refusal>>,
    _memory: Arc<Reservation>,
}

impl Default for AppendLanes {
    fn default() -> Self {
        let lanes = PartitionLanes::default();
        let retries = Arc::clone(&lanes.retries);
        Self { rounds: ProduceRounds::new(move |round| lanes.start(round)), retries }
    }
}

impl AppendLanes {
    /// Queues a batch. It is appended even if nobody waits for the outcome, as with `acks=0`. Call
    /// [`Self::end_request`] after the last batch of a request.
    pub(crate) fn enqueue(
        &self,
        (gateway, client): (&Arc<GatewayState>, &Client),
        to: Destination,
        batch: CheckedBatch,
        memory: Arc<Reservation>,
    ) -> oneshot::Receiver<Result<Stored, Refusal>> {
        let (done, outcome) = oneshot::channel();
        let waiter = Waiter { done, _memory: memory };
        self.rounds.push(RoundBatch {
            gateway: Arc::clone(gateway),
            client: client.clone(),
            to,
            batch,
            waiter,
        });
        outcome
    }

    /// Ends a request that had `bytes` of records. It counts as in flight until the result is dropped.
    pub(crate) fn end_request(&self, bytes: usize) -> impl Send + use<> {
        self.rounds.end_request(bytes)
    }

    /// Starts appending the held batches. Call it before waiting for them, or for their memory.
    pub(crate) fn flush(&self) {
        self.rounds.flush();
    }

    pub(crate) fn has_requests_in_flight(&self) -> bool {
        self.rounds.has_requests_in_flight()
    }

    /// Records the error of a batch that was rejected before it reached its lane.
    pub(crate) fn note_refusal(
        &self,
        topic: &str,
        partition: i32,
        batch: ProducerSequence,
        refusal: &mut Refusal,
    ) {
        self.retries.lock().note(topic, partition, batch, Some(refusal));
    }
}

impl PartitionLanes {
    /// Starts a round. The lanes that it opens share one task: with a task each, a shard's batcher would run
    /// right after the first lane, and cut a log entry for that partition alone.
    fn start(&self, round: Vec<RoundBatch>) {
        let mut opened = FuturesUnordered::new();
        for RoundBatch { gateway, client, to, batch, waiter } in round {
            let key = LaneKey { log: to.topic.log_name(to.partition), stage: to.stage.clone() };
            if let Some(lane) = self.waiting.push(key, (batch, waiter)) {
                let refused = Arc::clone(&self.refused);
                let retries = Arc::clone(&self.retries);
                opened.push(drain(lane, gateway, client, to, refused, retries));
            }
        }
        if !opened.is_empty() {
            tokio::spawn(async move { while opened.next().await.is_some() {} });
        }
    }
}

async fn drain(
    mut lane: Lane<LaneKey, (CheckedBatch, Waiter)>,
    gateway: Arc<GatewayState>,
    client: Client,
    to: Destination,
    refused: Arc<Mutex<RefusedBatches>>,
    retries: Arc<Mutex<AwaitedRetries>>,
) {
    while let Some(waiting) = lane.next_batch(VecDeque::len) {
        let log = &lane.key().log;
        let (mut batches, waiters): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
        batches[0].resumes_producer = refused.lock().is_oldest(log, batches[0].producer);
        let outcomes = append_all(&gateway, &client, &to, &batches).await;
        for ((one, waiter), mut outcome) in batches.iter().zip(waiters).zip(outcomes) {
            if let Some(producer) = one.producer.filter(|_| to.stage.is_none()) {
                refused.lock().note(log, producer, &mut outcome);
            }
            if one.transaction != 0 || to.stage.is_some() {
                outcome = transactional::explain(&gateway, &to, outcome);
            } else if let Some(producer) = one.producer {
                retries.lock().note(&to.topic.name, to.partition, producer, outcome.as_mut().err());
            }
            if outcome.is_ok() {
                gateway.metrics.produced_records.inc_by(one.batch.count().into());
                gateway.metrics.produced_bytes.inc_by(one.batch.bytes().len() as u64);
            }
            let _ = waiter.done.send(outcome);
        }
    }
}
