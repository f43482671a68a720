//! Metrics of the messages that were removed unread, in the shards that this node leads.

use std::collections::BTreeMap;

use phalanx_proto::books::{FIRST_DISCARD_REASON, FIRST_UNREAD_REASON};
use phalanx_proto::v1;
use phalanx_state_machine::books::QueueBooks;
use phalanx_state_machine::machine::BooksScope;

use super::text::MetricsPage;
use crate::routing::node_state::NodeState;
use crate::stats::books::{time_of_day_ms, to_proto};
use crate::stats::expected_discards::{label, mark_expected};

#[derive(Default)]
pub(super) struct UnreadTotals {
    total: v1::Books,
    /// The books by namespace and name. Of several queues that have had a name, the last one counts.
    by_queue: BTreeMap<(String, String), v1::Books>,
}

impl UnreadTotals {
    /// Reads the books with unread ends, and keeps at most `by_queue_max` of them.
    pub(super) async fn collect(state: &NodeState, by_queue_max: usize) -> Self {
        let mut totals = Self::default();
        for replica in state.replicas() {
            if replica.is_leader() {
                let wall_ms = time_of_day_ms(&replica);
                let take = |books: QueueBooks| totals.add(state, books, wall_ms, by_queue_max);
                state.stats.walk_books(&replica, BooksScope::WithUnread, take).await;
            }
        }
        totals
    }

    pub(super) fn write(&self, page: &mut MetricsPage) {
        let help = "Discards of the last 5 to 10 minutes.";
        self.write_recent(page, "phalanx_discarded_recently", help, |end| end.recent);
        let help = "Discards of the last 5 to 10 minutes that their queues do not expect.";
        self.write_recent(page, "phalanx_discarded_unexpectedly", help, |end| {
            end.recent - end.recent_expected
        });
        let mut unread = page.counter("phalanx_queue_unread_total", "Messages that ever ended unread.");
        for ((namespace, queue), books) in &self.by_queue {
            for end in books.ends.iter().filter(|end| end.reason >= FIRST_UNREAD_REASON) {
                let reason = label(end.reason());
                let labels = [
                    ("namespace", namespace.as_str()),
                    ("queue", queue.as_str()),
                    ("reason", reason.as_str()),
                ];
                unread.add(&labels, end.count);
            }
        }
    }

    /// Writes a gauge: a counter would jump when a shard changes its leader, and its first sample would show
    /// no increase.
    fn write_recent(
        &self,
        page: &mut MetricsPage,
        name: &'static str,
        help: &'static str,
        count: fn(&v1::EndCount) -> u64,
    ) {
        let mut gauge = page.gauge(name, help);
        for reason in (FIRST_DISCARD_REASON..).map_while(|value| v1::EndReason::try_from(value).ok()) {
            let end = self.total.discards().find(|end| end.reason() == reason);
            gauge.add(&[("reason", label(reason).as_str())], end.map_or(0, count));
        }
    }

    fn add(&mut self, state: &NodeState, books: QueueBooks, wall_ms: u64, by_queue_max: usize) {
        if !books.ends.iter().any(|end| end.reason().is_unread()) {
            return;
        }
        let key = (books.namespace.clone(), books.name.clone());
        let mut books = to_proto(books, wall_ms);
        mark_expected(state.catalog(), &mut books);
        self.total.add_books(&books);
        let has_room = self.by_queue.len() < by_queue_max;
        if self.by_queue.get(&key).map_or(has_room, |earlier| earlier.uid < books.uid) {
            self.by_queue.insert(key, books);
        }
    }
}
