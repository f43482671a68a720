//! Reads evicted message payloads back from the checkpoint, so that they can be delivered. A *page* is a
//! checkpoint row that holds the payloads of consecutive messages.
//!
//! A backlog is consumed in order, a few messages at a time, often by several consumers at once. So
//! sequential access reads ahead, in *runs* of pages, and the pages are cached until newer ones need the
//! space. Random access fetches single pages.
//!
//! Invariant: the payload of a sequence never changes, so a cached page is never stale, although it may hold
//! messages that are gone.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use phalanx_state_machine::ids::{QueueUid, RaftGroupId, Sequence};
use phalanx_state_machine::machine::{BodyCheck, Machine};
use phalanx_state_machine::rows;
use tokio::time::Instant;

use crate::group::Group;

/// The size of the first read-ahead of a backlog, in bytes. Later ones are twice the size of its cached
/// pages, because under load each read has to wait for a checkpoint to be written.
const RUN_BYTES_MIN: usize = 128 * 1024;
/// The maximum read-ahead, in bytes. It is the most that the store returns in one call.
const RUN_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A read counts as sequential if it is within this many sequences of the end of the previous cached page.
const IN_ORDER_DISTANCE: u64 = 128;
/// The number of attempts to find a page. It may be deleted before it is read, or begin at another sequence
/// after a snapshot.
const ATTEMPTS_MAX: usize = 2;
/// The memory overhead of each cached payload, in bytes.
const PAYLOAD_OVERHEAD_BYTES: usize = 64;
/// The size of the node's page cache, which all groups share, in bytes.
const CACHED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How long read-ahead is disabled after it has failed. Only one of its pages may be corrupt, and the others
/// can still be read singly.
const RUNS_PAUSE: Duration = Duration::from_secs(1);

/// The result of reading payloads back from the checkpoint.
#[derive(Clone, Debug, Default)]
pub struct ReadBack {
    /// The payloads that were read, by sequence.
    pub found: BTreeMap<Sequence, Bytes>,
    /// Messages whose page could not be read, or lacks them: see [`Group::recover_payloads`].
    pub failed: Vec<Sequence>,
}

/// The checkpoint store failed for a reason other than corruption, and no other replica supplied the
/// payloads.
#[derive(Clone, Debug, thiserror::Error)]
#[error("read messages of queue {uid} back: {why}")]
pub struct ReadBackError {
    /// The queue.
    pub uid: QueueUid,
    /// What happened.
    pub why: String,
}

/// Payloads of one page row.
type Page = Arc<BTreeMap<Sequence, Bytes>>;
/// A group, and the key of one of its page rows.
type PageKey = (RaftGroupId, Bytes);

/// A FIFO cache of recently read pages, shared by all groups of a node.
#[derive(Debug, Default)]
pub(crate) struct PageCache {
    /// Each page with its memory use in bytes.
    pages: BTreeMap<PageKey, (Page, usize)>,
    /// Keys in the order in which their pages were read. Some pages may be gone.
    order: VecDeque<PageKey>,
    bytes: usize,
}

impl PageCache {
    fn get(&self, page_key: &PageKey) -> Option<Page> {
        self.pages.get(page_key).map(|(page, _)| Arc::clone(page))
    }

    /// Whether the backlog is being read sequentially, judged by whether the preceding messages are cached.
    fn is_read_in_order(&self, page_key: &PageKey, sequence: Sequence) -> bool {
        let before = self.pages.range(..page_key).next_back();
        before.is_some_and(|((group, key), (page, _))| {
            let is_near = page.last_key_value().is_some_and(|(last, _)| last + IN_ORDER_DISTANCE > sequence);
            *group == page_key.0 && rows::is_same_table(key, &page_key.1) && is_near
        })
    }

    /// The read-ahead size for the backlog that `page_key` belongs to. It is limited to a share of the cache,
    /// so that it does not evict other backlogs' pages before they are consumed.
    fn run_bytes(&self, page_key: &PageKey) -> usize {
        let is_same = |a: &PageKey, b: &PageKey| a.0 == b.0 && rows::is_same_table(&a.1, &b.1);
        let own =
            self.pages.iter().filter(|(other, _)| is_same(other, page_key)).map(|(_, (_, bytes))| bytes);
        let twice = 2 * own.sum::<usize>();
        let mut backlogs: Vec<&PageKey> = self.pages.keys().collect();
        backlogs.dedup_by(|a, b| is_same(a, b));
        let part = CACHED_BYTES_MAX / 2 / backlogs.len().max(1);
        twice.min(part).clamp(RUN_BYTES_MIN, RUN_BYTES_MAX)
    }

