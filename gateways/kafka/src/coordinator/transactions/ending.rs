//! Commits and aborts transactions: on `EndTxn`, on a timeout, or to finish the work of a previous
//! coordinator.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use phalanx_levels::Feature;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{MissedTickBehavior, interval};

use super::transitions::FIRST_NUMBER;
use super::{ProducerClaim, Transaction, markers, standby_order, unavailable};
use crate::codec::ErrorCode;
use crate::coordinator::Coordinator;
use crate::coordinator::rows::TransactionPhase::{Aborted, Aborting, Committed, Committing, Open};
use crate::coordinator::rows::TransactionRow;
use crate::error::ok_if_missing;
use crate::gateway::GatewayState;
use crate::upgrade::stage;

/// How often the coordinator looks for unfinished and timed-out transactions.
const INTERVAL: Duration = Duration::from_secs(1);
/// Maximum transactions that are finished concurrently in the background.
const FINISHING_MAX: usize = 256;

/// How a producer ends its transaction.
#[derive(Clone, Copy)]
pub(crate) struct Ending {
    pub(crate) commits: bool,
    /// Whether ending the transaction bumps the producer epoch (KIP-890).
    pub(crate) raises_epoch: bool,
    /// The number of the connection that the request arrived on.
    pub(crate) connection: u64,
}

impl Coordinator {
    /// Handles `EndTxn`, and returns once all partitions have the outcome.
    ///
    /// Returns the producer's next id and epoch, or -1 for both if they are unchanged. Returns `None` and
    /// does nothing if the request arrived on an older connection than the one that began the transaction:
    /// its epoch does not identify the transaction, so it may be meant for an earlier one.
    pub(crate) async fn end_transaction(
        &self,
        gateway: &GatewayState,
        claim: ProducerClaim<'_>,
        mut ending: Ending,
    ) -> Result<Option<(i64, i16)>, ErrorCode> {
        let _turn = self.take_turn(gateway, claim.id).await?;
        let (row, is_repeated, is_late) = self.read(claim.id, |current| {
            // A staged transaction keeps its epoch, also when its commit is retried after the stage has gone.
            ending.raises_epoch &=
                !(current.row.is_staged() || ending.commits && current.row.number == FIRST_NUMBER);
            let has_ended = matches!(current.row.phase(), Committed | Aborted);
            let is_repeated = has_ended && (!ending.raises_epoch || current.row.is_resumed_by(claim));
            if !(is_repeated && ending.raises_epoch) {
                current.check(claim)?;
            }
            Ok((current.row.clone(), is_repeated, ending.connection < current.connection))
        })?;
        match (row.phase(), ending.commits) {
            (Open, _) if is_late && !ending.raises_epoch => return Ok(None),
            (Open, _) => self.decide(gateway, &row, ending).await?,
            (Committed, true) | (Aborted, false) if is_repeated => self.journal.confirm().await?,
            // The producer cannot know whether one of its batches is still about to open a transaction.
            (_, false) if ending.raises_epoch && !is_repeated => self.decide(gateway, &row, ending).await?,
            _ => return Err(ErrorCode::InvalidTxnState),
        }
        self.read(claim.id, |Transaction { row, .. }| {
            Ok(Some(if ending.raises_epoch { (row.producer_id, row.epoch as i16) } else { (-1, -1) }))
        })
    }

    async fn decide(
        &self,
        gateway: &GatewayState,
        row: &TransactionRow,
        ending: Ending,
    ) -> Result<(), ErrorCode> {
        let mut stage_end = 0;
        if row.is_staged() {
            stage_end = stage::end_offset(gateway, row).await.map_err(|error| unavailable(&row.id, error))?;
        } else if ending.commits {
            let ordered = Box::pin(standby_order::journal_after_partitions(gateway, row)).await;
            ordered.map_err(|error| unavailable(&row.id, error))?;
        }
        self.change(&row.id, |Transaction { row, .. }| {
            if row.phase() != Open {
                row.begin();
            }
            if ending.raises_epoch {
                row.raise_epoch(true);
            }
            row.stage_end = stage_end;
            if ending.commits {
                row.enter(Committing);
            } else {
                row.offsets.clear();
                row.stage_start = stage_end;
                row.enter(if row.is_staged() { Aborted } else { Aborting });
            }
            Ok(())
        })?;
        self.flush().await?;
        if row.is_staged() && !ending.commits {
            // The next transaction trims what this leaves.
            let _ = gateway.own.log(row.stage()).trim(stage_end).await;
        }
        self.finish(gateway, &row.id).await
    }

    /// Aborts the open transaction and fences its producer. The caller must hold the transaction's `turn`.
    pub(super) async fn fence(
        &self,
        gateway: &GatewayState,
        id: &str,
        is_resumable: bool,
    ) -> Result<(), ErrorCode> {
        self.change_if(id, |current| current.row.phase() == Open, |row| row.fence(is_resumable));
        Box::pin(self.finish(gateway, id)).await
    }

