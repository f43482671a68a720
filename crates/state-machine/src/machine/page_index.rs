//! Finds the pages that have no index yet, and makes their indexes (docs/adr/0072).
//!
//! The machine does not know which indexes exist, and sending and settling note nothing for them.

use bytes::Bytes;

use super::Machine;
use crate::ids::{QueueUid, Sequence};
use crate::queue::{IndexSpan, Queue};
use crate::rows;

/// Start and end key of the index that covers a key, or else of the next one.
type IndexLookup<'a> = &'a dyn Fn(&[u8]) -> Option<(Bytes, Bytes)>;

/// The pages that one index would cover. Two searches find equal ranges unless pages came or went.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageRange {
    uid: QueueUid,
    row_uid: QueueUid,
    span: IndexSpan,
}

/// One search through a machine, in steps.
#[derive(Debug, Default)]
pub struct PageRangeSearch {
    /// Topics come after all queues.
    is_at_topics: bool,
    uid: QueueUid,
    from: Sequence,
    is_done: bool,
}

impl PageRange {
    /// The key of the first page, and the end of the keys.
    #[must_use]
    pub fn keys(&self) -> (Bytes, Bytes) {
        (rows::page_key(self.row_uid, self.span.first), rows::page_key(self.row_uid, self.span.end))
    }

    /// The number of page rows.
    #[must_use]
    pub fn page_count(&self) -> u64 {
        self.span.page_count
    }

    /// The number of messages in them, settled or not.
    #[must_use]
    pub fn message_count(&self) -> u64 {
        self.span.message_count
    }

    /// Whether each of its sequences is in a page: producers have passed it, and consumers not yet come.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.span.is_full()
    }
}

impl PageRangeSearch {
    /// Whether it has seen all queues and topics.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// The next ranges that are worth an index, from about `budget` queues, indexes and pages.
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
    /// What a load needs of the pages in a range; `None` if memory is ahead of the checkpoint there.
    ///
    /// No checkpoint may be under way until the index is stored. The store must have exactly
    /// [`PageRange::page_count`] rows in the range, and must drop the index when one of them changes.
    #[must_use]
    pub fn page_index(&self, range: &PageRange) -> Option<Bytes> {
        // The checkpoint may still have this queue as a staged one, which is loaded from its pages alone.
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
