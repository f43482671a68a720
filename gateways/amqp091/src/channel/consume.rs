//! `basic.qos`, `basic.consume`, `basic.cancel` and `basic.deliver`.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use phalanx_client::{Error, GroupMode, Id, SettleItem};
use phalanx_gateway::Reservation;
use phalanx_gateway::deliver::{Feed, Flow, Tenure, process_consumer_id};
use phalanx_gateway::metrics::GaugeGuard;
use phalanx_gateway::objects::Stored;
use phalanx_levels::Feature;
use tokio::time::Instant;

use super::consumer_set::{ConsumerState, Credit, QueueConsumer, Run, window};
use super::settle::{Origin, Unacked};
use super::source::DeliverySource;
use super::{Channel, not_implemented, precondition_failed};
use crate::codec::FieldTable;
use crate::codec::delivery::Envelope;
use crate::codec::method::{
    BasicCancel, BasicCancelOk, BasicConsume, BasicConsumeOk, BasicDeliver, BasicQos, BasicQosOk,
};
use crate::connection::Account;
use crate::error::{ReplyCode, ReplyError};
use crate::limits::{CONSUMER_ARGUMENTS_BYTES_MAX, CONSUMERS_TOTAL_MAX};
use crate::message::AmqpMessage;
use crate::message::frame_limit::fit_into_frame;
use crate::publish::REPLY_TO;
use crate::registry::ConsumerInfo;
use crate::statistics::Event;
use crate::topology::arguments::from_table;
use crate::topology::keys::{self, Place};
use crate::topology::{QueueStatus, RESUME};

