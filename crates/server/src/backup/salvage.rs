//! Makes the shards of a backup from disks consistent, although each is from a different time.
//!
//! The catalog may be older than the shards, and some shards may be lost. So each queue is assigned to the
//! shard that has its rows, with the settings from the catalog. Targets forget the sequences that they have
//! received from lost queues. Those queues restart their sequences, so their first messages would otherwise
//! be dropped as duplicates.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::restore::decode_queue_entry;
use prost::Message as _;
use tonic::Status;

use super::order::decode_queue_row;
use crate::status;

/// The shard where each queue was found.
#[derive(Clone, Debug, Default)]
pub(crate) struct SalvagedQueues {
    shards: BTreeMap<QueueUid, RaftGroupId>,
    /// Version of the settings that the catalog has, for each queue.
    versions: BTreeMap<QueueUid, u64>,
}

impl SalvagedQueues {
    /// Assigns each queue to a shard. `holdings` lists the queues of each shard, with whether the shard
    /// serves them. If two shards have a queue, the one that serves it is chosen, or else the one in the
    /// catalog.
    pub(crate) fn of<'a>(
        entries: impl Iterator<Item = &'a QueueEntry>,
        holdings: impl Iterator<Item = (RaftGroupId, Vec<(QueueUid, bool)>)>,
    ) -> Self {
        let known: BTreeMap<QueueUid, (RaftGroupId, u64)> =
            entries.map(|entry| (entry.uid, (entry.group, entry.version))).collect();
        let mut best: BTreeMap<QueueUid, (bool, bool, RaftGroupId)> = BTreeMap::new();
        for (group, held) in holdings {
            for (uid, is_served) in held {
                let claim = (is_served, known.get(&uid).is_some_and(|(shard, _)| *shard == group), group);
                best.entry(uid).and_modify(|best| *best = claim.max(*best)).or_insert(claim);
            }
        }
        Self {
            shards: best.into_iter().map(|(uid, (_, _, group))| (uid, group)).collect(),
            versions: known.into_iter().map(|(uid, (_, version))| (uid, version)).collect(),
        }
    }

    /// The catalog's row of a queue, with the shard where it was found.
    pub(crate) fn entry(&self, entry: &QueueEntry) -> QueueEntry {
        match self.shards.get(&entry.uid) {
            Some(&group) if group != entry.group => {
                QueueEntry { group, migration: None, previous_shard: None, ..entry.clone() }
            }
            _ => entry.clone(),
        }
    }

    /// The changed value of a row; `None` if it stays as it is.
    pub(super) fn change_row(&self, key: &Bytes, value: &Bytes) -> Result<Option<Bytes>, Status> {
        let unreadable =
            |why: String| status::internal(format!("a row of a recovered disk does not decode: {why}"));
        if let Some(entry) = decode_queue_entry(key, value).map_err(|error| unreadable(error.to_string()))? {
            let now = self.entry(&entry);
            return Ok((now != entry).then(|| now.encode_to_vec().into()));
        }
        let Some((uid, mut row)) = decode_queue_row(key, value)? else { return Ok(None) };
        let before = (row.inboxes.len(), row.version);
        row.inboxes.retain(|inbox| self.shards.contains_key(&inbox.source));
        // With a newer version than the catalog's, the shard would ignore the next change of settings.
        row.version = self.versions.get(&uid).map_or(row.version, |known| row.version.min(*known));
        Ok((before != (row.inboxes.len(), row.version)).then(|| row.encode_to_vec().into()))
    }
}

#[cfg(test)]
mod tests {
    use phalanx_state_machine::rows::{self, InboxRow, QueueRow, Table};

    use super::*;

    #[test]
    fn a_queue_is_where_it_was_served_last_and_forgets_what_came_from_lost_ones() {
        let entry = |uid| QueueEntry { uid, group: 1, version: 4, ..QueueEntry::default() };
        let catalog = [1, 2, 3].map(entry);
        // Queue 1 has migrated, 2 was migrating, and 3 is lost.
        let held = [(1, vec![(1, false), (2, false)]), (2, vec![(1, true), (2, false)])];
        let salvage = SalvagedQueues::of(catalog.iter(), held.into_iter());
        assert_eq!(salvage.shards, BTreeMap::from([(1, 2), (2, 1)]));

        let inboxes = [2, 3].map(|binding| InboxRow { source: binding, through: 9, refused: 0 }).to_vec();
        let value = QueueRow { inboxes, version: 5, ..QueueRow::default() }.encode_to_vec().into();
        let row = salvage
            .change_row(&rows::queue_row_key(1, Table::Queue, &[]), &value)
            .unwrap()
            .expect("it changes");
        let left = QueueRow::decode(row).unwrap();
        assert_eq!(left.inboxes.iter().map(|inbox| inbox.source).collect::<Vec<_>>(), [2]);
        assert_eq!(left.version, 4, "the catalog's next change must count");
    }
}
