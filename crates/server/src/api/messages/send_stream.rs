//! `Messages.SendStream`: pipelined sends of one idempotent producer, confirmed in order.
//!
//! The producer numbers its batches. They go to the log in the order of the stream, many at a time. While too
//! many are waiting, the stream is not read, which slows the producer down.
//!
//! A batch is *consumed* if the state machine has used up its number. That includes some rejections, such as
//! a full queue, after which the stream continues. Invariant: after a batch that was not consumed, no later
//! batch is confirmed, and the stream ends with the error. The producer then resends from that batch on, and
//! the state machine recognises by the numbers which batches it already has.

use std::sync::Arc;

use phalanx_proto::v1;
use phalanx_proto::v1::confirmation;
use phalanx_raft::Leadership;
use phalanx_state_machine::command::{Command, CommandKind, Send};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::reply::{Rejection, Reply};
use tokio::sync::{mpsc, watch};
use tonic::{Request, Response, Status, Streaming};

use super::limits::{STREAM_COMMANDS_MAX, STREAM_WRITE_DEADLINE};
use super::send::{name_sender, sent_to_proto};
use super::{
    FrameStream, MessagesApi, Pipeline, accept_encoded, check_large_headers, first_frame, frame_channel,
    queue_target, relay, stored_reply,
};
use crate::auth::authorize::{self, Principal};
use crate::convert;
use crate::platform;
use crate::replica::batcher::{Urgency, WriteError};
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, LocalQueue, Route};
use crate::status;

type Sender = mpsc::Sender<Result<v1::SendStreamResponse, Status>>;

pub(in crate::api) async fn send_stream(
    api: &MessagesApi,
    request: Request<Streaming<v1::SendStreamRequest>>,
) -> Result<Response<FrameStream<v1::SendStreamResponse>>, Status> {
    let caller = api.caller(&request)?;
    let mut inbound = request.into_inner();
    let first = first_frame(&mut inbound).await?;
    let open = first.open.clone().unwrap_or_default();
    let rule = &authorize::SEND_STREAM;
    api.state.admit(&caller, rule, &queue_target(&open.namespace, &open.queue))?;
    if first.open.is_none() {
        return Err(status::invalid("open", "must be in the first frame"));
    }
    let namespace = convert::namespace(&open.namespace)?;
    let queue = convert::queue_name("open.queue", &open.queue)?;
    let producer = convert::id("open.producer_id", &open.producer_id)?;
    let route = router::resolve(&api.state, &caller, namespace, queue).await?;
    let namespace = namespace.to_owned();
    let queue = queue.to_owned();
    let response = match route {
        Route::Remote(remote) => relay(&caller, remote, rule, first, inbound).await?,
        Route::Local(local) => {
            let (sender, frames) = frame_channel();
            let state = Arc::clone(&api.state);
            let to = format!("{namespace}/{queue}");
            let session = SendSession::new(local, producer, caller.principal.clone(), to, state);
            platform::spawn(session.run(first, inbound, sender));
            Response::new(frames)
        }
    };
    Ok(response
        .map(|frames| api.state.while_allowed((&caller, rule), &queue_target(&namespace, &queue), frames)))
}

/// One producer's stream, on the leader of the queue's shard.
struct SendSession {
    local: LocalQueue,
    producer: Id128,
    principal: Principal,
    /// `namespace/queue`, which the messages' checksums cover.
    queue_path: String,
    state: Arc<NodeState>,
    leadership: watch::Receiver<Leadership>,
    /// The Raft term in which the stream was opened.
    term: u64,
    /// The batches in flight, tagged with their numbers.
    pipeline: Pipeline<u64>,
    /// Confirmations that have not been sent yet.
    confirmed: Vec<v1::Confirmation>,
    /// Whether the session has stopped reading frames.
    is_input_closed: bool,
    /// The number and error of a batch that was rejected before it reached the log. Number 0 means that the
    /// error concerns no batch. The stream ends with this error once all earlier batches have their replies.
    pending_rejection: Option<(u64, Status)>,
    /// The stream ends with this status once all confirmations are sent.
    end: Option<Status>,
}

