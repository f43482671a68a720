//! Opens a transaction, and adds partitions and offsets to it.

use std::collections::BTreeMap;

use phalanx_levels::Feature;
use prost::Message as _;

use tokio::time::Instant;

use super::{ProducerClaim, unavailable};
use crate::codec::ErrorCode;
use crate::coordinator::commits::as_classic_error;
use crate::coordinator::rows::{
    OffsetRow, PartitionSet, TransactionPhase, TransactionRow, TransactionTopicRow,
};
use crate::coordinator::{Coordinator, CoordinatorState, MemberClaim};
use crate::gateway::GatewayState;
use crate::limits::TRANSACTION_BYTES_MAX;
use crate::upgrade::stage;

impl Coordinator {
    /// Opens a transaction unless one is open, and adds these partitions. Returns the transaction number.
    pub(crate) async fn begin_transaction(
        &self,
        gateway: &GatewayState,
        claim: ProducerClaim<'_>,
        topics: &[TransactionTopicRow],
        connection: u64,
    ) -> Result<u64, ErrorCode> {
        let turn = self.take_turn(gateway, claim.id).await?;
        let before = self.read(claim.id, |current| current.check(claim).map(|()| current.row.clone()))?;
        let mut begun = None;
        if before.phase() != TransactionPhase::Open {
            begun = Some(self.begun(gateway, before).await?);
        }
        // An unchanged row is written, too: that fails if a successor has ended the transaction.
        let number = self.change(claim.id, |transaction| {
            let is_new = begun.is_some();
            let mut row = begun.unwrap_or_else(|| transaction.row.clone());
            row.add_partitions(topics);
            if row.encoded_len() > TRANSACTION_BYTES_MAX {
                return Err(ErrorCode::PolicyViolation);
            }
            transaction.row = row;
            if is_new {
                transaction.restart_timeout();
                transaction.connection = connection;
            }
            Ok(transaction.row.number)
        })?;
        // Unlock before the flush, so that gateways that add partitions concurrently can share a write.
        drop(turn);
        self.flush().await.map(|()| number)
    }

    async fn begun(
        &self,
        gateway: &GatewayState,
        mut row: TransactionRow,
    ) -> Result<TransactionRow, ErrorCode> {
        if row.is_staged() && row.phase() == TransactionPhase::Aborted {
            // An append that the producer gave up on may have arrived after the abort. It must be trimmed, or
            // a new batch could be mistaken for its duplicate.
            row.stage_start =
                stage::end_offset(gateway, &row).await.map_err(|error| unavailable(&row.id, error))?;
            self.journal.confirm().await?;
            let trimmed = gateway.own.log(row.stage()).trim(row.stage_start).await;
            trimmed.map_err(|error| unavailable(&row.id, error))?;
        }
        row.begin();
        if row.is_staged() && gateway.features.has(Feature::WholeCommits) {
            row.partitions = Some(PartitionSet::default());
        }
        Ok(row)
    }

    /// Returns the number of the open transaction, if its stored row has all these partitions. A replaced
    /// coordinator may return a transaction that has ended, but the partitions then have its markers, and
    /// reject the batches.
    pub(crate) async fn verify(
        &self,
        claim: ProducerClaim<'_>,
        topics: &[TransactionTopicRow],
    ) -> Result<u64, ErrorCode> {
        let (number, position) = self.read(claim.id, |current| {
            current.check(claim)?;
            let is_added = current.row.has_all(topics);
            is_added
                .then_some((current.row.number, current.journal_position))
                .ok_or(ErrorCode::InvalidTxnState)
        })?;
        self.journal.flush_through(position).await.map(|()| number)
    }

    pub(crate) fn add_offsets(
        &self,
        producer: ProducerClaim<'_>,
        group: &str,
        member: MemberClaim<'_>,
        mut rows: Vec<OffsetRow>,
    ) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        state.check_transaction(group, member, &rows).map_err(as_classic_error)?;
        state.make_room_for(&rows)?;
        state.date_after_known(group, &mut rows);
        let transaction =
            state.transactions.get_mut(producer.id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        transaction.check(producer)?;
        if transaction.row.phase() != TransactionPhase::Open {
            return Err(ErrorCode::InvalidTxnState);
        }
        let has_offsets = !rows.is_empty();
        let all = transaction.row.offsets.iter().cloned().chain(rows).map(|row| (row.key(), row));
        let newest: BTreeMap<_, _> = all.collect();
        let before = std::mem::replace(&mut transaction.row.offsets, newest.into_values().collect());
        if transaction.row.encoded_len() > TRANSACTION_BYTES_MAX {
            transaction.row.offsets = before;
            return Err(ErrorCode::InvalidCommitOffsetSize);
        }
        self.store_transaction(transaction);
        transaction.offsets_added_at = Some(Instant::now());
        // As in Kafka, tools see the group from now on, whatever becomes of the transaction.
        if has_offsets && !state.groups.contains_key(group) {
            let group = state.group(group);
            group.is_changed = true;
            self.settle(group);
        }
        Ok(())
    }

    pub(crate) fn has_offsets_since(&self, transactional_id: &str, since: Instant) -> bool {
        self.read(transactional_id, |current| Ok(current.offsets_added_at >= Some(since))).unwrap_or(false)
    }

    /// Removes deleted offsets from unfinished transactions, whose commits would otherwise restore them.
    pub(in crate::coordinator) fn delete_pending_offsets(
        &self,
        state: &mut CoordinatorState,
        is_deleted: impl Fn(&OffsetRow) -> bool,
    ) {
        for transaction in state.transactions.values_mut() {
            if transaction.row.offsets.extract_if(.., |row| is_deleted(row)).count() > 0 {
                self.store_transaction(transaction);
            }
        }
    }
}

impl CoordinatorState {
    /// When the group's current offset for this row's partition was committed, or 0 if it has none.
    pub(super) fn committed_ms(&self, row: &OffsetRow) -> u64 {
        let current = self.groups.get(&row.group).and_then(|group| group.offsets.get(&row.position()));
        current.map_or(0, |current| current.committed_ms)
    }

    /// Raises the commit times of `rows` to at least those of the group's known offsets. When a transaction
    /// commits, the latest offset wins, and a previous coordinator's clock may have been ahead.
    fn date_after_known(&self, group: &str, rows: &mut [OffsetRow]) {
        let pending = self.transactions.values().flat_map(|transaction| &transaction.row.offsets);
        let pending_ms =
            pending.filter(|row| row.group == group).map(|row| row.committed_ms).max().unwrap_or(0);
        for row in rows {
            row.committed_ms = row.committed_ms.max(pending_ms).max(self.committed_ms(row));
        }
    }
}
