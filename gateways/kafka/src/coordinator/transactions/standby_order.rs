//! Makes standbys store the steps of a commit in their order, although they copy each shard separately.
//!
//! A promotion then finds the decision only with all records, a marker only with the decision, and the end of
//! the transaction only with all markers. Whatever it lacks, it aborts or finishes as a whole. An abort needs
//! no order, because that is also the outcome of a transaction that the journal does not know (ADR 0075).

use phalanx_client::Error;
use phalanx_levels::Feature;

use crate::api::in_order;
use crate::coordinator::journal;
use crate::coordinator::rows::TransactionRow;
use crate::gateway::GatewayState;

/// Standbys store the journal's later rows only after what the transaction's partitions have now.
pub(super) async fn journal_after_partitions(
    gateway: &GatewayState,
    row: &TransactionRow,
) -> Result<(), Error> {
    record_all(gateway, row, |log| [journal::TOPIC, log]).await
}

/// Standbys store later entries of the transaction's partitions only after what the journal has now.
pub(super) async fn partitions_after_journal(
    gateway: &GatewayState,
    row: &TransactionRow,
) -> Result<(), Error> {
    record_all(gateway, row, |log| [log, journal::TOPIC]).await
}

/// `pair` returns the later and the earlier topic for a partition's log.
async fn record_all(
    gateway: &GatewayState,
    row: &TransactionRow,
    pair: fn(&str) -> [&str; 2],
) -> Result<(), Error> {
    let record = |log: String| async move {
        let [later, earlier] = pair(&log);
        match Box::pin(gateway.own.try_record_relay(later, gateway.own.namespace(), earlier)).await {
            Err(error) if error.is_queue_missing() => Ok(true),
            outcome => outcome,
        }
    };
    let mut logs = row.logs().into_iter();
    let Some(first) = logs.next().filter(|_| gateway.features.has(Feature::RelayRecords)) else {
        return Ok(());
    };
    // Most clusters have no standby, and spend one call within their node on finding that out.
    if !record(first).await? {
        return Ok(());
    }
    in_order(logs.map(record)).await.into_iter().try_for_each(|outcome| outcome.map(drop))
}
