//! Finds and reads the pages (the checkpoint rows that hold payloads), and rewrites those that are damaged or
//! mostly settled.
//!
//! Each replica does this independently. Nothing here changes the replicated state or its digest.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use phalanx_levels::Feature;
use prost::Message as _;

use super::{BodyCheck, LoadError, Machine, RowChange};
use crate::ids::{QueueUid, Sequence};
use crate::queue::Queue;
use crate::reply::Payload;
use crate::rows::{self, PageRow};

/// The payloads of each page to rewrite, by the page's queue and first sequence.
pub(super) type RewrittenPages = BTreeMap<(QueueUid, Sequence), BTreeMap<Sequence, Bytes>>;

/// A page row of the durable checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPage {
    /// The queue or topic whose payloads the page holds.
    pub uid: QueueUid,
    /// The first sequence of the page.
    pub first: Sequence,
    /// The key of the row.
    pub key: Bytes,
    /// A check for each unsettled message of the page, in order.
    pub live: Vec<BodyCheck>,
}

impl Machine {
    /// The queue that stores the payloads for `uid`: the queue itself, or the topic of a subscription.
    fn payload_holder(&self, uid: QueueUid) -> Option<&Queue> {
        let queue = self.queue(uid)?;
        Some(self.topic_of(queue).unwrap_or(queue))
    }

    /// Key of the row that holds the payload of a live message; `None` if no durable checkpoint has it. The
    /// messages of a subscription are in its topic's rows.
    #[must_use]
    pub fn page_key_of(&self, uid: QueueUid, sequence: Sequence) -> Option<Bytes> {
        self.payload_holder(uid)?.page_key_of(sequence)
    }

    /// The page that holds the payload of a live message. Its key is [`Self::page_key_of`].
    #[must_use]
    pub fn page_of(&self, uid: QueueUid, sequence: Sequence) -> Option<StoredPage> {
        self.payload_holder(uid)?.page_of(sequence)
    }

    /// The page with this key; `None` for any other row, and for a page that is no longer needed. For a queue
    /// that was moved or restored, this may scan all queues.
    #[must_use]
    pub fn page_at(&self, key: &[u8]) -> Option<StoredPage> {
        let (row_uid, first) = rows::parse_page_key(key)?;
        self.owner_of_rows(row_uid)?.page_at(first)
    }

    /// The queue or topic whose payloads are in the page with this key. Costs as much as [`Self::page_at`].
    #[must_use]
    pub fn owner_of_page(&self, key: &[u8]) -> Option<QueueUid> {
        let (row_uid, _) = rows::parse_page_key(key)?;
        self.owner_of_rows(row_uid).filter(|queue| queue.topic_uid().is_none()).map(Queue::uid)
    }

    /// Like [`Self::page_at`], but never scans, because the caller knows the page's owner.
    #[must_use]
    pub fn page_in(&self, owner: QueueUid, key: &[u8]) -> Option<StoredPage> {
        let (row_uid, first) = rows::parse_page_key(key)?;
        self.queue(owner).filter(|queue| queue.row_uid() == row_uid)?.page_at(first)
    }

    /// The queue whose row keys have this uid. That is its own uid unless the queue has moved here.
    fn owner_of_rows(&self, row_uid: QueueUid) -> Option<&Queue> {
        let is_owner = |queue: &&Queue| queue.row_uid() == row_uid;
        let mut all = self.queues.values().chain(self.topics.values()).map(Box::as_ref);
        self.queue(row_uid).filter(is_owner).or_else(|| all.find(is_owner))
    }

    /// The payload of a live message, or its length if it is not in memory.
    #[must_use]
    pub fn payload_of(&self, uid: QueueUid, sequence: Sequence) -> Option<Payload> {
        self.payload_holder(uid)?.payload_of(sequence)
    }

    /// A check that verifies bytes from disk against the hash of a live message's payload.
    #[must_use]
    pub fn body_check(&self, uid: QueueUid, sequence: Sequence) -> Option<BodyCheck> {
        self.payload_holder(uid)?.body_check(sequence)
    }

