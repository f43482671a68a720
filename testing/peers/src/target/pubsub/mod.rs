//! A server for Google Cloud Pub/Sub, through plain gRPC. A queue is a topic with one subscription.
//!
//! As in Google's clients, messages and acks go in batches by unary calls, and deliveries come in a stream.
//! One batch is under way at a time, which keeps the order. No deadline is extended.

mod api;

use std::time::Duration;

use futures::future::{FutureExt as _, Map};
use futures::stream::{self, StreamExt as _};
use phalanx_bench::Error;
use prost::bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

use super::{Consumer, Delivery, Producer, SendError, Target};

/// Messages or acks of one call.
const BATCH_MAX: usize = 1000;
/// Bodies of one call, bytes, unless a single one is larger.
const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How long a batch waits to fill its window. Google's clients wait 1 to 100 ms.
const LINGER: Duration = Duration::from_millis(1);
const ACK_DEADLINE_SECONDS: i32 = 60;

type Sent = Result<(), SendError>;

/// The address of a server.
#[derive(Clone, Debug)]
pub struct PubSub(Endpoint);

#[derive(Debug)]
pub struct PubSubProducer(mpsc::Sender<(Vec<u8>, oneshot::Sender<Sent>)>);

#[derive(Debug)]
pub struct PubSubConsumer {
    responses: Streaming<api::StreamingPullResponse>,
    received: std::vec::IntoIter<api::ReceivedMessage>,
    acks: mpsc::Sender<Bytes>,
    acknowledging: JoinHandle<Result<(), Error>>,
}

#[derive(Debug)]
pub struct PubSubDelivery {
    received: api::ReceivedMessage,
    acks: mpsc::Sender<Bytes>,
}

impl PubSub {
    /// The server at `host:port`.
    ///
    /// # Errors
    /// When that is no address.
    pub fn at(address: &str) -> Result<Self, Error> {
        Endpoint::from_shared(format!("http://{address}")).map(Self).map_err(failed)
    }

    async fn connect(&self) -> Result<Grpc<Channel>, Error> {
        self.0.connect().await.map(Grpc::new).map_err(failed)
    }

    async fn manage(&self, path: &'static str, name: String, topic: String) -> Result<(), Error> {
        call(&mut self.connect().await?, path, api::Resource { name, topic }).await
    }
}

impl Target for PubSub {
    type Producer = PubSubProducer;
    type Consumer = PubSubConsumer;

    async fn create_queue(&self, queue: &str) -> Result<(), Error> {
        self.manage("/google.pubsub.v1.Publisher/CreateTopic", topic(queue), String::new()).await?;
        self.manage("/google.pubsub.v1.Subscriber/CreateSubscription", subscription(queue), topic(queue))
            .await
    }

    async fn delete_queue(&self, queue: &str) -> Result<(), Error> {
        self.manage("/google.pubsub.v1.Subscriber/DeleteSubscription", subscription(queue), String::new())
            .await?;
        self.manage("/google.pubsub.v1.Publisher/DeleteTopic", topic(queue), String::new()).await
    }

    async fn producer(&self, queue: &str, window: usize) -> Result<PubSubProducer, Error> {
        let (sender, unsent) = mpsc::channel(window);
        tokio::spawn(publish(self.connect().await?, topic(queue), unsent));
        Ok(PubSubProducer(sender))
    }

    async fn consumer(&self, queue: &str, window: usize) -> Result<PubSubConsumer, Error> {
        let first = api::StreamingPullRequest {
            subscription: subscription(queue),
            stream_ack_deadline_seconds: ACK_DEADLINE_SECONDS,
            max_outstanding_messages: window as i64,
            protocol_version: 1,
        };
        let requests = Request::new(stream::iter([first]).chain(stream::pending()));
        let path = PathAndQuery::from_static("/google.pubsub.v1.Subscriber/StreamingPull");
        let mut grpc = self.connect().await?;
        grpc.ready().await.map_err(failed)?;
        let responses = grpc.streaming(requests, path, ProstCodec::default()).await.map_err(failed)?;
        let mut responses: Streaming<api::StreamingPullResponse> = responses.into_inner();
        // The first response shows that the consumer is attached.
        let received = responses.message().await.map_err(failed)?.unwrap_or_default().received_messages;
        let (acks, unsent) = mpsc::channel(window);
        let acknowledging = tokio::spawn(acknowledge(grpc, subscription(queue), unsent));
        Ok(PubSubConsumer { responses, received: received.into_iter(), acks, acknowledging })
    }
}

