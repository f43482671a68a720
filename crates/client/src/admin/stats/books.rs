//! The books, which account for every message that a queue, topic or subscription has accepted.

use std::time::{Duration, SystemTime};

use phalanx_proto::books::FIRST_UNREAD_REASON;
use phalanx_proto::v1;

use super::stats_client;
use crate::admin::{Admin, system_time};
use crate::call::Idempotency;
use crate::end_reason::EndReason;
use crate::error::Error;
use crate::message::to_millis;

/// An account of what happened to the messages of a queue, topic or subscription:
/// `accepted = settled + here + unread`. A topic counts records instead of messages.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Books {
    /// The name of the queue, topic or subscription. It is empty in totals.
    pub name: String,
    /// The uid, which distinguishes the resource from earlier ones with the same name.
    pub uid: u64,
    /// Whether these are the books of a topic.
    pub is_topic: bool,
    /// The number of messages that were accepted.
    pub accepted: u64,
    /// The number of messages that were acknowledged or passed on.
    pub settled: u64,
    /// The number of messages that are still stored, in any state.
    pub here: u64,
    /// The number of messages that were removed unread.
    pub unread: u64,
    /// The part of `unread` that was [discarded](EndReason::is_discard).
    pub discarded: u64,
    /// The breakdown of `settled` and `unread` by reason. It omits reasons that this client does not know.
    pub ends: Vec<EndCount>,
    /// The time from which the books are complete, or `None` if they always were. Messages that were removed
    /// earlier without an ack are in no count, because the cluster was below feature level 10.
    pub since: Option<SystemTime>,
    /// When the queue, topic or subscription was deleted, if it was.
    pub deleted_at: Option<SystemTime>,
    /// Whether offsets had to be used to estimate records. The count of what a consumer group has missed may
    /// then be too high, and the count of what has aged out too low by the same amount.
    pub is_upper_bound: bool,
    /// Where a topic's messages without a route came from, the most recent source first. Only
    /// [`Admin::books`] fills it in, from feature level 11.
    pub unrouted: Vec<UnroutedSource>,
}

/// The messages without a route that were sent to one place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnroutedSource {
    /// The object of a gateway that they were sent to, such as an exchange. It is empty for the topic itself.
    pub name: String,
    /// The number of messages since the source last entered the list, which keeps the 20 most recent.
    pub count: u64,
    /// The last few that differ in key or sender, the newest first. They need the permission to browse.
    pub examples: Vec<UnroutedExample>,
}

/// A message without a route.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnroutedExample {
    /// The routing key.
    pub routing_key: String,
    /// The caller, or a gateway's description of its client. It is empty if that is unknown.
    pub sender: String,
    /// When the message was sent.
    pub sent_at: SystemTime,
}

/// Statistics of the messages that left a queue for one reason. Settled messages have only a count.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct EndCount {
    /// The reason why the messages left.
    pub reason: EndReason,
    /// The total number of messages.
    pub count: u64,
    /// When the last message left for this reason.
    pub last_at: Option<SystemTime>,
    /// The number of messages in the last 5 to 10 minutes.
    pub recent: u64,
    /// The average rate over the period of `recent`.
    pub per_second: f64,
    /// The part of `recent` that the queue expects, such as what `drop-oldest` drops. It warrants no warning.
    pub recent_expected: u64,
}

/// The filter for [`Admin::list_books`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BooksQuery {
    /// Restricts the books and the totals to these names, at most 1,000. Empty matches all.
    pub names: Vec<String>,
    /// Selects books with a message that was discarded within this time. `None` selects all books that have
    /// accepted a message.
    pub discarded_within: Option<Duration>,
    /// The maximum number of books to return, up to 1,000. 0 means 100.
    pub limit: u32,
    /// Whether to fill in [`BooksPage::other_namespaces`]. It requires `discarded_within`.
    pub with_other_namespaces: bool,
}

/// The result of [`Admin::list_books`].
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct BooksPage {
    /// The books, in descending order of recent discards, and then of total discards.
    pub books: Vec<Books>,
    /// The number of books that match the query, regardless of its limit.
    pub matching: u64,
    /// The sum of all books that match the query, regardless of its limit. A message counts once in each
    /// queue, topic and subscription that has accepted it.
    pub totals: Books,
    /// The shards whose leaders did not respond in time. Their queues are missing from the books and totals.
    pub missing_shards: Vec<u64>,
    /// The first 1,000 other namespaces with a discard within `discarded_within`, even if their last queue
    /// was deleted.
    pub other_namespaces: Vec<String>,
}

