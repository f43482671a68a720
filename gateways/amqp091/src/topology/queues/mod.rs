//! An AMQP queue is a Phalanx queue with an annotation. [`Queues`] has the operations that a caller may use.

mod added;
mod consumer_timeout;
mod declare;
mod declared;
mod delayed_retry;
mod exclusive;
mod foreign;
mod length_limit;
mod overridden;
mod purge;
mod quota;
mod requirements;
mod reserved;
mod store;
mod streams;

use std::sync::Arc;

use phalanx_client::{AccessAction, ConsumerInfo, Extended, Queue, QueueInfo};
use phalanx_gateway::RESERVED_PREFIX;
use phalanx_levels::Feature;
use tokio::time::Instant;

use super::errors::{Result, is_valid_name, precondition_failed};
use super::{LEAVING_WAIT, Session, wait_for_dead_letters};
use crate::error::ReplyError;
pub(super) use added::{is_annotated, listing_added};
pub(crate) use consumer_timeout::DeclaredTimeout;
pub(crate) use declare::QueueDeclaration;
use declare::RECONNECT_WAIT;
use declared::DETACHED_WAIT;
pub(crate) use declared::{ANNOTATION, DeclaredQueue, RESUME};
pub(super) use declared::{EXPIRES_MS_MAX, OLDER_EXPIRES_MIN, check_argument};
pub(crate) use delayed_retry::DelayedRetry;
pub(super) use exclusive::{ExclusiveOwner, ExclusiveOwners};
pub(super) use length_limit::LengthLimits;
pub(super) use quota::{grow_share, release_share, within_quota};
use store::Lookup;
pub(super) use store::QueueStore;
pub(super) use streams::{as_queue, follow_policies};
pub(crate) use streams::{list_streams, read_queue};

const LOOK_UP: &str = "amqp/queue.get";

/// What a channel needs to know of a queue.
#[derive(Clone, Debug)]
pub(crate) struct QueueStatus {
    pub(crate) name: String,
    pub(crate) uid: u64,
    /// Messages that a consumer could get now.
    pub(crate) messages: u32,
    in_flight_count: u64,
    pub(crate) consumers: u32,
    pub(crate) is_quorum: bool,
    pub(crate) is_stream: bool,
    pub(crate) auto_delete: bool,
    /// The queue's consumer timeout. Only [`Self::for_consumers`] sets it.
    pub(crate) timeout: Option<DeclaredTimeout>,
    pub(crate) retry: Option<DelayedRetry>,
    /// Whether the queue was declared through AMQP, rather than created through another protocol.
    pub(crate) is_declared: bool,
    /// Whether the queue was declared with `x-single-active-consumer`.
    pub(crate) is_single_active: bool,
}

impl QueueStatus {
    pub(crate) fn of(info: &QueueInfo) -> Self {
        let status = Self::of_new(&info.queue);
        // As in RabbitMQ, a quorum queue counts a cancelled consumer while that holds messages.
        let counts = |one: &&ConsumerInfo| {
            one.attached || (status.is_quorum && one.in_hand > 0 && one.window_messages > 0)
        };
        let consumers = info.consumers.iter().filter(counts).count() as u32;
        Self {
            messages: info.ready.saturating_sub(info.delayed) as u32,
            in_flight_count: info.leased,
            consumers,
            ..status
        }
    }

    fn for_consumers(info: &Extended<QueueInfo>) -> Self {
        Self { timeout: DeclaredTimeout::of(info), ..Self::of(info) }
    }

    /// Whether a consumer with a higher priority takes over from the single active consumer. That is so only
    /// in a quorum queue.
    pub(crate) fn ranks_consumers(&self) -> bool {
        self.is_quorum || !self.is_single_active
    }

    fn of_new(queue: &Queue) -> Self {
        let declared = DeclaredQueue::of(queue);
        Self {
            name: queue.name.clone(),
            uid: queue.uid,
            messages: 0,
            in_flight_count: 0,
            consumers: 0,
            is_quorum: declared.as_ref().is_some_and(|declared| declared.is_quorum),
            is_stream: declared.as_ref().is_some_and(|declared| declared.is_stream),
            timeout: None,
            retry: declared.as_ref().and_then(DelayedRetry::of),
            is_declared: declared.is_some(),
            is_single_active: declared.is_some() && queue.settings.single_active,
            auto_delete: queue.settings.auto_delete,
        }
    }
}

/// Whether a queue of this name could be one for clients. They do not see those of gateways and transactions.
pub(crate) fn is_client_queue(name: &str) -> bool {
    is_valid_name(name) && !name.starts_with(RESERVED_PREFIX) && !name.starts_with("~outbox.")
}

/// The queues of a virtual host, for the caller of a session.
#[derive(Clone, Copy)]
pub(crate) struct Queues<'a> {
    session: &'a Session,
}

impl<'a> Queues<'a> {
    pub(super) fn new(session: &'a Session) -> Self {
        Self { session }
    }

    /// Checks that a queue exists and is not exclusive to another connection.
    pub(crate) async fn check(self, name: &str) -> Result<QueueStatus> {
        Ok(QueueStatus::for_consumers(&*self.usable(name).await?))
    }

    /// Whether the queue exists. The caller's permission to use it must have been checked.
    pub(crate) async fn exists(self, name: &str) -> Result<bool> {
        Ok(matches!(self.session.host.queues.look_up(name).await?, Lookup::Found(_)))
    }

    /// Like [`Self::exists`], but `true` may be a second old.
    pub(crate) async fn exists_cached(self, name: &str) -> Result<bool> {
        Ok(self.session.host.queues.cached(name).await?.is_some())
    }

