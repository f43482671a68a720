//! The consumers of streams. They hold no leases, so any settlement only makes room in their prefetch count.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use phalanx_client::{Error, FetchedMessage};
use phalanx_gateway::log_reader::{LogReader, Start};
use phalanx_gateway::metrics::GaugeGuard;
use phalanx_gateway::objects::Stored;
use phalanx_gateway::{ConsumerGuard, Reservation};
use phalanx_gateway_amqp10_kit::rabbitmq::streams::{self, StreamRequest};
use tokio::time::Instant;

use super::consumer_set::{RUN_BYTES_MAX, RUN_MESSAGES_MAX, WokenConsumers};
use super::settle::{Origin, Unacked};
use super::source::DeliverySource;
use super::{Channel, precondition_failed};
use crate::codec::delivery::Envelope;
use crate::codec::method::BasicConsume;
use crate::codec::{FieldTable, FieldValue};
use crate::error::{ReplyCode, ReplyError};
use crate::message::AmqpMessage;
use crate::message::frame_limit::fit_into_frame;
use crate::registry::ConsumerInfo;
use crate::statistics::Event;
use crate::topology::QueueStatus;
use crate::topology::arguments::from_table;
use crate::topology::keys::{self, Place};

#[derive(Default)]
pub(super) struct StreamConsumers {
    /// By an id that is never reused, unlike a consumer tag.
    consumers: BTreeMap<u64, StreamConsumer>,
    ids_by_tag: HashMap<String, u64>,
    last_id: u64,
    /// The consumers that may have something to do.
    woken: Arc<WokenConsumers>,
    /// The consumer that had the last turn.
    last_turn: u64,
}

struct StreamConsumer {
    reader: LogReader,
    waker: Waker,
    tag: String,
    queue: Arc<str>,
    uid: u64,
    source: DeliverySource,
    prefetch: usize,
    unacked_count: usize,
    listing: ConsumerGuard,
    _counted: GaugeGuard,
    _memory: Reservation,
}

impl StreamConsumers {
    pub(super) fn has_tag(&self, tag: &str) -> bool {
        self.ids_by_tag.contains_key(tag)
    }

    pub(super) fn cancel(&mut self, tag: &str) {
        if let Some(id) = self.ids_by_tag.remove(tag) {
            self.consumers.remove(&id);
        }
    }

    /// Makes room for another delivery, if the consumer still exists.
    pub(super) fn settle(&mut self, id: u64) {
        if let Some(consumer) = self.consumers.get_mut(&id) {
            consumer.unacked_count -= 1;
            consumer.listing.set_held(consumer.unacked_count as u64);
            consumer.waker.wake_by_ref();
        }
    }

    /// Settles a delivery if it is from a stream. Returns whether it is.
    pub(super) fn try_settle(&mut self, unacked: &Unacked) -> bool {
        let Origin::Stream(id) = unacked.origin else { return false };
        self.settle(id);
        true
    }
}

impl StreamConsumer {
    /// The next messages that the prefetch count allows.
    fn next_run(&mut self) -> Result<Vec<FetchedMessage>, Error> {
        if let Poll::Ready(Err(error)) = self.reader.poll_ready(&Context::from_waker(&self.waker)) {
            return Err(error);
        }
        let mut run = Vec::new();
        let mut bytes = 0;
        while self.unacked_count < self.prefetch
            && let Some(fetched) = self.reader.take()
        {
            self.unacked_count += 1;
            bytes += fetched.message.size();
            run.push(fetched);
            if run.len() >= RUN_MESSAGES_MAX || bytes >= RUN_BYTES_MAX {
                self.waker.wake_by_ref();
                break;
            }
        }
        self.listing.set_held(self.unacked_count as u64);
        Ok(run)
    }
}

impl Channel {
    pub(super) async fn consume_stream(
        &mut self,
        method: &BasicConsume,
        stream: &QueueStatus,
    ) -> Result<(), ReplyError> {
        let connection = Arc::clone(&self.connection);
        let gateway = &connection.gateway;
        let queues = connection.session.queues();
        if self.prefetch == 0 {
            return Err(precondition_failed(format!(
                "consumer prefetch count is not set for stream queue '{}' in vhost '{}'",
                stream.name,
                connection.session.vhost()
            )));
        }
        keys::check_arguments(Place::StreamConsumer, &from_table(&method.arguments))?;
        if method.no_ack {
            queues.refuse_stream(stream, "automatic acknowledgement")?;
        }
        if self.consumers.shared_prefetch() > 0 {
            queues.refuse_stream(stream, "global qos")?;
        }
        let request = read_request(&method.arguments)?;
        let memory = gateway.settings.memory.admit_stream().ok_or_else(|| {
            ReplyError::new(ReplyCode::ResourceError, "the node has no memory for more consumers")
        })?;
        // The channel's earlier publishes decide what `last` and `next` mean.
        self.flush().await?;
        let tag = &method.consumer_tag;
        let info = ConsumerInfo {
            stream_uid: Some(stream.uid),
            tag: tag.clone(),
            queue: stream.name.clone(),
            exclusive: method.exclusive,
            prefetch: self.prefetch,
            arguments: method.arguments.clone(),
            ..ConsumerInfo::default()
        };
        // First, so that a change of rights finds it.
        self.edit_listing(|entry| _ = entry.consumers.insert(tag.clone(), info));
        let reader = queues.read_stream(&stream.name, stream.uid, request, &gateway.delivery_memory).await?;
        let source = DeliverySource::of(gateway, &connection.session, stream).await;
        let streams = self.streams.get_or_insert_default();
        streams.last_id += 1;
        let consumer = StreamConsumer {
            reader,
            waker: streams.woken.waker(streams.last_id),
            tag: tag.clone(),
            queue: stream.name.as_str().into(),
            uid: stream.uid,
            source,
            prefetch: self.prefetch.into(),
            unacked_count: 0,
            listing: self.listing.consume(Stored::Topic(stream.name.clone()), tag),
            _counted: GaugeGuard::new(&gateway.metrics.consumers),
            _memory: memory,
        };
        consumer.waker.wake_by_ref();
        streams.ids_by_tag.insert(tag.clone(), streams.last_id);
        streams.consumers.insert(streams.last_id, consumer);
        Ok(())
    }

