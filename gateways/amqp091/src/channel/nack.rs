//! `basic.nack`, `basic.reject` and `basic.recover`. Their order is visible in redeliveries and dead letters.
//!
//! As in RabbitMQ (`foreach_per_queue` in `rabbit_channel.erl`), a method is applied in one step per
//! consumer: first to the deliveries of `basic.get`, and then to the consumers in the order of their tags.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Client, Error, Id, SettleItem};
use phalanx_gateway::is_transient;
use phalanx_gateway_amqp10_kit::rabbitmq::retries::{self, UncountedReturn};
use phalanx_levels::Feature;

use super::consumer_set::Credit;
use super::settle::{Disposition, Origin, Unacked, unknown_tag};
use super::{Channel, not_implemented};
use crate::error::ReplyError;
use crate::topology::Session;

/// When its [`LastNacks`] has this many queues, a channel waits for their steps and clears it.
const QUEUES_MAX: usize = 256;
/// Most deliveries that a transaction settles.
const JOINT_RETURNS_MAX: usize = 65_536;

/// The consumer of each queue's last nack step, which may still be in flight. `None` stands for `basic.get`.
pub(super) type LastNacks = HashMap<Arc<str>, Option<u64>>;

/// A queue and a consumer as in [`LastNacks`], with their deliveries.
type Step = ((Arc<str>, Option<u64>), Vec<Unacked>);

impl Channel {
    pub(super) async fn nack(
        &mut self,
        tag: u64,
        multiple: bool,
        requeue: bool,
        has_failed: bool,
    ) -> Result<(), ReplyError> {
        let disposition = Disposition::refusal(requeue);
        if let Some(earlier_count) = self.transaction.as_ref().map(|open| open.settles.len()) {
            self.settle(tag, multiple, disposition)?;
            if let Some(open) = &mut self.transaction {
                open.settles[earlier_count..].iter_mut().for_each(|(_, one, _)| one.has_failed = has_failed);
            }
            return Ok(());
        }
        let deliveries = if multiple {
            let last_tag = self.last_of_multiple(tag)?;
            self.take_up_to(last_tag, has_failed)
        } else {
            let unacked = self.unacked.remove(tag).ok_or_else(|| unknown_tag(tag))?;
            vec![Unacked { has_failed, ..unacked }]
        };
        self.nack_in_order(deliveries, disposition).await;
        Ok(())
    }

    /// Handles `basic.reject`. For delayed retry it counts as a failure, unlike `basic.nack`.
    pub(super) async fn reject(&mut self, tag: u64, requeue: bool) -> Result<(), ReplyError> {
        self.nack(tag, false, requeue, true).await
    }

    pub(super) async fn recover(&mut self, requeue: bool) -> Result<(), ReplyError> {
        if !requeue {
            return Err(not_implemented("requeue=false"));
        }
        let deliveries = self.take_up_to(u64::MAX, false);
        self.nack_in_order(deliveries, Disposition::Requeue).await;
        Ok(())
    }

    /// Ends all consumers and returns all deliveries. Those that the client got count as attempts, so that a
    /// message that crashes its consumers reaches the delivery limit.
    pub(super) async fn return_everything(&mut self) {
        self.reply_consumer = None;
        self.streams = None;
        self.discard_transaction();
        self.consumers.cancel_all();
        // The nacks below end what this has left, and change nothing for the rest.
        self.return_jointly().await;
        let deliveries = self.take_up_to(u64::MAX, true);
        for (_, of_consumer) in self.steps_of(deliveries) {
            self.nack_together(of_consumer, Disposition::Requeue);
        }
        self.receivers.flush().await;
        self.consumers.flush().await;
    }

