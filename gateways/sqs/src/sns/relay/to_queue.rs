//! Delivery to queues, one batch after the other, so that the order of the topic is kept.
//!
//! A transaction moves a batch exactly once. It cannot reach another namespace, and on another shard it
//! checks neither deduplication ids nor ready bytes. There, a batch is sent with deduplication ids and
//! acknowledged afterwards.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use futures::{FutureExt as _, StreamExt as _};
use phalanx_client::{Client, Consumer, Delivery, Error, Message, Overflow};
use phalanx_gateway::QueueRoom;
use tokio::time::{Instant, timeout_at};

use super::route::{Notification, Route};
use super::{Interruption, WINDOW_BYTES};
use crate::actions::set_deduplication_id;
use crate::message::headers;
use crate::metrics::Outcome;
use crate::queue::{Arn, StoredQueue};

/// Messages that a relay holds: one batch on its way, and one that arrives meanwhile.
pub(super) const WINDOW: u32 = 2 * BATCH_MESSAGES_MAX as u32;
const BATCH_MESSAGES_MAX: usize = 256;
/// How long a batch of a busy relay waits for more messages.
const LINGER: Duration = Duration::from_millis(40);

/// Finds the message for which a queue has refused a batch, such as one that is too large for it.
#[derive(Default)]
pub(super) struct Refusals {
    /// Messages up to this sequence are sent one by one.
    alone_through: u64,
    last: Option<Refusal>,
}

struct Refusal {
    sequence: u64,
    /// The queues of the subscription that need not be tried again.
    target_count: usize,
    why: String,
}

/// A queue that exists.
pub(super) struct Target {
    client: Client,
    queue: Arc<StoredQueue>,
}

