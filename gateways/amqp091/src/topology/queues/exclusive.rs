//! Exclusive queues are deleted with their connection, even if its gateway crashes.
//!
//! The gateway consumes from one auto-delete queue in each virtual host, its keep-alive queue, which owns all
//! exclusive queues of its connections. When that consumer is gone, the cluster deletes them.
//!
//! A queue with a dead-letter exchange only loses its owner. Any gateway deletes such an orphan when its dead
//! letters have left.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{Client, Consumer, Extended, Queue, QueueInfo, QueueSettings};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::declared::RESUME;
use super::{DeclaredQueue, Lookup, QueueStore};
use crate::topology::errors::{ObjectName, Result};
use crate::topology::records::KIND;
use crate::topology::{LEAVING_WAIT, for_each, wait_for_dead_letters};

/// Ends a keep-alive queue whose gateway died before it began to consume.
const KEEP_ALIVE_EXPIRES: Duration = Duration::from_secs(60);
/// Longest wait of the sweep for the dead letters of a queue. The next sweep tries again.
const SWEEP_WAIT: Duration = Duration::from_secs(1);

/// The sessions of this gateway that have exclusive queues in a virtual host.
pub(in crate::topology) struct ExclusiveOwners {
    client: Client,
    queues: Arc<QueueStore>,
    tasks: TaskTracker,
    /// The virtual host is closed.
    closed: CancellationToken,
    /// Name of the keep-alive queue, once one is needed.
    keep_alive: tokio::sync::Mutex<Option<String>>,
    /// [`ExclusiveOwner::lost`] by id.
    sessions: Mutex<HashMap<String, CancellationToken>>,
}

/// The exclusive queues of one session.
pub(in crate::topology) struct ExclusiveOwner {
    owners: Arc<ExclusiveOwners>,
    pub(super) id: String,
    queues: Mutex<BTreeSet<String>>,
    /// The cluster has deleted the queues, or the virtual host is closed.
    pub(in crate::topology) lost: CancellationToken,
}

impl ExclusiveOwner {
    pub(in crate::topology) fn new(owners: Arc<ExclusiveOwners>) -> Self {
        let id = owners.client.random_id().to_string();
        let lost = owners.closed.child_token();
        Self { owners, id, queues: Mutex::default(), lost }
    }

    /// Registers an exclusive queue, and returns the keep-alive queue that must own it. Must be called before
    /// the queue is created.
    pub(super) async fn add(&self, queue: &str) -> Result<String> {
        let mut keep_alive = self.owners.keep_alive.lock().await;
        let name = match &*keep_alive {
            Some(name) => name.clone(),
            None => keep_alive.insert(self.owners.start_keep_alive().await?).clone(),
        };
        self.owners.sessions.lock().insert(self.id.clone(), self.lost.clone());
        self.queues.lock().insert(queue.to_owned());
        Ok(name)
    }

    pub(super) fn forget(&self, queue: &str) {
        self.queues.lock().remove(queue);
    }

    pub(in crate::topology) fn check_may_use(
        &self,
        queue: ObjectName<'_>,
        declared: Option<&DeclaredQueue>,
    ) -> Result<()> {
        match declared.and_then(|declared| declared.connection.as_ref()) {
            Some(connection) if *connection != self.id => Err(queue.locked()),
            _ => Ok(()),
        }
    }

    pub(in crate::topology) async fn delete_queues(&self) {
        let queues = std::mem::take(&mut *self.queues.lock()).into_iter().collect();
        let delete =
            |name: String| async move { self.owners.delete_exclusive(&name, &self.id, LEAVING_WAIT).await };
        if let Err(error) = for_each(queues, delete).await {
            tracing::info!(%error, "exclusive queues of a closed connection are left to the sweep");
        }
    }
}

impl Drop for ExclusiveOwner {
    fn drop(&mut self) {
        self.owners.sessions.lock().remove(&self.id);
    }
}

impl ExclusiveOwners {
    pub(in crate::topology) fn new(
        client: Client,
        queues: Arc<QueueStore>,
        tasks: TaskTracker,
        closed: CancellationToken,
    ) -> Self {
        Self { client, queues, tasks, closed, keep_alive: Default::default(), sessions: Mutex::default() }
    }

