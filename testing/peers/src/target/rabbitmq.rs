//! RabbitMQ quorum queues, through the client lapin.
//!
//! A publish or an ack of lapin returns when another thread has written it to the socket. Waiting for that
//! would measure two thread switches and a system call for each message, so the next one does not wait.

use std::sync::Arc;
use std::task::Poll;
use std::time::UNIX_EPOCH;

use futures::future::{self, BoxFuture};
use futures::{FutureExt as _, StreamExt as _};
use lapin::options::{
    BasicAckOptions, BasicCancelOptions, BasicConsumeOptions, BasicPublishOptions, BasicQosOptions,
    ConfirmSelectOptions, QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Confirmation, Connection, ConnectionProperties};
use phalanx_bench::Error;

use super::{Consumer, Delivery, Producer, SendError, Target};

/// `delivery_mode` of a message that is kept on disk.
const PERSISTENT: u8 = 2;
/// Largest frame, bytes: the least that RabbitMQ 4 accepts. lapin cycles through two buffers of 32 frames for
/// each connection. With the servers' 128 KiB, those of W3 would take 256 MiB, and never be in a cache.
const FRAME_BYTES_MAX: u32 = 8 * 1024;
/// Argument that makes a queue a quorum queue.
const QUEUE_TYPE: (&str, &str) = ("x-queue-type", "quorum");

/// One node of a cluster.
#[derive(Clone, Debug)]
pub struct RabbitMq {
    address: String,
    has_properties: bool,
    /// For administration.
    channel: Channel,
    _connection: Arc<Connection>,
}

fn failed(error: lapin::Error) -> Error {
    Error::failed("rabbitmq", error)
}

async fn connection(address: &str) -> Result<Connection, lapin::Error> {
    Connection::connect(address, ConnectionProperties::default()).await
}

impl RabbitMq {
    /// Connects to the node at `host:port`.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn connect(address: &str) -> Result<Self, Error> {
        let address = format!("amqp://guest:guest@{address}/%2f?frame_max={FRAME_BYTES_MAX}");
        let connection = connection(&address).await.map_err(failed)?;
        let channel = connection.create_channel().await.map_err(failed)?;
        Ok(Self { address, has_properties: false, channel, _connection: connection.into() })
    }

    /// Sets whether messages have four headers and the usual properties.
    pub fn with_properties(self, has_properties: bool) -> Self {
        Self { has_properties, ..self }
    }
}

impl Target for RabbitMq {
    type Producer = RabbitMqProducer;
    type Consumer = RabbitMqConsumer;

    async fn create_queue(&self, queue: &str) -> Result<(), Error> {
        let mut arguments = FieldTable::default();
        arguments.insert(QUEUE_TYPE.0.into(), AMQPValue::LongString(QUEUE_TYPE.1.into()));
        let options = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
        self.channel.queue_declare(queue.into(), options, arguments).await.map_err(failed)?;
        Ok(())
    }

    async fn delete_queue(&self, queue: &str) -> Result<(), Error> {
        self.channel.queue_delete(queue.into(), QueueDeleteOptions::default()).await.map_err(failed)?;
        Ok(())
    }

    async fn producer(&self, queue: &str, _window: usize) -> Result<Self::Producer, Error> {
        let connection = connection(&self.address).await.map_err(failed)?;
        let channel = connection.create_channel().await.map_err(failed)?;
        channel.confirm_select(ConfirmSelectOptions::default()).await.map_err(failed)?;
        Ok(RabbitMqProducer {
            connection,
            channel: channel.into(),
            queue: queue.to_owned(),
            has_properties: self.has_properties,
        })
    }

    async fn consumer(&self, queue: &str, window: usize) -> Result<Self::Consumer, Error> {
        let connection = connection(&self.address).await.map_err(failed)?;
        let channel = connection.create_channel().await.map_err(failed)?;
        let prefetch = u16::try_from(window).unwrap_or(u16::MAX);
        channel.basic_qos(prefetch, BasicQosOptions::default()).await.map_err(failed)?;
        let options = BasicConsumeOptions::default();
        let consumer = channel
            .basic_consume(queue.into(), "".into(), options, FieldTable::default())
            .await
            .map_err(failed)?;
        Ok(RabbitMqConsumer { connection, consumer, channel: channel.into() })
    }
}

