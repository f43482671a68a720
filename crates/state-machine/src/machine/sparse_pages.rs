//! Searches all queues and topics for *sparse* pages: checkpoint rows in which settled messages waste much
//! space. The caller rewrites them.

use bytes::Bytes;
use prost::Message as _;

use super::{Machine, StoredPage};
use crate::ids::QueueUid;
use crate::queue::{SPARSE_DIVISOR, SearchStep};
use crate::rows::{PageMessage, PageRow};

/// The cursor of an incremental search. It reports the pages that contain settled messages, once no further
/// message was settled between two searches. Later searches do not report them again unless they change.
#[derive(Debug, Default)]
pub struct SparsePageSearch {
    /// Whether the search has finished the queues and reached the topics.
    is_at_topics: bool,
    uid: QueueUid,
    chunk: u64,
    is_done: bool,
    step: SearchStep,
}

impl SparsePageSearch {
    /// Continues the search, and returns the pages that may be sparse; `None` when the search is done.
    /// Examines at most `budget` queues and chunks of 64 messages, and reports at most about one page for
    /// every 8 of them.
    pub fn step(&mut self, machine: &mut Machine, budget: usize) -> Option<Vec<StoredPage>> {
        if self.is_done {
            return None;
        }
        self.step.budget = budget;
        let mut pages = Vec::new();
        let holders = if self.is_at_topics { &mut machine.topics } else { &mut machine.queues };
        for (uid, queue) in holders.range_mut(self.uid..) {
            let from = if *uid == self.uid { self.chunk } else { 0 };
            let next = match self.step.budget {
                0 => Some(from),
                _ => queue.search_sparse_pages(from, &mut self.step, &mut pages),
            };
            if let Some(chunk) = next {
                self.uid = *uid;
                self.chunk = chunk;
                return Some(pages);
            }
            self.step.budget = self.step.budget.saturating_sub(1);
        }
        // After the queues, continue with the topics. After the topics, the search is done.
        self.is_done = std::mem::replace(&mut self.is_at_topics, true);
        self.uid = 0;
        self.chunk = 0;
        Some(pages)
    }

    /// Whether the last step has used up its budget.
    #[must_use]
    pub fn has_used_budget(&self) -> bool {
        self.step.budget == 0
    }

    /// Whether the search skipped pages that had just changed. If so, another search should follow.
    #[must_use]
    pub fn has_seen_change(&self) -> bool {
        self.step.has_seen_change
    }
}

impl StoredPage {
    /// Whether settled messages take so much of the page's `row` that it should be rewritten.
    #[must_use]
    pub fn is_sparse(&self, row: &Bytes) -> bool {
        let Ok(page) = PageRow::decode(row.clone()) else { return false };
        // `is_settled` marks the placeholder that an earlier rewrite left, which cannot shrink further. The
        // waste is in the messages that are still stored in full, but are not live.
        let is_needless = |message: &&PageMessage| {
            let sequence = page.first.saturating_add(message.offset.into());
            !message.is_settled && self.live.binary_search_by_key(&sequence, |live| live.sequence).is_err()
        };
        let needless_bytes: usize =
            page.messages.iter().filter(is_needless).map(PageMessage::encoded_len).sum();
        needless_bytes * SPARSE_DIVISOR >= row.len()
    }
}
