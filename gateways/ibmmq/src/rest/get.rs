//! `DELETE .../message`: a destructive get.
//!
//! The message is leased first, and acknowledged only if it can be put into a response and the client is
//! still waiting. The response follows the acknowledgement, so a message that a client has received is gone
//! from the queue. If the outcome of the acknowledgement stays unknown, the client gets the message with a
//! warning, because this node may have the only copy.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, StatusCode};
use phalanx_client::limits::RECEIVE_WAIT_MAX;
use phalanx_client::{
    AccessAction, GroupMode, Id, Message, ReceiveOptions, ReceivedMessage, SettleItem, SettleOutcome,
};
use phalanx_gateway::Reservation;
use phalanx_gateway::http::ResponseBody;
use phalanx_gateway::message_ids::MessageIds;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::removal::{self, Removal};
use super::{Call, Outcome, destination, empty_response, no_memory};
use crate::errors::{Error, Reason};
use crate::limits::GETS_MAX;
use crate::message::StoredMessage;
use crate::message::ids::Position;

/// Long enough for an acknowledgement to outlast a failover.
const LEASE: Duration = Duration::from_secs(30);
/// Between attempts to put a message back.
const PUT_BACK_PAUSE: Duration = Duration::from_secs(1);
/// How long a stopping node waits for an acknowledgement. The response must still fit into its drain.
const STOP_GRACE: Duration = Duration::from_secs(2);
/// Tells a client that its message may also be delivered to another one.
const REMOVAL_HEADER: &str = "phalanx-removal";

/// Closed when the client has gone.
type Responder = oneshot::Sender<Outcome>;

struct Get {
    call: Call,
    queue: String,
    selector: String,
    ids: Arc<MessageIds>,
    consumer: Id,
    deadline: Instant,
    _memory: Reservation,
}

pub(super) async fn get(call: Call) -> Outcome {
    let queue = destination::queue(&call, AccessAction::Receive).await?;
    let tasks = call.state.gets.clone();
    if tasks.len() >= GETS_MAX {
        return Err(Reason::Unavailable.because(format!("This node serves {GETS_MAX} gets already.")));
    }
    let ids = call.state.message_ids.ids(queue.uid).await?;
    let get = Get {
        selector: call.query.conditions(&ids, queue.uid).join(" and "),
        ids,
        queue: queue.name,
        consumer: call.client.random_id(),
        deadline: Instant::now() + call.query.wait,
        _memory: call.state.memory.admit_stream().ok_or_else(no_memory)?,
        call,
    };
    let (responder, response) = oneshot::channel();
    tasks.spawn(Box::pin(get.run(responder)));
    response.await.unwrap_or_else(|_| Err(Reason::OutcomeUnknown.because("The get was aborted.")))
}

impl Get {
    async fn run(self, mut responder: Responder) {
        match self.lease(&mut responder).await {
            Ok(Some(received)) => self.deliver(received, responder).await,
            other => drop(responder.send(other.map(|_| empty_response(StatusCode::NO_CONTENT)))),
        }
    }

    async fn lease(&self, responder: &mut Responder) -> Result<Option<ReceivedMessage>, Error> {
        loop {
            let mut options = ReceiveOptions::default();
            options.request_id = Some(self.call.client.random_id());
            options.wait = self.deadline.saturating_duration_since(Instant::now()).min(RECEIVE_WAIT_MAX);
            options.lease = Some(LEASE);
            options.group_mode = GroupMode::Labels;
            options.selector.clone_from(&self.selector);
            let received = tokio::select! {
                biased;
                error = self.interruption(responder) => {
                    self.abandon(options).await;
                    return Err(error);
                }
                received = self.call.client.receive_as(&self.queue, self.consumer, options.clone()) => {
                    received?.pop()
                }
            };
            if received.is_some() || Instant::now() >= self.deadline {
                return Ok(received);
            }
        }
    }

    async fn interruption(&self, responder: &mut Responder) -> Error {
        tokio::select! {
            () = responder.closed() => Reason::Unavailable.because("The client has gone."),
            () = self.call.state.shutdown.cancelled() => Reason::Unavailable.because("The node is stopping."),
            why = self.call.caller.ended() => Reason::WrongCredentials.because(why),
        }
    }

    /// A cancelled receive may have leased a message. Retrying the receive reveals which.
    async fn abandon(&self, mut options: ReceiveOptions) {
        options.wait = Duration::ZERO;
        let repeated = self.call.client.receive_as(&self.queue, self.consumer, options).await;
        for received in repeated.unwrap_or_default() {
            self.release(received.token).await;
        }
    }

