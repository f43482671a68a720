//! Detects transfers that a backup without a cut has missed.
//!
//! The read order cannot account for messages that an operator moves, because no setting announces such a
//! move. But each queue remembers how far it has received the messages of each source, so all groups are read
//! a second time. If a queue has received more since it was saved, the backup is complete only if the source
//! was saved no later than the queue, and will be restored.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::StreamExt as _;
use phalanx_proto::raft::v1::snapshot_part::Part;
use phalanx_state_machine::catalog::{QueueEntry, QueueState};
use phalanx_state_machine::ids::{CATALOG, QueueUid, RaftGroupId};
use phalanx_state_machine::restore::decode_queue_entry;
use phalanx_state_machine::rows::{InboxRow, QueueRow};
use tonic::Status;

use super::create::{GroupReader, changed_meanwhile, ended_early};
use super::order::decode_queue_row;
use crate::status;

struct SavedQueue {
    /// The number of the read in which the queue was saved.
    read: u64,
    /// The queue's inboxes, sorted by source.
    inboxes: Vec<InboxRow>,
    /// Changes when the queue forgets the inboxes of deleted sources.
    inbox_epoch: u64,
    /// The queue's binding target, dead-letter target and forwarding target. 0 means none.
    targets: [QueueUid; 3],
}

/// The queues that a backup has saved so far.
#[derive(Default)]
pub(super) struct SavedQueues {
    read_count: u64,
    queues: BTreeMap<QueueUid, SavedQueue>,
}

/// The queues of the backup's catalog that a restore brings back.
type Restored<'a> = BTreeMap<QueueUid, &'a QueueEntry>;

impl SavedQueues {
    /// Starts a new read. The queues that are added afterwards are from a later moment.
    pub(super) fn begin_read(&mut self) {
        self.read_count += 1;
    }

    pub(super) fn add(&mut self, uid: QueueUid, row: QueueRow) {
        let bound = row.source.map_or(0, |source| source.target);
        let targets = [bound, row.settings.dead_letter_uid, row.settings.forward_to_uid];
        self.queues.insert(
            uid,
            SavedQueue { read: self.read_count, inboxes: row.inboxes, inbox_epoch: row.inbox_epoch, targets },
        );
    }

    /// Checks that no transfer was missed. Call it after the catalog has been saved, with the catalog's
    /// `entries`.
    ///
    /// # Errors
    /// The backup may lack messages, or a group could not be read.
    pub(super) async fn check(
        mut self,
        source: &dyn GroupReader,
        shards: &[RaftGroupId],
        entries: &[QueueEntry],
    ) -> Result<(), Status> {
        let kept = entries.iter().filter(|entry| keeps_messages(entry));
        let restored: Restored<'_> = kept.map(|entry| (entry.uid, entry)).collect();
        self.keep_only(&restored)?;
        for &shard in shards {
            visit_rows(source, shard, |key, value| match decode_queue_row(key, value)? {
                Some((uid, row)) if restored.contains_key(&uid) && self.may_lack_messages_of(uid, &row) => {
                    Err(changed_meanwhile(&format!("messages were moved to {:?}", row.name)))
                }
                _ => Ok(()),
            })
            .await?;
        }
        check_all_were_seen(source, restored).await
    }

    fn keep_only(&mut self, restored: &Restored<'_>) -> Result<(), Status> {
        let mut deleted = self.queues.extract_if(.., |uid, _| !restored.contains_key(uid));
        // The targets of a deleted queue have forgotten how far they have received its messages.
        if deleted.any(|(_, queue)| queue.targets.iter().any(|uid| restored.contains_key(uid))) {
            return Err(changed_meanwhile("a binding, or a queue that feeds another, was deleted"));
        }
        Ok(())
    }

