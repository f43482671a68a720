//! The [`Client`], the state that all its handles share, and unary sends.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use phalanx_proto::v1;
use phalanx_proto::v1::access_control_client::AccessControlClient;
use phalanx_proto::v1::backups_client::BackupsClient;
use phalanx_proto::v1::bindings_client::BindingsClient;
use phalanx_proto::v1::cluster_client::ClusterClient;
use phalanx_proto::v1::holds_client::HoldsClient;
use phalanx_proto::v1::messages_client::MessagesClient;
use phalanx_proto::v1::queues_client::QueuesClient;
use phalanx_proto::v1::topics_client::TopicsClient;
use tokio::time::Instant;
use tracing::{Instrument as _, Span};

use crate::admin::Admin;
use crate::backoff::Entropy;
use crate::builder::{ClientBuilder, Settings};
use crate::call::{Call, Idempotency};
use crate::consumer::ConsumerBuilder;
use crate::encoded_message::EncodedMessage;
use crate::error::Error;
use crate::id::Id;
use crate::limits;
use crate::message::{Message, SendReceipt, Sent};
use crate::metrics::{Metrics, QueueMetrics};
use crate::parts::{KnownParts, SendBatch};
use crate::producer::ProducerBuilder;
use crate::receiver::Receiver;
use crate::request::SharedRequester;
use crate::router::{QueueKey, Router, Target};
use crate::send_guard::SendGuard;
use crate::stall::StallBackoff;
use crate::trace::{self, TraceSource};
use crate::transaction::Transaction;
use crate::transaction_home::HomeUids;

/// A client for a Phalanx cluster. It is cheap to clone, and all clones share their connections.
///
/// A client must be used inside a tokio runtime. It does not need to be closed: close each producer and
/// consumer instead. The connections close when the last handle that uses them is dropped.
///
/// ```no_run
/// # async fn example() -> Result<(), phalanx_client::Error> {
/// use phalanx_client::Client;
///
/// let client = Client::connect(["http://127.0.0.1:7420", "http://127.0.0.1:7421"]).await?;
/// let sent = client.send("orders", ["three anvils"]).await?;
/// println!("at {}", sent[0].sequence);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) namespace: Arc<str>,
    pub(crate) requester: SharedRequester,
}

/// The state that all handles of a client share. A client for another user gets a cheap copy.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) router: Router,
    pub(crate) entropy: Entropy,
    pub(crate) settings: Settings,
    pub(crate) stall_backoff: Arc<StallBackoff>,
    pub(crate) metrics: Option<Arc<dyn Metrics>>,
    pub(crate) traceparent: Option<TraceSource>,
    /// The highest feature level that the cluster has reported so far.
    pub(crate) feature_level: Arc<AtomicU32>,
    pub(crate) known_parts: Arc<KnownParts>,
    pub(crate) home_uids: Arc<HomeUids>,
    pub(crate) send_guard: Option<SendGuard>,
}

impl Client {
    /// Connects to a cluster with default settings.
    ///
    /// `addresses` lists one or more of its nodes, as `http://host:port` or `host:port`. If it is empty, the
    /// client connects to the three nodes of `phalanx dev` on this machine.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if an address is malformed, and [`Error::Unavailable`] if no node responds
    /// in time.
    pub async fn connect<I>(addresses: I) -> Result<Self, Error>
    where
        I: IntoIterator,
        I::Item: Into<String>,
    {
        Self::builder().addresses(addresses).connect().await
    }

    /// Returns a builder for a client with custom settings.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Returns a client for another namespace, which shares this client's connections.
    #[must_use]
    pub fn in_namespace(&self, namespace: impl Into<String>) -> Self {
        Self {
            shared: self.shared.clone(),
            namespace: namespace.into().into(),
            requester: SharedRequester::default(),
        }
    }

    /// Returns the namespace in which this client resolves queue and topic names.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Generates a random id, for use as a request id or consumer id.
    #[must_use]
    pub fn random_id(&self) -> Id {
        self.shared.entropy.id()
    }

    /// Returns a builder for a producer, which sends pipelined, idempotent batches with back-pressure. Call
    /// [`open`](ProducerBuilder::open) to start it.
    pub fn producer(&self, queue: impl AsRef<str>) -> ProducerBuilder {
        ProducerBuilder::new(self.shared.clone(), self.key(queue))
    }