    /// Namespace and name of a queue or topic.
    #[must_use]
    pub fn queue_name(&self, uid: QueueUid) -> Option<(&str, &str)> {
        self.queue(uid).map(Queue::full_name)
    }

    /// Decodes the payloads of a page row, such as the one at [`Self::page_key_of`]. Includes messages that
    /// were settled after the row was written, but not lost payloads. The payloads share the row's
    /// allocation.
    ///
    /// # Errors
    /// If the row is not a page.
    pub fn payloads_in_page(row: &Bytes) -> Result<BTreeMap<Sequence, Bytes>, LoadError> {
        Ok(Self::payloads_in_parts(row.clone())?.into_iter().collect())
    }

    /// Like [`Self::payloads_in_page`], for a row that need not be contiguous in memory.
    ///
    /// # Errors
    /// If the row is not a page.
    pub fn payloads_in_parts(row: impl Buf) -> Result<Vec<(Sequence, Bytes)>, LoadError> {
        let page = PageRow::decode(row).map_err(|cause| LoadError(format!("page row: {cause}")))?;
        let messages = page.messages.into_iter().filter(|one| !one.is_settled && one.lost.is_none());
        let payloads = messages
            .filter_map(|message| Some((page.first.checked_add(message.offset.into())?, message.payload)));
        Ok(payloads.collect())
    }

    /// Whether a row is a page in which a payload is marked as lost.
    #[must_use]
    pub fn has_lost_payloads(key: &[u8], row: &Bytes) -> bool {
        let names_one = |page: PageRow| page.messages.iter().any(|message| message.lost.is_some());
        rows::parse_page_key(key).is_some() && PageRow::decode(row.clone()).is_ok_and(names_one)
    }

    /// Makes the next checkpoint rewrite a page under the same key, with these payloads and without those of
    /// settled messages. The payloads stay in memory until then, and this call does not make a checkpoint
    /// due. So the caller must bound their number and request a checkpoint.
    ///
    /// Returns `false` and changes nothing if the page is gone, or if the payload of a live message is
    /// missing or has the wrong hash.
    pub fn rewrite_page(&mut self, page: &StoredPage, payloads: BTreeMap<Sequence, Bytes>) -> bool {
        self.queue_rewrite(page, payloads, false)
    }

    /// Like [`Self::rewrite_page`], but missing payloads are marked as lost, and their messages stay. Below
    /// [`Feature::LostBodies`] no payload may be missing.
    pub fn rewrite_page_with_losses(
        &mut self,
        page: &StoredPage,
        payloads: BTreeMap<Sequence, Bytes>,
    ) -> bool {
        self.queue_rewrite(page, payloads, Feature::LostBodies.is_in(self.level))
    }

    fn queue_rewrite(
        &mut self,
        page: &StoredPage,
        payloads: BTreeMap<Sequence, Bytes>,
        may_lose: bool,
    ) -> bool {
        let now = self.queue(page.uid).and_then(|queue| queue.page_at(page.first));
        let is_right = |check: &BodyCheck| {
            payloads.get(&check.sequence).map_or(may_lose, |payload| check.matches(payload))
        };
        if !now.is_some_and(|now| now.live.iter().all(is_right)) {
            return false;
        }
        self.rewritten_pages.insert((page.uid, page.first), payloads);
        true
    }

    /// Adds the rewritten pages to a checkpoint. Call this after the queues have added their changes: a
    /// message that is left out of a page must be marked as settled in the state row of the same checkpoint.
    pub(super) fn take_rewritten_pages(&mut self, changes: &mut Vec<RowChange>) {
        for ((uid, first), payloads) in std::mem::take(&mut self.rewritten_pages) {
            let Some(queue) = self.queue(uid) else { continue };
            if let Some(page) = queue.rebuild_page(first, &payloads) {
                let key = rows::page_key(queue.row_uid(), first);
                changes.push(RowChange { key, value: Some(page.encode_to_vec().into()) });
            }
        }
    }
}
