//! Keeps the final *books* (counts of accepted and ended messages) of deleted queues.
//!
//! They are kept by name up to a limit. Beyond it, they are merged into one sum for each namespace and day.
//! Outdated books are removed when their space is needed, and by a [`Forget`](crate::command::Forget).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use phalanx_levels::Feature;
use prost::Message as _;

use super::{LoadError, Machine, RowChange, queue_mut};
use crate::books::{DELETED_BOOKS_KEPT_MS, DELETED_BOOKS_MAX, DELETED_SUM_NAME, QueueBooks};
use crate::command::RestoredRow;
use crate::ids::{QueueUid, TimestampMs};
use crate::invariants::ensure;
use crate::{digest, rows};

#[derive(Debug, Default)]
pub(super) struct DeletedBooks {
    /// All books, named ones and sums. A sum uses the uid of the first queue that was added to it.
    pub(super) by_uid: BTreeMap<QueueUid, Box<QueueBooks>>,
    /// The named books in eviction order: (has discards, deletion time, uid). Books without discards go
    /// first, so that short-lived reply queues do not displace the ones that show a loss.
    eviction_order: BTreeSet<(bool, TimestampMs, QueueUid)>,
    /// The sums by day and namespace.
    sums: BTreeSet<(u64, String, QueueUid)>,
    /// All books by the time of their last deletion.
    by_age: BTreeSet<(TimestampMs, QueueUid)>,
    pub(super) hash_sum: u64,
}

impl DeletedBooks {
    pub(super) fn load_row(&mut self, key: &Bytes, value: &Bytes) -> Result<(), LoadError> {
        self.insert(decode(key, value)?);
        ensure(
            self.eviction_order.len().max(self.sums.len()) <= DELETED_BOOKS_MAX,
            "too many deleted books",
        )?;
        Ok(())
    }

    /// The deletion time and the uid of the oldest books.
    pub(super) fn oldest(&self) -> Option<(TimestampMs, QueueUid)> {
        self.by_age.first().copied()
    }

    fn insert(&mut self, books: QueueBooks) {
        self.remove(books.uid);
        self.hash_sum = self.hash_sum.wrapping_add(hash(&books));
        if books.name == DELETED_SUM_NAME {
            self.sums.insert(sum_key(&books, books.uid));
        } else {
            self.eviction_order.insert(eviction_key(&books));
        }
        self.by_age.insert((books.deleted_ms, books.uid));
        self.by_uid.insert(books.uid, Box::new(books));
    }

    fn remove(&mut self, uid: QueueUid) -> Option<QueueBooks> {
        let books = *self.by_uid.remove(&uid)?;
        self.hash_sum = self.hash_sum.wrapping_sub(hash(&books));
        self.eviction_order.remove(&eviction_key(&books));
        self.sums.remove(&sum_key(&books, uid));
        self.by_age.remove(&(books.deleted_ms, uid));
        Some(books)
    }

    /// The books to evict because too many are kept by name: outdated ones with discards, or else the first
    /// in eviction order.
    fn surplus(&self, wall_ms: TimestampMs) -> Option<QueueUid> {
        if self.eviction_order.len() <= DELETED_BOOKS_MAX {
            return None;
        }
        let with_discards = self.eviction_order.range((true, 0, 0)..).next();
        let outdated = with_discards.filter(|(_, deleted_ms, _)| is_outdated(*deleted_ms, wall_ms));
        outdated.or(self.eviction_order.first()).map(|(_, _, uid)| *uid)
    }

    /// Whether these restored books are here already under another uid. That happens when a backup is
    /// restored into the cluster that made it. A restore adds `uids_above` to each uid of the backup.
    fn has_original(&self, books: &QueueBooks, uids_above: QueueUid) -> bool {
        if books.name == DELETED_SUM_NAME {
            return self.sums.contains(&sum_key(books, books.uid.saturating_sub(uids_above)));
        }
        let (has_discards, at_ms, _) = eviction_key(books);
        let same_time =
            self.eviction_order.range((has_discards, at_ms, 0)..=(has_discards, at_ms, QueueUid::MAX));
        let mut known = same_time.filter_map(|(_, _, uid)| self.by_uid.get(uid));
        known.any(|known| known.name == books.name && known.namespace == books.namespace)
    }
}

impl Machine {
    /// Saves the books of a queue that is about to be dropped, unless it never accepted a message.
    pub(super) fn keep_last_books(&mut self, uid: QueueUid) {
        let now = self.apply_time();
        let queue =
            queue_mut(&mut self.queues, &mut self.topics, uid).filter(|_| Feature::Books.is_in(now.level));
        if let Some(books) = queue.map(|queue| queue.close_books(now)).filter(|books| books.accepted > 0) {
            self.keep_deleted(books);
        }
    }

