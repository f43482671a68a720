//! `basic.get`. It has no stream whose end would requeue its deliveries if this gateway crashed, so their
//! leases are short and are extended periodically.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{Client, Delivery, Error, GroupMode, Id, Receiver, SettleItem, Settlement};
use phalanx_gateway::deliver::process_consumer_id;
use phalanx_gateway::objects::Stored;
use phalanx_gateway::{ConnectionGuard, ConsumerGuard, Reservation};
use phalanx_gateway_amqp10_kit::rabbitmq::retries;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::settle::{Origin, Unacked};
use super::source::{DeliverySource, is_redelivered};
use super::{Channel, precondition_failed};
use crate::codec::method::{BasicGet, BasicGetEmpty, BasicGetOk};
use crate::connection::Connection;
use crate::error::ReplyError;
use crate::limits::UNACKED_MAX;
use crate::message::AmqpMessage;
use crate::statistics::Event;

const LEASE: Duration = Duration::from_secs(60);
const EXTEND_INTERVAL: Duration = Duration::from_secs(15);
/// Receivers that a channel keeps. A queue remembers each one for a while, so they are used again.
const RECEIVERS_MAX: usize = 64;

/// The queue, receiver id and token of each lease, keyed by delivery tag.
type Leases = Arc<Mutex<BTreeMap<u64, (Arc<str>, Id, u64)>>>;

#[derive(Default)]
pub(super) struct Receivers {
    /// The receivers, keyed by queue name.
    receivers: HashMap<Arc<str>, Receiver>,
    /// Settles since the last flush. Each `basic.get` flushes, so there are at most [`UNACKED_MAX`].
    settlements: Vec<Settlement>,
    leases: Leases,
    /// The number of unacknowledged messages from each queue, and the guard that shows it to operators.
    held: HashMap<Arc<str>, (u64, ConsumerGuard)>,
    /// A task, because the channel may wait for longer than a lease, as for blocked publishes.
    extending: Option<AbortOnDropHandle<()>>,
}

impl Receivers {
    pub(super) fn settled(&mut self, tag: u64, settlement: Option<Settlement>) {
        if let Some((queue, ..)) = self.leases.lock().remove(&tag)
            && let Some((count, listing)) = self.held.get_mut(&queue)
        {
            *count -= 1;
            listing.set_held(*count);
            if *count == 0 {
                self.held.remove(&queue);
            }
        }
        self.settlements.extend(settlement);
    }

    /// The receiver and the token of a delivery.
    pub(super) fn lease_of(&self, tag: u64) -> Option<(Id, u64)> {
        self.leases.lock().get(&tag).map(|(_, receiver, token)| (*receiver, *token))
    }

    pub(super) async fn flush(&mut self) {
        for settlement in std::mem::take(&mut self.settlements) {
            // A receiver whose queue was deleted settles nothing more, even in a new queue of that name.
            if settlement.await.is_err() {
                self.receivers.clear();
            }
        }
    }

    fn count_held(&mut self, queue: &Arc<str>, channel: &ConnectionGuard) {
        let list = || (0, channel.consume(Stored::Queue(queue.to_string()), "basic.get"));
        let (count, listing) = self.held.entry(Arc::clone(queue)).or_insert_with(list);
        *count += 1;
        listing.set_held(*count);
    }

    fn receiver(&mut self, client: &Client, queue: &Arc<str>, node_id: u64) -> &Receiver {
        if self.receivers.len() > RECEIVERS_MAX {
            self.receivers.clear();
        }
        self.receivers.entry(Arc::clone(queue)).or_insert_with(|| {
            client
                .receiver(queue)
                .consumer_id(process_consumer_id(node_id))
                .lease(LEASE)
                .group_mode(GroupMode::KeepLeases)
        })
    }
}