impl Producer for PubSubProducer {
    type Confirmation = Map<oneshot::Receiver<Sent>, fn(Result<Sent, oneshot::error::RecvError>) -> Sent>;

    async fn send(&mut self, body: Vec<u8>) -> Result<Self::Confirmation, SendError> {
        let (confirm, confirmation) = oneshot::channel();
        self.0.send((body, confirm)).await.map_err(broken)?;
        let flatten: fn(Result<Sent, _>) -> Sent = |sent| sent.map_err(broken)?;
        Ok(confirmation.map(flatten))
    }

    async fn close(self) -> Result<(), Error> {
        Ok(())
    }
}

impl Consumer for PubSubConsumer {
    type Delivery = PubSubDelivery;

    async fn next(&mut self) -> Result<Option<PubSubDelivery>, Error> {
        loop {
            if let Some(received) = self.received.next() {
                return Ok(Some(PubSubDelivery { received, acks: self.acks.clone() }));
            }
            let Some(response) = self.responses.message().await.map_err(failed)? else { return Ok(None) };
            self.received = response.received_messages.into_iter();
        }
    }

    async fn close(self) -> Result<(), Error> {
        drop(self.acks);
        self.acknowledging.await.map_err(failed)?
    }
}

impl Delivery for PubSubDelivery {
    fn body(&self) -> &[u8] {
        &self.received.message.data
    }

    /// Pub/Sub says so only with a dead-letter policy.
    fn is_repeated(&self) -> bool {
        false
    }

    async fn ack(self) -> Result<(), Error> {
        self.acks.send(self.received.ack_id).await.map_err(|_| failed("an acknowledgement has failed"))
    }
}

async fn publish(
    mut grpc: Grpc<Channel>,
    topic: String,
    mut unsent: mpsc::Receiver<(Vec<u8>, oneshot::Sender<Sent>)>,
) {
    let mut waiting = Vec::new();
    while !waiting.is_empty() || gather(&mut unsent, &mut waiting).await {
        // All bodies of a load have the same size.
        let count = (BATCH_BYTES_MAX / waiting[0].0.len().max(1)).clamp(1, waiting.len());
        let batch = waiting.drain(..count).map(|(data, confirm)| (api::PubsubMessage { data }, confirm));
        let (messages, confirms): (Vec<_>, Vec<_>) = batch.unzip();
        let request = api::PublishRequest { topic: topic.clone(), messages };
        let sent = call(&mut grpc, "/google.pubsub.v1.Publisher/Publish", request).await;
        let sent = sent.map_err(|error| SendError::Unknown { message: error.to_string() });
        for confirm in confirms {
            // This fails if the load is over.
            let _ = confirm.send(sent.clone());
        }
    }
}

async fn acknowledge(
    mut grpc: Grpc<Channel>,
    subscription: String,
    mut unsent: mpsc::Receiver<Bytes>,
) -> Result<(), Error> {
    loop {
        let mut request = api::AcknowledgeRequest { subscription: subscription.clone(), ack_ids: Vec::new() };
        if !gather(&mut unsent, &mut request.ack_ids).await {
            return Ok(());
        }
        call(&mut grpc, "/google.pubsub.v1.Subscriber/Acknowledge", request).await?;
    }
}

/// Fills an empty batch. `false`: nothing more comes.
async fn gather<T>(unsent: &mut mpsc::Receiver<T>, batch: &mut Vec<T>) -> bool {
    let count_max = unsent.max_capacity().min(BATCH_MAX);
    unsent.recv_many(batch, count_max).await;
    let fill = async { while unsent.recv_many(batch, count_max - batch.len()).await > 0 {} };
    let _ = tokio::time::timeout(LINGER, fill).await;
    !batch.is_empty()
}

async fn call(
    grpc: &mut Grpc<Channel>,
    path: &'static str,
    request: impl prost::Message + 'static,
) -> Result<(), Error> {
    grpc.ready().await.map_err(failed)?;
    let response = grpc.unary(Request::new(request), PathAndQuery::from_static(path), ProstCodec::default());
    response.await.map(tonic::Response::into_inner).map_err(failed)
}

fn topic(queue: &str) -> String {
    format!("projects/default/topics/{queue}")
}

fn subscription(queue: &str) -> String {
    format!("projects/default/subscriptions/{queue}")
}

fn failed(why: impl std::fmt::Display) -> Error {
    Error::failed("pubsub", why)
}

fn broken(why: impl std::fmt::Display) -> SendError {
    SendError::Broken { message: why.to_string() }
}