    /// Each consumer has its own stream, so a step waits for that of another consumer of its queue.
    pub(super) async fn nack_in_order(&mut self, mut deliveries: Vec<Unacked>, disposition: Disposition) {
        deliveries.retain(|unacked| !self.settle_in_stream(unacked));
        for ((queue, consumer_id), of_consumer) in self.steps_of(deliveries) {
            let may_overtake = self.last_nacks.get(&queue).is_some_and(|last| *last != consumer_id);
            if may_overtake || self.last_nacks.len() >= QUEUES_MAX {
                self.receivers.flush().await;
                self.consumers.flush().await;
                self.last_nacks.clear();
            }
            if disposition == Disposition::Requeue {
                let client = self.connection.session.client();
                let by_holder = self.uncounted_returns(&of_consumer);
                for (holder, returns) in by_holder {
                    Box::pin(retries::give_back(client, &queue, holder, &returns)).await;
                }
            }
            let disposition = park_if_needed(&self.connection.session, &queue, disposition).await;
            self.last_nacks.insert(queue, consumer_id);
            self.nack_together(of_consumer, disposition);
        }
    }

    /// The tag of a delivery's consumer, which gives its step a place. `None` is `basic.get`.
    pub(super) fn consumer_tag_of(&self, unacked: &Unacked) -> Option<String> {
        Some(self.consumers.get(credit_of(unacked)?.consumer_id)?.tag.clone())
    }

    /// Returns in one step what several consumers hold of one queue, as RabbitMQ does when a channel ends.
    async fn return_jointly(&mut self) {
        let mut by_queue = BTreeMap::<_, Vec<(Id, SettleItem)>>::new();
        for unacked in self.unacked.values() {
            let lease = self.lease_of(unacked);
            let delay = self.retry_delay(unacked, true);
            let lease = lease.map(|(holder, token)| (holder, SettleItem::nack(token, delay)));
            by_queue.entry((Arc::clone(&unacked.queue), unacked.queue_uid)).or_default().extend(lease);
        }
        by_queue.retain(|_, leases| leases.iter().any(|(holder, _)| *holder != leases[0].0));
        let connection = Arc::clone(&self.connection);
        let mut outage = connection.gateway.publisher.outage();
        // An outage must be over first, because the flush below would give up.
        for (queue, _) in by_queue.keys() {
            let admin = connection.session.own_client().admin();
            while admin.queue_info(queue).await.is_err_and(|error| is_transient(&error)) {
                if !outage.wait().await {
                    return;
                }
            }
        }
        if by_queue.is_empty() || !connection.session.features().has(Feature::JointReturns) {
            return;
        }
        // Until they have stopped, the channel's own consumers would get some of the messages.
        self.consumers.flush().await;
        for ((queue, _), leases) in by_queue {
            for step in leases.chunks(JOINT_RETURNS_MAX) {
                while let Err(error) = requeue_atomically(connection.session.client(), &queue, step).await {
                    // A queue without room for request ids could hold the messages back for minutes.
                    let may_pass = is_transient(&error) && !matches!(error, Error::DedupFull { .. });
                    if !may_pass || !outage.wait().await {
                        tracing::debug!(queue = &*queue, %error, "deliveries return consumer by consumer");
                        break;
                    }
                }
            }
        }
    }

    fn take_up_to(&mut self, last_tag: u64, has_failed: bool) -> Vec<Unacked> {
        std::iter::from_fn(|| self.unacked.pop_up_to(last_tag))
            .map(|(_, unacked)| Unacked { has_failed, ..unacked })
            .collect()
    }

    fn steps_of(&self, deliveries: Vec<Unacked>) -> Vec<Step> {
        let mut by_consumer = BTreeMap::<_, Vec<Unacked>>::new();
        for unacked in deliveries {
            let consumer_id = credit_of(&unacked).map(|credit| credit.consumer_id);
            by_consumer.entry((Arc::clone(&unacked.queue), consumer_id)).or_default().push(unacked);
        }
        let mut steps: Vec<Step> = by_consumer.into_iter().collect();
        steps.sort_by_key(|((_, id), _)| id.and_then(|id| self.consumers.get(id)).map(|one| &one.tag));
        steps
    }

