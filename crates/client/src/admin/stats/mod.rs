//! Statistics: of many queues at once, of their last hour, and the list of namespaces.

mod books;
mod estimate;
mod history;
mod query;
mod reader;
mod rows;

pub use books::{Books, BooksPage, BooksQuery, EndCount, UnroutedExample, UnroutedSource};
pub use history::{History, HistorySample};
pub use query::{QueueFilter, QueueOrder, QueueStatsQuery};
pub use reader::QueueStatsReader;
pub use rows::{QueueCondition, QueueStats, QueueStatsPage, QueueTotals};

use phalanx_proto::v1;
use phalanx_proto::v1::stats_client::StatsClient;

use super::Admin;
use crate::call::Idempotency;
use crate::error::Error;
use crate::limits;
use crate::router::Target;

impl Admin {
    /// Returns one page of statistics for the namespace's queues and subscriptions, filtered and sorted by
    /// the cluster.
    ///
    /// The page has only queues that the caller may observe. The statistics may be up to 2 s old.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{QueueOrder, QueueStatsQuery};
    ///
    /// let mut query = QueueStatsQuery::default();
    /// (query.order, query.limit) = (QueueOrder::Waiting, 10);
    /// for queue in client.admin().queue_stats(&query).await?.queues {
    ///     println!("{}: {} wait, {}", queue.name, queue.waiting, queue.condition);
    /// }
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if a name or pattern is longer than 1,024 bytes. Returns an
    /// [unsupported](Error::is_unsupported) error if an older node responds or leads a shard;
    /// [`QueueStatsReader`] also works in that case.
    pub async fn queue_stats(&self, query: &QueueStatsQuery) -> Result<QueueStatsPage, Error> {
        let request = query.to_wire(self.namespace());
        let page = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { stats_client(&target).list_queue_stats(request).await }
        });
        page.await.map(QueueStatsPage::from_wire)
    }

    /// Returns the statistics of one queue or subscription. The read is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the name is not that of a queue or subscription, and an
    /// [unsupported](Error::is_unsupported) error if the node is too old.
    pub async fn queue_stats_of(&self, name: &str) -> Result<QueueStats, Error> {
        let key = self.client.key(name);
        let request = v1::GetQueueStatsRequest { namespace: self.namespace(), name: name.to_owned() };
        let row =
            self.client.shared.call(self.client.shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { stats_client(&target).get_queue_stats(request).await }
            });
        row.await.map(QueueStats::from_wire)
    }

    /// Returns the last hour of statistics of one queue or subscription.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::queue_stats_of`].
    pub async fn queue_history(&self, name: &str) -> Result<History, Error> {
        let key = self.client.key(name);
        let request = v1::QueueHistoryRequest { namespace: self.namespace(), name: name.to_owned() };
        let call = self.client.shared.to_queue(&key, Idempotency::ReadOnly);
        let history = self.client.shared.call(call, |target, _| {
            let request = request.clone();
            async move { stats_client(&target).queue_history(request).await }
        });
        history.await.map(History::from_wire)
    }

    /// Returns the last hour of statistics of the namespace, summed over its current queues and subscriptions
    /// that the caller may observe.
    ///
    /// # Errors
    /// Returns an [unsupported](Error::is_unsupported) error if a node is too old.
    pub async fn cluster_history(&self) -> Result<History, Error> {
        let request = v1::ClusterHistoryRequest { namespace: self.namespace() };
        let history = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { stats_client(&target).cluster_history(request).await }
        });
        history.await.map(History::from_wire)
    }

    /// Returns the namespaces that have a queue or topic which the caller may observe, sorted by name.
    ///
    /// # Errors
    /// Returns [`Error::Denied`] if the caller has no permission in the client's namespace, nor in any
    /// namespace that has a queue or topic. Returns an [unsupported](Error::is_unsupported) error if the node
    /// is too old.
    pub async fn list_namespaces(&self) -> Result<Vec<String>, Error> {
        let namespace = self.namespace();
        let page_size = limits::PAGE_SIZE;
        let mut request = v1::ListNamespacesRequest { namespace, page_size, page_token: String::new() };
        let mut namespaces = Vec::new();
        loop {
            let page = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { stats_client(&target).list_namespaces(request).await }
            });
            let page = page.await?;
            namespaces.extend(page.namespaces);
            if page.next_page_token.is_empty() {
                return Ok(namespaces);
            }
            request.page_token = page.next_page_token;
        }
    }
}

fn stats_client(target: &Target) -> StatsClient {
    StatsClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}