impl SendSession {
    fn new(
        local: LocalQueue,
        producer: Id128,
        principal: Principal,
        queue_path: String,
        state: Arc<NodeState>,
    ) -> Self {
        let leadership = local.replica.group.leadership();
        let term = leadership.borrow().term;
        let pipeline = Pipeline::new(local.replica.batcher.clone());
        Self {
            local,
            producer,
            principal,
            queue_path,
            state,
            leadership,
            term,
            pipeline,
            confirmed: Vec::new(),
            is_input_closed: false,
            pending_rejection: None,
            end: None,
        }
    }

    async fn run(
        mut self,
        first: v1::SendStreamRequest,
        mut inbound: Streaming<v1::SendStreamRequest>,
        sender: Sender,
    ) {
        self.handle_frame(first).await;
        while !self.is_done() {
            if !self.step(&mut inbound, &sender).await {
                // The producer has disconnected. Its next stream will tell it what became of its batches.
                return;
            }
        }
        if let Some(end) = self.end {
            // This fails if the producer has just disconnected.
            let _ = sender.send(Err(end)).await;
        }
    }

    /// Handles one event. Returns `false` if the producer has disconnected.
    async fn step(&mut self, inbound: &mut Streaming<v1::SendStreamRequest>, sender: &Sender) -> bool {
        let can_read_input =
            !self.is_input_closed && self.pipeline.takes_more() && self.confirmed.len() < STREAM_COMMANDS_MAX;
        let can_confirm = self.end.is_none() && self.confirmed.len() < STREAM_COMMANDS_MAX;
        tokio::select! {
            biased;
            () = sender.closed() => return false,
            () = self.state.stop.cancelled(), if self.end.is_none() => {
                self.end = Some(status::unavailable("the node is stopping"));
            }
            (number, reply) = self.pipeline.next(), if can_confirm => {
                self.confirm(number, reply);
                while self.end.is_none() && let Some((number, reply)) = self.pipeline.try_next() {
                    self.confirm(number, reply);
                }
            }
            permit = sender.reserve(), if !self.confirmed.is_empty() => {
                let Ok(permit) = permit else { return false };
                permit.send(Ok(v1::SendStreamResponse { confirmations: std::mem::take(&mut self.confirmed) }));
            }
            frame = inbound.message(), if can_read_input => match frame {
                Ok(Some(frame)) => self.handle_frame(frame).await,
                Ok(None) => self.is_input_closed = true,
                // The frame cannot be accepted, for example because it is too large, and the producer must
                // learn why. If it has disconnected instead, `sender` is closed.
                Err(error) => self.reject_batch(0, error),
            },
            () = wait_term_end(&mut self.leadership, self.term), if !self.is_input_closed => {
                // Batches in flight still get their confirmations. Then the producer goes to the new leader.
                self.reject_batch(0, self.local.replica.not_leader());
            }
        }
        true
    }

    /// Whether the stream can end: either all batches are confirmed, or the stream has failed and all
    /// confirmations before the failure are sent. Once the pipeline is empty, this also turns a pending
    /// rejection into that failure.
    fn is_done(&mut self) -> bool {
        if self.end.is_none() && self.is_input_closed && self.pipeline.is_empty() {
            let Some((number, error)) = self.pending_rejection.take() else {
                return self.confirmed.is_empty();
            };
            self.fail(number, error);
        }
        self.end.is_some() && self.confirmed.is_empty()
    }

    /// Validates the batches of a frame, and submits them in order.
    async fn handle_frame(&mut self, frame: v1::SendStreamRequest) {
        let level = self.local.replica.clock.level();
        for batch in frame.batches {
            let messages = match batch.number {
                0 => Err(status::invalid("batches.number", "must be at least 1")),
                _ => accept_encoded(
                    batch.messages,
                    &self.queue_path,
                    self.local.settings.body_bytes_max,
                    crate::convert::priority_level(level, self.local.is_declared),
                )
                .and_then(|messages| {
                    check_large_headers(&self.state, messages.iter().map(|message| &message.payload))?;
                    super::parts::accept(&self.queue_path, &self.local.settings, messages)
                }),
            };
            let mut send = Send {
                uid: self.local.uid,
                producer: Some(self.producer),
                producer_sequence: batch.number,
                mandatory: batch.mandatory,
                ..Send::default()
            };
            if self.local.is_topic {
                name_sender(&mut send, level, &self.principal);
            }
            match messages {
                Ok(messages) => send.messages = messages,
                Err(error) => match was_applied(&self.local, &send).await {
                    // This is the retry of a batch that was accepted earlier. Submit it without messages: the
                    // state machine returns its stored reply.
                    Ok(true) => {}
                    Ok(false) => return self.reject_batch(batch.number, error),
                    Err(error) => return self.reject_batch(batch.number, error),
                },
            }
            self.pipeline.push(batch.number, Urgency::Now, Command::from(CommandKind::Send(send)));
        }
    }

