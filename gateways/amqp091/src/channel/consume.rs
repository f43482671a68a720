//! `basic.qos`, `basic.consume`, `basic.cancel` and `basic.deliver`.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use phalanx_client::Error;
use tokio::time::Instant;

use super::consumer::QueueConsumer;
use super::consumer_set::NextDelivery;
use super::settle::{Origin, Unacked};
use super::{Channel, not_implemented, precondition_failed};
use crate::codec::FieldTable;
use crate::codec::method::{
    BasicCancel, BasicCancelOk, BasicConsume, BasicConsumeOk, BasicDeliver, BasicQos, BasicQosOk,
};
use crate::connection::Account;
use crate::error::{ReplyCode, ReplyError};
use crate::events::Event;
use crate::limits::{CONSUMER_ARGUMENTS_BYTES_MAX, CONSUMERS_TOTAL_MAX};
use crate::message::AmqpMessage;
use crate::publish::REPLY_TO;
use crate::registry::ConsumerInfo;
use crate::topology::arguments::from_table;
use crate::topology::keys::{self, Place};

/// Deliveries that are sent before the client's methods have their turn.
const DELIVERIES_PER_TURN: usize = 512;
/// Pause before a consumer asks again for a queue that is in exclusive use.
const EXCLUSIVE_PAUSE: Duration = Duration::from_millis(250);

impl Channel {
    pub(super) fn set_qos(&mut self, qos: &BasicQos) -> Result<(), ReplyError> {
        if qos.prefetch_size != 0 {
            return Err(not_implemented(format!("prefetch_size!=0 ({})", qos.prefetch_size)));
        }
        if qos.global {
            self.consumers.set_shared_prefetch(qos.prefetch_count);
        } else {
            self.prefetch = qos.prefetch_count;
        }
        self.send(BasicQosOk {});
        Ok(())
    }

    pub(super) async fn consume(&mut self, mut method: BasicConsume) -> Result<(), ReplyError> {
        if method.consumer_tag.is_empty() {
            method.consumer_tag = format!("amq.ctag-{:032x}", rand::random::<u128>());
        }
        let tag = method.consumer_tag.clone();
        if self.consumers.has_tag(&tag)
            || self.reply_consumer.as_ref().is_some_and(|(other, _)| *other == tag)
        {
            return Err(ReplyError::new(
                ReplyCode::NotAllowed,
                format!("attempt to reuse consumer tag '{tag}'"),
            ));
        }
        if method.queue == REPLY_TO {
            self.consume_replies(&method).await?;
        } else {
            self.consume_queue(&method).await?;
        }
        self.answer(method.no_wait, BasicConsumeOk { consumer_tag: tag });
        Ok(())
    }

    pub(super) async fn cancel(&mut self, BasicCancel { consumer_tag, no_wait }: BasicCancel) {
        self.reply_consumer.take_if(|(tag, _)| *tag == consumer_tag);
        self.consumers.cancel(&consumer_tag);
        self.consumers.flush().await;
        self.edit_listing(|entry| _ = entry.consumers.remove(&consumer_tag));
        self.answer(no_wait, BasicCancelOk { consumer_tag });
    }

    /// Sends deliveries for as long as the output takes them. Returns whether anything has changed.
    pub(super) fn poll_deliveries(&mut self, cx: &mut Context<'_>) -> Result<bool, ReplyError> {
        let mut has_changed = false;
        if let Poll::Ready(ended) = self.consumers.poll_receive(cx) {
            has_changed = true;
            ended.into_iter().try_for_each(|(tag, error)| self.report_cancelled(tag, error))?;
        }
        // The clock is read once a turn.
        let mut now = None;
        for _ in 0..DELIVERIES_PER_TURN {
            self.consumers.is_stalled = !self.connection.output.takes_deliveries();
            if self.consumers.is_stalled {
                break;
            }
            if let Some((tag, inbox)) = &mut self.reply_consumer
                && let Poll::Ready(Some(reply)) = inbox.poll_next(cx)
            {
                let tag = tag.clone();
                self.connection.count(Event::ConsumeAutoAck, 1);
                self.deliver(tag, AmqpMessage::from_message(reply, ""), false);
            } else if let Some(NextDelivery { consumer, credit, delivery, message }) =
                self.consumers.next_delivery()
            {
                let message = consumer.source.to_amqp(message, &delivery, &consumer.queue);
                let (tag, queue, no_ack) =
                    (consumer.tag.clone(), Arc::clone(&consumer.queue), consumer.no_ack);
                let timeout = consumer.timeout;
                self.deliver(tag, message, delivery.redelivery().is_some());
                self.connection
                    .count(if no_ack { Event::ConsumeAutoAck } else { Event::ConsumeManualAck }, 1);
                if no_ack {
                    self.consumers.settle(credit, || Some(delivery.ack()));
                } else {
                    let unacked = Unacked {
                        delivery,
                        queue,
                        origin: Origin::Consumer(credit),
                        delivered_at: *now.get_or_insert_with(Instant::now),
                        timeout,
                    };
                    self.unacked.insert(self.last_delivery_tag, unacked);
                }
            } else {
                break;
            }
            has_changed = true;
        }
        if self.connection.gateway.delivery_memory.is_full() {
            self.consumers.release_blocked();
        }
        Ok(has_changed)
    }

