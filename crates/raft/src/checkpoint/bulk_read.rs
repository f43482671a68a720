//! Reads message payloads from the checkpoint in bulk, for a reader of a topic's log (such as a Kafka
//! consumer), which requests many pages at once and does not request them again. A *page* is a checkpoint row
//! that holds the payloads of consecutive messages.
//!
//! Such a reader may be a day behind, and must not slow down other clients. So its pages are not cached, it
//! holds no lock during disk I/O, and it leaves blocking threads free for checkpoints.
//!
//! Invariant: a payload is returned only if it matches the hash that the state machine computed when the
//! message was sent. That also detects disk corruption, so the rows' own checksums are skipped.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures::future::{BoxFuture, Either, join, select};
use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::limits::PAGE_BYTES_MAX;
use phalanx_state_machine::machine::{BodyCheck, Machine};
use phalanx_state_machine::rows;
use phalanx_storage::checkpoint::ReplicaCheckpoint;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::checkpoint::read_back::ReadBack;
use crate::group::Group;

/// The maximum number of concurrent bulk reads on a node: half of its threads for blocking jobs.
pub(crate) const BULK_READS_MAX: usize = 2;
/// The size from which a read is worth splitting across two threads, in bytes.
const SPLIT_BYTES_MIN: usize = 512 * 1024;

/// A payload's expected size and hash, and the key of its page.
type WantedPayload = (BodyCheck, Bytes);

impl Group {
    /// Like [`Self::payloads`], for ascending sequences. Payloads that the bulk read misses are retried
    /// through [`Self::payloads`], which detects corruption.
    pub fn payloads_in_bulk(&self, uid: QueueUid, mut sequences: Vec<Sequence>) -> BoxFuture<'_, ReadBack> {
        Box::pin(async move {
            let mut found = self.read_in_bulk(uid, &sequences).await;
            sequences.retain(|sequence| !found.contains_key(sequence));
            if sequences.is_empty() {
                return ReadBack { found, failed: Vec::new() };
            }
            let mut read = self.payloads(uid, sequences).await;
            read.found.append(&mut found);
            read
        })
    }

    async fn read_in_bulk(&self, uid: QueueUid, sequences: &[Sequence]) -> BTreeMap<Sequence, Bytes> {
        let mut wanted = self.page_keys(uid, sequences);
        let bytes: usize = wanted.iter().map(|(check, _)| check.bytes as usize).sum();
        if bytes < PAGE_BYTES_MAX {
            // This reader will come back for the rest of the page, so the cache serves it better.
            return BTreeMap::new();
        }
        let permits = &self.context.payload_budget.bulk_reads;
        let permit = Arc::clone(permits).acquire_owned().await.expect("the semaphore is never closed");
        // A consumer with one fetch in flight is idle during the read, so use a second thread to cut its
        // latency. This delays no other reader, because no permit is free while one is waiting.
        if bytes >= SPLIT_BYTES_MIN
            && wanted.len() > 1
            && let Ok(second_permit) = Arc::clone(permits).try_acquire_owned()
        {
            let second_half = wanted.split_off(wanted.len() / 2);
            let first = self.read_in_job(wanted, permit, 0);
            let second = self.read_in_job(second_half, second_permit, 2);
            let (mut found, mut rest) = join(first, second).await;
            found.append(&mut rest);
            return found;
        }
        self.read_in_job(wanted, permit, 1).await
    }

    /// Reads on one blocking thread, which then prefetches `ahead_factor` times as many bytes as it has read.
    async fn read_in_job(
        &self,
        wanted: Vec<WantedPayload>,
        permit: OwnedSemaphorePermit,
        ahead_factor: usize,
    ) -> BTreeMap<Sequence, Bytes> {
        let (sender, receiver) = oneshot::channel();
        let job = self.store().checkpoint().run_job(move |checkpoint| {
            // The job holds the permit, because it occupies its thread even if the reader gives up.
            let _permit = permit;
            let (found, page_bytes) = read_checked(checkpoint, &wanted);
            // Send the result first, so that the reader does not wait for the prefetch, which scans the store
            // again.
            let _ = sender.send(found);
            if ahead_factor > 0
                && let Some((_, last)) = wanted.last()
                && let Some(end) = rows::key_behind_pages(last)
            {
                // In a compacted log, the payloads may be a small part of their pages.
                checkpoint.read_ahead(last, &end, ahead_factor * page_bytes);
            }
            Ok(())
        });
        let job = pin!(job);
        let found = match select(receiver, job).await {
            Either::Left((found, _)) => found,
            Either::Right((_, receiver)) => receiver.await,
        };
        found.unwrap_or_default()
    }
}

/// Returns the requested payloads that match their hashes, and the size of the pages that were read, in
/// bytes.
fn read_checked(
    checkpoint: &ReplicaCheckpoint,
    wanted: &[WantedPayload],
) -> (BTreeMap<Sequence, Bytes>, usize) {
    let mut found = BTreeMap::new();
    let mut page_bytes = 0;
    // A gap in the sequences ends a range read, because any number of unwanted pages may lie in it.
    let runs = wanted
        .chunk_by(|(check, key), (next, next_key)| check.sequence + 1 == next.sequence || key == next_key);
    for run in runs {
        let pages = checkpoint.unverified_rows(&run[0].1, &run[run.len() - 1].1).unwrap_or_default();
        page_bytes += pages.iter().map(Buf::remaining).sum::<usize>();
        let payloads =
            pages.into_iter().flat_map(|page| Machine::payloads_in_parts(page).unwrap_or_default());
        for (sequence, payload) in payloads {
            let position = run.binary_search_by_key(&sequence, |(check, _)| check.sequence);
            if position.is_ok_and(|position| run[position].0.matches(&payload)) {
                found.insert(sequence, payload);
            }
        }
    }
    (found, page_bytes)
}
