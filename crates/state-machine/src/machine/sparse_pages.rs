//! Searches all queues and topics for pages that take much more space than their live messages.

use bytes::Bytes;
use prost::Message as _;

use super::{Machine, StoredPage};
use crate::ids::QueueUid;
use crate::queue::{SPARSE_DIVISOR, SearchStep};
use crate::rows::{PageMessage, PageRow};

/// One search through a machine, in steps. It names the pages that have lost messages, and have been the same
/// since the search before. No later search names them again unless they change.
#[derive(Debug, Default)]
pub struct SparsePageSearch {
    /// Topics come after all queues.
    is_at_topics: bool,
    uid: QueueUid,
    chunk: u64,
    is_done: bool,
    step: SearchStep,
}

impl SparsePageSearch {
    /// The next pages that may be sparse, from at most `budget` queues and chunks of 64 messages; `None` at
    /// the end. It names about one page for 8 of the budget, at most.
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
                (self.uid, self.chunk) = (*uid, chunk);
                return Some(pages);
            }
            self.step.budget = self.step.budget.saturating_sub(1);
        }
        self.is_done = std::mem::replace(&mut self.is_at_topics, true);
        (self.uid, self.chunk) = (0, 0);
        Some(pages)
    }

    /// Whether the last step has used up its budget.
    #[must_use]
    pub fn has_used_budget(&self) -> bool {
        self.step.budget == 0
    }

    /// Whether it has passed over pages that had just changed. Another search should follow then.
    #[must_use]
    pub fn has_seen_change(&self) -> bool {
        self.step.has_seen_change
    }
}

impl StoredPage {
    /// Whether so much of its row is settled that it should be written again.
    #[must_use]
    pub fn is_sparse(&self, row: &Bytes) -> bool {
        let Ok(page) = PageRow::decode(row.clone()) else { return false };
        let is_needless = |message: &&PageMessage| {
            let sequence = page.first.saturating_add(message.offset.into());
            !message.is_settled && self.live.binary_search_by_key(&sequence, |live| live.sequence).is_err()
        };
        let needless_bytes: usize =
            page.messages.iter().filter(is_needless).map(PageMessage::encoded_len).sum();
        needless_bytes * SPARSE_DIVISOR >= row.len()
    }
}