    /// Whether the gateway that has this exclusive queue is not connected to the cluster.
    pub(super) async fn is_gateway_away(&self, queue: &Queue) -> Result<bool> {
        let keep_alive = self.queues.info(&queue.owner).await?;
        Ok(keep_alive.is_none_or(|info| !info.consumers.iter().any(|consumer| consumer.attached)))
    }

    /// Whether this is an exclusive queue whose gateway is away or gone.
    pub(in crate::topology) async fn has_lost_gateway(&self, queue: &Queue) -> Result<bool> {
        Ok(session_of(queue).is_some() && (queue.owner.is_empty() || self.is_gateway_away(queue).await?))
    }

    /// Whether the queue has outlasted its gateway. It is then deleted, once its dead letters have left.
    pub(super) async fn delete_if_orphaned(&self, queue: &Queue) -> Result<bool> {
        let Some(session) = session_of(queue).filter(|_| queue.owner.is_empty()) else { return Ok(false) };
        self.delete_exclusive(&queue.name, &session, SWEEP_WAIT).await?;
        Ok(true)
    }

    /// Deletes those of the queues whose session at this gateway has ended, or whose gateway is gone.
    pub(in crate::topology) async fn delete_abandoned_queues(
        &self,
        queues: &[Extended<Queue>],
    ) -> Result<()> {
        let own = self.keep_alive.lock().await.clone();
        let mut abandoned = Vec::new();
        for queue in queues {
            let Some(session) = session_of(queue) else { continue };
            let has_ended =
                own.as_ref() == Some(&queue.owner) && !self.sessions.lock().contains_key(&session);
            if has_ended || queue.owner.is_empty() {
                abandoned.push((queue.name.clone(), session));
            }
        }
        for_each(abandoned, |(name, session)| async move {
            self.delete_exclusive(&name, &session, SWEEP_WAIT).await
        })
        .await
    }

    /// A queue whose dead letters do not leave within `wait` is left to the sweep.
    async fn delete_exclusive(&self, name: &str, session: &str, wait: Duration) -> Result<()> {
        let Some(info) = self.find_exclusive(name, session).await? else { return Ok(()) };
        if info.leaving > 0 {
            // Nobody would read what arrives meanwhile.
            self.queues.unbind(&info.queue).await?;
            let left = tokio::time::timeout(wait, wait_for_dead_letters(&self.client, name)).await;
            if left.is_err() || self.find_exclusive(name, session).await?.is_none() {
                return Ok(());
            }
        }
        self.queues.delete_exactly(&info.queue).await
    }

    /// The name may belong to somebody else's queue by now.
    async fn find_exclusive(&self, name: &str, session: &str) -> Result<Option<Arc<Extended<QueueInfo>>>> {
        let Lookup::Found(info) = self.queues.look_up_and_tidy(name).await? else { return Ok(None) };
        Ok((session_of(&info.queue).as_deref() == Some(session)).then_some(info))
    }

    async fn start_keep_alive(self: &Arc<Self>) -> Result<String> {
        let name = format!("{KIND}.keep-alive.{}", self.client.random_id());
        let settings = QueueSettings {
            auto_delete: true,
            resume: Some(RESUME),
            expires: Some(KEEP_ALIVE_EXPIRES),
            // It holds no messages, so it should take nothing from the quota of its namespace.
            bytes_max: Some(1),
            body_bytes_max: Some(1),
            ..QueueSettings::default()
        };
        self.client.admin().create_queue(&name, settings).await?;
        // Only a grace that the consumer asks for outlasts a silent node.
        let consumer = self.client.consumer(&name).resume_min(RESUME).auto_ack().open().await?;
        self.tasks.spawn(Arc::clone(self).keep_alive(consumer));
        Ok(name)
    }

    async fn keep_alive(self: Arc<Self>, mut consumer: Consumer) {
        while let Some(Some(Ok(_))) = self.closed.run_until_cancelled(consumer.next()).await {}
        {
            let mut keep_alive = self.keep_alive.lock().await;
            *keep_alive = None;
            self.sessions.lock().drain().for_each(|(_, lost)| lost.cancel());
        }
        if let Err(error) = consumer.close().await {
            tracing::debug!(%error, "the keep-alive queue is gone, or ends by itself");
        }
    }
}

fn session_of(queue: &Queue) -> Option<String> {
    DeclaredQueue::of(queue)?.connection
}
