//! Calls that are made once and never repeated, with only the generated protocol code.
//!
//! So a call that succeeded took effect exactly once, in one incarnation of the queue. A repetition that
//! arrives late could reach the next one.

use std::time::Duration;

use bytes::Bytes;
use phalanx_proto::v1;
use phalanx_proto::v1::confirmation;
use phalanx_proto::v1::messages_client::MessagesClient;
use phalanx_proto::v1::queues_client::QueuesClient;
use prost::Message as _;
use tonic::Status;
use tonic_types::StatusExt as _;

use super::Actor;
use super::nodes::Nodes;
use super::receiver::{protocol_action, settle_outcome};
use crate::history::{Action, Outcome, RawSendResult, SettleResult};

/// Deadline of a call. It covers some elections, and a shard that follows the catalog.
const ATTEMPT_DEADLINE: Duration = Duration::from_millis(2_500);

/// Why a call did not succeed.
pub(super) enum CallError {
    /// There is no such queue.
    QueueGone,
    /// The call had no effect.
    Refused,
    /// The call may have taken effect, or may still do so.
    Unknown(String),
}

/// Makes each call once.
pub(super) struct SingleAttemptClient {
    nodes: Nodes,
}

impl SingleAttemptClient {
    pub fn new(actor: &Actor) -> Self {
        Self { nodes: Nodes::of(actor, ATTEMPT_DEADLINE) }
    }

    /// Creates the queue, and returns its uid.
    pub async fn create(&mut self, actor: &mut Actor, settings: v1::QueueSettings) -> Result<u64, CallError> {
        let mut node = QueuesClient::new(self.nodes.pick(&mut actor.random));
        let settings = Some(settings);
        let ask = v1::CreateQueueRequest { name: actor.queue.name(), settings, ..Default::default() };
        let answer = self.answer(node.create_queue(ask)).await?;
        Ok(answer.uid)
    }

    pub async fn delete(&mut self, actor: &mut Actor) -> Result<(), CallError> {
        let mut node = QueuesClient::new(self.nodes.pick(&mut actor.random));
        let ask = v1::DeleteQueueRequest { name: actor.queue.name(), ..Default::default() };
        self.answer(node.delete_queue(ask)).await.map(|_| ())
    }

    /// Sends `batches` of one message each on a stream of their own, numbered from `first`. Returns the
    /// results that arrived, in order.
    pub async fn send(
        &mut self,
        actor: &mut Actor,
        producer: u64,
        first: u64,
        batches: Vec<v1::Message>,
    ) -> (Vec<RawSendResult>, Result<(), CallError>) {
        let mut node = MessagesClient::new(self.nodes.pick(&mut actor.random));
        let count = batches.len();
        let numbered = (first..).zip(batches);
        let batches = numbered
            .map(|(number, message)| v1::ProducerBatch {
                number,
                messages: vec![message.encode_to_vec().into()],
                ..Default::default()
            })
            .collect();
        let open =
            v1::ProducerOpen { queue: actor.queue.name(), producer_id: id(producer), ..Default::default() };
        let frame = v1::SendStreamRequest { open: Some(open), batches };
        let mut stored = Vec::new();
        let confirmed = async {
            let frames = futures::stream::iter([frame]);
            let mut answers = node.send_stream(frames).await?.into_inner();
            while let Some(answer) = answers.message().await? {
                for confirmation in answer.confirmations {
                    match confirmation.result {
                        Some(confirmation::Result::Sent(sent)) => stored.push(send_result(&sent)),
                        other => return Err(Status::unknown(format!("{other:?}"))),
                    }
                }
            }
            if stored.len() < count { Err(Status::unknown("the stream ended early")) } else { Ok(().into()) }
        };
        let end = answer(confirmed).await;
        self.look(&end);
        (stored, end)
    }

    /// Asks for up to `count` messages.
    pub async fn receive(
        &mut self,
        actor: &mut Actor,
        holder: u64,
        count: u32,
    ) -> Result<Vec<v1::Delivery>, CallError> {
        let mut node = MessagesClient::new(self.nodes.pick(&mut actor.random));
        let ask = v1::ReceiveRequest {
            queue: actor.queue.name(),
            consumer_id: id(holder),
            max_messages: count,
            wait_ms: actor.random.within(0..200),
            ..Default::default()
        };
        let answer = self.answer(node.receive(ask)).await?;
        Ok(answer.deliveries)
    }

