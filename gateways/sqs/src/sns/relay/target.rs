//! A queue that a subscription delivers to, and the form in which it gets a message.

use std::sync::Arc;

use phalanx_client::headers::deduplication::{ALIAS, SENT_MS, SOURCE};
use phalanx_client::{Client, Error, Message, Overflow};
use phalanx_gateway::QueueRoom;
use phalanx_gateway::relay::{Interruption, Outgoing};

use super::route::{Notification, Route};
use crate::message::{dedup, headers};
use crate::queue::{Arn, StoredQueue};

/// A queue that exists.
#[derive(Clone)]
pub(super) struct Target {
    client: Client,
    queue: Arc<StoredQueue>,
}

impl Target {
    /// `None` is never from the cache.
    pub(super) async fn find(route: &Route<'_>, arn: Option<&Arn>) -> Result<Option<Self>, Interruption> {
        let Some(Arn { account, resource, .. }) = arn else { return Ok(None) };
        let state = &route.relay.state;
        let namespace = state.settings.namespace(account);
        let client = route
            .relay
            .client
            .in_namespace(namespace.ok_or_else(|| format!("gateway.sqs.accounts lacks {account}"))?);
        let found = match state.cache.find(&client, None, resource).await {
            // That may be the result of a read which began before the messages were published.
            Err(error) if error.is_queue_missing() => state.cache.find_current(&client, None, resource).await,
            found => found,
        };
        match found {
            Err(error) if error.is_queue_missing() => Ok(None),
            found => Ok(Some(Self { client, queue: found? })),
        }
    }

    /// Whether a transaction will do. It cannot reach another namespace, and on another shard it checks
    /// neither deduplication ids, nor ready bytes, nor whether one part is full.
    pub(super) fn takes_transactions(&self, route: &Route<'_>) -> bool {
        self.client.namespace() == route.relay.client.namespace()
            && !self.queue.is_fifo()
            && self.queue.extra.parts.is_none()
            && ready_bytes_max(&self.queue).is_none()
    }

    /// Checks that the queue has room. On their way to a full queue of another shard, messages would wait in
    /// an outbox that other queues need too. The counts may be some seconds old.
    pub(super) fn require_room(&self, route: &Route<'_>) -> Result<(), Interruption> {
        let room = QueueRoom::of(&self.queue.info, &self.queue.extra);
        if self.queue.extra.parts.is_none() && room.is_full && !room.evicts_oldest {
            self.forget(route);
            return Err(format!("the queue {} is full", self.name()).into());
        }
        Ok(())
    }

    /// The error of a send, or [`Error::Invalid`] for a body above the limit of ready bytes. The queue only
    /// says that it is full, and everything behind that message would wait forever.
    pub(super) async fn explain(
        &self,
        route: &Route<'_>,
        notification: &Notification,
        error: Error,
    ) -> Error {
        self.forget(route);
        let body_bytes = notification.message.body.len() as u64;
        if matches!(error, Error::QueueFull { .. })
            && let Ok(current) = route.relay.state.cache.find_current(&self.client, None, self.name()).await
            && ready_bytes_max(&current).is_some_and(|bytes_max| body_bytes > bytes_max)
        {
            let message = format!("the body is larger than ready_bytes_max of the queue {}", self.name());
            return Error::Invalid { message };
        }
        error
    }

    fn name(&self) -> &str {
        &self.queue.info.queue.name
    }

    /// The queue may be gone.
    fn forget(&self, route: &Route<'_>) {
        route.relay.state.cache.forget(&self.client, self.name());
    }

    /// Order and deduplication are those of the queue, not of the topic.
    pub(super) fn copy(&self, notification: &Notification, is_atomic: bool) -> Outgoing {
        let Notification { form, message, is_sent_back, relay_key, .. } = notification;
        let form_header = serde_json::to_vec(form).expect("texts and numbers become JSON");
        // A delay has passed in the backlog.
        let message = Message { delay: None, deliver_at: None, ..message.clone() };
        let mut message = message.header(headers::DELIVERY, form_header);
        for name in [ALIAS, SENT_MS, SOURCE, headers::VERDICTS] {
            message.headers.remove(name);
        }
        let source = || format!("{}:{relay_key}", form.subscription_id);
        let stored_id = std::mem::take(&mut message.deduplication_id);
        let given_id = message.headers.remove(headers::DEDUPLICATION_ID);
        let given_id = given_id.map_or(stored_id, |id| String::from_utf8_lossy(&id).into_owned());
        let has_id = self.queue.is_fifo() && !given_id.is_empty();
        // A dead-letter queue may remember the id from the first failure, and would drop the message.
        if has_id && !is_sent_back {
            let group = String::from_utf8_lossy(&message.group).into_owned();
            dedup::set_id(&mut message, given_id, self.queue.deduplicates_by_group().then_some(&group));
            if notification.has_dedup_options {
                dedup::add_alias(&mut message);
                // A backlog brings messages together that were published far apart.
                message = message.header(SENT_MS, form.published_ms.to_string()).header(SOURCE, source());
            }
        } else if !is_atomic {
            message.deduplication_id = source();
            // Receivers are not shown this id.
            let shown_id = if has_id { given_id } else { String::new() };
            message.headers.insert(headers::DEDUPLICATION_ID.to_owned(), shown_id.into());
        }
        if !self.queue.is_fifo() && form.sequence.is_some() {
            message.group.clear();
        }
        Outgoing { namespace: Some(self.client.namespace().into()), queue: self.name().into(), message }
    }
}

/// The limit of ready bytes, if it refuses messages. No count shows that it is reached; only a send does.
fn ready_bytes_max(queue: &StoredQueue) -> Option<u64> {
    let limit = if queue.extra.ready_bytes_max_zero { Some(0) } else { queue.extra.ready_bytes_max };
    limit.filter(|_| queue.info.queue.settings.overflow == Overflow::Reject)
}
