//! The state of a virtual host that all its connections to this gateway share, with one component for each
//! task.
//!
//! The components act in the gateway's own name, and do not check a connection's permissions.

use std::sync::{Arc, Once};

use phalanx_client::Client;
use phalanx_gateway::log_reader::LogEnds;
use phalanx_gateway::publish::{UNROUTED_TOPIC, UnroutedBooks};
use phalanx_gateway::relay::{RelayFailures, RelayMemory};
use phalanx_gateway::{Callers, Features};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::dead_letters::{self, DeadLetterRoutes};
use super::delays::DelayQueue;
use super::errors::{ObjectName, Result};
use super::policies::PolicyApplier;
use super::queues::{DeclaredQueue, ExclusiveOwners, LengthLimits, QueueStore, as_queue, list_streams};
use super::records::{KIND, RecordStore};
use super::rights::CompiledPermissions;
use super::routing::Router;
use super::sweep::Sweeper;
use super::{for_each, namespace_of};
use crate::statistics::{HostTallies, Tally};

pub(super) struct VirtualHost {
    pub(super) name: String,
    pub(super) callers: Callers,
    pub(super) client: Client,
    pub(super) records: Arc<RecordStore>,
    pub(super) queues: Arc<QueueStore>,
    pub(super) owners: Arc<ExclusiveOwners>,
    pub(super) permissions: CompiledPermissions,
    pub(super) router: Router,
    pub(super) dead_letter_routes: Arc<DeadLetterRoutes>,
    /// Relay failures, keyed by `queue/NAME` for dead letters and by `exchange/NAME` for delayed messages.
    pub(super) failures: RelayFailures,
    pub(super) delay_queue: DelayQueue,
    pub(super) unrouted: Arc<UnroutedBooks>,
    pub(super) tallies: HostTallies,
    pub(super) log_ends: LogEnds,
    pub(super) features: Features,
    pub(super) length_limits: Arc<LengthLimits>,
    pub(super) policy_applier: PolicyApplier,
    pub(super) tasks: TaskTracker,
    /// The virtual host was deleted, or the gateway has stopped.
    pub(super) closed: CancellationToken,
    maintenance: Once,
}

impl VirtualHost {
    pub(super) fn open(
        name: &str,
        callers: Callers,
        cluster_tally: Arc<Tally>,
        tasks: TaskTracker,
        closed: CancellationToken,
    ) -> Arc<Self> {
        let client = callers.own().in_namespace(namespace_of(name));
        let records = Arc::new(RecordStore::new(client.records()));
        let queues =
            Arc::new(QueueStore::new(client.clone(), Arc::clone(&records), Arc::clone(&cluster_tally)));
        let owners = ExclusiveOwners::new(client.clone(), Arc::clone(&queues), tasks.clone(), closed.clone());
        let router = Router::new(Arc::clone(&records), Arc::clone(&queues));
        let dead_letter_routes =
            Arc::new(DeadLetterRoutes::new(client.clone(), Arc::clone(&records), Arc::clone(&queues)));
        let delay_queue = DelayQueue::new(client.clone(), Arc::clone(&queues));
        let features = callers.features().clone();
        let unrouted = UnroutedBooks::new(client.clone(), features.clone(), closed.clone());

        let length_limits = Arc::new(LengthLimits::new(features.clone()));
        let policy_applier = PolicyApplier::new(
            client.clone(),
            Arc::clone(&records),
            Arc::clone(&dead_letter_routes),
            Arc::clone(&length_limits),
        );
        let host = Arc::new(Self {
            name: name.to_owned(),
            failures: RelayFailures::new(
                &callers,
                &format!("amqp/{}", namespace_of(name).replace(' ', "%20")),
            ),
            log_ends: LogEnds::new(client.clone(), None, closed.clone()),
            callers,
            client,
            records,
            queues,
            owners: Arc::new(owners),
            permissions: CompiledPermissions::default(),
            router,
            dead_letter_routes,
            delay_queue,
            unrouted,
            tallies: HostTallies::new(cluster_tally),
            features,
            length_limits,
            policy_applier,
            tasks,
            closed,
            maintenance: Once::new(),
        });
        host.spawn(Arc::clone(&host.records).follow());
        host
    }

    /// Opens another virtual host of the same gateway. It ends with `closed`.
    pub(super) fn open_other(&self, name: &str, closed: CancellationToken) -> Arc<Self> {
        Self::open(name, self.callers.clone(), Arc::clone(&self.tallies.cluster), self.tasks.clone(), closed)
    }

    /// Begins to route dead letters and delayed messages, and to sweep, unless that has begun.
    pub(super) fn start_maintenance(self: &Arc<Self>, memory: &RelayMemory, shutdown: &CancellationToken) {
        self.maintenance.call_once(|| {
            self.spawn(
                shutdown
                    .clone()
                    .run_until_cancelled_owned(dead_letters::forward_all(Arc::clone(self), memory.clone())),
            );
            self.spawn(shutdown.clone().run_until_cancelled_owned(Sweeper::new(Arc::clone(self)).run()));
            let host = Arc::clone(self);
            self.spawn(shutdown.clone().run_until_cancelled_owned(async move { host.failures.run().await }));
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

    /// Deletes all that was declared here.
    pub(super) async fn delete_contents(&self) -> Result<()> {
        let mut queues = self.client.admin().list_queues().await?;
        queues.retain(|queue| DeclaredQueue::of(queue).is_some() || queue.name.starts_with(KIND));
        for_each(queues, |queue| async move { self.queues.delete(&queue.name).await }).await?;
        let streams = list_streams(&self.client, &self.features).await?;
        for_each(streams, |stream| async move {
            self.queues.delete_if(&as_queue(&stream), false, false).await.map(drop)
        })
        .await?;
        match self.client.admin().delete_topic(UNROUTED_TOPIC).await {
            Err(error) if error.is_queue_missing() => {}
            deleted => deleted?,
        }
        self.records.sync().await?;
        let entries = self.records.read().entries.values().cloned().collect();
        self.records.remove_entries(entries).await
    }
}
