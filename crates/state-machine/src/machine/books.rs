//! Reads the books of a shard's queues.

use bytes::Bytes;
use prost::Message as _;

use super::deleted_books::is_outdated;
use super::{Machine, mark_touched, queue_mut};
use crate::books::{QueueBooks, SUCCESSOR_PREFIX};
use crate::command::{PutQueue, TopicPosition, TopicPositionKind};
use crate::feature_level::BOOKS_LEVEL;
use crate::ids::{QueueUid, TimestampMs};
use crate::rows;

/// Which books [`Machine::books_page`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BooksScope<'a> {
    /// All books of this namespace.
    Namespace(&'a str),
    /// The books of the deleted queues of this namespace.
    DeletedIn(&'a str),
    /// The books in which a message has ended unread, and those of parts. No other queue is looked at.
    WithUnread,
    /// The same in one namespace.
    WithUnreadIn(&'a str),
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
            BooksScope::WithUnreadIn(wanted) => has_unread && namespace == wanted,
        };
        let mut seen: Vec<(QueueUid, bool)> = Vec::new();
        for (uid, books) in self.deleted_books.by_uid.range(first..).take(count + 1) {
            let has_unread = books.is_part || books.ends.iter().any(|end| end.reason().is_unread());
            seen.push((*uid, is_in_scope(&books.namespace, has_unread)));
        }
        match scope {
            BooksScope::DeletedIn(_) => {}
            BooksScope::Namespace(wanted) => {
                let queues = self.queues.range(first..).take(count + 1);
                for (uid, queue) in queues.chain(self.topics.range(first..).take(count + 1)) {
                    seen.push((*uid, queue.full_name().0 == wanted));
                }
            }
            BooksScope::WithUnread | BooksScope::WithUnreadIn(_) => {
                for &uid in self.notable_books.range(first..).take(count + 1) {
                    let queue = self.queue(uid);
                    seen.push((uid, queue.is_some_and(|queue| is_in_scope(queue.full_name().0, true))));
                }
            }
        }
        seen.sort_unstable();
        // A restore creates a queue anew that was deleted while the backup was made.
        seen.dedup_by_key(|(uid, _)| *uid);
        let wanted = seen.iter().take(count).filter(|(_, is_wanted)| *is_wanted);
        let page = wanted.filter_map(|(uid, _)| self.books(*uid, wall_ms)).collect();
        (page, seen.get(count).map(|(uid, _)| *uid))
    }

    /// If this new subscription is the successor of another, that one's backlog ends as moved.
    pub(super) fn note_hand_over(&mut self, put: &PutQueue) {
        if self.level >= BOOKS_LEVEL
            && put.name.starts_with(SUCCESSOR_PREFIX)
            && let Some(TopicPosition { kind: Some(TopicPositionKind::Backlog(backlog)) }) = put.start
            && let Some(origin) = self.queues.get_mut(&backlog.subscription)
        {
            mark_touched(&mut self.touched, origin);
            origin.note_successor();
        }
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
}