    fn nack_together(&mut self, of_consumer: Vec<Unacked>, disposition: Disposition) {
        let is_requeue = disposition == Disposition::Requeue;
        let first = of_consumer.first().and_then(credit_of);
        if let Some(consumer) = first.and_then(|credit| self.consumers.get(credit.consumer_id)) {
            let item_of = |unacked: &Unacked| {
                let token = credit_of(unacked)?.token;
                Some(match self.uncounted_return(unacked) {
                    _ if !is_requeue => disposition.item(token),
                    Some((_, uncounted)) => uncounted.item(),
                    None => SettleItem::nack(token, self.retry_delay(unacked, unacked.has_failed)),
                })
            };
            consumer.feed.settle_together(of_consumer.iter().filter_map(item_of));
        }
        for unacked in of_consumer {
            if let Some(credit) = credit_of(&unacked) {
                self.consumers.settle(credit, None);
                continue;
            }
            let delay = self.retry_delay(&unacked, unacked.has_failed).unwrap_or_default();
            let is_uncounted = self.uncounted_return(&unacked).is_some();
            if let Origin::Get(tag, delivery) = unacked.origin {
                let settlement = match disposition {
                    Disposition::Requeue if is_uncounted => delivery.release(),
                    Disposition::Requeue => delivery.nack(delay),
                    Disposition::Ack | Disposition::Reject | Disposition::Park => {
                        disposition.apply(*delivery)
                    }
                };
                self.receivers.settled(tag, Some(settlement));
            }
        }
    }

    /// The holder and the token of a delivery.
    fn lease_of(&self, unacked: &Unacked) -> Option<(Id, u64)> {
        match unacked.origin {
            Origin::Consumer(credit) => Some((credit.holder, credit.token)),
            Origin::Get(tag, _) => self.receivers.lease_of(tag),
            Origin::Stream(_) => None,
        }
    }

    fn uncounted_returns(&self, deliveries: &[Unacked]) -> BTreeMap<Id, Vec<UncountedReturn>> {
        let mut by_holder = BTreeMap::<Id, Vec<UncountedReturn>>::new();
        for (holder, one) in deliveries.iter().filter_map(|unacked| self.uncounted_return(unacked)) {
            by_holder.entry(holder).or_default().push(one);
        }
        by_holder
    }

    /// A queue with a delayed retry follows RabbitMQ 4.3, where only failures count towards its limit.
    fn uncounted_return(&self, unacked: &Unacked) -> Option<(Id, UncountedReturn)> {
        let earlier_count = unacked.retry_count.filter(|_| !unacked.has_failed)?;
        let failures = unacked.attempt.saturating_sub(1);
        let delay =
            self.connection.session.queues().retry_delay(&unacked.queue, unacked.retry?, false, failures)?;
        let (holder, token) = self.lease_of(unacked)?;
        Some((holder, UncountedReturn { token, delay, earlier_count }))
    }

    /// The delay of a return that counts as an attempt.
    fn retry_delay(&self, unacked: &Unacked, is_failure: bool) -> Option<Duration> {
        let earlier_failures = unacked.attempt.saturating_sub(1);
        let queues = self.connection.session.queues();
        queues
            .retry_delay(&unacked.queue, unacked.retry?, is_failure, earlier_failures)
            .filter(|delay| !delay.is_zero())
    }
}

pub(super) async fn park_if_needed(session: &Session, queue: &str, wanted: Disposition) -> Disposition {
    let is_parked =
        wanted == Disposition::Reject && Box::pin(session.queues().must_park_rejected(queue)).await;
    if is_parked { Disposition::Park } else { wanted }
}

pub(super) fn credit_of(unacked: &Unacked) -> Option<Credit> {
    match unacked.origin {
        Origin::Consumer(credit) => Some(credit),
        Origin::Get(..) | Origin::Stream(_) => None,
    }
}

/// A retry after an unknown outcome is safe: it fails if the leases have ended.
async fn requeue_atomically(client: &Client, queue: &str, leases: &[(Id, SettleItem)]) -> Result<(), Error> {
    let mut joint = client.transaction();
    for &(holder, item) in leases {
        joint = joint.settle_as(queue, holder, item);
    }
    joint.commit().await.map(drop)
}
