//! Reads queue statistics from a cluster of any version.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use phalanx_proto::queue_stats::QueueSelector;
use phalanx_proto::v1;
use tokio::time::Instant;

use super::estimate::{EarlierReads, ListedQueue};
use super::{QueueFilter, QueueStats, QueueStatsPage, QueueStatsQuery};
use crate::admin::Admin;
use crate::error::Error;

/// Maximum number of queues whose statistics an estimate reads. Further queues are only counted.
const QUEUES_MAX: usize = 500;
/// Concurrent calls of an estimate.
const CALLS_MAX: usize = 16;
/// The name prefix of the internal outbox queues of transactions.
const OUTBOX_PREFIX: &str = "~outbox.";

/// Reads [`Admin::queue_stats`], and falls back to an estimate while older nodes cannot serve that call, as
/// during a rolling upgrade.
///
/// An estimate queries each queue separately. It covers at most 500 queues, preferring those whose names
/// match the query, and of the totals only `queues` includes the others. Its rates are averages since an
/// earlier read, so reuse the reader. It has no trends, never reports a queue as falling behind, and counts
/// schedules only for [`QueueFilter::Scheduled`] and [`Self::read_one`].
///
/// Clones share the earlier reads. One reader may serve several callers and namespaces of one cluster: each
/// caller gets only the queues that it may observe.
#[derive(Clone, Debug, Default)]
pub struct QueueStatsReader {
    earlier: Arc<Mutex<EarlierReads>>,
}

impl QueueStatsReader {
    /// Returns one page of statistics like [`Admin::queue_stats`], or an estimate if nodes are too old.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::queue_stats`], except [unsupported](Error::is_unsupported) ones.
    pub async fn read(&self, admin: &Admin, query: &QueueStatsQuery) -> Result<QueueStatsPage, Error> {
        match admin.queue_stats(query).await {
            Err(error) if error.is_unsupported() => self.estimate_page(admin, query).await,
            answer => answer,
        }
    }

    /// Returns the statistics of one queue like [`Admin::queue_stats_of`], or an estimate if nodes are too
    /// old.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::queue_stats_of`], except [unsupported](Error::is_unsupported)
    /// ones.
    pub async fn read_one(&self, admin: &Admin, name: &str) -> Result<QueueStats, Error> {
        match admin.queue_stats_of(name).await {
            Err(error) if error.is_unsupported() => {}
            answer => return answer,
        }
        if let Some(queue) = list_all(admin).await?.into_iter().find(|queue| queue.name == name) {
            return self.estimate_row(admin, &queue, true).await.map(QueueStats::from_wire);
        }
        // The lookup's error says whether the queue is missing or forbidden.
        admin.lookup(name).await?;
        Err(Error::QueueNotFound { message: format!("{name:?} is not a queue or subscription") })
    }

    async fn estimate_page(&self, admin: &Admin, query: &QueueStatsQuery) -> Result<QueueStatsPage, Error> {
        let request = query.to_wire(String::new());
        let with_schedules = query.filter == QueueFilter::Scheduled;
        let invalid = |(field, why)| Error::Invalid { message: format!("{field}: {why}") };
        let selector = QueueSelector::new(&request).map_err(invalid)?;
        let mut listed = list_all(admin).await?;
        listed.retain(|queue| !request.hides(&queue.name));
        let unread = listed.len().saturating_sub(QUEUES_MAX) as u64;
        let needs_target = query.filter == QueueFilter::DeadLetters;
        listed.sort_by_cached_key(|queue| {
            !selector.selects_name(&queue.name) || needs_target && !queue.is_dead_letter_target
        });
        listed.truncate(QUEUES_MAX);
        let calls = stream::iter(listed).map(|queue| async move {
            match self.estimate_row(admin, &queue, with_schedules).await {
                // Deleted since it was listed.
                Err(Error::QueueNotFound { .. } | Error::QueueGone { .. }) => Ok(None),
                Ok(row) if row.parked == 0 && row.name.starts_with(OUTBOX_PREFIX) => Ok(None),
                row => row.map(Some),
            }
        });
        let rows: Vec<_> = calls.buffered(CALLS_MAX).try_collect().await?;
        let mut totals = v1::QueueTotals { queues: unread, ..Default::default() };
        for row in rows.iter().flatten() {
            totals.add_queue(row);
            request.uncount_if_omitted(row, &mut totals);
        }
        let mut queues: Vec<_> = rows.into_iter().flatten().filter(|row| selector.selects(row)).collect();
        let matching = queues.len() as u64;
        request.keep_page(&mut queues);
        let page =
            v1::ListQueueStatsResponse { queues, matching, totals: Some(totals), ..Default::default() };
        Ok(QueueStatsPage { is_estimate: true, ..QueueStatsPage::from_wire(page) })
    }

    async fn estimate_row(
        &self,
        admin: &Admin,
        queue: &ListedQueue,
        with_schedules: bool,
    ) -> Result<v1::QueueStats, Error> {
        let info = admin.queue_info(&queue.name).await?;
        let mut row = self.earlier.lock().estimate(queue, &info, Instant::now());
        if with_schedules && !queue.is_subscription {
            row.schedules = match admin.schedules(&queue.name).await {
                Ok(schedules) => schedules.len() as u32,
                // Listing schedules needs more permissions than observing the queue.
                Err(Error::Denied { .. }) => 0,
                Err(error) => return Err(error),
            };
        }
        Ok(row)
    }
}

/// All queues, then the subscriptions of all topics.
async fn list_all(admin: &Admin) -> Result<Vec<ListedQueue>, Error> {
    let mut listed = Vec::new();
    let mut targets = BTreeSet::new();
    for queue in admin.list_queues().await? {
        let limits = (queue.settings.length_max, queue.settings.bytes_max);
        listed.push(ListedQueue { name: queue.name, limits, ..ListedQueue::default() });
        targets.extend(queue.settings.dead_letter);
    }
    for topic in admin.list_topics().await? {
        let subscriptions = match admin.list_subscriptions(&topic.name).await {
            // Deleted since it was listed.
            Err(Error::QueueNotFound { .. }) => continue,
            subscriptions => subscriptions?,
        };
        for subscription in subscriptions {
            let name = subscription.queue;
            let limits = (topic.settings.length_max, topic.settings.bytes_max);
            listed.push(ListedQueue { name, limits, is_subscription: true, ..ListedQueue::default() });
            targets.extend(subscription.settings.dead_letter);
        }
    }
    listed.iter_mut().for_each(|queue| queue.is_dead_letter_target = targets.contains(&queue.name));
    Ok(listed)
}