    /// Sends a prepared receive request.
    pub async fn receive_with(
        &mut self,
        actor: &mut Actor,
        request: v1::ReceiveRequest,
    ) -> Result<Vec<v1::Delivery>, CallError> {
        let mut node = MessagesClient::new(self.nodes.pick(&mut actor.random));
        Ok(self.answer(node.receive(request)).await?.deliveries)
    }

    /// Acknowledges a message and sets the state of its group in one transaction. 0 clears the state.
    pub async fn ack_and_set_state(
        &mut self,
        actor: &mut Actor,
        holder: u64,
        token: u64,
        state: u64,
    ) -> Result<Outcome<SettleResult>, CallError> {
        let mut node = MessagesClient::new(self.nodes.pick(&mut actor.random));
        let state = if state == 0 { Bytes::new() } else { Bytes::copy_from_slice(&state.to_be_bytes()) };
        let settle = v1::TransactSettle {
            queue: actor.queue.name(),
            consumer_id: id(holder),
            acked: vec![token],
            kept: vec![v1::KeptState { token, state }],
            ..Default::default()
        };
        let ask = v1::TransactRequest {
            request_id: id(actor.shared.new_id()),
            settles: vec![settle],
            ..Default::default()
        };
        self.answer(node.transact(ask)).await.map(|_| Outcome::Known(SettleResult::Done))
    }

    pub async fn settle(
        &mut self,
        actor: &mut Actor,
        holder: u64,
        token: u64,
        action: Action,
    ) -> Result<Outcome<SettleResult>, CallError> {
        let mut node = MessagesClient::new(self.nodes.pick(&mut actor.random));
        let (kind, delay_ms) = protocol_action(action);
        let tokens = vec![v1::TokenRange { first: token, last: token }];
        let item = v1::SettleItem { action: kind as i32, tokens, delay_ms, ..Default::default() };
        let ask = v1::SettleRequest {
            queue: actor.queue.name(),
            consumer_id: id(holder),
            items: vec![item],
            ..Default::default()
        };
        let answer = self.answer(node.settle(ask)).await?;
        Ok(settle_outcome(&answer, token, kind))
    }

    /// Redrives parked messages. Errors are ignored: later deliveries show whether it worked.
    pub async fn redrive(&mut self, actor: &mut Actor) {
        let mut node = QueuesClient::new(self.nodes.pick(&mut actor.random));
        let ask = v1::RedriveRequest { name: actor.queue.name(), ..Default::default() };
        let _ = self.answer(node.redrive(ask)).await;
    }

    async fn answer<T>(
        &mut self,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, CallError> {
        let answer = answer(call).await;
        self.look(&answer);
        answer
    }

    /// Uses another node next time if the call failed.
    fn look<T>(&mut self, answer: &Result<T, CallError>) {
        if matches!(answer, Err(CallError::Refused | CallError::Unknown(_))) {
            self.nodes.failed();
        }
    }
}

async fn answer<T>(call: impl Future<Output = Result<tonic::Response<T>, Status>>) -> Result<T, CallError> {
    match tokio::time::timeout(ATTEMPT_DEADLINE, call).await {
        Err(_) => Err(CallError::Unknown("no answer".to_owned())),
        Ok(Err(status)) => Err(failed(&status)),
        Ok(Ok(response)) => Ok(response.into_inner()),
    }
}

/// Classifies an error by the reason that a node gave. A status without such a reason says nothing about the
/// effect.
fn failed(status: &Status) -> CallError {
    let reason = status.get_details_error_info().filter(|info| info.domain == "phalanx");
    match reason.as_ref().map(|info| info.reason.as_str()) {
        Some("QUEUE_NOT_FOUND" | "QUEUE_GONE") => CallError::QueueGone,
        Some(
            "QUEUE_NOT_READY" | "ALREADY_EXISTS" | "NOT_LEADER" | "NO_LEADER" | "PEER_UNREACHABLE"
            | "OVERLOADED" | "UNAVAILABLE",
        ) => CallError::Refused,
        Some(_) | None => CallError::Unknown(format!("{:?}: {}", status.code(), status.message())),
    }
}

pub(super) fn id(number: u64) -> Bytes {
    Bytes::copy_from_slice(&u128::from(number).to_be_bytes())
}

fn send_result(sent: &v1::SendResponse) -> RawSendResult {
    let repeated = sent.repeated;
    match sent.duplicates.first() {
        Some(duplicate) => RawSendResult { sequence: duplicate.original_sequence, duplicate: true, repeated },
        None => RawSendResult { sequence: sent.first_sequence, duplicate: false, repeated },
    }
}
