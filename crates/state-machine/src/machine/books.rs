//! Reads the books of a shard's queues, and keeps those of deleted queues.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;

use super::{LoadError, Machine, RowChange, queue_mut};
use crate::books::{DELETED_BOOKS_KEPT_MS, DELETED_BOOKS_MAX, QueueBooks};
use crate::feature_level::BOOKS_LEVEL;
use crate::ids::{QueueUid, TimestampMs};
use crate::invariants::ensure;
use crate::{digest, rows};

/// Which books [`Machine::books_page`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BooksScope<'a> {
    /// All books of this namespace.
    Namespace(&'a str),
    /// The books of the deleted queues of this namespace.
    DeletedIn(&'a str),
    /// The books in which a message has ended unread.
    WithUnread,
}

/// The last books of deleted queues. Outdated ones stay until their room is needed, so they wake no shard.
#[derive(Debug, Default)]
pub(super) struct DeletedBooks {
    by_uid: BTreeMap<QueueUid, Box<QueueBooks>>,
    /// Those without discards come first, so that short-lived reply queues do not displace the others.
    by_worth: BTreeSet<(bool, TimestampMs, QueueUid)>,
    pub(super) hash_sum: u64,
}

impl DeletedBooks {
    pub(super) fn load_row(&mut self, key: &Bytes, value: &Bytes) -> Result<(), LoadError> {
        let books = QueueBooks::decode(value.clone())
            .map_err(|cause| LoadError(format!("books of a deleted queue: {cause}")))?;
        ensure(*key == rows::deleted_books_key(books.uid), "books under the key of another queue")?;
        ensure(self.by_uid.len() < DELETED_BOOKS_MAX, "too many books of deleted queues")?;
        self.insert(books);
        Ok(())
    }

    fn insert(&mut self, books: QueueBooks) {
        self.remove(books.uid);
        self.hash_sum = self.hash_sum.wrapping_add(hash(&books));
        self.by_worth.insert(worth(&books));
        self.by_uid.insert(books.uid, Box::new(books));
    }

    fn remove(&mut self, uid: QueueUid) {
        if let Some(books) = self.by_uid.remove(&uid) {
            self.hash_sum = self.hash_sum.wrapping_sub(hash(&books));
            self.by_worth.remove(&worth(&books));
        }
    }

    /// The books that must go because there are too many.
    fn surplus(&self, wall_ms: TimestampMs) -> Option<QueueUid> {
        if self.by_uid.len() <= DELETED_BOOKS_MAX {
            return None;
        }
        let with_discards = self.by_worth.range((true, 0, 0)..).next();
        let outdated = with_discards.filter(|(_, deleted_ms, _)| is_outdated(*deleted_ms, wall_ms));
        outdated.or(self.by_worth.first()).map(|(_, _, uid)| *uid)
    }
}

impl Machine {
    /// The books of a queue, topic, subscription or binding at this time of day, also if it was deleted
    /// within the last day.
    #[must_use]
    pub fn books(&self, uid: QueueUid, wall_ms: TimestampMs) -> Option<QueueBooks> {
        if let Some(queue) = self.queue(uid) {
            return Some(queue.books(wall_ms));
        }
        let books: &QueueBooks = self.deleted_books.by_uid.get(&uid)?;
        (!is_outdated(books.deleted_ms, wall_ms)).then(|| books.clone())
    }

    /// Looks at `count` queues from the uid `first` on. Returns the books of those in the scope, and the uid
    /// with which the next page begins.
    #[must_use]
    pub fn books_page(
        &self,
        scope: BooksScope<'_>,
        first: QueueUid,
        count: usize,
        wall_ms: TimestampMs,
    ) -> (Vec<QueueBooks>, Option<QueueUid>) {
        let is_in_scope = |namespace: &str, has_unread: bool| match scope {
            BooksScope::Namespace(wanted) | BooksScope::DeletedIn(wanted) => namespace == wanted,
            BooksScope::WithUnread => has_unread,
        };
        let mut seen: Vec<(QueueUid, bool)> = Vec::new();
        for (uid, books) in self.deleted_books.by_uid.range(first..).take(count + 1) {
            let has_unread = books.ends.iter().any(|end| end.reason().is_unread());
            seen.push((*uid, is_in_scope(&books.namespace, has_unread)));
        }
        if !matches!(scope, BooksScope::DeletedIn(_)) {
            let queues = self.queues.range(first..).take(count + 1);
            for (uid, queue) in queues.chain(self.topics.range(first..).take(count + 1)) {
                seen.push((*uid, is_in_scope(queue.full_name().0, queue.has_unread_ends())));
            }
        }
        seen.sort_unstable();
        let wanted = seen.iter().take(count).filter(|(_, is_wanted)| *is_wanted);
        let page = wanted.filter_map(|(uid, _)| self.books(*uid, wall_ms)).collect();
        (page, seen.get(count).map(|(uid, _)| *uid))
    }

    /// Balances the books of a machine that was loaded with a [`replacement_page`](super::replacement_page).
    /// Returns the rows that must be stored together with such pages.
    pub fn count_damage(&mut self) -> Vec<(Bytes, Bytes)> {
        let now = self.apply_time();
        let mut changed = Vec::new();
        let uids: Vec<QueueUid> = self.queues.keys().chain(self.topics.keys()).copied().collect();
        for uid in uids {
            let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) else { continue };
            if queue.count_damage(now) {
                let key = rows::queue_row_key(queue.row_uid(), rows::Table::Queue, &[]);
                changed.push((key, Bytes::from(queue.row().encode_to_vec())));
                self.recount(uid);
            }
        }
        changed
    }

    /// Keeps the books of a queue that is about to be dropped, unless they are empty.
    pub(super) fn keep_last_books(&mut self, uid: QueueUid) {
        let now = self.apply_time();
        let queue = queue_mut(&mut self.queues, &mut self.topics, uid).filter(|_| now.level >= BOOKS_LEVEL);
        let Some(books) = queue.map(|queue| queue.close_books(now)).filter(|books| books.accepted > 0) else {
            return;
        };
        let value = Some(Bytes::from(books.encode_to_vec()));
        self.pending_changes.rows.push(RowChange { key: rows::deleted_books_key(uid), value });
        self.deleted_books.insert(books);
        if let Some(surplus) = self.deleted_books.surplus(now.wall_ms()) {
            self.deleted_books.remove(surplus);
            self.pending_changes.rows.push(RowChange { key: rows::deleted_books_key(surplus), value: None });
        }
    }
}

fn hash(books: &QueueBooks) -> u64 {
    digest::words(853, &[digest::bytes(&books.encode_to_vec())])
}

fn worth(books: &QueueBooks) -> (bool, TimestampMs, QueueUid) {
    (books.ends.iter().any(|end| end.reason().is_discard()), books.deleted_ms, books.uid)
}

fn is_outdated(deleted_ms: TimestampMs, wall_ms: TimestampMs) -> bool {
    wall_ms.saturating_sub(deleted_ms) > DELETED_BOOKS_KEPT_MS
}
