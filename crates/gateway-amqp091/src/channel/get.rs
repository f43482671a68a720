//! `basic.get`. It has no stream whose end would return its deliveries if this gateway died, so their leases
//! are short and are extended.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Client, Receiver, Settlement};
use tokio::time::Instant;

use super::consume::to_amqp;
use super::settle::Unacked;
use super::{Channel, precondition_failed};
use crate::codec::method::{BasicGet, BasicGetEmpty, BasicGetOk};
use crate::error::ReplyError;
use crate::limits::UNACKED_MAX;
use crate::message::AmqpMessage;

const LEASE: Duration = Duration::from_secs(60);
const EXTEND_INTERVAL: Duration = Duration::from_secs(15);
/// Receivers that a channel keeps. A queue remembers each one for a while, so they are used again.
const RECEIVERS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Receivers {
    /// By queue and `no_ack`.
    receivers: HashMap<(Arc<str>, bool), Receiver>,
    /// Settles since the last flush. Each `basic.get` flushes, so there are at most [`UNACKED_MAX`].
    settlements: Vec<Settlement>,
    unacked_count: u32,
    extend_at: Option<Instant>,
}

impl Receivers {
    pub(super) fn settled(&mut self, settlement: Option<Settlement>) {
        self.unacked_count -= 1;
        self.settlements.extend(settlement);
    }

    pub(super) async fn flush(&mut self) {
        for settlement in std::mem::take(&mut self.settlements) {
            // A receiver whose queue was deleted settles nothing more, even in a new queue of that name.
            if settlement.await.is_err() {
                self.receivers.clear();
            }
        }
    }

    fn receiver(&mut self, client: &Client, queue: &Arc<str>, no_ack: bool) -> &Receiver {
        if self.receivers.len() > RECEIVERS_MAX {
            self.receivers.clear();
        }
        self.receivers.entry((Arc::clone(queue), no_ack)).or_insert_with(|| {
            let receiver = client.receiver(queue).lease(LEASE);
            if no_ack { receiver.auto_ack() } else { receiver }
        })
    }
}

impl Channel {
    pub(super) async fn get(&mut self, method: BasicGet) -> Result<(), ReplyError> {
        if self.receivers.unacked_count >= UNACKED_MAX {
            return Err(precondition_failed(format!(
                "{UNACKED_MAX} messages of 'basic.get' are not acknowledged"
            )));
        }
        let queue: Arc<str> = self.queue_name(method.queue)?.into();
        self.flush().await?;
        if self.connection.output.is_closed() {
            return Ok(());
        }
        let session = &self.connection.session;
        let status = session.cached_queue(&queue).await?;
        let received =
            self.receivers.receiver(session.client(), &queue, method.no_ack).receive(1, Duration::ZERO).await;
        let Some(mut delivery) = received.map_err(|error| self.refusal(&queue, error))?.pop() else {
            self.send(BasicGetEmpty::default());
            return Ok(());
        };
        let AmqpMessage { exchange, routing_key, properties, body } =
            to_amqp(delivery.take_message(), &delivery, &queue, status.is_quorum);
        let delivery_tag = self.next_delivery_tag();
        let redelivered = delivery.redelivery().is_some();
        let message_count = u32::try_from(delivery.ready_count()).unwrap_or(u32::MAX);
        let answer = BasicGetOk { delivery_tag, redelivered, exchange, routing_key, message_count };
        self.connection.output.send_message(self.number, answer, &properties, &body);
        if !method.no_ack {
            self.receivers.unacked_count += 1;
            self.receivers.extend_at.get_or_insert_with(|| Instant::now() + EXTEND_INTERVAL);
            self.unacked.insert(delivery_tag, Unacked { delivery: Box::new(delivery), queue, credit: None });
        }
        Ok(())
    }

    /// Returns whether the client holds messages of `basic.get`.
    pub(super) fn extend_get_leases(&mut self) -> bool {
        let now = Instant::now();
        if self.receivers.unacked_count == 0 {
            self.receivers.extend_at = None;
        } else if self.receivers.extend_at.is_some_and(|due| due <= now) {
            self.receivers.extend_at = Some(now + EXTEND_INTERVAL);
            let uncommitted =
                self.transaction.iter().flat_map(|open| &open.settles).map(|(_, unacked, _)| unacked);
            for unacked in self.unacked.values().chain(uncommitted).filter(|unacked| unacked.credit.is_none())
            {
                drop(unacked.delivery.extend(Some(LEASE)));
            }
            // Nobody sees whether an extension finds its queue deleted, which would spoil its receiver.
            self.receivers.receivers.clear();
        }
        self.receivers.extend_at.is_some()
    }
}
