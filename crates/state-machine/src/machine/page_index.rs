//! Finds the pages (checkpoint rows of messages) that have no index yet, and builds indexes for them. At
//! startup a node reads an index instead of its pages, and so skips their payloads (ADR 0072).
//!
//! The machine does not track which indexes exist, so sends and settles do no extra work for them. The caller
//! runs a background search, and says which key ranges are covered.

use bytes::Bytes;

use super::Machine;
use crate::ids::{QueueUid, Sequence};
use crate::queue::{IndexSpan, Queue};
use crate::rows;

/// Given a key, returns the start and end key of the index that covers it, or else of the next index.
type IndexLookup<'a> = &'a dyn Fn(&[u8]) -> Option<(Bytes, Bytes)>;

/// The pages that one index would cover. Two searches find equal ranges unless pages were added or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageRange {
    uid: QueueUid,
    row_uid: QueueUid,
    span: IndexSpan,
}

/// The cursor of an incremental search for unindexed pages in all queues and topics.
#[derive(Debug, Default)]
pub struct PageRangeSearch {
    /// Whether the search has finished the queues and reached the topics.
    is_at_topics: bool,
    uid: QueueUid,
    from: Sequence,
    is_done: bool,
}

impl PageRange {
    /// The key of the first page, and the exclusive end of the key range.
    #[must_use]
    pub fn keys(&self) -> (Bytes, Bytes) {
        (rows::page_key(self.row_uid, self.span.first), rows::page_key(self.row_uid, self.span.end))
    }

    /// The number of page rows.
    #[must_use]
    pub fn page_count(&self) -> u64 {
        self.span.page_count
    }

    /// The number of messages in the pages, settled or not.
    #[must_use]
    pub fn message_count(&self) -> u64 {
        self.span.message_count
    }

    /// Whether every sequence of the range is in a page: producers have passed the range, and consumers have
    /// not reached it yet.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.span.is_full()
    }
}

impl PageRangeSearch {
    /// Whether the search has seen all queues and topics.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Continues the search, and returns the ranges that are worth an index. Examines about `budget` queues,
    /// indexes and pages.
    pub fn step(
        &mut self,
        machine: &Machine,
        mut budget: u64,
        index_from: IndexLookup<'_>,
    ) -> Vec<PageRange> {
        let mut ranges = Vec::new();
        while !self.is_done {
            let holders = if self.is_at_topics { &machine.topics } else { &machine.queues };
            for (uid, queue) in holders.range(self.uid..) {
                if std::mem::replace(&mut self.uid, *uid) != *uid {
                    self.from = 0;
                }
                while budget > 0
                    && let Some(first) = queue.first_page_from(self.from)
                {
                    let range = self.advance(queue, first, index_from);
                    budget = budget.saturating_sub(1 + range.map_or(0, |range| range.page_count()));
                    ranges.extend(range.filter(|range| range.span.is_worth_an_index));
                }
                if budget == 0 {
                    return ranges;
                }
                budget -= 1;
            }
            // After the queues, start over with the topics. After the topics, the search is done.
            *self = Self { is_at_topics: true, is_done: self.is_at_topics, ..Self::default() };
        }
        ranges
    }

    /// Moves past the range that begins with the page `first`, or past the index that covers this page.
    fn advance(&mut self, queue: &Queue, first: Sequence, index_from: IndexLookup<'_>) -> Option<PageRange> {
        let row_uid = queue.row_uid();
        let own = |key: Bytes| rows::parse_page_key(&key).filter(|page| page.0 == row_uid).map(|page| page.1);
        let next =
            index_from(&rows::page_key(row_uid, first)).and_then(|(start, end)| own(start).zip(own(end)));
        if let Some((_, end)) = next.filter(|(start, _)| *start <= first) {
            self.from = end;
            return None;
        }
        let span = queue.index_span(first, next.map_or(Sequence::MAX, |(start, _)| start));
        self.from = span.end;
        Some(PageRange { uid: queue.uid(), row_uid, span })
    }
}

impl Machine {
    /// Builds the index of a range: all that a load needs from its pages. `None` if the state in memory is
    /// ahead of the checkpoint there.
    ///
    /// No checkpoint may be in progress until the index is stored. The store must have exactly
    /// [`PageRange::page_count`] rows in the range, and must drop the index when one of them changes.
    #[must_use]
    pub fn page_index(&self, range: &PageRange) -> Option<Bytes> {
        // The checkpoint may still have this queue as part of a restore, which loads pages and no indexes.
        if self.restoring.as_ref().is_some_and(|restoring| restoring.is_dirty) {
            return None;
        }
        let mut pending = self.pending_changes.rows.iter();
        if pending.any(|row| rows::row_uid_of(&row.key) == Some(range.row_uid)) {
            return None;
        }
        self.queue(range.uid).filter(|queue| queue.row_uid() == range.row_uid)?.page_index(&range.span)
    }
}