impl Channel {
    pub(super) async fn get(&mut self, method: BasicGet) -> Result<(), ReplyError> {
        if self.receivers.leases.lock().len() >= UNACKED_MAX as usize {
            return Err(precondition_failed(format!(
                "{UNACKED_MAX} messages of 'basic.get' are not acknowledged"
            )));
        }
        let queue: Arc<str> = self.queue_name(method.queue)?.into();
        self.flush().await?;
        if self.connection.output.is_closed() || self.connection.output.is_revoked() {
            return Ok(());
        }
        let session = &self.connection.session;
        session.check_read(&queue, "amqp/basic.get")?;
        let status = session.queues().check_cached(&queue).await?;
        session.queues().refuse_stream(&status, "basic.get")?;
        let source = DeliverySource::of(&self.connection.gateway, session, &status).await;
        let receiver =
            self.receivers.receiver(session.client(), &queue, self.connection.gateway.settings.node_id);
        let receiver_id = receiver.id();
        let received = receive(receiver, &self.connection).await;
        let Some((mut delivery, _memory)) = received.map_err(|error| self.refusal(&queue, error))? else {
            session.queues().check_none_reserved(&status).await?;
            self.count_in_queue(status.uid, Event::GetEmpty, 1);
            self.send(BasicGetEmpty::default());
            return Ok(());
        };
        let mut message_count = u32::try_from(delivery.ready_count()).unwrap_or(u32::MAX);
        if *delivery.source() != queue {
            // A part has counted only its own messages.
            message_count = session.queues().check(&queue).await.map_or(message_count, |now| now.messages);
        }
        // The receive may have waited for a leader.
        if self.connection.output.is_revoked() {
            return Ok(());
        }
        let retry_count = retries::count(delivery.message());
        let AmqpMessage { exchange, routing_key, properties, body, .. } =
            source.to_amqp(delivery.take_message(), delivery.sequence(), delivery.attempt(), &queue);
        let delivery_tag = self.next_delivery_tag();
        let redelivered = is_redelivered(delivery.attempt(), delivery.redelivery(), retry_count);
        let event = if method.no_ack { Event::GetAutoAck } else { Event::GetManualAck };
        self.count_in_queue(status.uid, event, 1);
        self.count(Event::Redelivered, redelivered.into());
        let answer = BasicGetOk { delivery_tag, redelivered, exchange, routing_key, message_count };
        self.connection.output.send_message(self.number, answer, &properties, &body);
        if method.no_ack {
            self.receivers.settlements.push(delivery.ack());
        } else {
            self.receivers.count_held(&queue, &self.listing);
            let Receivers { leases, extending, .. } = &mut self.receivers;
            leases.lock().insert(delivery_tag, (Arc::clone(&queue), receiver_id, delivery.token()));
            extending.get_or_insert_with(|| {
                let client = self.connection.session.client().clone();
                AbortOnDropHandle::new(tokio::spawn(extend_leases(client, Arc::clone(leases))))
            });
            let unacked = Unacked {
                queue,
                queue_uid: Some(status.uid),
                attempt: delivery.attempt(),
                origin: Origin::Get(delivery_tag, Box::new(delivery)),
                delivered_at: Instant::now(),
                timeout: status.timeout,
                retry: status.retry,
                retry_count: source.can_delay_releases.then_some(retry_count),
                has_failed: false,
            };
            self.unacked.push(delivery_tag, unacked);
        }
        Ok(())
    }
}

/// Leases a message, with the memory for it. One that does not fit goes back until there is enough, so even
/// with `no_ack` it is acknowledged only afterwards.
async fn receive(
    receiver: &Receiver,
    connection: &Connection,
) -> Result<Option<(Delivery, Reservation)>, Error> {
    let pool = &connection.gateway.delivery_memory;
    let mut memory = pool.empty_reservation();
    while let Some(mut delivery) = receiver.receive(1, Duration::ZERO).await?.pop() {
        let bytes = delivery.message().size();
        if memory.try_grow_to(bytes) {
            return Ok(Some((delivery, memory)));
        }
        drop((memory, delivery.take_message()));
        // If this fails, the message returns when its lease ends.
        let _ = delivery.release().await;
        memory = tokio::select! {
            biased;
            () = connection.output.closed() => break,
            reserved = pool.reserve(bytes) => reserved,
        };
        memory.resize(bytes);
    }
    Ok(None)
}

async fn extend_leases(client: Client, leases: Leases) {
    loop {
        tokio::time::sleep(EXTEND_INTERVAL).await;
        let mut by_receiver = BTreeMap::<_, Vec<_>>::new();
        for (queue, receiver, token) in leases.lock().values().cloned() {
            by_receiver.entry((queue, receiver)).or_default().push(SettleItem::extend(token, Some(LEASE)));
        }
        for ((queue, receiver), items) in by_receiver {
            if let Err(error) = client.settle_as(&queue, receiver, &items).await {
                tracing::debug!(queue = &*queue, %error, "leases of basic.get were not extended");
            }
        }
    }
}