    fn insert(&mut self, page_key: PageKey, page: Page, row_bytes: usize) {
        let bytes = row_bytes + page.len() * PAYLOAD_OVERHEAD_BYTES;
        self.bytes += bytes;
        match self.pages.insert(page_key.clone(), (page, bytes)) {
            Some((_, before)) => self.bytes -= before,
            None => self.order.push_back(page_key),
        }
        while self.bytes > CACHED_BYTES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.pages.remove(&oldest).map_or(0, |(_, bytes)| bytes);
        }
    }

    fn remove(&mut self, page_key: &PageKey) {
        if let Some((_, bytes)) = self.pages.remove(page_key) {
            self.bytes -= bytes;
            self.order.retain(|other| other != page_key);
        }
    }

    /// Forgets a group that was closed.
    pub(crate) fn forget(&mut self, group: RaftGroupId) {
        self.order.retain(|(of, _)| *of != group);
        self.pages.retain(|(of, _), _| *of != group);
        self.bytes = self.pages.values().map(|(_, bytes)| bytes).sum();
    }
}

impl Group {
    /// Reads evicted payloads back from the checkpoint. Omits messages that are gone because they were
    /// settled or purged, or their queue was deleted.
    pub fn payloads(&self, uid: QueueUid, mut sequences: Vec<Sequence>) -> BoxFuture<'_, ReadBack> {
        Box::pin(async move {
            let mut read = ReadBack::default();
            for _ in 0..ATTEMPTS_MAX {
                let mut page = Page::default();
                let mut missing_key = None;
                read.failed.clear();
                for (check, key) in self.page_keys(uid, &sequences) {
                    let sequence = check.sequence;
                    if !page.contains_key(&sequence) && missing_key.as_ref() != Some(&key) {
                        let loaded = self.load_page((self.id(), key.clone()), sequence).await;
                        let report = |why: &String| {
                            tracing::debug!(group_id = self.id(), uid, why, "read-back failed")
                        };
                        page = loaded.inspect_err(report).unwrap_or_default();
                    }
                    // Verify the payload's own hash. The row's checksum misses corruption from before the
                    // page was written.
                    if let Some(payload) = page.get(&sequence).filter(|payload| check.matches(payload)) {
                        read.found.insert(sequence, payload.clone());
                    } else {
                        read.failed.push(sequence);
                        self.context.payload_budget.read_back_cache.lock().remove(&(self.id(), key.clone()));
                        missing_key = Some(key);
                    }
                }
                if read.failed.is_empty() {
                    break;
                }
                sequences.clone_from(&read.failed);
            }
            read
        })
    }

    /// The hash and page key of each message that still exists. They are looked up together, because under
    /// load each access to the state machine waits for its lock.
    pub(super) fn page_keys(&self, uid: QueueUid, sequences: &[Sequence]) -> Vec<(BodyCheck, Bytes)> {
        self.read(|machine| {
            let keys = sequences
                .iter()
                .map(|&sequence| machine.body_check(uid, sequence).zip(machine.page_key_of(uid, sequence)));
            keys.flatten().collect()
        })
    }

    /// Gets the page that should hold `sequence`, from the cache or the checkpoint. The result is empty if
    /// the page is gone.
    async fn load_page(&self, page_key: PageKey, sequence: Sequence) -> Result<Page, String> {
        let cached = || self.context.payload_budget.read_back_cache.lock().get(&page_key);
        // After a snapshot was installed, a page may have the key of an earlier one but hold more messages.
        let has_sequence = |page: &Page| page.contains_key(&sequence);
        if let Some(page) = cached().filter(has_sequence) {
            return Ok(page);
        }
        // One reader at a time. The one that held the lock before may have cached this page, so check again.
        let mut runs_paused_until = self.read_back_lock.lock().await;
        if let Some(page) = cached().filter(has_sequence) {
            return Ok(page);
        }
        // Check this before the read: a concurrent checkpoint may write the page just after the read has
        // missed it.
        let awaits_checkpoint = self.read(Machine::awaits_checkpoint);
        let may_read_run = runs_paused_until.is_none_or(|until| until <= Instant::now());
        let mut page = match self.read_pages(&page_key, sequence, may_read_run).await {
            Err(_) if may_read_run => {
                *runs_paused_until = Some(Instant::now() + RUNS_PAUSE);
                self.read_pages(&page_key, sequence, false).await?
            }
            page => page?,
        };
        if page.is_none() && awaits_checkpoint {
            self.checkpoint_now().await.map_err(|error| error.to_string())?;
            page = self.read_pages(&page_key, sequence, may_read_run).await?;
        }
        Ok(page.unwrap_or_default())
    }

    /// Reads and caches the page under `page_key`. With `may_read_run`, sequential access also reads the
    /// following pages.
    async fn read_pages(
        &self,
        page_key: &PageKey,
        sequence: Sequence,
        may_read_run: bool,
    ) -> Result<Option<Page>, String> {
        let (group, first) = page_key;
        let checkpoint = self.store().checkpoint();
        let run_bytes = {
            let cache = self.context.payload_budget.read_back_cache.lock();
            (may_read_run && cache.is_read_in_order(page_key, sequence)).then(|| cache.run_bytes(page_key))
        };
        let found = if let Some(bytes) = run_bytes {
            checkpoint.rows_from(first.clone(), bytes).await
        } else {
            let row = checkpoint.get(first.clone()).await;
            row.map(|row| row.map(|row| (first.clone(), row)).into_iter().collect())
        };
        let mut first_page = None;
        for (key, row) in found.map_err(|error| error.to_string())? {
            if !rows::is_same_table(&key, first) {
                break;
            }
            let page = Arc::new(Machine::payloads_in_page(&row).map_err(|error| error.to_string())?);
            if key == *first {
                first_page = Some(Arc::clone(&page));
            }
            self.context.payload_budget.read_back_cache.lock().insert((*group, key), page, row.len());
        }
        Ok(first_page)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE_BYTES: usize = 8 * 1024;

    /// Caches `count` more pages of a queue, each with one message.
    fn take(pages: &mut PageCache, uid: QueueUid, first: Sequence, count: u64) {
        for sequence in first..first + count {
            let page = Arc::new(BTreeMap::from([(sequence, Bytes::new())]));
            pages.insert((1, rows::page_key(uid, sequence)), page, PAGE_BYTES);
        }
    }

    #[test]
    fn runs_become_longer_as_a_backlog_is_taken_and_share_the_room() {
        let mut pages = PageCache::default();
        let next = |uid, sequence| (1, rows::page_key(uid, sequence));
        assert_eq!(pages.run_bytes(&next(7, 0)), RUN_BYTES_MIN);
        take(&mut pages, 7, 0, 100);
        let run = pages.run_bytes(&next(7, 100));
        assert!((200 * PAGE_BYTES..CACHED_BYTES_MAX / 8).contains(&run), "{run} is twice what is there");
        take(&mut pages, 7, 100, 900);
        assert_eq!(pages.run_bytes(&next(7, 1000)), RUN_BYTES_MAX);
        take(&mut pages, 8, 0, 1);
        take(&mut pages, 9, 0, 1);
        take(&mut pages, 10, 0, 1);
        assert_eq!(pages.run_bytes(&next(7, 1000)), CACHED_BYTES_MAX / 8);
        assert_eq!(pages.run_bytes(&next(8, 1)), RUN_BYTES_MIN, "each backlog begins with a short one");
    }

    #[test]
    fn what_came_first_leaves_first_and_the_room_is_kept_to() {
        let mut pages = PageCache::default();
        let count = 2 * (CACHED_BYTES_MAX / PAGE_BYTES) as u64;
        take(&mut pages, 7, 0, count);
        assert!(pages.bytes <= CACHED_BYTES_MAX && pages.bytes > CACHED_BYTES_MAX / 2);
        assert!(pages.get(&(1, rows::page_key(7, 0))).is_none());
        assert!(pages.get(&(1, rows::page_key(7, count - 1))).is_some());
        pages.forget(1);
        assert_eq!((pages.bytes, pages.order.len()), (0, 0));
    }
}