    pub(super) fn next_delivery_tag(&mut self) -> u64 {
        self.connection.gateway.metrics.delivered.inc();
        self.last_delivery_tag += 1;
        self.last_delivery_tag
    }

    /// The error for a queue that refuses a consumer or a `basic.get`.
    pub(super) fn refusal(&self, queue: &str, error: Error) -> ReplyError {
        let session = &self.connection.session;
        match error {
            _ if error.is_queue_missing() => session.queues().not_found(queue),
            Error::Exclusive { .. } => {
                let text = format!("queue '{queue}' in vhost '{}' in exclusive use", session.vhost());
                ReplyError::new(ReplyCode::AccessRefused, text)
            }
            other => other.into(),
        }
    }

    async fn consume_queue(&mut self, method: &BasicConsume) -> Result<(), ReplyError> {
        if self.connection.gateway.metrics.consumers.get() >= CONSUMERS_TOTAL_MAX as i64 {
            let text = format!("the node has reached its limit of {CONSUMERS_TOTAL_MAX} consumers");
            return Err(ReplyError::new(ReplyCode::NotAllowed, text));
        }
        let queue = self.queue_name(method.queue.clone())?;
        self.connection.session.check_read(&queue, "amqp/basic.consume")?;
        let priority = read_priority(&method.arguments)?;
        keys::check_arguments(Place::Consumer, &from_table(&method.arguments))?;
        // Publishes are not waited for: a consumer must be able to make room while they are blocked.
        self.receivers.flush().await;
        self.consumers.flush().await;
        let status = self.connection.session.queues().check(&queue).await?;
        // Only in a quorum queue does a higher priority take over from the active consumer.
        let priority = if status.is_single_active && !status.is_quorum { 0 } else { priority };
        if !self.consumers.restart_exclusive(&queue, method, self.prefetch) {
            let prefetch = (self.prefetch, self.consumers.shared_prefetch());
            let queues = self.connection.session.queues();
            let mut refused_at = None;
            let opened = loop {
                let opened = QueueConsumer::open(
                    &self.connection,
                    &self.listing,
                    method,
                    status.clone(),
                    prefetch,
                    priority,
                )
                .await;
                // Clients that recover from the loss of a node try only once.
                if !matches!(opened, Err(Error::Exclusive { .. }))
                    || !queues.may_become_free(&queue, *refused_at.get_or_insert_with(Instant::now)).await?
                {
                    break opened;
                }
                tokio::time::sleep(EXCLUSIVE_PAUSE).await;
            };
            self.consumers.add(opened.map_err(|error| self.refusal(&queue, error))?);
        }
        let BasicConsume { consumer_tag: tag, no_ack, exclusive, arguments, .. } = method.clone();
        let timeout = self.connection.session.queues().consumer_timeout(&queue, status.timeout);
        let name = queue.clone();
        let info =
            ConsumerInfo { tag, queue, no_ack, exclusive, prefetch: self.prefetch, arguments, timeout };
        self.edit_listing(|entry| _ = entry.consumers.insert(info.tag.clone(), info));
        // A change of rights meanwhile has not found this consumer listed.
        self.connection.session.check_read(&name, "amqp/basic.consume")
    }

    async fn consume_replies(&mut self, method: &BasicConsume) -> Result<(), ReplyError> {
        if !method.no_ack {
            return Err(precondition_failed("reply consumer cannot acknowledge"));
        }
        if self.reply_consumer.is_some() {
            return Err(precondition_failed("reply consumer already set"));
        }
        let gateway = &self.connection.gateway;
        let inbox = gateway.replies.open_inbox(Account::new(&gateway.retained_memory)).await?;
        self.reply_consumer = Some((method.consumer_tag.clone(), inbox));
        Ok(())
    }

    /// Tells the client that a queue has ended its consumer.
    fn report_cancelled(&mut self, consumer_tag: String, error: Error) -> Result<(), ReplyError> {
        self.edit_listing(|entry| _ = entry.consumers.remove(&consumer_tag));
        if !error.is_queue_missing() {
            self.current_method = BasicConsume::ID;
            return Err(error.into());
        }
        if self.connection.has_capability("consumer_cancel_notify") {
            self.send(BasicCancel { consumer_tag, no_wait: true });
        }
        Ok(())
    }

    fn deliver(&mut self, consumer_tag: String, message: AmqpMessage, redelivered: bool) {
        let AmqpMessage { exchange, routing_key, properties, body, .. } = message;
        let delivery_tag = self.next_delivery_tag();
        self.connection.count(Event::Redelivered, redelivered.into());
        let method = BasicDeliver { consumer_tag, delivery_tag, redelivered, exchange, routing_key };
        self.connection.output.send_message(self.number, method, &properties, &body);
    }
}

/// The priority in the arguments of a consumer. A negative one counts as 0, which is the lowest in Phalanx
/// and that of its other consumers.
fn read_priority(arguments: &FieldTable) -> Result<u32, ReplyError> {
    if arguments.to_bytes().len() > CONSUMER_ARGUMENTS_BYTES_MAX {
        return Err(precondition_failed(format!(
            "the arguments of a consumer may have {CONSUMER_ARGUMENTS_BYTES_MAX} bytes"
        )));
    }
    let Some(value) = arguments.get("x-priority") else { return Ok(0) };
    let priority =
        value.as_i64().ok_or_else(|| precondition_failed("invalid arg 'x-priority': must be an integer"))?;
    Ok(priority.clamp(0, u32::MAX.into()) as u32)
}