    /// Whether the queue with this current row has messages that may be nowhere in the backup.
    fn may_lack_messages_of(&self, uid: QueueUid, row: &QueueRow) -> bool {
        // What a forgotten source has sent is not known any more.
        if row.inbox_epoch != self.queues.get(&uid).map_or(0, |one| one.inbox_epoch) {
            return true;
        }
        // A queue that was not saved was created after its shard was read. Assume the earliest case, the
        // first read.
        let (read, saved) = self.queues.get(&uid).map_or((1, &[][..]), |one| (one.read, &one.inboxes));
        row.inboxes.iter().any(|inbox| {
            let place = saved.binary_search_by_key(&inbox.source, |saved| saved.source);
            let has_taken_more = inbox.through > place.map_or(0, |place| saved[place].through);
            has_taken_more && self.queues.get(&inbox.source).is_none_or(|source| source.read > read)
        })
    }
}

/// Whether a restore brings back messages of this queue. A draining one still has those on their way out.
fn keeps_messages(entry: &QueueEntry) -> bool {
    entry.state() != QueueState::Deleting || entry.is_draining()
}

/// Fails if a queue that the second read has not seen was deleted or moved since the catalog was saved. That
/// read may have missed its transfers.
async fn check_all_were_seen(source: &dyn GroupReader, mut unseen: Restored<'_>) -> Result<(), Status> {
    // Temporary queues come and go all the time, and their messages go with them.
    unseen.retain(|_, entry| !entry.settings.auto_delete && !entry.settings.exclusive);
    visit_rows(source, CATALOG, |key, value| {
        let now = decode_queue_entry(key, value).map_err(|error| status::internal(error.to_string()))?;
        if let Some(now) = now.filter(keeps_messages)
            && unseen.get(&now.uid).is_some_and(|saved| saved.last_migration_id == now.last_migration_id)
        {
            unseen.remove(&now.uid);
        }
        Ok(())
    })
    .await?;
    match unseen.values().next() {
        Some(entry) => Err(changed_meanwhile(&format!("{:?} was deleted or moved", entry.name))),
        None => Ok(()),
    }
}

async fn visit_rows(
    source: &dyn GroupReader,
    group: RaftGroupId,
    mut visit: impl FnMut(&Bytes, &Bytes) -> Result<(), Status>,
) -> Result<(), Status> {
    let mut parts = source.read(group).await?;
    loop {
        match parts.next().await.ok_or_else(|| ended_early(group))??.part {
            Some(Part::Rows(rows)) => {
                for (key, value) in phalanx_raft::snapshot_rows(rows).map_err(status::unavailable)? {
                    visit(&key, &value)?;
                }
            }
            Some(Part::Trailer(_)) => return Ok(()),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use phalanx_state_machine::command::Source;

    use super::*;

    fn row(source: QueueUid, through: u64) -> QueueRow {
        QueueRow { inboxes: vec![InboxRow { source, through, refused: 0 }], ..QueueRow::default() }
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
        assert!(
            saved.may_lack_messages_of(3, &QueueRow { inbox_epoch: 1, ..row(4, 5) }),
            "a source is forgotten"
        );
    }

    #[test]
    fn a_source_that_the_catalog_no_longer_has_counts_as_not_saved() {
        let entry = QueueEntry::default();
        let only_target = Restored::from([(1, &entry)]);
        let mut saved = SavedQueues::default();
        saved.begin_read();
        (1..=2).for_each(|uid| saved.add(uid, QueueRow::default()));
        saved.keep_only(&only_target).unwrap();
        assert!(saved.may_lack_messages_of(1, &row(2, 1)));

        let source = Some(Source { target: 1, ..Source::default() });
        saved.add(3, QueueRow { source, ..QueueRow::default() });
        assert!(saved.keep_only(&only_target).is_err(), "a deleted binding leaves no trace in its target");
        let mut with_dead_letters = QueueRow::default();
        with_dead_letters.settings.dead_letter_uid = 1;
        saved.add(4, with_dead_letters);
        assert!(saved.keep_only(&only_target).is_err());
    }
}
