//! Transactional ids: `InitProducerId`, expiry, and eviction at the limit.

use std::sync::Arc;
use std::time::SystemTime;

use phalanx_client::unix_ms;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use super::{ProducerClaim, Transaction, new_producer_id, unavailable};
use crate::codec::ErrorCode;
use crate::config::Settings;
use crate::coordinator::Coordinator;
use crate::coordinator::rows::{TransactionPhase, TransactionRow};
use crate::error::ok_if_missing;
use crate::gateway::GatewayState;
use crate::upgrade::stage;

/// At the limit of ids, an id that was unused for this long may be evicted even if its transaction timeout is
/// longer. Flink uses new ids for each checkpoint, each with a timeout of an hour.
const IDLE_MS_MAX: u32 = 900_000;

impl Transaction {
    /// Whether the id has no transaction, and has begun none within its transaction timeout.
    fn is_idle(&self) -> bool {
        // A new coordinator restarts each deadline, so the stored time is checked too.
        let is_old =
            self.row.since_ms + u64::from(self.row.timeout_ms.min(IDLE_MS_MAX)) <= unix_ms(SystemTime::now());
        !self.row.is_busy() && self.row.old_stages.is_empty() && (is_old || self.deadline <= Instant::now())
    }

    pub(super) fn is_abandoned(&self, settings: &Settings) -> bool {
        let unused_ms = unix_ms(SystemTime::now()).saturating_sub(self.row.since_ms);
        !self.row.is_busy() && unused_ms >= settings.transactional_id_expiration_ms
    }
}

impl Coordinator {
    /// Handles `InitProducerId`: starts a new epoch. A claim with a producer id comes from a producer that is
    /// recovering from an error.
    pub(crate) async fn init_producer(
        &self,
        gateway: &GatewayState,
        claim: ProducerClaim<'_>,
        timeout_ms: i32,
    ) -> Result<(i64, i16), ErrorCode> {
        while !self.add_if_missing(claim.id, timeout_ms, gateway.settings.transactional_ids_max) {
            let (idle, _turn) = self.longest_idle().ok_or(ErrorCode::PolicyViolation)?;
            self.remove(gateway, &idle).await?;
        }
        let _turn = self.take_turn(gateway, claim.id).await?;
        let mut row = self.read(claim.id, |current| Ok(current.row.clone()))?;
        let is_claimed = claim.producer_id >= 0 && row.epoch >= 0;
        let is_current = claim.producer_id == row.producer_id && i32::from(claim.epoch) == row.epoch;
        if is_claimed && !is_current && !row.is_resumed_by(claim) {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if row.phase() == TransactionPhase::Open {
            self.fence(gateway, claim.id, is_claimed).await?;
            row = self.read(claim.id, |current| Ok(current.row.clone()))?;
        }
        // A resuming producer can take the epoch that it missed, unless a staged transaction used it.
        if !(is_claimed && row.is_resumed_by(claim)) || row.is_staged() {
            row.raise_epoch(false);
            row.resumable_epoch = is_claimed.then_some(claim.epoch.into());
        }
        // Restored partitions may know epochs and commits that the journal has not counted.
        if row.journal_uid != self.journal.uid || row.is_used_up() {
            row.replace_producer_id();
            row.journal_uid = self.journal.uid;
        }
        row.enter(TransactionPhase::Unused);
        row.begun_ms = None;
        row.timeout_ms = timeout_ms as u32;
        self.change(claim.id, |transaction| {
            transaction.row = row.clone();
            transaction.restart_timeout();
            Ok(())
        })?;
        self.flush().await?;
        if row.is_staged() {
            stage::create(&gateway.own, &row.stage()).await.map_err(|error| unavailable(claim.id, error))?;
            self.finish(gateway, claim.id).await?;
        }
        Ok((row.producer_id, row.epoch as i16))
    }

    /// Removes a transactional id. The caller must hold its `turn`.
    pub(super) async fn remove(&self, gateway: &GatewayState, id: &str) -> Result<(), ErrorCode> {
        if let Some(stage) =
            self.read(id, |Transaction { row, .. }| Ok(row.is_staged().then(|| row.stage())))?
        {
            self.journal.confirm().await?;
            ok_if_missing(gateway.own.admin().delete_topic(&stage).await)
                .map_err(|error| unavailable(id, error))?;
        }
        let mut state = self.state.lock();
        state.transactions.remove(id);
        self.journal.delete(TransactionRow::key(id));
        Ok(())
    }

    /// The id that has been idle longest, with its `turn` locked.
    fn longest_idle(&self) -> Option<(String, OwnedMutexGuard<()>)> {
        let state = self.state.lock();
        let idle = state.transactions.values().filter(|one| one.is_idle() && one.turn.try_lock().is_ok());
        let oldest = idle.min_by_key(|one| one.row.since_ms)?;
        Some((oldest.row.id.clone(), Arc::clone(&oldest.turn).try_lock_owned().ok()?))
    }

    /// Adds a transactional id unless it exists. Returns `false` if the limit of ids is reached.
    fn add_if_missing(&self, id: &str, timeout_ms: i32, ids_max: usize) -> bool {
        let transactions = &mut self.state.lock().transactions;
        if !transactions.contains_key(id) {
            if transactions.len() >= ids_max {
                return false;
            }
            let mut row = TransactionRow {
                id: id.to_owned(),
                producer_id: new_producer_id(),
                epoch: -1,
                timeout_ms: timeout_ms as u32,
                journal_uid: self.journal.uid,
                ..Default::default()
            };
            row.enter(TransactionPhase::Unused);
            transactions.insert(id.to_owned(), Transaction::new(row));
        }
        true
    }
}
