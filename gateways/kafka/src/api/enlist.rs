//! Verifies that the coordinator knows the partitions of a transactional `Produce`. Otherwise no transaction
//! marker would be written to them, and their `read_committed` consumers would wait forever.
//!
//! A connection caches the coordinator's response for partitions that it has verified. A stale entry is safe:
//! these partitions get the transaction's marker, and then reject batches with its transaction number.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::AccessAction;
use phalanx_kafka_records::{ProducerStamp, RecordBatch};
use phalanx_levels::Feature;
use tokio::time::Instant;

use super::transactions::tell_abortable;
use crate::codec::ErrorCode;
use crate::codec::messages::{ProduceResponse, TopicProduceData};
use crate::connection::Session;
use crate::coordinator::TransactionTopicRow;
use crate::coordinator::transactions::peers::{self, PeerQuestion};
use crate::error::Refusal;
use crate::gateway::GatewayState;

/// How long a response of the coordinator is cached.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(1);
const FENCED: &str = "the producer was replaced, or its transaction timed out";

/// The coordinator's latest response about a connection's transaction. Clones share the cache.
#[derive(Clone, Default)]
pub(crate) struct EnlistmentCache(Arc<Mutex<Option<Enlistment>>>);

struct Enlistment {
    id: String,
    stamp: ProducerStamp,
    number: u64,
    /// The logs of the verified partitions. They are all in the transaction's journal row, whose size limit
    /// therefore bounds this set.
    logs: HashSet<String>,
    answered_at: Instant,
}

/// The transaction that the batches of a request belong to.
pub(super) struct RequestTransaction {
    pub(super) id: String,
    pub(super) stamp: ProducerStamp,
    /// The transaction number, or 0 for a staged transaction.
    pub(super) number: u64,
    /// The logs of the partitions that the transaction may write to.
    pub(super) logs: HashSet<String>,
    cache: EnlistmentCache,
    /// The gateway through which to verify again after an error. Set only if `number` is from the cache.
    gateway_to_ask: Option<Arc<GatewayState>>,
}

impl Enlistment {
    fn is_for(&self, transaction: &RequestTransaction) -> bool {
        self.id == transaction.id
            && self.stamp.id == transaction.stamp.id
            && self.stamp.epoch == transaction.stamp.epoch
            && self.answered_at.elapsed() < ANSWER_AGE_MAX
    }
}

impl RequestTransaction {
    /// If any partition failed, drops the cache entry. If the entry was used, also asks the coordinator
    /// again, so that a fenced producer learns of it in this response.
    pub(super) async fn conclude(self, response: &mut ProduceResponse) {
        if response
            .responses
            .iter()
            .flat_map(|topic| &topic.partition_responses)
            .all(|one| one.error_code == ErrorCode::None)
        {
            return;
        }
        self.forget();
        let Some(gateway) = &self.gateway_to_ask else { return };
        let question = self.question(Vec::new(), false);
        let answer = Box::pin(peers::ask(gateway, &question)).await;
        if answer != Err(ErrorCode::InvalidProducerEpoch) {
            return;
        }
        for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses) {
            if partition.error_code != ErrorCode::None {
                partition.error_code = ErrorCode::InvalidProducerEpoch;
                partition.error_message = Some(FENCED.to_owned());
            }
        }
    }

    fn question(&self, topics: Vec<TransactionTopicRow>, adds: bool) -> PeerQuestion {
        PeerQuestion {
            transactional_id: self.id.clone(),
            producer_id: self.stamp.id,
            epoch: self.stamp.epoch.into(),
            topics,
            adds,
            ..PeerQuestion::default()
        }
    }

    fn cached_number(&self) -> Option<u64> {
        let cache = self.cache.0.lock();
        let known = cache.as_ref()?;
        (known.is_for(self) && self.logs.is_subset(&known.logs)).then_some(known.number)
    }

    fn remember(&self) {
        let mut cache = self.cache.0.lock();
        let same = cache.take().filter(|known| known.is_for(self) && known.number == self.number);
        let mut logs = same.map(|known| known.logs).unwrap_or_default();
        logs.extend(self.logs.iter().cloned());
        // A staged transaction has no markers.
        *cache = (self.number != 0).then(|| Enlistment {
            id: self.id.clone(),
            stamp: self.stamp,
            number: self.number,
            logs,
            answered_at: Instant::now(),
        });
    }

    fn forget(&self) {
        *self.cache.0.lock() = None;
    }
}

pub(super) async fn enlist(
    session: &Session,
    version: i16,
    id: &str,
    produced: &[TopicProduceData],
) -> Result<RequestTransaction, Refusal> {
    session.check_transactional_id(id)?;
    // This version comes without `AddPartitionsToTxn`, and each transaction has its own epoch (KIP-890).
    let adds = version >= 12;
    // In older versions, only a request in flight suggests that the transaction is still the same.
    let mut may_reuse = adds || session.lanes.has_requests_in_flight();
    let mut first_stamp = None;
    let mut logs = HashSet::new();
    let mut topics = Vec::new();
    for TopicProduceData { name, partition_data: partitions } in produced {
        let topic = session.topic(name).await;
        let mut row = TransactionTopicRow { name: name.clone(), ..Default::default() };
        for partition in partitions {
            if let Ok((topic, log)) = session.led_log_of(&topic, partition.index, AccessAction::Send)
                && let Ok(batch) = RecordBatch::split_from(&mut partition.records.clone())
                && let Some(stamp) = batch.producer().filter(|stamp| stamp.is_transactional)
            {
                first_stamp.get_or_insert(stamp);
                // A recreated partition has lost the marker, and would accept a batch with sequence number 0.
                may_reuse &= stamp.sequence != 0;
                logs.insert(log);
                row.is_native = topic.is_native;
                row.partitions.push(partition.index);
            }
        }
        topics.extend((!row.partitions.is_empty()).then_some(row));
    }
    let stamp = first_stamp.ok_or(ErrorCode::NotEnoughReplicas)?;
    let cache = session.enlistment.clone();
    let mut transaction =
        RequestTransaction { id: id.to_owned(), stamp, number: 0, logs, cache, gateway_to_ask: None };
    if may_reuse && let Some(number) = transaction.cached_number() {
        transaction.number = number;
        transaction.gateway_to_ask = Some(Arc::clone(&session.gateway));
        return Ok(transaction);
    }
    if session.gateway.features.has(Feature::Markers) {
        let answer = peers::ask(&session.gateway, &transaction.question(topics, adds)).await;
        transaction.number =
            answer.inspect_err(|_| transaction.forget()).map_err(|error| refusal(error, version))?;
        transaction.remember();
    } else if adds {
        // Another broker has told the client of the upgrade. A batch that was staged here, without its
        // partition being added, would be left out of the commit.
        let message = "this version of Produce needs transaction.version 2, which this broker lacks so far";
        return Err(Refusal::new(ErrorCode::NotEnoughReplicas, message));
    }
    Ok(transaction)
}

fn refusal(error: ErrorCode, version: i16) -> Refusal {
    let message = match error {
        ErrorCode::InvalidTxnState => "the partition was not added to an open transaction",
        ErrorCode::InvalidProducerEpoch => FENCED,
        ErrorCode::InvalidProducerIdMapping => "the transactional id has expired, or has another producer",
        ErrorCode::PolicyViolation => "the transaction has too many partitions",
        // Producers retry on this error code, but not on coordinator errors.
        _ => {
            return Refusal::new(
                ErrorCode::NotEnoughReplicas,
                format!("the coordinator returned {}", error.name()),
            );
        }
    };
    Refusal::new(tell_abortable(error, version >= 11), message)
}
