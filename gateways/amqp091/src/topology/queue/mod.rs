//! Looking up, purging and deleting queues. A queue of AMQP is a queue of Phalanx with an annotation.

mod cache;
mod declare;
mod declared;
mod exclusive;
mod shared_reads;

use std::sync::Arc;

use phalanx_client::{AccessAction, PurgeOptions, Queue, QueueInfo};
use phalanx_gateway::RESERVED_PREFIX;

use super::Session;
use super::errors::{Result, is_queue_missing, is_valid_name, precondition_failed};
use super::host::VirtualHost;
use super::records::Destination;
use super::table::StoredEntry;
use crate::error::ReplyError;
pub(super) use cache::QueueCache;
pub(crate) use declare::QueueDeclaration;
pub(super) use declared::check_argument;
pub(crate) use declared::{DeclaredQueue, LEASE_MAX};
pub(super) use exclusive::{ExclusiveOwner, ExclusiveOwners};
pub(super) use shared_reads::SharedReads;

const LOOK_UP: &str = "amqp/queue.get";

/// What a channel needs to know of a queue.
#[derive(Clone, Debug)]
pub(crate) struct QueueStatus {
    pub(crate) name: String,
    /// Messages that a consumer could get now.
    pub(crate) messages: u32,
    pub(crate) consumers: u32,
    pub(crate) is_quorum: bool,
    pub(crate) auto_delete: bool,
}

/// What has a queue's name.
enum Lookup {
    Found(Arc<QueueInfo>),
    /// A queue that has expired, and whose name will soon be free.
    Expired,
    Missing,
}

impl QueueStatus {
    pub(crate) fn of(info: &QueueInfo) -> Self {
        let consumers = info.consumers.iter().filter(|consumer| consumer.attached).count() as u32;
        Self {
            messages: info.ready.saturating_sub(info.delayed) as u32,
            consumers,
            ..Self::of_new(&info.queue)
        }
    }

    fn of_new(queue: &Queue) -> Self {
        let is_quorum = DeclaredQueue::of(queue).is_some_and(|declared| declared.is_quorum);
        Self {
            name: queue.name.clone(),
            messages: 0,
            consumers: 0,
            is_quorum,
            auto_delete: queue.settings.auto_delete,
        }
    }
}

/// Whether a queue of this name could be one for clients. They do not see those of gateways and transactions.
pub(super) fn is_client_queue(name: &str) -> bool {
    is_valid_name(name) && !name.starts_with(RESERVED_PREFIX) && !name.starts_with("~outbox.")
}

impl Session {
    /// Checks that a queue exists and is not exclusive to another connection.
    pub(crate) async fn check_queue(&self, name: &str) -> Result<QueueStatus> {
        Ok(QueueStatus::of(&*self.usable_queue(name).await?))
    }

    /// The queues that the caller may see, by name.
    pub(crate) async fn queues(&self) -> Result<Vec<Queue>> {
        let mut queues = self.client().admin().list_queues().await?;
        queues.retain(|queue| is_client_queue(&queue.name));
        Ok(queues)
    }

    /// Removes the messages that no consumer holds. Returns how many.
    pub(crate) async fn purge_queue(&self, name: &str) -> Result<u32> {
        self.usable_queue(name).await?;
        let mut options = PurgeOptions::default();
        options.keep_in_flight = true;
        Ok(self.client().admin().purge_queue_with(name, options).await? as u32)
    }

    /// Deletes a queue with its bindings, if it exists. Returns how many messages waited in it.
    pub(crate) async fn delete_queue(&self, name: &str, if_unused: bool, if_empty: bool) -> Result<u32> {
        let object = self.host.queue(name);
        self.authorize(AccessAction::Manage, object, "amqp/queue.delete")?;
        let Some(info) = self.find_usable_queue(name).await? else { return Ok(0) };
        let status = QueueStatus::of(&info);
        if if_empty && info.ready + info.parked + info.leaving > 0 {
            return Err(precondition_failed(format!("{object} not empty")));
        }
        if if_unused && status.consumers > 0 {
            return Err(precondition_failed(format!("{object} in use")));
        }
        self.host.delete_queue(name).await?;
        self.owner.forget(name);
        Ok(status.messages)
    }

