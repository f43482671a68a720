//! Reads the *books* of a shard's queues: how many messages each queue accepted, and how they ended
//! (acknowledged, expired, purged and so on).

use bytes::Bytes;
use phalanx_levels::{Feature, Trait};
use prost::Message as _;

use super::deleted_books::is_outdated;
use super::{Machine, mark_touched, queue_mut};
use crate::books::{QueueBooks, UnroutedSourceRow};
use crate::command::{PutQueue, TopicPosition, TopicPositionKind};
use crate::ids::{QueueUid, TimestampMs};
use crate::rows;

/// Which books [`Machine::books_page`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BooksScope<'a> {
    /// The books of all queues of this namespace.
    Namespace(&'a str),
    /// The books of the deleted queues of this namespace.
    DeletedIn(&'a str),
    /// The books in which a message has ended unread, and those of the parts of partitioned queues. An index
    /// finds them, so no other queue is scanned.
    WithUnread,
    /// Like `WithUnread`, within one namespace.
    WithUnreadIn(&'a str),
}

impl Machine {
    /// The books of a queue, topic, subscription or binding at the wall-clock time `wall_ms`. They stay
    /// readable for a day after the queue's deletion.
    #[must_use]
    pub fn books(&self, uid: QueueUid, wall_ms: TimestampMs) -> Option<QueueBooks> {
        if let Some(queue) = self.queue(uid) {
            return Some(queue.books(wall_ms));
        }
        let books: &QueueBooks = self.deleted_books.by_uid.get(&uid)?;
        (!is_outdated(books.deleted_ms, wall_ms)).then(|| books.clone())
    }

    /// Where the messages of a topic that had no route came from, the most recent source first.
    #[must_use]
    pub fn unrouted_sources(&self, uid: QueueUid) -> &[UnroutedSourceRow] {
        self.queue(uid).map_or(&[], |queue| queue.unrouted_sources())
    }

    /// Scans `count` queues from the uid `first`. Returns the books of those in `scope`, and the uid at which
    /// the next page starts.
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
        // Candidates from each index, and whether they are in scope. One more than `count` finds the next
        // page.
        let mut seen: Vec<(QueueUid, bool)> = Vec::new();
        for (uid, books) in self.deleted_books.by_uid.range(first..).take(count + 1) {
            let has_unread = books.is_part || books.ends.iter().any(|end| end.reason().is_unread());
            seen.push((*uid, is_in_scope(&books.namespace, has_unread)));
        }
        match scope {
            BooksScope::DeletedIn(wanted) => {
                for &uid in self.draining.range(first..).take(count + 1) {
                    seen.push((uid, self.queue(uid).is_some_and(|queue| queue.full_name().0 == wanted)));
                }
            }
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
        // A uid can be both deleted and live: a restore recreates a queue that was deleted during the backup.
        seen.dedup_by_key(|(uid, _)| *uid);
        let wanted = seen.iter().take(count).filter(|(_, is_wanted)| *is_wanted);
        let page = wanted.filter_map(|(uid, _)| self.books(*uid, wall_ms)).collect();
        (page, seen.get(count).map(|(uid, _)| *uid))
    }

    /// If this new subscription takes over the backlog of another one, tells that one's books, so that its
    /// deletion counts the backlog as moved and not as lost.
    pub(super) fn record_successor(&mut self, put: &PutQueue) {
        if Feature::Books.is_in(self.level)
            && self.queues.get(&put.uid).is_some_and(|queue| queue.traits().has(Trait::Successor))
            && let Some(TopicPosition { kind: Some(TopicPositionKind::Backlog(backlog)) }) = put.start
            && let Some(origin) = self.queues.get_mut(&backlog.subscription)
        {
            mark_touched(&mut self.touched, origin);
            origin.note_successor();
        }
    }

    /// Balances the books of a machine that was loaded with a [`replacement_page`](super::replacement_page).
    /// Returns the rows that must be stored together with the replacement pages.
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