    /// Returns a builder for a consumer, which is a stream of deliveries. Call
    /// [`open`](ConsumerBuilder::open) to attach it to the queue.
    pub fn consumer(&self, queue: impl AsRef<str>) -> ConsumerBuilder {
        ConsumerBuilder::new(self.shared.clone(), self.key(queue))
    }

    /// Returns a receiver, which polls for messages with unary calls instead of a stream.
    #[must_use]
    pub fn receiver(&self, queue: impl AsRef<str>) -> Receiver {
        Receiver::new(self.shared.clone(), self.key(queue))
    }

    /// Starts a transaction, which settles deliveries and sends messages atomically when it is
    /// [committed](Transaction::commit).
    pub fn transaction(&self) -> Transaction {
        Transaction::new(self.clone())
    }

    /// Returns a handle for managing queues, topics and the cluster.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }

    /// Sends a batch of messages in one call, and returns one result for each message.
    ///
    /// The batch is appended atomically and in order. In a partitioned queue, all its ordering groups and
    /// deduplication ids must map to the same part: see [`send_by_part`](Self::send_by_part).
    ///
    /// The call is retried with the same request id until its deadline, so retries create no duplicates. To
    /// send more than a few messages, use a [`Producer`](crate::Producer).
    ///
    /// # Errors
    /// Returns [`Error::OutcomeUnknown`] if no response arrived and the batch may have been appended. Any
    /// other error means that the batch was not appended.
    pub async fn send<I>(&self, queue: impl AsRef<str>, messages: I) -> Result<Vec<Sent>, Error>
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        self.send_with_id(queue, messages, self.random_id()).await
    }

    /// Publishes a batch to a topic like [`Client::send`], but fails the whole batch unless every message
    /// matches a subscription.
    ///
    /// # Errors
    /// Returns [`Error::Unroutable`] if a message matches no subscription, and otherwise the same errors as
    /// [`Client::send`].
    pub async fn send_mandatory<I>(&self, topic: impl AsRef<str>, messages: I) -> Result<Vec<Sent>, Error>
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        Ok(self.send_once(topic, messages, self.random_id(), true).await?.sent)
    }

    /// Sends a batch like [`Client::send`], with a request id that you choose as the idempotency key.
    ///
    /// A retry with the same id does not append the batch again, even if it comes from another process. The
    /// server remembers request ids for at least two minutes.
    ///
    /// # Errors
    /// Returns the same errors as [`Client::send`].
    pub async fn send_with_id<I>(
        &self,
        queue: impl AsRef<str>,
        messages: I,
        request_id: Id,
    ) -> Result<Vec<Sent>, Error>
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        Ok(self.send_once(queue, messages, request_id, false).await?.sent)
    }

    /// Sends a batch like [`send_with_id`](Self::send_with_id), and also returns the uid of the queue that
    /// stored it.
    ///
    /// A queue that is deleted and recreated reuses its sequence numbers, so only the uid and the sequence
    /// together identify a message.
    ///
    /// # Errors
    /// Returns the same errors as [`send`](Self::send).
    pub async fn send_with_receipt<I>(
        &self,
        queue: impl AsRef<str>,
        messages: I,
        request_id: Id,
    ) -> Result<SendReceipt, Error>
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        self.send_once(queue, messages, request_id, false).await
    }

    /// Sends messages that are already encoded, like [`send_with_receipt`](Self::send_with_receipt). The
    /// client does not add a trace context to them.
    ///
    /// # Errors
    /// Returns the same errors as [`send`](Self::send).
    pub async fn send_encoded(
        &self,
        queue: &str,
        messages: &[EncodedMessage],
        request_id: Id,
    ) -> Result<SendReceipt, Error> {
        let batch = SendBatch { messages, request_id, mandatory: false, attempts: None };
        self.send_batch(&self.key(queue), batch, Span::none()).await
    }

    async fn send_once<I>(
        &self,
        queue: impl AsRef<str>,
        messages: I,
        request_id: Id,
        mandatory: bool,
    ) -> Result<SendReceipt, Error>
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        let key = self.key(queue);
        let messages: Vec<Message> = messages.into_iter().map(Into::into).collect();
        let body_bytes = messages.iter().map(|message| message.body.len()).sum();
        let span = trace::send_span(&key, messages.len(), body_bytes);
        let mut encoded = Vec::with_capacity(messages.len());
        for mut message in messages {
            trace::inject_context(self.shared.traceparent.as_ref(), &span, &mut message);
            encoded.push(EncodedMessage::from(&message));
        }
        let batch = SendBatch { messages: &encoded, request_id, mandatory, attempts: None };
        self.send_batch(&key, batch, span).await
    }

    pub(crate) async fn send_batch(
        &self,
        key: &QueueKey,
        batch: SendBatch<'_>,
        span: Span,
    ) -> Result<SendReceipt, Error> {
        let count = batch.messages.len();
        let since = Instant::now();
        let result = self.shared.send(key, batch).instrument(span.clone()).await;
        self.shared.queue_metrics(key).report_send(count, since, &result);
        match &result {
            Ok(response) => drop(span.record("messaging.message.id", response.first_sequence)),
            Err(error) => trace::record_error(&span, error),
        }
        Ok(SendReceipt::from_wire(&result?, count))
    }

    pub(crate) fn key(&self, queue: impl AsRef<str>) -> QueueKey {
        QueueKey { namespace: self.namespace.clone(), name: queue.as_ref().into() }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("namespace", &self.namespace).finish_non_exhaustive()
    }
}

