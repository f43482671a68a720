//! Finds the transfers that a backup without a cut has missed.
//!
//! No setting announces that an operator will move messages, so the order of reading cannot allow for it. But
//! each queue remembers how far it has taken the messages of each source. So the shards are read once more: if
//! a queue has taken more since it was saved, its source must have been saved no later than the queue itself.

use std::collections::BTreeMap;

use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::rows::{InboxRow, QueueRow};

struct SavedQueue {
    /// The number of the read that has saved it.
    read: u64,
    /// In the order of their sources.
    inboxes: Vec<InboxRow>,
}

/// The queues that a backup has saved so far.
#[derive(Default)]
pub(super) struct SavedQueues {
    read_count: u64,
    queues: BTreeMap<QueueUid, SavedQueue>,
}

impl SavedQueues {
    /// The queues that follow are from a later moment.
    pub(super) fn begin_read(&mut self) {
        self.read_count += 1;
    }

    pub(super) fn are_from_one_moment(&self) -> bool {
        self.read_count <= 1
    }

    pub(super) fn add(&mut self, uid: QueueUid, row: QueueRow) {
        self.queues.insert(uid, SavedQueue { read: self.read_count, inboxes: row.inboxes });
    }

    /// Whether the queue with this current row has messages that may be nowhere in the backup.
    pub(super) fn may_lack_messages_of(&self, uid: QueueUid, row: &QueueRow) -> bool {
        // A queue that is not saved was created after its shard was read, which was the first one at best.
        let (read, saved) = self.queues.get(&uid).map_or((1, &[][..]), |one| (one.read, &one.inboxes));
        row.inboxes.iter().any(|inbox| {
            let place = saved.binary_search_by_key(&inbox.source, |saved| saved.source);
            let has_taken_more = inbox.through > place.map_or(0, |place| saved[place].through);
            has_taken_more && self.queues.get(&inbox.source).is_none_or(|source| source.read > read)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(source: QueueUid, through: u64) -> QueueRow {
        QueueRow { inboxes: vec![InboxRow { source, through }], ..QueueRow::default() }
    }

    #[test]
    fn messages_are_missed_only_if_they_went_to_a_queue_that_was_saved_before_their_source() {
        let mut saved = SavedQueues::default();
        for uids in [[1, 2], [3, 4]] {
            saved.begin_read();
            uids.into_iter().for_each(|uid| saved.add(uid, row(4, 5)));
        }
        assert!(saved.may_lack_messages_of(1, &row(4, 6)));
        assert!(saved.may_lack_messages_of(1, &row(3, 1)), "the first messages of a source");
        assert!(saved.may_lack_messages_of(1, &row(9, 1)), "the source was deleted before it was saved");
        assert!(saved.may_lack_messages_of(9, &row(3, 1)), "the target is new");
        assert!(!saved.may_lack_messages_of(1, &row(4, 5)), "nothing has come since");
        assert!(!saved.may_lack_messages_of(3, &row(1, 7)), "the source still had them");
        assert!(!saved.may_lack_messages_of(3, &row(4, 7)), "both are from one moment");
    }
}
