//! Keeps the batches of one connection in order for each partition. One append is in flight for a partition,
//! and the next one takes all that has arrived meanwhile.
//!
//! A waiting batch holds memory of its request, so the pool of requests bounds batches and tasks.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_client::Client;
use phalanx_gateway::Reservation;
use tokio::sync::oneshot;

use super::resumption::RefusedBatches;
use super::{CheckedBatch, Destination, append_all};
use crate::error::Refusal;
use crate::gateway::GatewayState;

/// A partition's log, and the stage in front of it.
type LaneKey = (String, Option<String>);
type Waiter = (oneshot::Sender<Result<u64, Refusal>>, Arc<Reservation>);
type Lane = Vec<(CheckedBatch, Waiter)>;

#[derive(Clone, Default)]
pub(crate) struct AppendLanes {
    lanes: Arc<Mutex<HashMap<LaneKey, Lane>>>,
    refused: Arc<Mutex<RefusedBatches>>,
}

impl AppendLanes {
    /// The batch is appended even if nobody waits for the outcome, as with `acks=0`.
    pub(crate) fn enqueue(
        &self,
        (gateway, client): (&Arc<GatewayState>, &Client),
        to: Destination,
        batch: CheckedBatch,
        memory: Arc<Reservation>,
    ) -> oneshot::Receiver<Result<u64, Refusal>> {
        let (done, outcome) = oneshot::channel();
        let waiting = (batch, (done, memory));
        match self.lanes.lock().entry((to.topic.log_name(to.partition), to.stage.clone())) {
            Entry::Occupied(mut lane) => lane.get_mut().push(waiting),
            Entry::Vacant(lane) => {
                let key = lane.key().clone();
                lane.insert(vec![waiting]);
                tokio::spawn(self.clone().drain(Arc::clone(gateway), client.clone(), to, key));
            }
        }
        outcome
    }

    async fn drain(self, gateway: Arc<GatewayState>, client: Client, to: Destination, key: LaneKey) {
        while let Some(waiting) = self.take(&key) {
            let (mut batches, waiters): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
            batches[0].resumes_producer = self.refused.lock().is_oldest(&key.0, batches[0].producer);
            let outcomes = append_all(&gateway, &client, &to, &batches).await;
            for ((one, (done, _memory)), mut outcome) in batches.iter().zip(waiters).zip(outcomes) {
                if let Some(producer) = one.producer.filter(|_| to.stage.is_none()) {
                    self.refused.lock().note(&key.0, producer, &mut outcome);
                }
                if outcome.is_ok() {
                    gateway.metrics.produced_records.inc_by(one.batch.count().into());
                    gateway.metrics.produced_bytes.inc_by(one.batch.bytes().len() as u64);
                }
                let _ = done.send(outcome);
            }
        }
    }

    /// Removes the lane if nothing waits in it.
    fn take(&self, key: &LaneKey) -> Option<Lane> {
        let mut lanes = self.lanes.lock();
        let waiting = std::mem::take(lanes.get_mut(key)?);
        if waiting.is_empty() {
            lanes.remove(key);
            return None;
        }
        Some(waiting)
    }
}
