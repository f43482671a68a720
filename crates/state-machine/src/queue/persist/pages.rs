//! Looks up the pages (checkpoint rows of messages) of a queue or topic, to read payloads back or to rewrite
//! them.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::ids::Sequence;
use crate::machine::StoredPage;
use crate::queue::{BodyCheck, IndexSpan, Queue, SearchStep};
use crate::reply::Payload;
use crate::rows::{self, PageRow};

impl Queue {
    /// Key of the page row that has a message's payload, if the checkpoint has it.
    pub(crate) fn page_key_of(&self, sequence: Sequence) -> Option<Bytes> {
        self.messages.page_of(sequence).map(|first| rows::page_key(self.row_uid(), first))
    }

    /// The durable page that has a message's payload.
    pub(crate) fn page_of(&self, sequence: Sequence) -> Option<StoredPage> {
        self.page_at(self.messages.page_of(sequence)?)
    }

    /// The durable page that begins with `first`. The pages of a subscription have no payloads, and do not
    /// count.
    pub(crate) fn page_at(&self, first: Sequence) -> Option<StoredPage> {
        if self.topic_uid().is_some() {
            return None;
        }
        let sequences = self.messages.page_sequences(first)?;
        Some(StoredPage {
            uid: self.uid(),
            first,
            key: rows::page_key(self.row_uid(), first),
            live: sequences.filter_map(|sequence| self.body_check(sequence)).collect(),
        })
    }

    /// Adds the pages from the chunk `from` on that may be sparse. Returns the chunk to go on with.
    pub(crate) fn search_sparse_pages(
        &mut self,
        from: u64,
        step: &mut SearchStep,
        pages: &mut Vec<StoredPage>,
    ) -> Option<u64> {
        if self.topic_uid().is_some() {
            return None;
        }
        let mut firsts = Vec::new();
        let next = self.messages.search_sparse_pages(from, step, |first| firsts.push(first));
        pages.extend(firsts.into_iter().filter_map(|first| self.page_at(first)));
        next
    }

    /// The first page from the chunk of `from` on. The pages of a subscription do not count.
    pub(crate) fn first_page_from(&self, from: Sequence) -> Option<Sequence> {
        self.messages.first_page_from(from).filter(|_| self.topic_uid().is_none())
    }

    pub(crate) fn index_span(&self, first: Sequence, end_max: Sequence) -> IndexSpan {
        self.messages.index_span(first, end_max)
    }

    pub(crate) fn page_index(&self, span: &IndexSpan) -> Option<Bytes> {
        self.messages.page_index(span)
    }

    pub(crate) fn body_check(&self, sequence: Sequence) -> Option<BodyCheck> {
        self.messages.body_check(sequence)
    }

    pub(crate) fn payload_of(&self, sequence: Sequence) -> Option<Payload> {
        self.messages.get(sequence).map(|slot| self.messages.payload(sequence, &slot))
    }

    pub(crate) fn rebuild_page(
        &self,
        first: Sequence,
        payloads: &BTreeMap<Sequence, Bytes>,
    ) -> Option<PageRow> {
        self.messages.rebuild_page(first, payloads)
    }
}