pub(super) async fn run(
    route: &Route<'_>,
    consumer: &mut Consumer,
    refusals: &mut Refusals,
) -> Result<(), Interruption> {
    while let Some(deliveries) = route.relay.until_change(next_batch(consumer)).await {
        let deliveries = deliveries.ok_or(Error::Closed)?.into_iter().collect::<Result<Vec<_>, _>>()?;
        if !route.relay.is_current().await? {
            break;
        }
        let topic = route.topic().await?;
        let mut deliveries = deliveries.into_iter().peekable();
        while let Some(first) = deliveries.peek() {
            let count = if first.sequence() <= refusals.alone_through { 1 } else { BATCH_MESSAGES_MAX };
            let mut batch = Vec::new();
            for delivery in deliveries.by_ref().take(count) {
                batch.extend(route.prepare(delivery, &topic).await?);
            }
            // A refused transaction has returned its messages, so those behind them must return, too.
            if !deliver(route, batch, refusals).await? {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// A batch costs up to three log entries, whatever its size. So if messages have come while the last one was
/// on its way, this one waits for more. A message to an idle relay does not wait.
async fn next_batch(consumer: &mut Consumer) -> Option<Vec<Result<Delivery, Error>>> {
    let Some(first) = consumer.next().now_or_never() else {
        return consumer.ready_chunks(BATCH_MESSAGES_MAX).next().await;
    };
    let size =
        |delivery: &Result<Delivery, Error>| delivery.as_ref().map_or(0, |one| one.body().len() as u64);
    let mut batch = vec![first?];
    let mut bytes = size(&batch[0]);
    let deadline = Instant::now() + LINGER;
    // Nothing more comes while the window is full.
    while batch.len() < BATCH_MESSAGES_MAX
        && bytes < WINDOW_BYTES / 2
        && let Ok(Some(delivery)) = timeout_at(deadline, consumer.next()).await
    {
        bytes += size(&delivery);
        batch.push(delivery);
    }
    Some(batch)
}

/// Returns whether the batch is settled.
async fn deliver(
    route: &Route<'_>,
    mut batch: Vec<Notification>,
    refusals: &mut Refusals,
) -> Result<bool, Interruption> {
    let Some(sequence) = batch.iter().map(|one| one.delivery.sequence()).max() else { return Ok(true) };
    let count = batch.len();
    let refusal = refusals.last.take().filter(|refusal| refusal.sequence == sequence);
    let targets = [
        (route.subscription.queue(), Outcome::Delivered),
        (route.policies.dead_letter_queue.clone(), Outcome::DeadLettered),
    ];
    let skipped_count = refusal.as_ref().map_or(0, |refusal| refusal.target_count);
    for (index, (arn, outcome)) in targets.into_iter().enumerate().skip(skipped_count) {
        let Some(target) = Target::find(route, arn.as_ref()).await? else { continue };
        // On its way to another shard a batch would wait in an outbox, which other queues need, too.
        if target.was_full() {
            target.forget(route);
            batch.into_iter().for_each(|one| drop(one.delivery.release()));
            return Err(format!("the queue {} is full", target.name()).into());
        }
        if outcome == Outcome::DeadLettered {
            match &refusal {
                Some(refusal) => route.mark_failed(&mut batch, "queue-refused", &refusal.why).await,
                None => route.mark_failed(&mut batch, "queue-missing", &route.subscription.endpoint).await,
            }
        }
        match target.send(route, batch).await {
            Err(Error::Invalid { message: why }) => {
                refusals.alone_through = refusals.alone_through.max(sequence);
                refusals.last = (count == 1).then_some(Refusal { sequence, target_count: index + 1, why });
                return Ok(false);
            }
            // The whole batch may never fit.
            Err(Error::QueueFull { .. }) if count > 1 => {
                refusals.alone_through = refusals.alone_through.max(sequence);
                return Ok(false);
            }
            // One part may have refused its share.
            Err(Error::OutcomeUnknown { .. }) if count > 1 && target.queue.extra.parts.is_some() => {
                refusals.alone_through = refusals.alone_through.max(sequence);
                return Ok(false);
            }
            sent => sent?,
        }
        route.count(outcome, count);
        return Ok(true);
    }
    match refusal {
        Some(refusal) => route.give_up(batch, Outcome::Parked, &refusal.why),
        None => route.give_up(batch, Outcome::Dropped, &"the queue does not exist"),
    }
    Ok(true)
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

    /// Moves the messages from the backlog to the queue.
    async fn send(&self, route: &Route<'_>, batch: Vec<Notification>) -> Result<(), Error> {
        let is_foreign = self.client.namespace() != route.relay.client.namespace();
        // The counts of a partitioned queue do not show that one part is full.
        if self.queue.is_fifo()
            || is_foreign
            || self.queue.extra.parts.is_some()
            || ready_bytes_max(&self.queue).is_some()
        {
            self.send_copies(route, &batch).await?;
            let acks: Vec<_> = batch.into_iter().map(|one| one.delivery.ack()).collect();
            return try_join_all(acks).await.map(drop);
        }
        let mut transaction = self.client.transaction();
        for one in batch {
            transaction = transaction.send(self.name(), [self.adapt(&one, true)]).ack(one.delivery);
        }
        transaction.commit().await.map(drop).inspect_err(|_| self.forget(route))
    }

    /// Sends the messages with deduplication ids, and leaves them in the backlog.
    pub(super) async fn send_copies(&self, route: &Route<'_>, batch: &[Notification]) -> Result<(), Error> {
        // After a long pause of this node, another may have sent them, and their ids may be forgotten.
        if batch.iter().any(|one| one.delivery.is_lost()) {
            return Err(Error::Closed);
        }
        self.check_sizes(route, batch).await?;
        let messages: Vec<Message> = batch.iter().map(|one| self.adapt(one, false)).collect();
        self.client
            .send_by_part(self.name(), messages, self.client.random_id())
            .await
            .inspect_err(|_| self.forget(route))?;
        let relay = route.relay;
        let backlog = route.subscription.backlog();
        relay.state.level.record_relay(&relay.client, &backlog, self.client.namespace(), self.name()).await
    }

    /// Refuses a body above the limit of ready bytes. The queue would only say that it is full, and
    /// everything behind that message would wait for ever.
    async fn check_sizes(&self, route: &Route<'_>, batch: &[Notification]) -> Result<(), Error> {
        let is_exceeded = |bytes_max| batch.iter().any(|one| one.message.body.len() as u64 > bytes_max);
        if !ready_bytes_max(&self.queue).is_some_and(is_exceeded) {
            return Ok(());
        }
        // The limit may just have been raised.
        let current = route.relay.state.cache.find_current(&self.client, None, self.name()).await?;
        if ready_bytes_max(&current).is_some_and(is_exceeded) {
            let message = format!("the body is larger than ready_bytes_max of the queue {}", self.name());
            return Err(Error::Invalid { message });
        }
        Ok(())
    }

    /// By counts that may be some seconds old. What was relayed since then waits in the outbox.
    fn was_full(&self) -> bool {
        let room = QueueRoom::of(&self.queue.info, &self.queue.extra);
        self.queue.extra.parts.is_none() && room.is_full && !room.evicts_oldest
    }

    fn name(&self) -> &str {
        &self.queue.info.queue.name
    }

    /// The queue may be gone.
    fn forget(&self, route: &Route<'_>) {
        route.relay.state.cache.forget(&self.client, self.name());
    }

    /// Order and deduplication are those of the queue, not of the topic.
    fn adapt(&self, notification: &Notification, is_atomic: bool) -> Message {
        let Notification { form, message, is_sent_back, relay_key, .. } = notification;
        let form_header = serde_json::to_vec(form).expect("texts and numbers become JSON");
        // A delay has passed in the backlog.
        let message = Message { delay: None, deliver_at: None, ..message.clone() };
        let mut message = message.header(headers::DELIVERY, form_header);
        let stored_id = std::mem::take(&mut message.deduplication_id);
        let given_id = message.headers.remove(headers::DEDUPLICATION_ID);
        let given_id = given_id.map_or(stored_id, |id| String::from_utf8_lossy(&id).into_owned());
        let has_id = self.queue.is_fifo() && !given_id.is_empty();
        // A dead-letter queue may remember the id from the first failure, and would drop the message.
        if has_id && !is_sent_back {
            let group = String::from_utf8_lossy(&message.group).into_owned();
            set_deduplication_id(
                &mut message,
                given_id,
                self.queue.deduplicates_by_group().then_some(&group),
            );
        } else if !is_atomic {
            message.deduplication_id = format!("{}:{relay_key}", form.subscription_id);
            // Receivers are not shown this id.
            let shown_id = if has_id { given_id } else { String::new() };
            message.headers.insert(headers::DEDUPLICATION_ID.to_owned(), shown_id.into());
        }
        if !self.queue.is_fifo() && form.sequence.is_some() {
            message.group.clear();
        }
        message
    }
}

/// The limit of ready bytes, if it refuses messages. No count shows that it is reached; only a send does.
fn ready_bytes_max(queue: &StoredQueue) -> Option<u64> {
    queue.extra.ready_bytes_max.filter(|_| queue.info.queue.settings.overflow == Overflow::Reject)
}