    /// Finishes in the background what no request does: a previous coordinator's decisions, timed-out
    /// transactions, obsolete stages and expired transactional ids. Never returns.
    pub(in crate::coordinator) async fn finish_transactions(&self, gateway: &GatewayState) {
        let finish = |(id, turn): (String, OwnedMutexGuard<()>)| async move {
            let _turn = turn;
            self.finish(gateway, &id).await?;
            let is_abandoned = self.read(&id, |current| Ok(current.is_abandoned(&gateway.settings)))?;
            if is_abandoned { self.remove(gateway, &id).await } else { Ok(()) }
        };
        // A partition without a leader must not delay the timeouts of other transactions.
        let mut running = FuturesUnordered::new();
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(_) = running.next() => {}
                _ = ticks.tick() => {
                    let due = self.take_due(gateway, FINISHING_MAX - running.len());
                    running.extend(due.into_iter().map(finish));
                }
            }
        }
    }

    fn take_due(&self, gateway: &GatewayState, count_max: usize) -> Vec<(String, OwnedMutexGuard<()>)> {
        let has_markers = gateway.features.has(Feature::Markers);
        let state = self.state.lock();
        let due = state.transactions.values().filter(|one| {
            one.row.is_ending()
                || one.is_overdue()
                || one.is_abandoned(&gateway.settings)
                || !one.row.old_stages.is_empty()
                || (has_markers && one.row.is_staged() && !one.row.is_busy())
        });
        let turns =
            due.filter_map(|one| Some((one.row.id.clone(), Arc::clone(&one.turn).try_lock_owned().ok()?)));
        turns.take(count_max).collect()
    }

    /// Does whatever is due for a transactional id: aborts on timeout, writes a decided outcome to the
    /// partitions, and deletes old stages. The caller must hold the transaction's `turn`.
    pub(super) async fn finish(&self, gateway: &GatewayState, id: &str) -> Result<(), ErrorCode> {
        self.change_if(id, Transaction::is_overdue, |row| row.fence(true));
        let (ending, position) = self.read(id, |current| {
            Ok((current.row.is_ending().then(|| current.row.clone()), current.journal_position))
        })?;
        if let Some(row) = ending {
            // The decision must be durable before it has any effect.
            self.journal.flush_through(position).await?;
            if row.is_staged() {
                Box::pin(stage::carry_out(gateway, &row))
                    .await
                    .map_err(|refusal| unavailable(id, refusal))?;
                // The next commit trims what this leaves.
                let _ = gateway.own.log(row.stage()).trim(row.stage_end).await;
            } else {
                markers::write_all(gateway, &row).await.map_err(|error| unavailable(id, error))?;
            }
            self.complete(id);
            self.flush().await?;
        }
        if gateway.features.has(Feature::Markers) {
            self.change_if(id, |one| one.row.is_staged() && !one.row.is_busy(), TransactionRow::end_staging);
        }
        for name in self.read(id, |current| Ok(current.row.old_stages.clone()))? {
            self.flush().await?;
            ok_if_missing(gateway.own.admin().delete_topic(&name).await)
                .map_err(|error| unavailable(id, error))?;
            self.change_if(id, |_| true, |row| row.old_stages.retain(|other| *other != name));
        }
        Ok(())
    }

    fn complete(&self, id: &str) {
        let mut state = self.state.lock();
        let Some(mut transaction) = state.transactions.remove(id) else { return };
        let row = &mut transaction.row;
        let mut offsets = std::mem::take(&mut row.offsets);
        row.enter(if row.phase() == Committing { Committed } else { Aborted });
        if row.is_staged() {
            row.stage_start = row.stage_end;
            row.commit_count += 1;
        } else {
            offsets.retain(|offset| offset.committed_ms >= state.committed_ms(offset));
            if row.is_used_up() {
                row.replace_producer_id();
            }
        }
        if std::mem::take(&mut transaction.is_revoked) {
            transaction.row.revoke_producer_id();
        }
        // The offsets come first: if the row is not stored, the next coordinator writes them again.
        self.store_offsets(&mut state, offsets);
        self.store_transaction(&mut transaction);
        state.transactions.insert(id.to_owned(), transaction);
    }

    fn change_if(
        &self,
        id: &str,
        is_due: impl Fn(&Transaction) -> bool,
        change: impl FnOnce(&mut TransactionRow),
    ) {
        let mut state = self.state.lock();
        if let Some(transaction) = state.transactions.get_mut(id).filter(|transaction| is_due(transaction)) {
            change(&mut transaction.row);
            self.store_transaction(transaction);
        }
    }
}
