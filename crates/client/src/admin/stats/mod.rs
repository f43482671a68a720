//! Numbers of many queues at once, their last hour, and the namespaces.

mod books;
mod estimate;
mod history;
mod query;
mod reader;
mod rows;

pub use books::{Books, BooksPage, BooksQuery, EndCount};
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
    /// One page of the namespace's queues and subscriptions with their numbers, chosen and ordered by the
    /// cluster. The caller gets only those that it may observe. The numbers may be 2 s old.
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
    /// [`Error::Invalid`] for a name or pattern of more than 1,024 bytes. [`Error::is_unsupported`] while a
    /// node of an older version answers or leads a shard: [`QueueStatsReader`] works then, too.
    pub async fn queue_stats(&self, query: &QueueStatsQuery) -> Result<QueueStatsPage, Error> {
        let request = query.to_wire(self.namespace());
        let page = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { stats_client(&target).list_queue_stats(request).await }
        });
        page.await.map(QueueStatsPage::from_wire)
    }

    /// The numbers of one queue or subscription. Linearizable.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`], also for a topic or binding; [`Error::is_unsupported`].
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

    /// The last hour of one queue or subscription.
    ///
    /// # Errors
    /// As [`Self::queue_stats_of`].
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

    /// The last hour of the namespace: the sum of the queues and subscriptions that it has now, and that the
    /// caller may observe.
    ///
    /// # Errors
    /// [`Error::is_unsupported`].
    pub async fn cluster_history(&self) -> Result<History, Error> {
        let request = v1::ClusterHistoryRequest { namespace: self.namespace() };
        let history = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { stats_client(&target).cluster_history(request).await }
        });
        history.await.map(History::from_wire)
    }

    /// The namespaces with a queue or topic that the caller may observe, by name.
    ///
    /// # Errors
    /// [`Error::Denied`] if the caller has no right in the client's namespace, nor in any that has a queue or
    /// topic; [`Error::is_unsupported`].
    pub async fn list_namespaces(&self) -> Result<Vec<String>, Error> {
        let (namespace, page_size) = (self.namespace(), limits::PAGE_SIZE);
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
