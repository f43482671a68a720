//! Transactions as `DescribeTransactions` and `ListTransactions` show them.

use crate::codec::ErrorCode;
use crate::codec::messages::{TopicPartitions, TransactionState};
use crate::coordinator::Coordinator;
use crate::coordinator::rows::TransactionRow;

/// Kafka's names for the phases, indexed by their stored numbers. The last two never occur here.
pub(crate) const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "CompleteCommit",
    "CompleteAbort",
    "PrepareAbort",
    "Dead",
    "PrepareEpochFence",
];

impl Coordinator {
    pub(crate) fn describe_transaction(&self, id: &str) -> Result<TransactionState, ErrorCode> {
        let state = self.state.lock();
        let row = &state.transactions.get(id).ok_or(ErrorCode::TransactionalIdNotFound)?.row;
        let topics = row.topics.iter().cloned();
        let topics = topics.map(|topic| TopicPartitions { name: topic.name, partitions: topic.partitions });
        Ok(TransactionState { topics: topics.collect(), ..summarize(row) })
    }

    /// All transactional ids, without their partitions.
    pub(crate) fn list_transactions(&self) -> Vec<TransactionState> {
        self.state.lock().transactions.values().map(|transaction| summarize(&transaction.row)).collect()
    }
}

fn summarize(row: &TransactionRow) -> TransactionState {
    let begun_ms = row.begun_ms.or(row.is_busy().then_some(row.since_ms));
    TransactionState {
        transactional_id: row.id.clone(),
        transaction_state: STATES[row.phase() as usize].to_owned(),
        transaction_timeout_ms: row.timeout_ms as i32,
        transaction_start_time_ms: begun_ms.map_or(-1, |time_ms| time_ms as i64),
        producer_id: row.producer_id,
        producer_epoch: row.epoch as i16,
        ..Default::default()
    }
}
