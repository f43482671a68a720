//! Applies acknowledgements in one partition. As in Kafka, one record that the member does not hold fails
//! them all.

use std::ops::Range;

use phalanx_client::limits::SETTLES_PER_FRAME;
use phalanx_client::{EndReason, Error, Id, PeekState, SettleItem, SettleOutcome};

use super::partition::{Lease, SharePartition};
use crate::codec::ErrorCode;
use crate::codec::messages::AcknowledgementBatch;
use crate::error::Refusal;
use crate::group_configs::GroupConfig;

// Acknowledge types. 0 (a gap: an offset without a record) and 1 (accept) simply end the delivery.
const RELEASE: u8 = 2;
const REJECT: u8 = 3;
const RENEW: u8 = 4;

/// The acknowledgement of one offset.
struct Ack {
    offset: u64,
    token: u64,
    kind: u8,
}

/// Validates acknowledgement batches. `may_renew` is the request's `is_renew_ack`.
pub(super) fn check_batches(batches: &[AcknowledgementBatch], may_renew: bool) -> Result<(), Refusal> {
    let type_max = if may_renew { RENEW } else { REJECT };
    let mut before = -1;
    for AcknowledgementBatch { first_offset, last_offset, acknowledge_types: types } in batches {
        let is_valid = before < *first_offset
            && first_offset <= last_offset
            && (types.len() == 1 || types.len() as i64 - 1 == last_offset - first_offset)
            && types.iter().all(|kind| *kind <= type_max);
        if !is_valid {
            let rule = "acknowledgements need ascending offsets, and one valid type per offset or per batch";
            return Err(Refusal::new(ErrorCode::InvalidRequest, rule));
        }
        before = *last_offset;
    }
    Ok(())
}

impl SharePartition {
    /// Applies a member's acknowledgements. The batches must have passed [`check_batches`].
    pub(super) async fn acknowledge(
        &self,
        holder: Id,
        batches: &[AcknowledgementBatch],
        config: &GroupConfig,
    ) -> Result<(), Refusal> {
        let invalid_state = |why: &str| Err(Refusal::new(ErrorCode::InvalidRecordState, why));
        if !config.allows_renewal && batches.iter().any(|batch| batch.acknowledge_types.contains(&RENEW)) {
            return invalid_state("Renewing acquisition locks is not enabled for the group.");
        }
        self.limit_deliveries(config.delivery_count_max).await?;
        if self.try_settle(holder, batches, 0, config).await? {
            return Ok(());
        }
        // The member may have got the records from another gateway.
        let window = self.read_leases().await?;
        if !window.is_empty() && batches.iter().any(|batch| batch.last_offset as u64 >= window.end) {
            let why = "Batch record not found. The last offset in request is past acquired records.";
            return Err(Refusal::new(ErrorCode::InvalidRequest, why));
        }
        if self.try_settle(holder, batches, window.start, config).await? {
            return Ok(());
        }
        invalid_state("The offset cannot be acknowledged. The offset is not acquired.")
    }

    /// Releases the records that this gateway knows a member to hold. As in Kafka, their deliveries count.
    pub(super) async fn release_all(&self, holder: Id) -> Result<(), Error> {
        self.give_back(holder, |_| true, |token| SettleItem::nack(token, None)).await
    }

    pub(super) async fn give_back(
        &self,
        holder: Id,
        is_chosen: impl Fn(u64) -> bool,
        to_item: fn(u64) -> SettleItem,
    ) -> Result<(), Error> {
        let items: Vec<SettleItem> = (self.leases.lock())
            .extract_if(.., |offset, lease| lease.holder == holder && is_chosen(*offset))
            .map(|(_, lease)| to_item(lease.token))
            .collect();
        self.store.own.settle_as(&self.store.queue, holder, &items).await?;
        self.wake();
        Ok(())
    }

    /// Loads all leases from the engine. Returns the offset range of the window.
    pub(super) async fn read_leases(&self) -> Result<Range<u64>, Error> {
        let Some(position) = self.store.position().await? else { return Ok(0..0) };
        let pending = self.store.pending(position.sequences(), None, usize::MAX).await?;
        let next_offset = position.row.next_offset;
        let start_offset = pending.first().map_or(next_offset, |first| first.reference.offset);
        let mut leases = self.leases.lock();
        leases.retain(|offset, _| *offset >= start_offset);
        leases.extend(pending.into_iter().filter_map(|one| {
            let PeekState::Leased { token, holder, .. } = one.state else { return None };
            Some((one.reference.offset, Lease { holder: holder?.consumer_id?, token }))
        }));
        Ok(start_offset..next_offset)
    }

    /// Settles the offsets from `start_offset` on. Returns `false` if a lease has ended or is not cached
    /// here.
    async fn try_settle(
        &self,
        holder: Id,
        batches: &[AcknowledgementBatch],
        start_offset: u64,
        config: &GroupConfig,
    ) -> Result<bool, Error> {
        let Some(acks) = self.find_leases(holder, batches, start_offset) else { return Ok(false) };
        let (renewals, ends): (Vec<_>, Vec<_>) = acks.into_iter().partition(|ack| ack.kind == RENEW);
        let extend = |ack: &Ack| SettleItem::extend(ack.token, Some(config.lock_duration));
        // Acks that take several transactions must not fail halfway, so check and renew their locks first.
        let checked = ends.iter().filter(|_| ends.len() > SETTLES_PER_FRAME);
        let renewals: Vec<_> = renewals.iter().chain(checked).map(extend).collect();
        let outcomes = self.store.own.settle_as(&self.store.queue, holder, &renewals).await?;
        if !outcomes.iter().all(|outcome| matches!(outcome, SettleOutcome::Extended { .. })) {
            return Ok(false);
        }
        for page in ends.chunks(SETTLES_PER_FRAME) {
            let mut transaction = self.store.own.transaction();
            for ack in page {
                let item = match ack.kind {
                    RELEASE => SettleItem::nack(ack.token, None),
                    REJECT if config.dead_letter_topic.is_some() => SettleItem::reject(ack.token),
                    REJECT => SettleItem::discard(ack.token, EndReason::Rejected),
                    _ => SettleItem::ack(ack.token),
                };
                transaction = transaction.settle_as(&self.store.queue, holder, item);
            }
            match Box::pin(transaction.commit()).await {
                Err(Error::LeaseOver { .. }) => return Ok(false),
                outcome => outcome?,
            };
            self.forget(page);
            self.wake();
        }
        Ok(true)
    }

    fn find_leases(
        &self,
        holder: Id,
        batches: &[AcknowledgementBatch],
        start_offset: u64,
    ) -> Option<Vec<Ack>> {
        let leases = self.leases.lock();
        let mut acks = Vec::new();
        for batch in batches {
            let first = batch.first_offset as u64;
            for offset in first.max(start_offset)..=batch.last_offset as u64 {
                let lease = leases.get(&offset).filter(|lease| lease.holder == holder)?;
                let kind = *batch
                    .acknowledge_types
                    .get((offset - first) as usize)
                    .or(batch.acknowledge_types.first())?;
                acks.push(Ack { offset, token: lease.token, kind });
            }
        }
        Some(acks)
    }

    fn forget(&self, acks: &[Ack]) {
        let mut leases = self.leases.lock();
        for ack in acks {
            // A released record may already have its next lease.
            if leases.get(&ack.offset).is_some_and(|lease| lease.token == ack.token) {
                leases.remove(&ack.offset);
            }
        }
    }
}