    /// Restores the books of a deleted queue from a backup. Restored queues wait in a staging machine until
    /// the catalog's first command for one of them (see `restore`). The books bypass it, because that command
    /// never comes if the restore brings no queue to this shard.
    pub(super) fn restore_deleted_books(
        &mut self,
        row: &RestoredRow,
        uids_above: QueueUid,
    ) -> Result<(), LoadError> {
        let books = decode(&row.key, &row.value)?;
        if self.is_of_last_restore(books.uid) && !self.deleted_books.has_original(&books, uids_above) {
            self.keep_deleted(books);
        }
        Ok(())
    }

    /// Removes the books of a failed restore, so that a retry counts nothing twice.
    pub(super) fn discard_restored_books(&mut self) {
        let all = self.deleted_books.by_uid.keys().copied();
        let restored: Vec<QueueUid> = all.filter(|uid| self.is_of_last_restore(*uid)).collect();
        for uid in restored {
            self.remove_deleted(uid);
        }
    }

    fn is_of_last_restore(&self, uid: QueueUid) -> bool {
        self.restoring.as_ref().is_some_and(|restoring| restoring.is_in_range(uid))
    }

    fn keep_deleted(&mut self, mut books: QueueBooks) {
        let wall_ms = self.apply_time().wall_ms();
        // Routine discards of internal queues must not look like lost messages.
        books.relabel_housekeeping();
        self.put_deleted(books);
        if let Some(uid) = self.deleted_books.surplus(wall_ms)
            && let Some(surplus) = self.remove_deleted(uid)
            && !is_outdated(surplus.deleted_ms, wall_ms)
        {
            self.add_to_sum(&surplus);
        }
        if self.deleted_books.sums.len() > DELETED_BOOKS_MAX
            && let Some((_, _, oldest)) = self.deleted_books.sums.pop_first()
        {
            self.remove_deleted(oldest);
        }
    }

    fn add_to_sum(&mut self, books: &QueueBooks) {
        // A restore gets separate sums, so that they can be removed if it fails.
        let is_restored = self.is_of_last_restore(books.uid);
        let sums = self.deleted_books.sums.range(sum_key(books, 0)..=sum_key(books, QueueUid::MAX));
        let known = sums.map(|(_, _, uid)| *uid).find(|uid| self.is_of_last_restore(*uid) == is_restored);
        let mut sum = known.and_then(|uid| self.deleted_books.remove(uid)).unwrap_or_else(|| QueueBooks {
            uid: books.uid,
            namespace: books.namespace.clone(),
            name: DELETED_SUM_NAME.to_owned(),
            ..QueueBooks::default()
        });
        sum.add_deleted(books);
        self.put_deleted(sum);
    }

    fn put_deleted(&mut self, books: QueueBooks) {
        let value = Some(Bytes::from(books.encode_to_vec()));
        self.pending_changes.rows.push(RowChange { key: rows::deleted_books_key(books.uid), value });
        self.deleted_books.insert(books);
    }

    pub(super) fn remove_deleted(&mut self, uid: QueueUid) -> Option<QueueBooks> {
        self.pending_changes.rows.push(RowChange { key: rows::deleted_books_key(uid), value: None });
        self.deleted_books.remove(uid)
    }
}

pub(super) fn is_outdated(deleted_ms: TimestampMs, wall_ms: TimestampMs) -> bool {
    wall_ms.saturating_sub(deleted_ms) > DELETED_BOOKS_KEPT_MS
}

fn decode(key: &Bytes, value: &Bytes) -> Result<QueueBooks, LoadError> {
    let books = QueueBooks::decode(value.clone())
        .map_err(|cause| LoadError(format!("books of a deleted queue: {cause}")))?;
    ensure(*key == rows::deleted_books_key(books.uid), "books under the key of another queue")?;
    Ok(books)
}

fn hash(books: &QueueBooks) -> u64 {
    // The constant distinguishes deleted books from other kinds of item in the digest.
    digest::words(853, &[digest::bytes(&books.encode_to_vec())])
}

fn eviction_key(books: &QueueBooks) -> (bool, TimestampMs, QueueUid) {
    (books.ends.iter().any(|end| end.reason().is_discard()), books.deleted_ms, books.uid)
}

/// The key in `DeletedBooks::sums`. Its first part is the day, since [`DELETED_BOOKS_KEPT_MS`] is one day.
fn sum_key(books: &QueueBooks, uid: QueueUid) -> (u64, String, QueueUid) {
    (books.deleted_ms / DELETED_BOOKS_KEPT_MS, books.namespace.clone(), uid)
}
