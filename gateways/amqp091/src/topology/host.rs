//! A virtual host, as all its connections to this gateway share it. Its methods act in the gateway's own
//! name, and check no rights.

use std::sync::{Arc, Once};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use phalanx_client::{Client, Error, QueueInfo};
use phalanx_gateway::Callers;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::errors::{ObjectName, Result};
use super::mirror::Mirror;
use super::queue::{DeclaredQueue, ExclusiveOwners, QueueCache, SharedReads};
use super::records::{Entry, KIND};
use super::{PARALLEL_CALLS, dead_letters, namespace_of, sweep};

pub(super) struct VirtualHost {
    pub(super) name: String,
    pub(super) callers: Callers,
    pub(super) client: Client,
    pub(super) mirror: Mirror,
    pub(super) queue_cache: QueueCache,
    pub(super) queue_reads: SharedReads<Result<Option<Arc<QueueInfo>>>>,
    pub(super) owners: ExclusiveOwners,
    pub(super) tasks: TaskTracker,
    /// The virtual host was deleted, or the gateway has stopped.
    pub(super) closed: CancellationToken,
    maintenance: Once,
}

impl VirtualHost {
    pub(super) fn open(
        name: &str,
        callers: Callers,
        tasks: TaskTracker,
        closed: CancellationToken,
    ) -> Arc<Self> {
        let host = Arc::new(Self {
            name: name.to_owned(),
            client: callers.own().in_namespace(namespace_of(name)),
            callers,
            mirror: Mirror::new(),
            queue_cache: QueueCache::default(),
            queue_reads: SharedReads::default(),
            owners: ExclusiveOwners::default(),
            tasks,
            closed,
            maintenance: Once::new(),
        });
        let shared = Arc::clone(&host);
        host.spawn(async move { shared.mirror.follow(shared.client.records()).await });
        host
    }

    /// Begins to route dead letters and to sweep, unless that has begun.
    pub(super) fn start_maintenance(self: &Arc<Self>, shutdown: &CancellationToken) {
        self.maintenance.call_once(|| {
            self.spawn(shutdown.clone().run_until_cancelled_owned(dead_letters::run(Arc::clone(self))));
            self.spawn(shutdown.clone().run_until_cancelled_owned(sweep::run(Arc::clone(self))));
        });
    }

    /// Runs a task until the virtual host is closed.
    pub(super) fn spawn(&self, task: impl Future<Output: Send> + Send + 'static) {
        self.tasks.spawn(self.closed.clone().run_until_cancelled_owned(task));
    }

    pub(super) fn queue<'a>(&'a self, name: &'a str) -> ObjectName<'a> {
        ObjectName { kind: "queue", name, host: &self.name }
    }

    pub(super) fn exchange<'a>(&'a self, name: &'a str) -> ObjectName<'a> {
        ObjectName { kind: "exchange", name, host: &self.name }
    }

    /// Stores a record. `false`: somebody else changed it first. Either way the table has the outcome.
    pub(super) async fn put(&self, entry: &Entry, if_version: Option<u64>) -> Result<bool> {
        let value = serde_json::to_vec(entry).expect("all keys of an entry are text");
        let outcome = self.client.records().put(KIND, &entry.key(), value, if_version).await;
        self.finish_change(outcome.map(drop)).await
    }

    /// Deletes a record. Otherwise as [`Self::put`].
    pub(super) async fn delete(&self, key: &str, if_version: Option<u64>) -> Result<bool> {
        self.finish_change(self.client.records().delete(KIND, key, if_version).await).await
    }

    async fn finish_change(&self, outcome: Result<(), Error>) -> Result<bool> {
        let is_done = match outcome {
            Ok(()) => true,
            Err(Error::VersionMismatch { .. }) => false,
            Err(error) => return Err(error.into()),
        };
        self.mirror.sync().await?;
        Ok(is_done)
    }

    /// Deletes all that was declared here.
    pub(super) async fn delete_contents(&self) -> Result<()> {
        let mut queues = self.client.admin().list_queues().await?;
        queues.retain(|queue| DeclaredQueue::of(queue).is_some() || queue.name.starts_with(KIND));
        for_each(queues, |queue| async move { self.delete_queue(&queue.name).await }).await?;
        self.mirror.sync().await?;
        let entries = self.mirror.read().entries.values().cloned().collect();
        self.remove_entries(entries).await
    }
}

/// Makes a call for each item, several at once, until one fails.
pub(super) async fn for_each<T, F: Future<Output = Result<()>>>(
    items: Vec<T>,
    call: impl FnMut(T) -> F,
) -> Result<()> {
    stream::iter(items).map(call).buffer_unordered(PARALLEL_CALLS).try_collect().await
}
