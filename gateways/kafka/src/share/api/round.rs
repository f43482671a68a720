//! One pass of a fetch over its partitions, which share its limits of records and bytes.

use std::collections::BTreeMap;

use futures::future::join_all;
use phalanx_client::SettleItem;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Readable;
use crate::api::fetch_memory::FetchMemory;
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::error::Refusal;
use crate::group_configs::GroupConfig;
use crate::share::acquire::{Offer, Window};
use crate::share::redelivery::Demand;
use crate::share::sessions::SessionKey;
use crate::share::{PartitionId, STEP_WAIT_MAX, in_time};

/// Maximum partitions that are read concurrently. Each read returns at least one batch, however little room
/// is left in the response.
const READS_MAX: usize = 8;
/// Once a fetch holds locks, it reads more partitions for at most the lock duration divided by this.
const LOCK_DURATION_DIVISOR: u32 = 20;

pub(super) struct Round<'a> {
    pub(super) session: &'a Session,
    pub(super) key: &'a SessionKey,
    pub(super) ended: &'a CancellationToken,
    pub(super) config: &'a GroupConfig,
    pub(super) demand: Demand,
    pub(super) bytes_max: usize,
}

/// The partial response of a fetch.
#[derive(Default)]
pub(super) struct Answers {
    pub(super) partitions: BTreeMap<PartitionId, ShareFetchPartitionData>,
    pub(super) bytes: usize,
    pub(super) has_errors: bool,
    pub(super) refused_bytes: usize,
    pub(super) memory: Option<FetchMemory>,
    record_count: usize,
}

impl Answers {
    pub(super) fn of(&mut self, id: PartitionId) -> &mut ShareFetchPartitionData {
        self.partitions
            .entry(id)
            .or_insert_with(|| ShareFetchPartitionData { partition_index: id.1, ..Default::default() })
    }

    pub(super) fn fail(&mut self, id: PartitionId, refusal: Refusal) {
        self.has_errors = true;
        let answer = self.of(id);
        answer.error_message = refusal.message;
        // Java's consumer throws an exception for a code that it does not expect from a fetch.
        answer.error_code = match refusal.code {
            ErrorCode::RequestTimedOut => ErrorCode::NotLeaderOrFollower,
            ErrorCode::InvalidRequest => ErrorCode::UnknownServerError,
            code => code,
        };
    }
}

impl<'a> Round<'a> {
    /// Whether the fetch can stop waiting for `min_bytes`. Leases nothing.
    pub(super) async fn has_at_least(&self, bytes_min: usize, mut sources: &'a [Readable]) -> bool {
        let mut found = Answers::default();
        let mut is_full = false;
        while !sources.is_empty() && !is_full {
            for (_, offer) in self.next_offers(&mut sources, &mut found).await {
                found.bytes += offer.batches.len();
                is_full |= offer.is_full;
            }
            is_full |= found.has_errors || found.bytes >= bytes_min.min(self.bytes_max);
        }
        is_full
    }

    pub(super) async fn acquire(&self, mut sources: &'a [Readable], answers: &mut Answers) {
        let mut until = Instant::now() + STEP_WAIT_MAX;
        let mut bytes = 0;
        while !sources.is_empty()
            && answers.record_count < self.demand.records_max
            && bytes < self.bytes_max
            && Instant::now() < until
        {
            let mut offers = self.next_offers(&mut sources, answers).await;
            // The first batch is returned whatever its size, or the group could never advance (KIP-74).
            offers.retain(|(_, offer)| {
                let is_first = bytes == 0;
                bytes += offer.batches.len();
                is_first || bytes <= self.bytes_max
            });
            let leases = join_all(offers.iter().map(|(window, offer)| self.lease(window, offer))).await;
            for ((window, offer), acquired) in offers.into_iter().zip(leases) {
                match acquired {
                    Err(refusal) => answers.fail(window.source.id, refusal),
                    Ok(acquired) if acquired.is_empty() => {}
                    Ok(acquired) => {
                        let count: i64 =
                            acquired.iter().map(|one| one.last_offset - one.first_offset + 1).sum();
                        answers.record_count += count as usize;
                        answers.bytes += offer.batches.len();
                        let answer = answers.of(window.source.id);
                        answer.records = offer.batches.into();
                        answer.acquired_records = acquired;
                        until = until.min(Instant::now() + self.config.lock_duration / LOCK_DURATION_DIVISOR);
                    }
                }
            }
        }
        answers.refused_bytes = answers.memory.as_ref().map_or(0, FetchMemory::refused_bytes);
        answers.memory = answers.memory.take().filter(|_| answers.bytes > 0);
    }

    /// Reads the next few partitions that may have records, and takes them off `sources`.
    async fn next_offers(
        &self,
        sources: &mut &'a [Readable],
        answers: &mut Answers,
    ) -> Vec<(Window<'a>, Offer)> {
        let gateway = &self.session.gateway;
        let mut demand =
            Demand { records_max: self.demand.records_max - answers.record_count, ..self.demand };
        let mut reads = Vec::new();
        while reads.len() < READS_MAX
            && let Some(source) = sources.split_off_first()
        {
            if let Some(lock) = source.partition.try_lock(&gateway.log_ends, &source.log) {
                let read =
                    in_time(Window::read(self.session, &self.key.group, self.config, (source, lock), demand));
                reads.push(async move { (source.id, read.await) });
            }
        }
        let mut windows = Vec::new();
        for (id, window) in join_all(reads).await {
            match window {
                Err(refusal) => answers.fail(id, refusal),
                Ok(window) if window.available_count() == 0 => window.note_idle(),
                Ok(_) if demand.records_max == 0 => {}
                Ok(window) => {
                    let records_max = window.available_count().min(demand.records_max);
                    demand.records_max -= records_max;
                    windows.push((window, Demand { records_max, ..demand }));
                }
            }
        }
        if windows.is_empty() {
            return Vec::new();
        }
        let memory = match answers.memory.take() {
            Some(memory) => memory,
            None => {
                FetchMemory::reserve(&gateway.response_memory, self.session.refused_bytes, self.bytes_max)
                    .await
            }
        };
        let memory = &*answers.memory.insert(memory);
        let bytes_max = self.bytes_max.min(memory.bytes()).saturating_sub(answers.bytes) / windows.len();
        let reads = windows.iter().map(|(window, demand)| async move {
            let offer = in_time(window.offer(self.session, *demand, bytes_max)).await?;
            // Nothing is leased yet, and consumers retry after this error.
            let no_memory = || Refusal::new(ErrorCode::NotLeaderOrFollower, "the node is short of memory");
            memory.claim(offer.batches.len()).then_some(offer).ok_or_else(no_memory)
        });
        let mut offers = Vec::new();
        for (offer, (window, _)) in join_all(reads).await.into_iter().zip(windows) {
            match offer {
                Ok(offer) => offers.push((window, offer)),
                Err(refusal) => answers.fail(window.source.id, refusal),
            }
        }
        offers
    }

    async fn lease(&self, window: &Window<'_>, offer: &Offer) -> Result<Vec<AcquiredRecords>, Refusal> {
        let acquired = in_time(window.lease(offer, self.key.holder)).await?;
        if !self.ended.is_cancelled() {
            return Ok(acquired);
        }
        // Another connection has closed the session meanwhile, so nobody waits for these records.
        let is_acquired = |offset| {
            acquired.iter().any(|one| (one.first_offset..=one.last_offset).contains(&(offset as i64)))
        };
        in_time(window.source.partition.give_back(self.key.holder, is_acquired, SettleItem::release)).await?;
        Ok(Vec::new())
    }
}