impl Shared {
    /// Returns a handle that reports the events of this queue to the application's metrics.
    pub(crate) fn queue_metrics(&self, queue: &QueueKey) -> QueueMetrics {
        QueueMetrics::new(queue.clone(), self.metrics.clone())
    }

    /// Asks any node for the topology, to find out whether the cluster can be reached.
    pub(crate) async fn probe(&self, namespace: &str) -> Result<v1::TopologyResponse, Error> {
        let deadline = self.settings.request_deadline.min(limits::CONNECT_DEADLINE);
        let call = Call { deadline: Instant::now() + deadline, ..self.to_any_node(Idempotency::ReadOnly) };
        let request = v1::TopologyRequest { namespace: namespace.to_owned(), ..Default::default() };
        self.call(call, |target, _| {
            let request = request.clone();
            async move { cluster_client(&target).topology(request).await }
        })
        .await
    }

    pub(crate) fn to_any_node(&self, idempotency: Idempotency) -> Call<'static> {
        self.new_call(None, idempotency)
    }

    pub(crate) fn to_queue<'a>(&self, key: &'a QueueKey, idempotency: Idempotency) -> Call<'a> {
        self.new_call(Some(key), idempotency)
    }

    pub(crate) fn new_call<'a>(&self, queue: Option<&'a QueueKey>, idempotency: Idempotency) -> Call<'a> {
        // A call that cannot be retried gains nothing by giving up before its deadline.
        let is_only_attempt = idempotency == Idempotency::NotIdempotent;
        Call {
            queue,
            only_target: None,
            idempotency,
            deadline: Instant::now() + self.settings.request_deadline,
            attempt_max: if is_only_attempt { self.settings.request_deadline } else { self.attempt_max() },
            poll_wait: Duration::ZERO,
            outcome_unknown: None,
        }
    }

    /// The timeout of one unary attempt. It is longer than a stream's stall timeout, because the node itself
    /// may be waiting for an election.
    pub(crate) fn attempt_max(&self) -> Duration {
        self.stall_timeout() * 2
    }

    /// How long closing a consumer may take now.
    pub(crate) fn close_deadline(&self) -> Duration {
        limits::CLOSE_DEADLINE * self.stall_backoff.factor()
    }

    /// How long a stream waits for a response now.
    pub(crate) fn stall_timeout(&self) -> Duration {
        self.settings.stall_timeout.saturating_mul(self.stall_backoff.factor())
    }
}

pub(crate) fn messages_client(target: &Target) -> MessagesClient {
    MessagesClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}

pub(crate) fn holds_client(target: &Target) -> HoldsClient {
    HoldsClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}

pub(crate) fn queues_client(target: &Target) -> QueuesClient {
    QueuesClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}

pub(crate) fn topics_client(target: &Target) -> TopicsClient {
    TopicsClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}

pub(crate) fn bindings_client(target: &Target) -> BindingsClient {
    BindingsClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}

pub(crate) fn cluster_client(target: &Target) -> ClusterClient {
    ClusterClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}

pub(crate) fn access_client(target: &Target) -> AccessControlClient {
    AccessControlClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}

pub(crate) fn backups_client(target: &Target) -> BackupsClient {
    BackupsClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}
