//! Writes the markers that end transactions in their partitions.
//!
//! A marker identifies its transaction by number, so any coordinator may write it at any time, and more than
//! once: the partition stores it once, and it never ends a later transaction.

use std::time::{Duration, SystemTime};

use phalanx_client::{AppendBatch, Error, LogMarker, LogProducer, unix_ms};
use phalanx_levels::Feature;
use tokio::time::sleep;

use super::{standby_order, unavailable};
use crate::api::in_order;
use crate::codec::ErrorCode;
use crate::coordinator::Coordinator;
use crate::coordinator::rows::{TransactionPhase, TransactionRow};
use crate::error::ok_if_missing;
use crate::gateway::GatewayState;

/// Time between two searches for orphans.
const ORPHANS_INTERVAL: Duration = Duration::from_secs(600);
/// Time between two searches while some partition cannot be searched.
const ORPHANS_RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Writes the markers of a transaction whose end is decided and stored.
pub(super) async fn write_all(gateway: &GatewayState, row: &TransactionRow) -> Result<(), Error> {
    let commits = row.phase() == TransactionPhase::Committing;
    let outcome = if commits { LogMarker::Commit } else { LogMarker::Abort };
    let marker = AppendBatch::marker(row.producer_id as u64, row.epoch as u32, row.number, outcome);
    if commits {
        Box::pin(standby_order::partitions_after_journal(gateway, row)).await?;
    }
    let writes: Vec<_> = row.logs().into_iter().map(|log| write(gateway, log, &marker)).collect();
    in_order(writes).await.into_iter().collect::<Result<(), Error>>()?;
    if commits {
        Box::pin(standby_order::journal_after_partitions(gateway, row)).await?;
    }
    Ok(())
}

/// Writes a marker to one partition. Succeeds if the partition was deleted.
async fn write(gateway: &GatewayState, log: String, marker: &AppendBatch) -> Result<(), Error> {
    let mut marker = marker.clone();
    marker.messages[0].time_ms = Some(unix_ms(SystemTime::now()));
    let results = Box::pin(gateway.own.log(log).append(vec![marker])).await;
    ok_if_missing(results.and_then(|results| results.into_iter().try_for_each(|result| result.map(drop))))
}

impl Coordinator {
    /// Ends transactions that are open in a partition but not in the journal. A promoted standby or a forced
    /// recovery can leave such *orphans*, which would block `read_committed` consumers forever. Never
    /// returns.
    pub(in crate::coordinator) async fn end_orphans(&self, gateway: &GatewayState) {
        loop {
            let is_done = gateway.features.has(Feature::Markers) && self.search_orphans(gateway).await;
            sleep(if is_done { ORPHANS_INTERVAL } else { ORPHANS_RETRY_PAUSE }).await;
        }
    }

    async fn search_orphans(&self, gateway: &GatewayState) -> bool {
        let Ok(topics) = gateway.topics.list().await else { return false };
        let search = |log: String| async move {
            let bounds = match gateway.own.log(&log).uncommitted().wait(0, Duration::ZERO).await {
                Err(error) => return error.is_queue_missing(),
                Ok(bounds) => bounds,
            };
            bounds.stable_offset == bounds.end_offset
                || Box::pin(self.end_open(gateway, &log, None)).await.is_ok()
        };
        let logs: Vec<String> = topics.iter().flat_map(|topic| topic.log_names()).collect();
        !in_order(logs.into_iter().map(search)).await.contains(&false)
    }

    /// Ends the orphans of a partition. `aborted` is a producer id and epoch whose transaction is aborted
    /// even if it is not an orphan, and in that case in all its partitions.
    pub(super) async fn end_open(
        &self,
        gateway: &GatewayState,
        log: &str,
        aborted: Option<(i64, i32)>,
    ) -> Result<(), ErrorCode> {
        let producers = gateway.own.log(log).producers().await.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        // If this coordinator was replaced, its successor's transactions would look like orphans.
        self.journal.confirm().await?;
        for open in producers {
            // Ids above `i64::MAX` do not belong to Kafka clients.
            let Ok(producer_id) = i64::try_from(open.id) else { continue };
            let aborted_epoch = aborted.filter(|(id, _)| *id == producer_id).map(|(_, epoch)| epoch);
            if aborted_epoch.is_some_and(|epoch| epoch < open.epoch as i32) {
                return Err(ErrorCode::InvalidProducerEpoch);
            }
            if open.transaction == 0 {
                continue;
            }
            match self.find_transaction(&open) {
                Some((id, TransactionPhase::Open)) if aborted_epoch.is_some() => {
                    let _turn = self.take_turn(gateway, &id).await?;
                    if self.find_transaction(&open).is_some() {
                        self.fence(gateway, &id, true).await?;
                    }
                }
                Some((
                    _,
                    TransactionPhase::Open | TransactionPhase::Committing | TransactionPhase::Aborting,
                )) => {}
                known => {
                    // If the transaction has ended since the read, this marker is a duplicate.
                    let commits = matches!(known, Some((_, TransactionPhase::Committed)));
                    let outcome = if commits { LogMarker::Commit } else { LogMarker::Abort };
                    let marker = AppendBatch::marker(open.id, open.epoch, open.transaction, outcome);
                    write(gateway, log.to_owned(), &marker).await.map_err(|error| unavailable("", error))?;
                }
            }
        }
        Ok(())
    }

    /// The transactional id and phase of a partition's open transaction, if it is that id's latest one.
    fn find_transaction(&self, open: &LogProducer) -> Option<(String, TransactionPhase)> {
        let state = self.state.lock();
        let mut rows = state.transactions.values().map(|transaction| &transaction.row);
        // A promotion replaces the producer id of a commit whose marker this partition may have lost.
        let ids = |row: &TransactionRow| [Some(row.producer_id), row.resumable_producer_id];
        let row =
            rows.find(|row| ids(row).contains(&Some(open.id as i64)) && row.number == open.transaction)?;
        Some((row.id.clone(), row.phase()))
    }
}