/// Deliveries that are sent before the client's methods have their turn.
const DELIVERIES_PER_TURN: u64 = 512;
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
            || self.streams.as_ref().is_some_and(|streams| streams.has_tag(&tag))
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
        self.streams.iter_mut().for_each(|streams| streams.cancel(&consumer_tag));
        let may_retire = self.connection.session.features().has(Feature::RetiredConsumers);
        Box::pin(self.consumers.cancel(&consumer_tag, may_retire)).await;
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
        let turn_end = self.last_delivery_tag + DELIVERIES_PER_TURN;
        while self.last_delivery_tag < turn_end {
            self.consumers.is_stalled = !self.connection.output.takes_deliveries();
            if self.consumers.is_stalled {
                break;
            }
            if let Some((tag, inbox)) = &mut self.reply_consumer
                && let Poll::Ready(Some(reply)) = inbox.poll_next(cx)
            {
                let tag = tag.clone();
                self.count(Event::ConsumeAutoAck, 1);
                self.deliver_reply(tag, AmqpMessage::from_message(reply, ""));
            } else if !(self.deliver_run() | self.deliver_from_stream(cx)?) {
                break;
            }
            has_changed = true;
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
        // Publishes are not waited for: a consumer must be able to make room while they are blocked.
        self.receivers.flush().await;
        self.consumers.flush().await;
        let status = self.connection.session.queues().check(&queue).await?;
        if status.is_stream {
            return Box::pin(self.consume_stream(method, &status)).await;
        }
        keys::check_arguments(Place::Consumer, &from_table(&method.arguments))?;
        let priority = if status.ranks_consumers() { priority } else { 0 };
        let mut id = None;
        if !self.consumers.restart_exclusive(&queue, method, self.prefetch) {
            let connection = Arc::clone(&self.connection);
            let queues = connection.session.queues();
            let mut refused_at = None;
            let opened = loop {
                let memory = connection.gateway.settings.memory.admit_stream().ok_or_else(|| {
                    ReplyError::new(ReplyCode::ResourceError, "the node has no memory for more consumers")
                })?;
                let new_id = *id.insert(process_consumer_id(connection.gateway.settings.node_id));
                let opened = self.open_consumer(method, new_id, &status, priority, memory).await;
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
        let of_node = self.connection.gateway.settings.consumer_timeout(status.is_quorum);
        let timeout =
            self.connection.session.queues().consumer_timeout(&queue, status.timeout, of_node).or(of_node);
        let name = queue.clone();
        let info = ConsumerInfo {
            id,
            stream_uid: None,
            tag,
            queue,
            no_ack,
            exclusive,
            prefetch: self.prefetch,
            arguments,
            timeout,
        };
        self.edit_listing(|entry| _ = entry.consumers.insert(info.tag.clone(), info));
        // A change of rights meanwhile has not found this consumer listed.
        self.connection.session.check_read(&name, "amqp/basic.consume")
    }

    async fn open_consumer(
        &mut self,
        method: &BasicConsume,
        id: Id,
        queue: &QueueStatus,
        priority: i64,
        memory: Reservation,
    ) -> Result<QueueConsumer, Error> {
        let connection = &self.connection;
        let gateway = &connection.gateway;
        let flow = Flow::Prefetch(window(method.no_ack, self.prefetch, self.consumers.shared_prefetch()));
        let consumer = connection
            .session
            .client()
            .consumer(&queue.name)
            .consumer_id(id)
            .name(&method.consumer_tag)
            .group_mode(GroupMode::KeepLeases)
            .resume_min(RESUME)
            .client_address(connection.entry.peer.address)
            .exclusive(method.exclusive)
            .signed_priority(priority);
        Ok(QueueConsumer {
            source: DeliverySource::of(gateway, &connection.session, queue).await,
            feed: Feed::open(consumer, flow, Tenure::Connection, &gateway.delivery_memory)
                .await?
                .reporting_stalls(connection.session.own_client().clone(), &queue.name, None),
            listing: self.listing.consume(Stored::Queue(queue.name.clone()), &method.consumer_tag),
            tag: method.consumer_tag.clone(),
            queue: queue.name.as_str().into(),
            no_ack: method.no_ack,
            is_exclusive: method.exclusive,
            prefetch: if method.no_ack { 0 } else { self.prefetch },
            timeout: queue.timeout,
            retry: queue.retry,
            tally: connection.session.tallies().queue(queue.uid),
            auto_deleter: queue.auto_delete.then(|| Arc::clone(connection)),
            state: ConsumerState::Active,
            unacked_count: 0,
            is_scheduled: false,
            _memory: memory,
            _counted: GaugeGuard::new(&gateway.metrics.consumers),
        })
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
    pub(super) fn report_cancelled(&mut self, consumer_tag: String, error: Error) -> Result<(), ReplyError> {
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

    /// Sends the deliveries of the consumer whose turn it is. `false`: none has any.
    fn deliver_run(&mut self) -> bool {
        let Some(Run { consumer_id, consumer, deliveries, redelivered }) = self.consumers.next_run() else {
            return false;
        };
        let tagged = (self.last_delivery_tag + 1..).zip(&deliveries);
        self.connection.output.send_deliveries(|buffer, frame_max| {
            for ((delivery_tag, delivery), redelivered) in tagged.clone().zip(&redelivered) {
                let envelope = Envelope {
                    channel: self.number,
                    frame_max,
                    consumer_tag: &consumer.tag,
                    delivery_tag,
                    redelivered: *redelivered,
                };
                consumer.source.write(buffer, &envelope, delivery, &consumer.queue);
            }
        });
        let delivered_at = Instant::now();
        for (tag, delivery) in tagged {
            if consumer.no_ack {
                consumer.feed.finish(delivery.size(), Some(SettleItem::ack(delivery.token())));
                continue;
            }
            let origin = Origin::Consumer(Credit {
                consumer_id,
                holder: consumer.feed.consumer(),
                token: delivery.token(),
                size: delivery.size(),
            });
            let queue = Arc::clone(&consumer.queue);
            let queue_uid = consumer.feed.queue_uid();
            let unacked = Unacked {
                queue,
                queue_uid,
                origin,
                delivered_at,
                timeout: consumer.timeout,
                retry: consumer.retry,
                attempt: delivery.attempt(),
                retry_count: consumer
                    .source
                    .can_delay_releases
                    .then(|| consumer.source.retry_count(delivery)),
                has_failed: false,
            };
            self.unacked.push(tag, unacked);
        }
        let count = deliveries.len();
        let event = if consumer.no_ack { Event::ConsumeAutoAck } else { Event::ConsumeManualAck };
        consumer.tally.add(event, count);
        self.last_delivery_tag += count as u64;
        self.connection.gateway.metrics.delivered.inc_by(count as u64);
        self.count(event, count);
        self.count(Event::Redelivered, redelivered.iter().filter(|is_set| **is_set).count());
        true
    }

    fn deliver_reply(&mut self, consumer_tag: String, message: AmqpMessage) {
        let AmqpMessage { exchange, routing_key, mut properties, body, .. } = message;
        fit_into_frame(&mut properties);
        let delivery_tag = self.next_delivery_tag();
        let method = BasicDeliver { consumer_tag, delivery_tag, redelivered: false, exchange, routing_key };
        self.connection.output.send_message(self.number, method, &properties, &body);
    }
}

/// The priority in the arguments of a consumer.
fn read_priority(arguments: &FieldTable) -> Result<i64, ReplyError> {
    if arguments.to_bytes().len() > CONSUMER_ARGUMENTS_BYTES_MAX {
        return Err(precondition_failed(format!(
            "the arguments of a consumer may have {CONSUMER_ARGUMENTS_BYTES_MAX} bytes"
        )));
    }
    let Some(value) = arguments.get("x-priority") else { return Ok(0) };
    value.as_i64().ok_or_else(|| precondition_failed("invalid arg 'x-priority': must be an integer"))
}
