//! Transactional producers.
//!
//! A commit is decided when its row says `Committing`. Then its stage is carried out, and last its offsets
//! become those of their groups. Whoever coordinates finishes that. An abort only skips its part of the
//! stage.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use phalanx_client::unix_ms;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, sleep, timeout};

use super::group::MemberClaim;
use super::rows::{OffsetRow, PartitionSet, Row, TransactionPhase, TransactionRow};
use super::{Coordinator, stage};
use crate::api::in_order;
use crate::codec::ErrorCode;
use crate::error::{Refusal, ok_if_missing};
use crate::feature_level::WHOLE_COMMITS_LEVEL;
use crate::gateway::GatewayState;
use crate::limits::{
    RETENTION_MS, TRANSACTION_OFFSET_BYTES_MAX, TRANSACTION_OFFSETS_MAX, TRANSACTION_PARTITIONS_MAX,
};

/// How often unfinished and overdue transactions are looked for.
const INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait of a call for another one of the same transactional id.
const TURN_WAIT: Duration = Duration::from_secs(5);
/// At this epoch a producer gets a new id. A timeout can still add one.
const EPOCH_MAX: i32 = i16::MAX as i32 - 2;

pub(super) struct Transaction {
    pub(super) row: TransactionRow,
    /// Held by whatever takes several steps.
    turn: Arc<Mutex<()>>,
    /// When the current transaction times out. A new coordinator begins the time anew.
    deadline: Instant,
    /// The number of the connection that has begun the current transaction.
    connection: u64,
}

/// Who a call says that it comes from.
#[derive(Clone, Copy)]
pub(crate) struct ProducerClaim<'a> {
    pub(crate) id: &'a str,
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
}

/// Ids are random, so gateways need not agree on them.
pub(crate) fn new_producer_id() -> i64 {
    (rand::random::<u64>() >> 1) as i64
}

impl Transaction {
    pub(super) fn new(row: TransactionRow) -> Self {
        let deadline = Instant::now() + Duration::from_millis(row.timeout_ms.into());
        Self { row, turn: Arc::default(), deadline, connection: 0 }
    }

    fn check(&self, claim: ProducerClaim<'_>) -> Result<(), ErrorCode> {
        if claim.producer_id != self.row.producer_id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if i32::from(claim.epoch) == self.row.epoch { Ok(()) } else { Err(ErrorCode::InvalidProducerEpoch) }
    }

    fn is_overdue(&self) -> bool {
        self.row.phase() == TransactionPhase::Open && self.deadline <= Instant::now()
    }

    /// It has no transaction, and has begun none for as long as one may take.
    fn is_idle(&self) -> bool {
        let is_busy = matches!(self.row.phase(), TransactionPhase::Open | TransactionPhase::Committing);
        // A new coordinator begins each deadline anew.
        let is_old = self.row.since_ms + u64::from(self.row.timeout_ms) <= unix_ms(SystemTime::now());
        !is_busy && self.row.old_stages.is_empty() && (is_old || self.deadline <= Instant::now())
    }

    fn is_abandoned(&self) -> bool {
        self.row.since_ms + RETENTION_MS <= unix_ms(SystemTime::now())
    }
}

impl TransactionRow {
    pub(super) fn stage(&self) -> String {
        stage::log_name(&self.id, self.producer_id, self.epoch as i16)
    }

    fn enter(&mut self, phase: TransactionPhase) {
        self.set_phase(phase);
        if phase != TransactionPhase::Committing {
            self.partitions = None;
        }
        self.since_ms = unix_ms(SystemTime::now());
    }

    fn add_partitions(&mut self, added: &[u64]) -> Result<(), ErrorCode> {
        let Some(partitions) = &mut self.partitions else { return Ok(()) };
        let mut hashes = [&partitions.hashes, added].concat();
        hashes.sort_unstable();
        hashes.dedup();
        if hashes.len() > TRANSACTION_PARTITIONS_MAX {
            return Err(ErrorCode::PolicyViolation);
        }
        partitions.hashes = hashes;
        Ok(())
    }

