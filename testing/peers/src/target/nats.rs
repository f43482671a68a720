//! NATS JetStream with three replicas, through the client async-nats.

use std::time::Duration;

use async_nats::jetstream::consumer::pull;
use async_nats::jetstream::consumer::{AckPolicy, Consumer as Pull};
use async_nats::jetstream::context::{ContextBuilder, PublishError};
use async_nats::jetstream::stream::{Config, RetentionPolicy, StorageType};
use async_nats::jetstream::{Context, Message};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use phalanx_bench::Error;
use tokio::sync::{mpsc, oneshot};

use super::nats_batch::{NatsBatcher, UnsentNatsMessage};
use super::{Consumer, Delivery, Producer, SendError, Target};
use crate::limits;

/// Name of the durable consumer that all consumers of a queue share.
const DURABLE: &str = "consumers";
/// Default time limit for a confirmation.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which an unacknowledged message is delivered again. It must be shorter than the time in which a
/// run waits for missing messages.
const ACK_WAIT: Duration = Duration::from_secs(20);
const _: () = assert!(ACK_WAIT.as_secs() < limits::STALL_DEADLINE.as_secs());

/// A JetStream cluster.
#[derive(Clone, Debug)]
pub struct Nats {
    addresses: Vec<String>,
    context: Context,
    confirm_timeout: Duration,
    is_batched: bool,
}

pub(super) fn failed(error: impl std::fmt::Display) -> Error {
    Error::failed("nats", error)
}

async fn context(addresses: &[String], window: usize, timeout: Duration) -> Result<Context, Error> {
    let client = async_nats::connect(addresses).await.map_err(failed)?;
    let builder = ContextBuilder::new().timeout(timeout).max_ack_inflight(window.max(1));
    Ok(builder.backpressure_on_inflight(true).build(client))
}

impl Nats {
    /// Connects to one of these addresses. `confirm_timeout` limits the wait for a confirmation.
    ///
    /// # Errors
    /// When no server answers.
    pub async fn connect(addresses: Vec<String>, confirm_timeout: Option<Duration>) -> Result<Self, Error> {
        let confirm_timeout = confirm_timeout.unwrap_or(CONFIRM_TIMEOUT);
        let context = context(&addresses, limits::WINDOW, confirm_timeout).await?;
        Ok(Self { addresses, context, confirm_timeout, is_batched: false })
    }

    /// Whether producers send batches, which needs server 2.14.
    #[must_use]
    pub fn with_batches(self, is_batched: bool) -> Self {
        Self { is_batched, ..self }
    }

    /// The client knows this setting only with a feature that the other loads do not need.
    async fn allow_batches(&self, stream: &Config) -> Result<(), Error> {
        let mut config = serde_json::to_value(stream).map_err(failed)?;
        config["allow_batched"] = serde_json::Value::Bool(true);
        let subject = format!("STREAM.UPDATE.{}", stream.name);
        let response: serde_json::Value = self.context.request(subject, &config).await.map_err(failed)?;
        match response["config"]["allow_batched"].as_bool() {
            Some(true) => Ok(()),
            _ => Err(failed(format!("the stream takes no batches: {response}"))),
        }
    }

    /// Name of the server that leads a queue.
    ///
    /// # Errors
    /// When there is no leader.
    pub async fn leader(&self, queue: &str) -> Result<String, Error> {
        let stream = self.context.get_stream(queue).await.map_err(failed)?;
        let leader = stream.cached_info().cluster.as_ref().and_then(|cluster| cluster.leader.clone());
        leader.ok_or_else(|| failed(format!("{queue} has no leader")))
    }
}

impl Target for Nats {
    type Producer = NatsProducer;
    type Consumer = NatsConsumer;