    async fn deliver(&self, received: ReceivedMessage, responder: Responder) {
        // For the message and its response. After the acknowledgement, a refusal would cost it its place.
        let Some(memory) = self.call.state.response_memory.try_reserve(2 * received.message.size()) else {
            drop(received.message);
            self.release(received.token).await;
            return drop(responder.send(Err(no_memory())));
        };
        let position = Position::new(&self.ids, received.queue_uid.unwrap_or_default(), received.sequence);
        let stored = StoredMessage::new(&received.message, position, received.enqueued_ms);
        let response = match stored.response(self.call.route.version, &self.call.route.queue_manager) {
            _ if responder.is_closed() => return self.release(received.token).await,
            Ok(response) => self.remove(&received).await.map(|removal| (removal, response)),
            Err(error) => Err(error),
        };
        let response = match response {
            Ok((Removal::Removed, response)) => response,
            Ok((Removal::NotRemoved, _)) => {
                let error = Reason::Unavailable.because("The message could not be removed in time.");
                return drop(responder.send(Err(error)));
            }
            Ok((Removal::Unknown, mut response)) => {
                let sequence = received.sequence;
                tracing::warn!(queue = self.queue, sequence, "a get is in doubt: its message may come twice");
                response.headers_mut().insert(REMOVAL_HEADER, HeaderValue::from_static("unknown"));
                response
            }
            Err(error) => {
                self.release(received.token).await;
                return drop(responder.send(Err(error)));
            }
        };
        let (report_unsent, unsent) = oneshot::channel();
        let response = response.map(|body| match body.is_empty() {
            // An empty body is never written, so it would always count as unsent.
            true => ResponseBody::default(),
            false => ResponseBody::counted(body, memory)
                .if_unsent(move || report_unsent.send(()).unwrap_or_default()),
        });
        if responder.send(Ok(response)).is_err() || unsent.await.is_ok() {
            let expiry_ms = stored.expiry_ms();
            self.put_back(received.message, expiry_ms).await;
        }
    }

    async fn remove(&self, received: &ReceivedMessage) -> Result<Removal, Error> {
        let stopped = async {
            self.call.state.shutdown.cancelled().await;
            tokio::time::sleep(STOP_GRACE).await;
        };
        tokio::select! {
            biased;
            removal = self.acknowledge(received) => removal,
            () = stopped => Ok(Removal::Unknown),
        }
    }

    async fn acknowledge(&self, received: &ReceivedMessage) -> Result<Removal, Error> {
        let items = [SettleItem::ack(received.token)];
        match self.call.client.settle_as(&self.queue, self.consumer, &items).await {
            Ok(outcomes) if outcomes == [SettleOutcome::Acked] => return Ok(Removal::Removed),
            Ok(outcomes) if outcomes == [SettleOutcome::LeaseOver] => return Ok(Removal::NotRemoved),
            Err(error) if !error.is_outcome_unknown() => return Err(error.into()),
            _ => {}
        }
        let own = self.call.own_client();
        Ok(Box::pin(removal::resolve(&own, &self.queue, self.consumer, received)).await)
    }

    /// Counts no attempt. It is in the gateway's name, because the caller may have lost its permissions.
    async fn release(&self, token: u64) {
        let items = [SettleItem::release(token)];
        if let Err(error) = self.call.own_client().settle_as(&self.queue, self.consumer, &items).await {
            tracing::debug!(queue = self.queue, %error, "a message returns when its lease ends");
        }
    }

    /// Puts back a message that has left the queue, or may have, without reaching the client.
    async fn put_back(&self, message: Message, expiry_ms: Option<u64>) {
        let ttl = expiry_ms.map(Duration::from_millis);
        let message = Message { ttl, delay: None, deduplication_id: String::new(), ..message };
        let own = self.call.own_client();
        let request_id = own.random_id();
        while let Err(error) = own.send_with_id(&self.queue, [message.clone()], request_id).await {
            let is_transient = error.is_retryable() || error.is_outcome_unknown();
            if !is_transient || self.call.state.shutdown.is_cancelled() {
                tracing::error!(queue = self.queue, %error, "a message that no client has got may be lost");
                return;
            }
            tokio::time::sleep(PUT_BACK_PAUSE).await;
        }
    }
}
