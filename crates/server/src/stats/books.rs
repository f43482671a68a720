//! Reads the books of a shard (how many messages were accepted, and why each has ended) for the API and the
//! metrics.

use phalanx_proto::v1;
use phalanx_state_machine::books::{QueueBooks, RECENT_PERIOD_MS};
use phalanx_state_machine::ids::{QueueUid, TimestampMs};
use phalanx_state_machine::machine::BooksScope;

use super::{NodeStats, QUEUES_PER_LOCK};
use crate::replica::Replica;

impl NodeStats {
    /// Gives `take` the books of a shard that are in the scope.
    pub(crate) async fn walk_books(
        &self,
        replica: &Replica,
        scope: BooksScope<'_>,
        mut take: impl FnMut(QueueBooks),
    ) {
        let wall_ms = time_of_day_ms(replica);
        let mut next = Some(0);
        while let Some(first) = next {
            let (page, behind) = replica.group.read(|machine| {
                let (page, behind) = machine.books_page(scope, first, QUEUES_PER_LOCK, wall_ms);
                let page = page.into_iter().map(|books| (machine.is_closed_or_moved(books.uid), books));
                (page.collect::<Vec<_>>(), behind)
            });
            for (is_closed, books) in page {
                if !is_closed || self.lists_closed(replica.id(), books.uid) {
                    take(books);
                }
            }
            next = behind;
            tokio::task::yield_now().await;
        }
    }

    /// The books of a queue that exists, if a walk of this shard would find them.
    pub(crate) fn listed_books(&self, replica: &Replica, uid: QueueUid) -> Option<QueueBooks> {
        let wall_ms = time_of_day_ms(replica);
        let (is_closed, books) =
            replica.group.read(|machine| (machine.is_closed_or_moved(uid), machine.books(uid, wall_ms)));
        books.filter(|books| books.deleted_ms == 0 && (!is_closed || self.lists_closed(replica.id(), uid)))
    }
}

/// The time of day by the clock that timestamps the ends of this shard's messages.
pub(crate) fn time_of_day_ms(replica: &Replica) -> TimestampMs {
    let (now_ms, wall) = replica.clock.now();
    wall.wall_ms(now_ms)
}

/// The books with their rates at this time of day.
pub(crate) fn to_proto(mut books: QueueBooks, wall_ms: TimestampMs) -> v1::Books {
    books.relabel_housekeeping();
    let recent_seconds = (RECENT_PERIOD_MS + wall_ms % RECENT_PERIOD_MS) as f64 / 1e3;
    let mut shown = v1::Books {
        name: books.name,
        uid: books.uid,
        is_topic: books.is_topic,
        accepted: books.accepted,
        here: books.here,
        ends: Vec::new(),
        since_ms: books.since_ms,
        deleted_ms: books.deleted_ms,
        is_upper_bound: books.is_upper_bound,
        unrouted: Vec::new(),
    };
    for end in books.ends {
        let reason = end.reason;
        let recent = end.recent(wall_ms);
        let per_second = recent as f64 / recent_seconds;
        let (count, last_ms) = (end.count, end.last_ms);
        shown.add_end(&v1::EndCount { reason, count, last_ms, recent, per_second, recent_expected: 0 });
    }
    shown
}

#[cfg(test)]
mod tests {
    use phalanx_proto::books::{FIRST_DISCARD_REASON, FIRST_UNREAD_REASON};
    use phalanx_state_machine::books::{EndReason, EndRow};

    use super::*;

    #[test]
    fn the_machine_and_the_api_agree_on_every_reason() {
        for value in 0..128 {
            let stored = EndReason::try_from(value).ok();
            assert_eq!(format!("{stored:?}"), format!("{:?}", v1::EndReason::try_from(value).ok()));
            assert!(stored.is_none_or(|reason| reason.is_unread() == (value >= FIRST_UNREAD_REASON)));
            assert!(stored.is_none_or(|reason| reason.is_discard() == (value >= FIRST_DISCARD_REASON)));
        }
    }

    #[test]
    fn only_the_messages_of_users_count_as_discarded() {
        let discards = |name: &str| {
            let expired = EndRow { reason: EndReason::Expired.into(), count: 1, ..EndRow::default() };
            let books = QueueBooks { name: name.into(), ends: vec![expired], ..QueueBooks::default() };
            to_proto(books, 0).discards().count()
        };
        assert_eq!(
            ["orders", "~gateway.amqp.delayed", "/snapshot:a", "~outbox.1"].map(discards),
            [1, 1, 0, 0]
        );
    }
}
