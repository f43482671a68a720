//! Reads back the payloads for a reader of a log, who asks for many pages at once and does not ask again.
//!
//! Such a reader may be a day behind, and must not slow others. So its pages are not cached, it holds no lock
//! while the disk works, and it leaves threads for checkpoints. Invariant: a payload is returned only if it
//! matches the hash that the machine took when it was sent. That covers the disk, so it is the only check.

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

/// Reads that a node makes at a time: half of its threads for blocking jobs.
pub(crate) const BULK_READS_MAX: usize = 2;
/// A read of this size is worth waking a second thread, bytes.
const SPLIT_BYTES_MIN: usize = 512 * 1024;

/// A payload's check, and the key of its page.
type WantedPayload = (BodyCheck, Bytes);

impl Group {
    /// As [`Self::payloads`], for rising sequences. What fails is read again that way, which finds damage.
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
        // A consumer with one fetch in flight is idle meanwhile. No permit is free while other readers wait.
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

    /// Reads on one thread, which then has `ahead_factor` times as much read ahead.
    async fn read_in_job(
        &self,
        wanted: Vec<WantedPayload>,
        permit: OwnedSemaphorePermit,
        ahead_factor: usize,
    ) -> BTreeMap<Sequence, Bytes> {
        let (sender, receiver) = oneshot::channel();
        let job = self.store().checkpoint().run_job(move |checkpoint| {
            // The job keeps its thread even if the reader gives up.
            let _permit = permit;
            let (found, page_bytes) = read_checked(checkpoint, &wanted);
            // The reader does not wait for the read-ahead, which scans the tree again.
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

/// The wanted payloads that are intact, and the size of the pages that were read for them, bytes.
fn read_checked(
    checkpoint: &ReplicaCheckpoint,
    wanted: &[WantedPayload],
) -> (BTreeMap<Sequence, Bytes>, usize) {
    let mut found = BTreeMap::new();
    let mut page_bytes = 0;
    // A hole ends a run, because any number of unwanted pages may lie in it.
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
