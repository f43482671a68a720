//! The life cycle of one consumer's stream, on the leader of the queue's shard: attach, serve, detach.
//!
//! The session makes sure that the state machine never keeps a consumer attached without a stream, because it
//! would go on assigning messages to it. [`AttachedStream`] does the work between the attach and the detach.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use phalanx_proto::v1;
use phalanx_state_machine::command::{Command, CommandKind, Detach, DetachWait};
use phalanx_state_machine::reply::{Rejection, Reply};
use tokio::sync::{mpsc, oneshot};
use tonic::{Status, Streaming};

use super::AttachRequest;
use super::attached_stream::AttachedStream;
use crate::auth::access::{Allowance, Holder, InFlightReservation};
use crate::net::listener::response_budget::ResponseMemory;
use crate::replica::batcher::WriteError;
use crate::replica::dispatch::{ListedStream, RegisterError, StreamEnd, StreamRecord};
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::status::{self, Reason};

pub(super) type Sender = mpsc::Sender<Result<v1::ConsumeResponse, Status>>;

/// Delay between two attempts to detach.
const DETACH_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A consumer's session, from the attach to the detach.
pub(super) struct ConsumeSession {
    pub(super) local: LocalQueue,
    pub(super) attach_request: AttachRequest,
    /// Limits the consumer's window by the caller's quota.
    pub(super) allowance: Allowance,
    /// The share of the quota that the initial window takes.
    _reserved: InFlightReservation,
    pub(super) state: Arc<NodeState>,
    /// The limit on memory for responses. `None` if the caller is a gateway or another node.
    pub(super) memory: Option<Arc<ResponseMemory>>,
    /// Raft term in which the session began. The attach has this term, or a later one.
    term: u64,
}

/// Why a stream ended.
pub(super) enum SessionEnd {
    /// The client has detached cleanly.
    Clean,
    /// The client disconnected.
    Disconnected,
    /// The stream failed with this status. The consumer keeps its leases for the reconnect grace period.
    Failed(Status),
    /// The dispatcher ended the stream.
    EndedByDispatcher(StreamEnd),
}

impl SessionEnd {
    /// Whether the client is still alive, and is expected to attach again.
    pub(super) fn is_resumed(&self) -> bool {
        match self {
            Self::EndedByDispatcher(reason) => {
                matches!(reason, StreamEnd::LeaderChanged | StreamEnd::Detached)
            }
            Self::Failed(error) => status::is_transient(error),
            Self::Clean | Self::Disconnected => false,
        }
    }
}

/// A failed attach.
struct AttachError {
    status: Status,
    /// Whether the state machine may have the consumer attached despite the error, by this attach or by the
    /// one that it replaced.
    may_be_attached: bool,
}

impl ConsumeSession {
    pub(super) fn new(
        local: LocalQueue,
        attach_request: AttachRequest,
        (allowance, reserved): (Allowance, InFlightReservation),
        state: &Arc<NodeState>,
    ) -> Self {
        let term = local.replica.group.leadership().borrow().term;
        Self {
            local,
            attach_request,
            allowance,
            _reserved: reserved,
            state: Arc::clone(state),
            memory: ResponseMemory::current(),
            term,
        }
    }