    /// Stops reading. The stream fails with `error` once all earlier batches have their replies.
    fn reject_batch(&mut self, number: u64, error: Status) {
        self.is_input_closed = true;
        self.pending_rejection.get_or_insert((number, error));
    }

    /// Queues the confirmation of a batch, and fails the stream unless the batch was consumed.
    fn confirm(&mut self, number: u64, reply: Result<Reply, WriteError>) {
        match reply {
            Ok(Reply::Sent(sent)) => {
                let result = Some(confirmation::Result::Sent(sent_to_proto(sent)));
                self.confirmed.push(v1::Confirmation { number, result });
            }
            Ok(Reply::Rejected(rejection)) if is_consumed(&rejection) => {
                let failure = failure(&status::from_rejection(&rejection), true);
                self.confirmed.push(v1::Confirmation { number, result: Some(failure) });
            }
            Ok(other) => self.fail(number, status::unexpected_reply(other)),
            Err(error) => self.fail(number, Status::from(error)),
        }
    }

    /// Ends the stream with `error`, after a failed confirmation for batch `number` unless that is 0.
    fn fail(&mut self, number: u64, error: Status) {
        self.is_input_closed = true;
        if number > 0 {
            let result = Some(failure(&error, false));
            self.confirmed.push(v1::Confirmation { number, result });
        }
        self.end = Some(error);
    }
}

/// Resolves when a later term than `term` has begun. A leader that briefly loses its quorum keeps its
/// streams.
async fn wait_term_end(leadership: &mut watch::Receiver<Leadership>, term: u64) {
    // An error means that the group has stopped, which ends the stream as well.
    let _ = leadership.wait_for(|now| now.term > term).await;
}

/// Whether a batch that fails validation now was already applied in an earlier attempt.
async fn was_applied(local: &LocalQueue, send: &Send) -> Result<bool, Status> {
    if send.producer_sequence == 0 {
        return Ok(false);
    }
    let deadline = local.replica.batcher.deadline_after(STREAM_WRITE_DEADLINE);
    Ok(stored_reply(local, send.clone(), deadline).await?.is_some())
}

/// Whether the state machine has used up the number of the rejected batch, so that the next batch can follow.
fn is_consumed(rejection: &Rejection) -> bool {
    match rejection {
        Rejection::Invalid(_)
        | Rejection::QueueFull(_)
        | Rejection::Unroutable(_)
        | Rejection::DedupFull(_)
        | Rejection::Duplicate => true,
        Rejection::QueueGone
        | Rejection::Moved
        | Rejection::SequenceGap { .. }
        | Rejection::ProducerForgotten
        | Rejection::TooManyProducers(_)
        | Rejection::ProducerFenced { .. }
        | Rejection::NotLatest { .. }
        | Rejection::HasSubscriptions
        | Rejection::ConsumerReplaced
        | Rejection::NotAttached
        | Rejection::TooManyConsumers
        | Rejection::Exclusive
        | Rejection::OverQuota(_)
        | Rejection::AlreadyExists(_)
        | Rejection::NotFound
        | Rejection::VersionMismatch { .. }
        | Rejection::LeaseOver { .. }
        | Rejection::GroupHeld
        | Rejection::HoldLost
        | Rejection::Unsupported => false,
    }
}

fn failure(error: &Status, consumed: bool) -> confirmation::Result {
    confirmation::Result::Failure(status::to_failure(error, consumed))
}
