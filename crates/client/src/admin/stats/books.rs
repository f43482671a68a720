//! The books: where the messages of queues, topics and subscriptions went.

use std::time::{Duration, SystemTime};

use phalanx_proto::books::FIRST_UNREAD_REASON;
use phalanx_proto::v1;

use super::stats_client;
use crate::admin::{Admin, system_time};
use crate::call::Idempotency;
use crate::end_reason::EndReason;
use crate::error::Error;
use crate::message::to_millis;

/// Where the messages of a queue, topic or subscription went: `accepted = settled + here + unread`. A topic
/// counts records.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Books {
    /// The name of the queue, topic or subscription. It is empty in a sum.
    pub name: String,
    /// Its uid, which tells it from earlier ones with that name.
    pub uid: u64,
    /// Whether these are the books of a topic.
    pub is_topic: bool,
    /// Messages that it has taken.
    pub accepted: u64,
    /// Messages that were acknowledged or passed on.
    pub settled: u64,
    /// Messages that it still has, in any state.
    pub here: u64,
    /// Messages that ended unread.
    pub unread: u64,
    /// The part of `unread` that was [discarded](EndReason::is_discard).
    pub discarded: u64,
    /// `settled` and `unread` by reason. Reasons that are newer than this client are left out.
    pub ends: Vec<EndCount>,
    /// Messages that ended before this time without an ack are in no count, because the cluster was below
    /// feature level 10. `None`: the books are complete.
    pub since: Option<SystemTime>,
    /// When it was deleted.
    pub deleted_at: Option<SystemTime>,
    /// What a consumer group has missed may be counted too high, and what has aged out too low by as much,
    /// because offsets had to stand for records.
    pub is_upper_bound: bool,
}

/// The messages that ended for one reason. Those that were settled have only a count.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct EndCount {
    /// Why they ended.
    pub reason: EndReason,
    /// How many have ended.
    pub count: u64,
    /// When the last one ended.
    pub last_at: Option<SystemTime>,
    /// How many ended in the last 5 to 10 minutes.
    pub recent: u64,
    /// The average over that time.
    pub per_second: f64,
}

/// Which books [`Admin::list_books`] returns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BooksQuery {
    /// Only these names, also in the totals. Empty: all. At most 1,000.
    pub names: Vec<String>,
    /// Only books with a message that was discarded within this time. `None`: all that have accepted one.
    pub discarded_within: Option<Duration>,
    /// The most books to return, up to 1,000. 0 stands for 100.
    pub limit: u32,
    /// Asks for [`BooksPage::other_namespaces`]. It needs `discarded_within`.
    pub with_other_namespaces: bool,
}

/// The result of [`Admin::list_books`].
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct BooksPage {
    /// The books by their recent discards, then by all their discards, the most first.
    pub books: Vec<Books>,
    /// How many books match the query, whatever its limit.
    pub matching: u64,
    /// The sum of all books that match the query, whatever its limit. A message counts in each queue, topic
    /// and subscription that has accepted it.
    pub totals: Books,
    /// Shards whose leader did not answer in time. Their queues are in no row and in no total.
    pub missing_shards: Vec<u64>,
    /// The first 1,000 other namespaces with a discard of that time, also if their last queue was deleted.
    pub other_namespaces: Vec<String>,
}

impl Books {
    /// How many messages have ended for this reason.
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
        }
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
        })
    }
}

impl Admin {
    /// Where the messages of a queue, topic or subscription went. Linearizable; a partitioned queue has the
    /// sum of its parts.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`]: [`Self::list_books`] has the books of what was deleted.
    /// [`Error::needs_feature_level`] below level 10, or [`Error::is_unsupported`] from an older node.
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

    /// The books of the namespace that the caller may observe, with those of internal queues and of what was
    /// deleted within the last day.
    ///
    /// # Errors
    /// [`Error::needs_feature_level`] below level 10, or [`Error::is_unsupported`] from an older node.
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