    /// Attaches, serves the stream, and detaches. The result of the attach is reported through `attached`.
    pub(super) async fn run(
        self,
        first: v1::ConsumeRequest,
        inbound: Streaming<v1::ConsumeRequest>,
        sender: Sender,
        attached: oneshot::Sender<Result<(), Status>>,
    ) {
        let mut stream = match self.attach().await {
            Ok(stream) => stream,
            Err(AttachError { status, may_be_attached }) => {
                // The send fails if the client has disconnected, and then nobody needs the status.
                let _ = attached.send(Err(status));
                if may_be_attached {
                    self.detach(DetachWait::Begin).await;
                }
                return;
            }
        };
        // If the client has disconnected meanwhile, `serve` finds its channel closed.
        let _ = attached.send(Ok(()));
        let end = stream.serve(first, inbound, &sender).await;
        let dispatcher_end = stream.end_reason();
        drop(stream);
        let detaches = needs_detach(&end, dispatcher_end);
        let wait = if end.is_resumed() { DetachWait::Begin } else { DetachWait::None };
        let send_error = async {
            if let Some(error) = self.status_of(end) {
                // This fails if the client has disconnected.
                let _ = sender.send(Err(error)).await;
            }
            drop(sender);
        };
        let detach_if_needed = async {
            if detaches {
                self.detach(wait).await;
                self.count_kept_leases();
            }
        };
        // Run both concurrently, so that a client which does not read cannot delay the detach.
        tokio::join!(send_error, detach_if_needed);
    }

    /// Charges the leases that outlive the stream to the caller's quota. The quota counts the window of a
    /// stream, so they would otherwise escape it.
    fn count_kept_leases(&self) {
        if !(self.attach_request.keep_leases && self.allowance.is_limited()) {
            return;
        }
        let uid = self.local.uid;
        let consumer = self.attach_request.consumer;
        let now_ms = self.local.replica.clock.now_ms();
        // Count under the state machine's lock, so that no settle is applied before its lease is counted.
        self.local.replica.group.read(|machine| {
            let leases = machine.lease_deadlines(uid, consumer);
            let left =
                leases.map(|(token, end_ms)| (token, Duration::from_millis(end_ms.saturating_sub(now_ms))));
            self.allowance.keep_leases((uid, Holder::Consumer(consumer)), left);
        });
    }