    /// Whether the audit log treats an operation on this queue as one on a temporary queue.
    pub(super) async fn is_audited_as_temporary(self, name: &str) -> bool {
        if !self.session.is_audited() {
            return false;
        }
        let info = self.session.host.queues.info(name).await.ok().flatten();
        info.and_then(|info| DeclaredQueue::of(&info.queue)).is_some_and(|declared| declared.is_temporary())
    }

    /// The queues and streams that the caller may see, by name.
    pub(crate) async fn list(self) -> Result<Vec<Queue>> {
        let mut queues = self.session.client().admin().list_queues().await?;
        queues.retain(|queue| is_client_queue(&queue.name));
        let streams = list_streams(self.session.client(), self.session.features()).await?;
        queues.extend(streams.iter().map(|stream| as_queue(stream)));
        queues.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(queues)
    }

    /// Deletes a queue with its bindings, if it exists. Returns how many messages waited in it.
    pub(crate) async fn delete(self, name: &str, if_unused: bool, if_empty: bool) -> Result<u32> {
        let object = self.session.host.queue(name);
        self.session.authorize_configure(
            object,
            "amqp/queue.delete",
            self.is_audited_as_temporary(name).await,
        )?;
        let Some(mut info) = self.find_usable(name).await? else { return Ok(0) };
        if (if_empty || if_unused) && DeclaredQueue::is_stream(&info.queue) {
            return Err(precondition_failed(format!(
                "{object} is a stream, whose deletion can have no condition"
            )));
        }
        // For the client, these dead letters have left already.
        if info.leaving > 0 {
            let left = wait_for_dead_letters(&self.session.host.client, name);
            if tokio::time::timeout(LEAVING_WAIT, left).await.is_err() {
                return Err(precondition_failed(format!("{object} still has dead letters on their way")));
            }
            // Meanwhile it may have got consumers, or another queue its name.
            match self.find_usable(name).await? {
                Some(now) if now.queue.uid == info.queue.uid => info = now,
                _ => return Ok(0),
            }
        }
        let status = QueueStatus::of(&info);
        if if_empty && info.ready + info.parked + info.leaving > 0 {
            return Err(precondition_failed(format!("{object} not empty")));
        }
        if if_unused && status.consumers > 0 {
            return Err(precondition_failed(format!("{object} in use")));
        }
        // A publish or a consumer may come after these checks. Parts have no log in common that could tell.
        let is_atomic = self.session.features().has(Feature::Redeclarations) && info.parts().is_empty();
        let queues = &self.session.host.queues;
        if !queues.delete_if(&info.queue, if_empty && is_atomic, if_unused && is_atomic).await? {
            let why = if if_empty { "not empty" } else { "in use" };
            return Err(precondition_failed(format!("{object} {why}")));
        }
        self.session.owner.forget(name);
        Ok(status.messages)
    }

    /// Removes the bindings of an auto-delete queue if that was its last consumer.
    pub(crate) async fn consumer_ended(self, queue: &str) {
        match self.session.host.queues.look_up_and_tidy(queue).await {
            Ok(Lookup::Found(_)) => {}
            Ok(Lookup::Expired | Lookup::Missing) => self.session.owner.forget(queue),
            Err(error) => tracing::debug!(%error, queue, "bindings are left to the sweep"),
        }
    }

    /// Whether a consumer that was refused at `refused_at` may soon be let in: those in its way have lost
    /// their streams, as when their gateway has died.
    pub(crate) async fn may_become_free(self, name: &str, refused_at: Instant) -> Result<bool> {
        let info = self.usable(name).await?;
        let is_attached = info.consumers.iter().any(|consumer| consumer.attached);
        Ok(refused_at.elapsed() < if is_attached { RECONNECT_WAIT } else { DETACHED_WAIT })
    }

    pub(crate) fn not_found(self, name: &str) -> ReplyError {
        self.session.host.queue(name).not_found()
    }

    /// Like [`Self::check`], but the result may be a second old.
    pub(crate) async fn check_cached(self, name: &str) -> Result<QueueStatus> {
        let object = self.session.host.queue(name);
        self.session.authorize(AccessAction::Observe, object, LOOK_UP)?;
        let queue = self.session.host.queues.cached(name).await?.ok_or_else(|| self.not_found(name))?;
        self.session.owner.check_may_use(object, queue.declared.as_ref())?;
        Ok(queue.status.clone())
    }

    /// Whether a queue was declared to drop duplicate messages.
    pub(crate) async fn deduplicates(self, queue: &str) -> Result<bool> {
        let queue = self.session.host.queues.cached(queue).await?;
        Ok(queue.is_some_and(|queue| queue.deduplicates()))
    }

    /// Whether a queue has a length limit at which it drops or dead-letters its next message.
    pub(crate) async fn drops_head(self, queue: &str) -> Result<bool> {
        Ok(self.session.host.queues.cached(queue).await?.is_some_and(|queue| queue.drops_head))
    }

    /// The priority that a message has in a queue.
    pub(crate) async fn priority(self, queue: &str, wanted: u8) -> Result<u8> {
        let Some(queue) = self.session.host.queues.cached(queue).await? else { return Ok(0) };
        Ok(queue.priority(wanted, self.session.features()))
    }

    pub(super) async fn usable(self, name: &str) -> Result<Arc<Extended<QueueInfo>>> {
        self.find_usable(name).await?.ok_or_else(|| self.not_found(name))
    }

    pub(super) async fn find_usable(self, name: &str) -> Result<Option<Arc<Extended<QueueInfo>>>> {
        let object = self.session.host.queue(name);
        self.session.authorize(AccessAction::Observe, object, LOOK_UP)?;
        let Lookup::Found(info) = self.session.host.queues.look_up(name).await? else { return Ok(None) };
        self.session.owner.check_may_use(object, DeclaredQueue::of(&info.queue).as_ref())?;
        Ok(Some(info))
    }
}