impl Books {
    /// Returns the number of messages that left for this reason.
    #[must_use]
    pub fn count(&self, reason: EndReason) -> u64 {
        self.ends.iter().find(|end| end.reason == reason).map_or(0, |end| end.count)
    }

    fn from_wire(books: v1::Books) -> Self {
        let sum = |is_unread: bool| -> u64 {
            let ends = books.ends.iter().filter(|end| (end.reason >= FIRST_UNREAD_REASON) == is_unread);
            ends.map(|end| end.count).sum()
        };
        Self {
            uid: books.uid,
            is_topic: books.is_topic,
            accepted: books.accepted,
            settled: sum(false),
            here: books.here,
            unread: sum(true),
            discarded: books.discards().map(|end| end.count).sum(),
            ends: books.ends.iter().filter_map(EndCount::from_wire).collect(),
            since: time_if_set(books.since_ms),
            deleted_at: time_if_set(books.deleted_ms),
            is_upper_bound: books.is_upper_bound,
            name: books.name,
            unrouted: books.unrouted.into_iter().map(UnroutedSource::from_wire).collect(),
        }
    }
}

impl UnroutedSource {
    fn from_wire(source: v1::UnroutedSource) -> Self {
        let examples = source.examples.into_iter().map(|example| UnroutedExample {
            routing_key: example.routing_key,
            sender: example.sender,
            sent_at: time_if_set(example.sent_ms).unwrap_or(SystemTime::UNIX_EPOCH),
        });
        Self { name: source.name, count: source.count, examples: examples.collect() }
    }
}

impl EndCount {
    fn from_wire(end: &v1::EndCount) -> Option<Self> {
        Some(Self {
            reason: EndReason::from_wire(end.reason)?,
            count: end.count,
            last_at: time_if_set(end.last_ms),
            recent: end.recent,
            per_second: end.per_second,
            recent_expected: end.recent_expected,
        })
    }
}

impl Admin {
    /// Returns the books of a queue, topic or subscription, which show what happened to its messages. The
    /// read is linearizable. For a partitioned queue, the result is the sum of its parts.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the resource does not exist; [`Self::list_books`] also has the
    /// books of deleted ones. Returns an error for which [`Error::needs_feature_level`] is true below feature
    /// level 10 or from an older node.
    pub async fn books(&self, name: &str) -> Result<Books, Error> {
        let key = self.client.key(name);
        let request = v1::GetBooksRequest { namespace: self.namespace(), name: name.to_owned() };
        let call = self.client.shared.to_queue(&key, Idempotency::ReadOnly);
        let books = self.client.shared.call(call, |target, _| {
            let request = request.clone();
            async move { stats_client(&target).get_books(request).await }
        });
        books.await.map(Books::from_wire)
    }

    /// Returns the namespace's books that the caller may observe, including those of internal queues and of
    /// resources that were deleted within the last day.
    ///
    /// # Errors
    /// Returns an error for which [`Error::needs_feature_level`] is true below feature level 10 or from an
    /// older node.
    pub async fn list_books(&self, query: &BooksQuery) -> Result<BooksPage, Error> {
        let request = v1::ListBooksRequest {
            namespace: self.namespace(),
            names: query.names.clone(),
            discarded_within_ms: query.discarded_within.map_or(0, |within| to_millis(within).max(1)),
            limit: query.limit,
            with_other_namespaces: query.with_other_namespaces,
        };
        let page = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { stats_client(&target).list_books(request).await }
        });
        let page = page.await?;
        Ok(BooksPage {
            books: page.books.into_iter().map(Books::from_wire).collect(),
            matching: page.matching,
            totals: Books::from_wire(page.totals.unwrap_or_default()),
            missing_shards: page.missing_shards,
            other_namespaces: page.other_namespaces,
        })
    }
}

fn time_if_set(unix_ms: u64) -> Option<SystemTime> {
    (unix_ms != 0).then(|| system_time(unix_ms))
}