/// A channel with publisher confirms.
#[derive(Debug)]
pub struct RabbitMqProducer {
    connection: Connection,
    channel: Arc<Channel>,
    queue: String,
    has_properties: bool,
}

impl Producer for RabbitMqProducer {
    type Confirmation = BoxFuture<'static, Result<(), SendError>>;

    async fn send(&mut self, body: Vec<u8>) -> Result<Self::Confirmation, SendError> {
        let properties =
            if self.has_properties { usual_properties(&body) } else { BasicProperties::default() };
        let properties = properties.with_delivery_mode(PERSISTENT);
        let options = BasicPublishOptions::default();
        let (channel, queue) = (Arc::clone(&self.channel), self.queue.as_str().into());
        let mut confirmed = async move {
            let confirm = channel.basic_publish("".into(), queue, options, &body, properties).await;
            match confirm.map_err(broken)?.await.map_err(broken)? {
                Confirmation::Ack(_) => Ok(()),
                Confirmation::Nack(_) => {
                    Err(SendError::Refused { retry_after: None, message: "nack".into() })
                }
                Confirmation::NotRequested => {
                    Err(SendError::Broken { message: "the channel does not confirm".into() })
                }
            }
        }
        .boxed();
        // The first poll queues the frames, which fixes their order.
        Ok(match futures::poll!(&mut confirmed) {
            Poll::Ready(result) => future::ready(result).boxed(),
            Poll::Pending => confirmed,
        })
    }

    async fn close(self) -> Result<(), Error> {
        self.connection.close(0, "".into()).await.map_err(failed)
    }
}

/// What an application's event carries: 237 bytes on the wire, with the flags and the delivery mode.
fn usual_properties(body: &[u8]) -> BasicProperties {
    // The ids differ between messages, as real ones do, so that no server can reuse what it has parsed.
    let stamp = body.first_chunk().map_or(0, |stamp| u128::from_be_bytes(*stamp));
    let id = format!("{:x}", stamp | (1 << 127));
    let traceparent = ["00-", &id, "-00f067aa0ba902b7-01"].concat();
    let mut headers = FieldTable::default();
    headers.insert("traceparent".into(), AMQPValue::LongString(traceparent.into()));
    headers.insert("tenant".into(), AMQPValue::LongString("acme-logistics-europe".into()));
    headers.insert("source".into(), AMQPValue::LongString("checkout-service-west".into()));
    headers.insert("schema-version".into(), AMQPValue::LongInt(3));
    BasicProperties::default()
        .with_headers(headers)
        .with_message_id(id.into())
        .with_type("order.created".into())
        .with_timestamp(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs())
        .with_content_type("application/json".into())
}

fn broken(error: lapin::Error) -> SendError {
    SendError::Broken { message: error.to_string() }
}

/// A channel with a prefetch count.
#[derive(Debug)]
pub struct RabbitMqConsumer {
    connection: Connection,
    consumer: lapin::Consumer,
    channel: Arc<Channel>,
}

impl Consumer for RabbitMqConsumer {
    type Delivery = RabbitMqDelivery;

    async fn next(&mut self) -> Result<Option<Self::Delivery>, Error> {
        let delivery = self.consumer.next().await.transpose().map_err(failed)?;
        Ok(delivery.map(|delivery| RabbitMqDelivery { delivery, channel: Arc::clone(&self.channel) }))
    }

    async fn close(self) -> Result<(), Error> {
        // Its answer comes after the server has read the channel's acks.
        self.channel
            .basic_cancel(self.consumer.tag(), BasicCancelOptions::default())
            .await
            .map_err(failed)?;
        self.connection.close(0, "".into()).await.map_err(failed)
    }
}

/// A delivery, with the channel for its ack.
#[derive(Debug)]
pub struct RabbitMqDelivery {
    delivery: lapin::message::Delivery,
    channel: Arc<Channel>,
}

impl Delivery for RabbitMqDelivery {
    fn body(&self) -> &[u8] {
        &self.delivery.data
    }

    fn is_repeated(&self) -> bool {
        self.delivery.redelivered
    }

    /// An ack fails only with its channel, and the consumer reports that.
    async fn ack(self) -> Result<(), Error> {
        // The first poll queues the frame. The delivery's own `ack` would pass through two more tasks.
        let _ = self.channel.basic_ack(self.delivery.delivery_tag, BasicAckOptions::default()).now_or_never();
        Ok(())
    }
}