    /// Gives the next consumer that has news a turn. `false`: none has any.
    pub(super) fn deliver_from_stream(&mut self, cx: &Context<'_>) -> Result<bool, ReplyError> {
        let Some(streams) = &mut self.streams else { return Ok(false) };
        let Some(id) = streams.woken.take_next(cx, streams.last_turn) else { return Ok(false) };
        streams.last_turn = id;
        let Some(consumer) = streams.consumers.get_mut(&id) else { return Ok(true) };
        let run = match consumer.next_run() {
            Ok(run) => run,
            Err(error) => {
                let tag = consumer.tag.clone();
                streams.cancel(&tag);
                return self.report_cancelled(tag, error).map(|()| true);
            }
        };
        let count = run.len();
        let tags = self.last_delivery_tag + 1..=self.last_delivery_tag + count as u64;
        let messages: Vec<_> = run.into_iter().map(|fetched| to_amqp(consumer, fetched)).collect();
        self.connection.output.send_deliveries(|buffer, frame_max| {
            for (delivery_tag, message) in tags.clone().zip(messages) {
                let consumer_tag = &consumer.tag;
                let envelope = Envelope {
                    channel: self.number,
                    frame_max,
                    consumer_tag,
                    delivery_tag,
                    redelivered: false,
                };
                envelope.write_decoded(
                    buffer,
                    message.exchange,
                    message.routing_key,
                    &message.properties,
                    &message.body,
                );
            }
        });
        let delivered_at = Instant::now();
        for tag in tags {
            let unacked = Unacked {
                queue: Arc::clone(&consumer.queue),
                queue_uid: Some(consumer.uid),
                origin: Origin::Stream(id),
                delivered_at,
                timeout: None,
                retry: None,
                attempt: 1,
                retry_count: None,
                has_failed: false,
            };
            self.unacked.push(tag, unacked);
        }
        let uid = consumer.uid;
        self.last_delivery_tag += count as u64;
        self.connection.gateway.metrics.delivered.inc_by(count as u64);
        self.count_in_queue(uid, Event::ConsumeManualAck, count);
        Ok(true)
    }
}

fn to_amqp(consumer: &StreamConsumer, fetched: FetchedMessage) -> AmqpMessage {
    let mut message = consumer.source.to_amqp(fetched.message, fetched.sequence, 1, &consumer.queue);
    message.properties.headers.get_or_insert_default().set(streams::OFFSET, fetched.offset.cast_signed());
    fit_into_frame(&mut message.properties);
    message
}

fn read_request(arguments: &FieldTable) -> Result<StreamRequest, ReplyError> {
    let invalid =
        |name: &str, expected: &str| precondition_failed(format!("invalid arg '{name}': must be {expected}"));
    let start = match arguments.get(streams::OFFSET) {
        None => Some(streams::NEXT),
        Some(FieldValue::Timestamp(secs)) => Some(Start::Time(secs.saturating_mul(1_000))),
        Some(value) => match value.as_i64() {
            Some(offset) => Some(Start::Offset(u64::try_from(offset).unwrap_or(0))),
            None => value.as_str().and_then(streams::parse_start),
        },
    };
    let values = arguments.get("x-stream-filter").map(|filter| {
        let values = filter.as_array().unwrap_or(std::slice::from_ref(filter));
        let texts: Option<_> = values.iter().map(|value| value.as_str().map(str::to_owned)).collect();
        texts.filter(|_| !values.is_empty()).ok_or_else(|| invalid("x-stream-filter", "one or more strings"))
    });
    Ok(StreamRequest {
        start: start.ok_or_else(|| {
            invalid(streams::OFFSET, "first, last, next, a number, a timestamp, or an age like 1h")
        })?,
        values: values.transpose()?,
        matches_unfiltered: arguments.get("x-stream-match-unfiltered").and_then(FieldValue::as_bool)
            == Some(true),
    })
}