    /// Fences the current epoch, and with it aborts its open transaction.
    fn next_epoch(&mut self, resumable_epoch: Option<i32>) {
        self.old_stages.push(self.stage());
        self.offsets.clear();
        (self.epoch, self.stage_start, self.stage_end) = (self.epoch + 1, 0, 0);
        self.resumable_epoch = resumable_epoch;
        self.enter(TransactionPhase::Unused);
    }
}

impl Coordinator {
    /// Begins a new epoch. A claim with a producer id comes from a producer that goes on after an error.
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
        let row = self.change(claim.id, |Transaction { row, deadline, .. }| {
            let claimed = (claim.producer_id >= 0 && row.epoch >= 0).then_some(i32::from(claim.epoch));
            let is_current = claimed == Some(row.epoch) || claimed == row.resumable_epoch;
            if claimed.is_some() && !(is_current && claim.producer_id == row.producer_id) {
                return Err(ErrorCode::InvalidProducerEpoch);
            }
            row.next_epoch(claimed);
            // Restored partitions may have commits that the journal has not counted. They would take the next
            // ones for repetitions.
            let may_be_restored = row.journal_uid != self.journal.uid;
            if may_be_restored || row.epoch > EPOCH_MAX || row.commit_count > u32::MAX / 2 {
                (row.producer_id, row.epoch, row.commit_count) = (new_producer_id(), 0, 0);
                row.journal_uid = self.journal.uid;
            }
            row.timeout_ms = timeout_ms as u32;
            *deadline = Instant::now() + Duration::from_millis(row.timeout_ms.into());
            Ok(row.clone())
        })?;
        self.flush().await?;
        stage::create(&gateway.own, &row.stage())
            .await
            .map_err(|error| unavailable(claim.id, error.into()))?;
        self.finish(gateway, claim.id).await?;
        Ok((row.producer_id, row.epoch as i16))
    }

    /// Opens a transaction unless one is open, and adds the partitions with these hashes.
    pub(crate) async fn begin_transaction(
        &self,
        gateway: &GatewayState,
        claim: ProducerClaim<'_>,
        partitions: &[u64],
        connection: u64,
    ) -> Result<(), ErrorCode> {
        let _turn = self.take_turn(gateway, claim.id).await?;
        let mut row = self.read(claim.id, |current| current.check(claim).map(|()| current.row.clone()))?;
        if row.phase() == TransactionPhase::Open {
            // This write also fails if a successor has ended it, and would not know of the next one.
            self.change(claim.id, |transaction| transaction.row.add_partitions(partitions))?;
            return self.flush().await;
        }
        if row.phase() == TransactionPhase::Aborted {
            // An append that the producer had given up may have arrived after the abort. It must be gone
            // before a new batch can be taken for its repetition.
            row.stage_start = stage_end(gateway, &row).await?;
            self.journal.confirm().await?;
            let trimmed = gateway.own.log(row.stage()).trim(row.stage_start).await;
            trimmed.map_err(|error| unavailable(claim.id, error.into()))?;
        }
        row.enter(TransactionPhase::Open);
        row.partitions = gateway.level.is_at_least(WHOLE_COMMITS_LEVEL).await.then(PartitionSet::default);
        row.add_partitions(partitions)?;
        self.change(claim.id, |transaction| {
            transaction.deadline = Instant::now() + Duration::from_millis(row.timeout_ms.into());
            transaction.row = row;
            transaction.connection = connection;
            Ok(())
        })?;
        self.flush().await
    }

    pub(crate) fn check_added(
        &self,
        claim: ProducerClaim<'_>,
        topic: &str,
        partition: i32,
    ) -> Result<(), ErrorCode> {
        self.read(claim.id, |current| {
            current.check(claim)?;
            let is_added = current.row.phase() == TransactionPhase::Open
                && current.row.has_partition(topic, partition) != Some(false);
            if is_added { Ok(()) } else { Err(ErrorCode::InvalidTxnState) }
        })
    }

    pub(crate) fn stage_offsets(
        &self,
        producer: ProducerClaim<'_>,
        group: &str,
        member: MemberClaim<'_>,
        rows: Vec<OffsetRow>,
    ) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        state.check_transaction(group, member, &rows).map_err(super::commits::as_classic_error)?;
        state.make_room_for(&rows)?;
        let transaction =
            state.transactions.get_mut(producer.id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        transaction.check(producer)?;
        if transaction.row.phase() != TransactionPhase::Open {
            return Err(ErrorCode::InvalidTxnState);
        }
        let all = transaction.row.offsets.iter().cloned().chain(rows).map(|row| (row.key(), row));
        let newest: std::collections::BTreeMap<_, _> = all.collect();
        let bytes: usize = newest.values().map(OffsetRow::bytes).sum();
        if newest.len() > TRANSACTION_OFFSETS_MAX || bytes > TRANSACTION_OFFSET_BYTES_MAX {
            return Err(ErrorCode::InvalidCommitOffsetSize);
        }
        transaction.row.offsets = newest.into_values().collect();
        self.store_transaction(&transaction.row);
        Ok(())
    }

    /// Returns when the records are in their partitions. `false`: nothing was done, because the call came by
    /// an older connection than the transaction. It names no transaction, so it may be meant for an earlier
    /// one.
    pub(crate) async fn end_transaction(
        &self,
        gateway: &GatewayState,
        claim: ProducerClaim<'_>,
        commits: bool,
        connection: u64,
    ) -> Result<bool, ErrorCode> {
        let _turn = self.take_turn(gateway, claim.id).await?;
        let (row, is_late) = self.read(claim.id, |current| {
            current.check(claim).map(|()| (current.row.clone(), connection < current.connection))
        })?;
        match (row.phase(), commits) {
            (TransactionPhase::Open, _) if is_late => return Ok(false),
            (TransactionPhase::Open, _) => {}
            (TransactionPhase::Committed, true) | (TransactionPhase::Aborted, false) => {
                return self.journal.confirm().await.map(|()| true);
            }
            _ => return Err(ErrorCode::InvalidTxnState),
        }
        let end = stage_end(gateway, &row).await?;
        self.change(claim.id, |Transaction { row, .. }| {
            row.stage_end = end;
            row.enter(if commits { TransactionPhase::Committing } else { TransactionPhase::Aborted });
            if !commits {
                (row.stage_start, row.offsets) = (end, Vec::new());
            }
            Ok(())
        })?;
        self.flush().await?;
        if !commits {
            // The next transaction trims what this leaves.
            let _ = gateway.own.log(row.stage()).trim(end).await;
        }
        self.finish(gateway, claim.id).await.map(|()| true)
    }

    /// Lets an error that ends a producer pass only if this gateway still coordinates: a successor may know
    /// better.
    pub(crate) async fn confirm_fatal<T>(&self, outcome: Result<T, ErrorCode>) -> Result<T, ErrorCode> {
        use ErrorCode::{InvalidProducerEpoch, InvalidProducerIdMapping, InvalidTxnState};
        if matches!(outcome, Err(InvalidProducerEpoch | InvalidProducerIdMapping | InvalidTxnState)) {
            self.journal.confirm().await?;
        }
        outcome
    }

    /// Finishes what no call does: commits of an earlier coordinator, timeouts, and ids that are not used any
    /// more. Never returns.
    pub(super) async fn finish_transactions(&self, gateway: &GatewayState) {
        loop {
            let due: Vec<(String, OwnedMutexGuard<()>)> = {
                let state = self.state.lock();
                let due = state.transactions.values().filter(|one| {
                    let is_unfinished =
                        one.row.phase() == TransactionPhase::Committing || !one.row.old_stages.is_empty();
                    is_unfinished || one.is_overdue() || one.is_abandoned()
                });
                due.filter_map(|one| Some((one.row.id.clone(), Arc::clone(&one.turn).try_lock_owned().ok()?)))
                    .collect()
            };
            let finish = |(id, turn): (String, OwnedMutexGuard<()>)| async move {
                let _turn = turn;
                self.finish(gateway, &id).await?;
                let is_abandoned = self.read(&id, |current| Ok(current.is_abandoned()))?;
                if is_abandoned { self.remove(gateway, &id).await } else { Ok(()) }
            };
            in_order(due.into_iter().map(finish)).await;
            sleep(INTERVAL).await;
        }
    }

    /// Waits for other calls of this id, and finishes what they have left.
    async fn take_turn(&self, gateway: &GatewayState, id: &str) -> Result<OwnedMutexGuard<()>, ErrorCode> {
        let turn = self.read(id, |current| Ok(Arc::clone(&current.turn)))?;
        let turn =
            timeout(TURN_WAIT, turn.lock_owned()).await.map_err(|_| ErrorCode::ConcurrentTransactions)?;
        self.finish(gateway, id).await.map(|()| turn)
    }

    /// The caller has the turn.
    async fn finish(&self, gateway: &GatewayState, id: &str) -> Result<(), ErrorCode> {
        if self.read(id, |current| Ok(current.is_overdue()))? {
            self.change(id, |Transaction { row, .. }| {
                row.next_epoch(Some(row.epoch));
                Ok(())
            })?;
        }
        let row = self.read(id, |current| Ok(current.row.clone()))?;
        if row.phase() != TransactionPhase::Committing && row.old_stages.is_empty() {
            return Ok(());
        }
        // Only what is stored may have effects.
        self.flush().await?;
        if row.phase() == TransactionPhase::Committing {
            stage::carry_out(gateway, &row).await.map_err(|refusal| unavailable(id, refusal))?;
            self.complete_commit(id);
            let stage = gateway.own.log(row.stage());
            tokio::join!(self.flush(), stage.trim(row.stage_end)).0?;
        }
        for name in &row.old_stages {
            ok_if_missing(gateway.own.admin().delete_topic(name).await)
                .map_err(|error| unavailable(id, error.into()))?;
            self.change(id, |Transaction { row, .. }| {
                row.old_stages.retain(|other| other != name);
                Ok(())
            })?;
        }
        Ok(())
    }

    fn complete_commit(&self, id: &str) {
        let mut state = self.state.lock();
        let Some(Transaction { row, .. }) = state.transactions.get_mut(id) else { return };
        let offsets = std::mem::take(&mut row.offsets);
        (row.stage_start, row.commit_count) = (row.stage_end, row.commit_count + 1);
        row.enter(TransactionPhase::Committed);
        let row = row.clone();
        // The offsets come first: if the row is not stored, the next coordinator writes them again.
        self.store_offsets(&mut state, offsets);
        self.store_transaction(&row);
    }

    /// Forgets an id. The caller has its turn.
    async fn remove(&self, gateway: &GatewayState, id: &str) -> Result<(), ErrorCode> {
        let stage = self.read(id, |current| Ok(current.row.stage()))?;
        self.journal.confirm().await?;
        ok_if_missing(gateway.own.admin().delete_topic(&stage).await)
            .map_err(|error| unavailable(id, error.into()))?;
        let mut state = self.state.lock();
        state.transactions.remove(id);
        self.journal.delete(TransactionRow::key(id));
        Ok(())
    }

    /// The id that is least likely to be used again, with its turn. Flink takes new ids for each checkpoint.
    fn longest_idle(&self) -> Option<(String, OwnedMutexGuard<()>)> {
        let state = self.state.lock();
        let idle = state.transactions.values().filter(|one| one.is_idle() && one.turn.try_lock().is_ok());
        let oldest = idle.min_by_key(|one| one.row.since_ms)?;
        Some((oldest.row.id.clone(), Arc::clone(&oldest.turn).try_lock_owned().ok()?))
    }

    /// `false`: there is no room.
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

    fn read<T>(
        &self,
        id: &str,
        read: impl FnOnce(&Transaction) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        read(self.state.lock().transactions.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?)
    }

    fn change<T>(
        &self,
        id: &str,
        change: impl FnOnce(&mut Transaction) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        let mut state = self.state.lock();
        let transaction = state.transactions.get_mut(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        change(transaction).inspect(|_| self.store_transaction(&transaction.row))
    }

    fn store_transaction(&self, row: &TransactionRow) {
        self.journal
            .put(TransactionRow::key(&row.id), &Row { transaction: Some(row.clone()), ..Row::default() });
    }
}

async fn stage_end(gateway: &GatewayState, row: &TransactionRow) -> Result<u64, ErrorCode> {
    let bounds = gateway.own.log(row.stage()).bounds().await;
    Ok(bounds.map_err(|error| unavailable(&row.id, error.into()))?.end_offset)
}

/// Producers repeat their call after this code. Most others would end them.
fn unavailable(id: &str, refusal: Refusal) -> ErrorCode {
    tracing::warn!(transactional_id = id, reason = refusal.message, "a step of a transaction has failed");
    ErrorCode::CoordinatorNotAvailable
}