    /// Removes the bindings of an auto-delete queue if that was its last consumer.
    pub(crate) async fn consumer_ended(&self, queue: &str) {
        match self.host.look_up_and_tidy(queue).await {
            Ok(Lookup::Found(_)) => {}
            Ok(Lookup::Expired | Lookup::Missing) => self.owner.forget(queue),
            Err(error) => tracing::debug!(%error, queue, "bindings are left to the sweep"),
        }
    }

    pub(crate) fn queue_not_found(&self, name: &str) -> ReplyError {
        self.host.queue(name).not_found()
    }

    pub(super) async fn usable_queue(&self, name: &str) -> Result<Arc<QueueInfo>> {
        self.find_usable_queue(name).await?.ok_or_else(|| self.queue_not_found(name))
    }

    pub(super) async fn find_usable_queue(&self, name: &str) -> Result<Option<Arc<QueueInfo>>> {
        self.authorize(AccessAction::Observe, self.host.queue(name), LOOK_UP)?;
        let Lookup::Found(info) = self.host.look_up(name).await? else { return Ok(None) };
        self.owner.check_may_use(name, DeclaredQueue::of(&info.queue).as_ref())?;
        Ok(Some(info))
    }
}

impl VirtualHost {
    /// Deletes a queue with its bindings, if it exists.
    pub(super) async fn delete_queue(&self, name: &str) -> Result<()> {
        let bindings = self.bindings_to_queue(name).await?;
        match self.client.admin().delete_queue(name).await {
            Err(error) if !is_queue_missing(&error) => return Err(error.into()),
            _ => self.queue_cache.forget(name),
        }
        self.remove_entries(bindings).await
    }

    /// Whether none of the queues exists. Removes the bindings of those that it finds gone.
    pub(super) async fn tidy_if_all_gone(&self, queues: &[Arc<str>]) -> Result<bool> {
        for queue in queues {
            if self.cached_queue(queue).await?.is_some() {
                return Ok(false);
            }
            self.look_up_and_tidy(queue).await?;
        }
        Ok(true)
    }

    /// Does not count as a use of the queue.
    pub(super) async fn queue_info(&self, name: &str) -> Result<Option<Arc<QueueInfo>>> {
        let read = async {
            match self.client.admin().queue_info(name).await {
                Ok(info) => Ok(Some(Arc::new(info))),
                Err(error) if is_queue_missing(&error) => Ok(None),
                Err(error) => Err(error.into()),
            }
        };
        self.queue_reads.get(name, Box::pin(read)).await
    }

    /// Counts as a use of a queue with `x-expires`, as a declaration does in RabbitMQ.
    async fn look_up(&self, name: &str) -> Result<Lookup> {
        self.queue_cache.forget(name);
        let info = if is_client_queue(name) { self.queue_info(name).await? } else { None };
        let Some(info) = info else { return Ok(Lookup::Missing) };
        let can_expire = info.queue.settings.auto_delete || info.queue.settings.expires.is_some();
        if can_expire && !info.consumers.iter().any(|consumer| consumer.attached) {
            // No message has this sequence, so the receive takes none. An expired queue refuses it.
            let received = self.client.receiver(name).receive_parked(&[u64::MAX]).await;
            if received.is_err_and(|error| is_queue_missing(&error)) {
                return Ok(Lookup::Expired);
            }
        }
        Ok(Lookup::Found(info))
    }

    /// If the queue is gone, also removes its bindings, so that the next queue of its name has none.
    async fn look_up_and_tidy(&self, name: &str) -> Result<Lookup> {
        // Bindings that were read before the queue was missed cannot be those of a new one.
        let bindings = self.bindings_to_queue(name).await?;
        let lookup = self.look_up(name).await?;
        if !matches!(lookup, Lookup::Found(_)) {
            self.remove_entries(bindings).await?;
        }
        Ok(lookup)
    }

    async fn bindings_to_queue(&self, name: &str) -> Result<Vec<Arc<StoredEntry>>> {
        self.mirror.sync().await?;
        Ok(self.mirror.read().bindings_to(&Destination::Queue(name.to_owned())))
    }
}