    async fn create_queue(&self, queue: &str) -> Result<(), Error> {
        let stream = Config {
            name: queue.to_owned(),
            subjects: vec![queue.to_owned()],
            retention: RetentionPolicy::WorkQueue,
            storage: StorageType::File,
            num_replicas: limits::NODES,
            ..Config::default()
        };
        let stream = self.context.create_stream(stream).await.map_err(failed)?;
        if self.is_batched {
            self.allow_batches(&stream.cached_info().config).await?;
        }
        let consumer = pull::Config {
            durable_name: Some(DURABLE.to_owned()),
            ack_policy: AckPolicy::Explicit,
            ack_wait: ACK_WAIT,
            max_ack_pending: (limits::CLIENTS * limits::WINDOW) as i64,
            ..pull::Config::default()
        };
        stream.create_consumer(consumer).await.map_err(failed)?;
        Ok(())
    }

    async fn delete_queue(&self, queue: &str) -> Result<(), Error> {
        self.context.delete_stream(queue).await.map_err(failed)?;
        Ok(())
    }

    async fn producer(&self, queue: &str, window: usize) -> Result<Self::Producer, Error> {
        let context = context(&self.addresses, window, self.confirm_timeout).await?;
        let batcher = self
            .is_batched
            .then(|| NatsBatcher::spawn(context.client(), queue.to_owned(), window, self.confirm_timeout));
        Ok(NatsProducer { context, queue: queue.to_owned(), batcher })
    }

    async fn consumer(&self, queue: &str, window: usize) -> Result<Self::Consumer, Error> {
        let context = context(&self.addresses, window, self.confirm_timeout).await?;
        let consumer: Pull<pull::Config> =
            context.get_consumer_from_stream(DURABLE, queue).await.map_err(failed)?;
        let messages = consumer.stream().max_messages_per_batch(window).messages().await.map_err(failed)?;
        Ok(NatsConsumer { context, messages })
    }
}

/// A connection that publishes to one subject.
#[derive(Debug)]
pub struct NatsProducer {
    context: Context,
    queue: String,
    batcher: Option<mpsc::Sender<UnsentNatsMessage>>,
}

impl Producer for NatsProducer {
    type Confirmation = BoxFuture<'static, Result<(), SendError>>;

    async fn send(&mut self, body: Vec<u8>) -> Result<Self::Confirmation, SendError> {
        if let Some(batcher) = &self.batcher {
            let (confirm, outcome) = oneshot::channel();
            batcher.send((body, confirm)).await.map_err(|_| batcher_ended())?;
            return Ok(async move { outcome.await.unwrap_or_else(|_| Err(batcher_ended())) }.boxed());
        }
        let sent = self.context.publish(self.queue.clone(), body.into()).await.map_err(send_error)?;
        Ok(async move { sent.await.map(drop).map_err(send_error) }.boxed())
    }

    async fn close(self) -> Result<(), Error> {
        self.context.client().drain().await.map_err(failed)
    }
}

fn batcher_ended() -> SendError {
    SendError::Broken { message: "an earlier batch has failed".to_owned() }
}

fn send_error(error: PublishError) -> SendError {
    // None of the client's errors proves that nothing was stored: without a leader, a server may answer late.
    SendError::Unknown { message: error.to_string() }
}

/// A connection that pulls batches of up to a window.
pub struct NatsConsumer {
    context: Context,
    messages: pull::Stream,
}

impl Consumer for NatsConsumer {
    type Delivery = NatsDelivery;

    async fn next(&mut self) -> Result<Option<Self::Delivery>, Error> {
        loop {
            match self.messages.next().await {
                Some(Ok(message)) => return Ok(Some(NatsDelivery(message))),
                // The client reports a lost leader as missed heartbeats. The stream continues by itself.
                Some(Err(_)) => tokio::time::sleep(limits::LOOK_PAUSE).await,
                None => return Ok(None),
            }
        }
    }

    async fn close(self) -> Result<(), Error> {
        drop(self.messages);
        self.context.client().drain().await.map_err(failed)
    }
}

/// See [`Message`].
#[derive(Debug)]
pub struct NatsDelivery(Message);

impl Delivery for NatsDelivery {
    fn body(&self) -> &[u8] {
        &self.0.payload
    }

    fn is_repeated(&self) -> bool {
        self.0.info().is_ok_and(|info| info.delivered > 1)
    }

    async fn ack(self) -> Result<(), Error> {
        self.0.ack().await.map_err(failed)
    }
}
