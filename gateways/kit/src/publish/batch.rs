//! Splits a lane's batch into items, each of which is stored or rejected as a whole.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use phalanx_client::EncodedMessage;

use super::{Entry, Outcome, QueuePin};

/// A batch accepts more entries until it reaches this many messages, or `BATCH_BYTES`.
const BATCH_MESSAGES: usize = 2048;
const BATCH_BYTES: usize = 512 * 1024;

/// One message of a non-atomic publication, or all messages of an atomic one.
pub(super) struct Item {
    pub(super) entry: Arc<Entry>,
    /// Index of this item's outcome in the publication.
    position: usize,
}

impl Item {
    pub(super) fn all_of(entries: Vec<Entry>) -> Vec<Self> {
        let mut items = Vec::with_capacity(entries.len());
        for entry in entries {
            let count = if entry.publication.is_atomic { 1 } else { entry.messages.len() };
            let shared = std::iter::repeat_n(Arc::new(entry), count);
            items.extend(shared.enumerate().map(|(position, entry)| Self { entry, position }));
        }
        items
    }

    pub(super) fn messages(&self) -> &[EncodedMessage] {
        let all = &self.entry.messages;
        if self.entry.publication.is_atomic { all } else { &all[self.position..=self.position] }
    }

    /// Returns the messages in the form that the queue stores, after the entry's adapter.
    pub(super) fn copies(&self) -> impl Iterator<Item = EncodedMessage> {
        let adapter = self.entry.adapter.as_ref();
        self.messages().iter().map(move |one| adapter.map_or_else(|| one.clone(), |adapt| adapt(one)))
    }

    /// Whether the sender is told if this item is a duplicate. A deduplication id that the queue has derived
    /// does not count.
    pub(super) fn is_refused_as_duplicate(&self) -> bool {
        self.entry.sender.refuses_duplicates
            && self.copies().any(|copy| !copy.view().fields.deduplication_id.is_empty())
    }

    pub(super) fn pin_for(&self, queue: &str) -> Option<&QueuePin> {
        self.entry.publication.pin().filter(|pin| pin.is_for(queue))
    }

    pub(super) fn bytes(&self) -> usize {
        self.messages().iter().map(EncodedMessage::size).sum()
    }

    /// Memory needed for the item's copies and their part of a request, bytes.
    pub(super) fn call_bytes(&self) -> usize {
        self.bytes() * if self.entry.adapter.is_some() { 2 } else { 1 }
    }

    /// Whether a queue that has no room for `refused` may still accept this item. A queue's limits count
    /// messages, total bytes and body bytes.
    pub(super) fn may_fit_after(&self, refused: &Self) -> bool {
        let body_bytes =
            |item: &Self| item.messages().iter().map(|one| one.view().fields.body.len()).sum::<usize>();
        self.messages().len() < refused.messages().len()
            || self.bytes() < refused.bytes()
            || body_bytes(self) < body_bytes(refused)
    }
}

/// The uid of the latest queue that may store all these items. `None` if any queue of that name may.
pub(super) fn pinned_uid(items: &[Item], queue: &str) -> Option<u64> {
    items.iter().filter_map(|item| item.pin_for(queue)).map(QueuePin::uid).min()
}

/// Returns how many of the oldest entries fit into one batch.
pub(super) fn fitting_count(waiting: &VecDeque<Entry>) -> usize {
    let mut count = 0;
    let mut bytes = 0;
    let fitting = waiting.iter().take_while(|entry| {
        count += entry.messages.len();
        bytes += entry.messages.iter().map(EncodedMessage::size).sum::<usize>();
        count <= BATCH_MESSAGES && bytes <= BATCH_BYTES
    });
    fitting.count()
}

/// Groups items by part, because a call goes to only one of the `part_count` parts of a partitioned queue.
pub(super) fn split_by_part(items: Vec<Item>, part_count: u32) -> Vec<Vec<Item>> {
    let mut shares: BTreeMap<Option<u32>, Vec<Item>> = BTreeMap::new();
    for item in items {
        let part = item.copies().find_map(|message| message.part(part_count));
        shares.entry(part).or_default().push(item);
    }
    shares.into_values().collect()
}

pub(super) fn report(items: &[Item], outcome: &Outcome) {
    for run in items.chunk_by(|one, next| Arc::ptr_eq(&one.entry, &next.entry)) {
        run[0].entry.publication.report(run.iter().map(|item| item.position), outcome);
    }
}