    /// Registers the stream with the dispatcher, and then proposes the attach. In this order, the stream
    /// misses no delivery of the attach's own entry.
    async fn attach(&self) -> Result<AttachedStream<'_>, AttachError> {
        let local = &self.local;
        let attach_request = &self.attach_request;
        let replica = &local.replica;
        let registered = self.state.dispatcher.register_stream(
            replica.id(),
            local.uid,
            attach_request.consumer,
            attach_request.incarnation,
        );
        let events = registered.map_err(|error| match error {
            RegisterError::NotLeading => replica.not_leader(),
            RegisterError::TooMany => status::new(Reason::TooManyConsumers, error.to_string()),
        });
        let events = events.map_err(|status| AttachError { status, may_be_attached: false })?;
        let mut is_outcome_unknown = false;
        let status: Status = match replica.batcher.submit(attach_request.command(local.uid)).await {
            Ok(Reply::Attached { lost }) => {
                events.set_attached(attach_request.window.messages);
                return Ok(AttachedStream::new(self, events, lost));
            }
            Ok(other) => status::unexpected_reply(other),
            Err(error) => {
                is_outcome_unknown = matches!(error, WriteError::OutcomeUnknown { .. });
                error.into()
            }
        };
        // Even if this attach failed, the stream that it replaced may still be attached, and has no reader
        // any more. If a third stream has replaced this one in turn, that stream is responsible for the
        // detach.
        let may_be_attached =
            (is_outcome_unknown || events.is_replacement()) && events.end_reason().is_none();
        Err(AttachError { status, may_be_attached })
    }

    /// Adds the stream to the directory that listings of consumers read.
    pub(super) fn list_stream(&self) -> ListedStream {
        let replica = &self.local.replica;
        let attach_request = &self.attach_request;
        let record = StreamRecord {
            consumer: attach_request.consumer,
            name: attach_request.name.clone(),
            user: attach_request.user.clone(),
            address: attach_request.address.clone(),
            term: (replica.id(), replica.group.leadership().borrow().term),
            since_ms: replica.clock.now_ms(),
            acked: AtomicU64::new(0),
            is_auto_ack: attach_request.auto_ack,
        };
        self.state.dispatcher.directory.list(self.local.uid, record, Arc::clone(&replica.clock))
    }

    /// Detaches, and retries until that succeeds or the term is over. Messages that are assigned to an
    /// attached consumer without a stream would reach nobody.
    async fn detach(&self, wait: DetachWait) {
        loop {
            let command = detach_command(self.local.uid, &self.attach_request, false, wait);
            match self.local.replica.batcher.submit(command).await {
                Ok(_) | Err(WriteError::Stopped { .. } | WriteError::TooLarge { .. }) => return,
                Err(WriteError::NotLeader { .. }) if self.term_is_over().await => return,
                Err(
                    WriteError::NotLeader { .. }
                    | WriteError::Overloaded { .. }
                    | WriteError::NoSpace { .. }
                    | WriteError::NotInTime { .. }
                    | WriteError::OutcomeUnknown { .. },
                ) => tokio::time::sleep(DETACH_RETRY_DELAY).await,
            }
        }
    }

    /// Waits until it is known whether this node continues as leader in the same term, as after a brief loss
    /// of the quorum. A new term needs no detach, because it detaches all consumers.
    async fn term_is_over(&self) -> bool {
        let mut leadership = self.local.replica.group.leadership();
        let known = leadership.wait_for(|now| now.term > self.term || now.is_leader);
        match self.state.stop.run_until_cancelled(known).await {
            Some(Ok(now)) => now.term > self.term,
            Some(Err(_)) | None => true,
        }
    }

    /// The error with which the client's stream ends, if any.
    fn status_of(&self, end: SessionEnd) -> Option<Status> {
        match end {
            SessionEnd::Clean | SessionEnd::Disconnected => None,
            SessionEnd::Failed(error) => Some(error),
            SessionEnd::EndedByDispatcher(StreamEnd::Replaced) => {
                Some(status::from_rejection(&Rejection::ConsumerReplaced))
            }
            SessionEnd::EndedByDispatcher(StreamEnd::Detached) => {
                Some(status::from_rejection(&Rejection::NotAttached))
            }
            SessionEnd::EndedByDispatcher(StreamEnd::QueueGone) => {
                Some(status::from_rejection(&Rejection::QueueGone))
            }
            SessionEnd::EndedByDispatcher(StreamEnd::HoldEnded) => {
                Some(status::from_rejection(&Rejection::HoldLost))
            }
            SessionEnd::EndedByDispatcher(StreamEnd::LeaderChanged) => Some(self.local.replica.not_leader()),
            SessionEnd::EndedByDispatcher(StreamEnd::Overflow) => Some(status::overloaded(
                "the stream was read too slowly and was ended; attach again",
                status::RETRY_OVERLOAD,
            )),
        }
    }
}

/// Whether the state machine still has the consumer attached to this stream. `dispatched` is the dispatcher's
/// reason, if it has ended the stream too.
fn needs_detach(end: &SessionEnd, dispatched: Option<StreamEnd>) -> bool {
    let detached = |reason| match reason {
        StreamEnd::Replaced | StreamEnd::Detached | StreamEnd::QueueGone | StreamEnd::HoldEnded => true,
        StreamEnd::Overflow | StreamEnd::LeaderChanged => false,
    };
    match end {
        SessionEnd::Clean => false,
        SessionEnd::EndedByDispatcher(reason) => !detached(*reason),
        SessionEnd::Disconnected | SessionEnd::Failed(_) => !dispatched.is_some_and(detached),
    }
}

/// Builds the `Detach` command. It is `clean` if the client has asked to close.
pub(super) fn detach_command(
    uid: u64,
    attach_request: &AttachRequest,
    clean: bool,
    wait: DetachWait,
) -> Command {
    let consumer = attach_request.consumer;
    let incarnation = attach_request.incarnation;
    let detach = Detach { uid, consumer, incarnation, clean, process_gone: false, wait: wait.into() };
    Command::from(CommandKind::Detach(detach))
}
