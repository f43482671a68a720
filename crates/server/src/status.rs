//! Builds all gRPC error statuses of the server, and reads their details back.
//!
//! Every status carries `google.rpc.ErrorInfo` (domain `phalanx`, a [`Reason`]) and, where a retry may help,
//! `google.rpc.RetryInfo`. Invariant: a status says that nothing was written only where that is certain.
//! Every other failure of a write is [`Reason::OutcomeUnknown`].

use std::collections::HashMap;
use std::time::Duration;

use phalanx_proto::v1;
use phalanx_raft::{ChangeError, ProposeError};
use phalanx_state_machine::ids::{NodeId, RaftGroupId};
use phalanx_state_machine::reply::{Rejection, Reply};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// `ErrorInfo.domain` of every status made here.
pub const DOMAIN: &str = "phalanx";

/// Retry delay when the leader is unknown or has changed.
pub const RETRY_LEADER: Duration = Duration::from_millis(100);
/// Retry delay after an overload, when no better estimate exists.
pub const RETRY_OVERLOAD: Duration = Duration::from_millis(50);
/// Retry delay for a send to a full queue, or to a full disk.
pub const RETRY_FULL: Duration = Duration::from_secs(1);

/// The machine-readable cause of an error, sent as `ErrorInfo.reason`. They are described in docs/errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reason {
    /// A field is malformed or over a limit.
    Invalid,
    /// No queue has that name.
    QueueNotFound,
    /// The queue was deleted. A later queue of that name may exist.
    QueueGone,
    /// The queue is being created: its shard has not confirmed it yet.
    QueueNotReady,
    /// The queue is partitioned, and the call must name one of its parts. Nothing was done.
    QueuePartitioned,
    /// The queue is at its limit.
    QueueFull,
    /// A mandatory message matches no subscription of its topic. Nothing was appended.
    Unroutable,
    /// The name is taken, with other settings or by a queue that is being deleted.
    AlreadyExists,
    /// `if_version` or `if_latest` did not match.
    VersionMismatch,
    /// A watch asked for changes of records that are not retained any more.
    ChangesForgotten,
    /// The request was sent before, and its result has been forgotten.
    Duplicate,
    /// An earlier batch of this producer is missing.
    SequenceGap,
    /// The producer's state was dropped: the outcome of its unconfirmed sends is unknown.
    ProducerForgotten,
    /// The producer has appended with a higher epoch.
    ProducerFenced,
    /// The batch was only for a topic without subscriptions and bindings. Nothing was appended.
    HasSubscriptions,
    /// There is no memory to remember another deduplication or request id.
    DedupFull,
    /// The caller no longer holds a delivery that the transaction was to settle. Nothing was done.
    LeaseOver,
    /// A newer stream of the same consumer took over.
    ConsumerReplaced,
    /// The consumer has no stream here: attach again.
    NotAttached,
    /// The queue has its maximum number of consumers.
    TooManyConsumers,
    /// The namespace would exceed its quota.
    OverQuota,
    /// The queue is exclusive, and another consumer has it.
    Exclusive,
    /// Another consumer holds the ordering group, or has messages of it in flight.
    GroupHeld,
    /// The consumer holds no ordering group: its hold has expired or was released.
    HoldLost,
    /// This version of the node or cluster does not support the call.
    Unsupported,
    /// This replica does not lead the group. Nothing was written.
    NotLeader,
    /// No leader of the group is known now. Nothing was written.
    NoLeader,
    /// The leader's node could not be reached. Nothing was written.
    PeerUnreachable,
    /// Too much is in flight. Nothing was written.
    Overloaded,
    /// The write may or may not have happened: retry it with the same id.
    OutcomeUnknown,
    /// The call timed out. It would not have written anything.
    DeadlineExceeded,
    /// The node is stopping or has not started. Nothing was written.
    Unavailable,
    /// The caller lacks the permission for this call.
    PermissionDenied,
    /// The caller did not authenticate.
    Unauthenticated,
    /// A defect of this node.
    Internal,
}

impl Reason {
    /// All reasons.
    pub const ALL: &[Reason] = &[
        Reason::Invalid,
        Reason::QueueNotFound,
        Reason::QueueGone,
        Reason::QueueNotReady,
        Reason::QueuePartitioned,
        Reason::QueueFull,
        Reason::Unroutable,
        Reason::AlreadyExists,
        Reason::VersionMismatch,
        Reason::ChangesForgotten,
        Reason::Duplicate,
        Reason::SequenceGap,
        Reason::ProducerForgotten,
        Reason::ProducerFenced,
        Reason::HasSubscriptions,
        Reason::DedupFull,
        Reason::LeaseOver,
        Reason::ConsumerReplaced,
        Reason::NotAttached,
        Reason::TooManyConsumers,
        Reason::OverQuota,
        Reason::Exclusive,
        Reason::GroupHeld,
        Reason::HoldLost,
        Reason::Unsupported,
        Reason::NotLeader,
        Reason::NoLeader,
        Reason::PeerUnreachable,
        Reason::Overloaded,
        Reason::OutcomeUnknown,
        Reason::DeadlineExceeded,
        Reason::Unavailable,
        Reason::PermissionDenied,
        Reason::Unauthenticated,
        Reason::Internal,
    ];

    /// The string in `ErrorInfo.reason`, and the gRPC status code that goes with it.
    #[must_use]
    pub fn name_and_code(self) -> (&'static str, Code) {
        match self {
            Reason::Invalid => ("INVALID_ARGUMENT", Code::InvalidArgument),
            Reason::QueueNotFound => ("QUEUE_NOT_FOUND", Code::NotFound),
            Reason::QueueGone => ("QUEUE_GONE", Code::NotFound),
            Reason::QueueNotReady => ("QUEUE_NOT_READY", Code::Unavailable),
            Reason::QueuePartitioned => ("QUEUE_PARTITIONED", Code::FailedPrecondition),
            Reason::QueueFull => ("QUEUE_FULL", Code::ResourceExhausted),
            Reason::Unroutable => ("UNROUTABLE", Code::FailedPrecondition),
            Reason::AlreadyExists => ("ALREADY_EXISTS", Code::AlreadyExists),
            Reason::VersionMismatch => ("VERSION_MISMATCH", Code::FailedPrecondition),
            Reason::ChangesForgotten => ("CHANGES_FORGOTTEN", Code::OutOfRange),
            Reason::Duplicate => ("DUPLICATE", Code::AlreadyExists),
            Reason::SequenceGap => ("SEQUENCE_GAP", Code::FailedPrecondition),
            Reason::ProducerForgotten => ("PRODUCER_FORGOTTEN", Code::FailedPrecondition),
            Reason::ProducerFenced => ("PRODUCER_FENCED", Code::FailedPrecondition),
            Reason::HasSubscriptions => ("HAS_SUBSCRIPTIONS", Code::FailedPrecondition),
            Reason::DedupFull => ("DEDUP_FULL", Code::ResourceExhausted),
            Reason::LeaseOver => ("LEASE_OVER", Code::Aborted),
            Reason::ConsumerReplaced => ("CONSUMER_REPLACED", Code::Aborted),
            Reason::NotAttached => ("NOT_ATTACHED", Code::Aborted),
            Reason::TooManyConsumers => ("TOO_MANY_CONSUMERS", Code::ResourceExhausted),
            Reason::OverQuota => ("QUOTA_EXCEEDED", Code::ResourceExhausted),
            Reason::Exclusive => ("QUEUE_EXCLUSIVE", Code::FailedPrecondition),
            Reason::GroupHeld => ("GROUP_HELD", Code::FailedPrecondition),
            Reason::HoldLost => ("HOLD_LOST", Code::Aborted),
            Reason::Unsupported => ("UNSUPPORTED", Code::Unimplemented),
            Reason::NotLeader => ("NOT_LEADER", Code::Unavailable),
            Reason::NoLeader => ("NO_LEADER", Code::Unavailable),
            Reason::PeerUnreachable => ("PEER_UNREACHABLE", Code::Unavailable),
            Reason::Overloaded => ("OVERLOADED", Code::ResourceExhausted),
            Reason::OutcomeUnknown => ("OUTCOME_UNKNOWN", Code::Unknown),
            Reason::DeadlineExceeded => ("DEADLINE_EXCEEDED", Code::DeadlineExceeded),
            Reason::Unavailable => ("UNAVAILABLE", Code::Unavailable),
            Reason::PermissionDenied => ("PERMISSION_DENIED", Code::PermissionDenied),
            Reason::Unauthenticated => ("UNAUTHENTICATED", Code::Unauthenticated),
            Reason::Internal => ("INTERNAL", Code::Internal),
        }
    }
}

/// Builds a status without a retry delay.
#[must_use]
pub fn new(reason: Reason, message: impl Into<String>) -> Status {
    build(reason, message.into(), None, HashMap::new())
}

/// Builds a status that tells the client to retry `after` a delay.
#[must_use]
pub fn retry(reason: Reason, message: impl Into<String>, after: Duration) -> Status {
    build(reason, message.into(), Some(after), HashMap::new())
}

fn build(
    reason: Reason,
    message: String,
    after: Option<Duration>,
    metadata: HashMap<String, String>,
) -> Status {
    let (name, code) = reason.name_and_code();
    let mut details = ErrorDetails::new();
    details.set_error_info(name, DOMAIN, metadata);
    if after.is_some() {
        details.set_retry_info(after);
    }
    Status::with_error_details(code, message, details)
}

/// `INVALID_ARGUMENT`: a field is malformed or exceeds its limit. The message is `field: why`.
#[must_use]
pub fn invalid(field: &str, why: impl std::fmt::Display) -> Status {
    let mut details = ErrorDetails::new();
    let why = why.to_string();
    details.set_error_info(Reason::Invalid.name_and_code().0, DOMAIN, HashMap::new());
    details.set_bad_request(vec![tonic_types::FieldViolation::new(field, why.clone())]);
    Status::with_error_details(Code::InvalidArgument, format!("{field}: {why}"), details)
}

/// `UNAUTHENTICATED`: the caller did not authenticate.
#[must_use]
pub fn unauthenticated(message: impl Into<String>) -> Status {
    new(Reason::Unauthenticated, message)
}

/// `QUEUE_NOT_FOUND` for a queue.
#[must_use]
pub fn queue_not_found(namespace: &str, name: &str) -> Status {
    new(Reason::QueueNotFound, format!("no queue {name:?} in namespace {namespace:?}"))
}

/// `QUEUE_PARTITIONED`: the call needs all messages of the queue on one shard.
#[must_use]
pub fn queue_partitioned(name: &str, parts: u32) -> Status {
    let text = format!(
        "queue {name:?} is partitioned, and this call works on one part only ({name}~1of{parts} is the \
         first). To send and receive, use a client that knows partitioned queues; holds and schedules \
         need an ordinary queue"
    );
    new(Reason::QueuePartitioned, text)
}

/// `QUEUE_NOT_FOUND` for a topic.
#[must_use]
pub fn topic_not_found(namespace: &str, name: &str) -> Status {
    new(Reason::QueueNotFound, format!("no topic {name:?} in namespace {namespace:?}"))
}

/// This replica does not lead `group`; nothing was written.
#[must_use]
pub fn not_leader(group: RaftGroupId, leader: Option<NodeId>) -> Status {
    let mut metadata = HashMap::from([("group".to_owned(), group.to_string())]);
    if let Some(leader) = leader {
        metadata.insert("leader_node".to_owned(), leader.to_string());
    }
    build(Reason::NotLeader, format!("group {group} is led elsewhere"), Some(RETRY_LEADER), metadata)
}

/// No leader of `group` is known; nothing was written.
#[must_use]
pub fn no_leader(group: RaftGroupId) -> Status {
    let metadata = HashMap::from([("group".to_owned(), group.to_string())]);
    let message = format!("group {group} has no known leader now; nothing was written");
    build(Reason::NoLeader, message, Some(RETRY_LEADER), metadata)
}

/// `OVERLOADED`: the call was rejected before anything was written, and may be retried `after` a delay.
#[must_use]
pub fn overloaded(what: impl Into<String>, after: Duration) -> Status {
    retry(Reason::Overloaded, what, after)
}

/// The write may or may not have happened.
#[must_use]
pub fn outcome_unknown(message: impl Into<String>) -> Status {
    retry(Reason::OutcomeUnknown, message, RETRY_LEADER)
}

/// `UNAVAILABLE`: the node cannot serve the call for the moment, for example while it starts or stops.
#[must_use]
pub fn unavailable(message: impl Into<String>) -> Status {
    retry(Reason::Unavailable, message, RETRY_LEADER)
}

/// A defect of this node. The details are logged where it is found, not sent to the caller.
#[must_use]
pub fn internal(message: impl Into<String>) -> Status {
    new(Reason::Internal, message)
}

/// The status of a command that `apply` rejected.
#[must_use]
pub fn from_rejection(rejection: &Rejection) -> Status {
    let text = rejection.to_string();
    match rejection {
        Rejection::QueueGone => new(Reason::QueueGone, text),
        // For the caller this is like a change of leader: it looks the queue up again.
        Rejection::Moved => retry(Reason::NotLeader, text, RETRY_LEADER),
        Rejection::Invalid(_) => new(Reason::Invalid, text),
        Rejection::QueueFull(_) => retry(Reason::QueueFull, text, RETRY_FULL),
        Rejection::Unroutable(_) => new(Reason::Unroutable, text),
        Rejection::Duplicate => new(Reason::Duplicate, text),
        Rejection::SequenceGap { expected } => {
            let metadata = HashMap::from([("expected".to_owned(), expected.to_string())]);
            build(Reason::SequenceGap, text, None, metadata)
        }
        Rejection::ProducerForgotten => new(Reason::ProducerForgotten, text),
        Rejection::ProducerFenced { .. } => new(Reason::ProducerFenced, text),
        Rejection::NotLatest { .. } => new(Reason::VersionMismatch, text),
        Rejection::HasSubscriptions => new(Reason::HasSubscriptions, text),
        Rejection::DedupFull(_) | Rejection::TooManyProducers(_) => {
            retry(Reason::DedupFull, text, RETRY_FULL)
        }
        Rejection::LeaseOver { token } => {
            let metadata = HashMap::from([("token".to_owned(), token.to_string())]);
            build(Reason::LeaseOver, text, None, metadata)
        }
        Rejection::ConsumerReplaced => new(Reason::ConsumerReplaced, text),
        Rejection::NotAttached => new(Reason::NotAttached, text),
        Rejection::TooManyConsumers => new(Reason::TooManyConsumers, text),
        Rejection::OverQuota(_) => new(Reason::OverQuota, text),
        Rejection::Exclusive => new(Reason::Exclusive, text),
        Rejection::GroupHeld => new(Reason::GroupHeld, text),
        Rejection::HoldLost => new(Reason::HoldLost, text),
        Rejection::AlreadyExists(_) => new(Reason::AlreadyExists, text),
        Rejection::NotFound => new(Reason::QueueNotFound, text),
        Rejection::VersionMismatch { actual } => {
            let metadata = HashMap::from([("actual".to_owned(), actual.to_string())]);
            build(Reason::VersionMismatch, text, None, metadata)
        }
        Rejection::Unsupported => new(Reason::Unsupported, text),
    }
}

/// The status of a command that was rejected, or got a reply that does not belong to it.
#[must_use]
pub fn unexpected_reply(reply: Reply) -> Status {
    match reply {
        Reply::Rejected(rejection) => from_rejection(&rejection),
        other => {
            tracing::error!(?other, "a command got a reply of the wrong kind");
            internal("the state machine returned an unexpected reply")
        }
    }
}

/// Converts the error of a Raft proposal or read barrier.
#[must_use]
pub fn from_propose(error: &ProposeError) -> Status {
    let text = error.to_string();
    match error {
        ProposeError::NotLeader { group, leader } => not_leader(*group, *leader),
        ProposeError::OutcomeUnknown { .. } => outcome_unknown(text),
        ProposeError::Overloaded { retry_after, .. } => overloaded(text, *retry_after),
        ProposeError::TooLarge { .. } => invalid("request", text),
        ProposeError::Deadline { .. } => new(Reason::DeadlineExceeded, text),
        // The details of a disk error are for operators: the node's log has them once.
        ProposeError::Storage { group, .. } => {
            outcome_unknown(format!("storage of group {group} failed on this node"))
        }
        ProposeError::Stopped { .. } => unavailable(text),
    }
}

/// Converts the error of a membership change or a leadership transfer.
#[must_use]
pub fn from_change(error: &ChangeError) -> Status {
    let text = error.to_string();
    match error {
        ChangeError::NotLeader { group, leader } => not_leader(*group, *leader),
        ChangeError::Refused(_) => new(Reason::Unsupported, text),
        ChangeError::Timeout(_) => outcome_unknown(text),
        ChangeError::Stopped { .. } => unavailable(text),
    }
}

/// Converts a status to the failure of one batch among several. `consumed` says whether the batch's producer
/// number is used up.
#[must_use]
pub fn to_failure(error: &Status, consumed: bool) -> v1::Failure {
    v1::Failure {
        reason: reason_of(error).unwrap_or_default(),
        message: error.message().to_owned(),
        consumed,
        retry_delay_ms: retry_delay_of(error).map_or(0, |delay| delay.as_millis() as u64),
    }
}

/// The reason that a status carries, if it was made by a Phalanx node.
#[must_use]
pub fn reason_of(status: &Status) -> Option<String> {
    let info = status.get_details_error_info()?;
    (info.domain == DOMAIN).then_some(info.reason)
}

/// The current version that a `VERSION_MISMATCH` names; `None` for any other status.
#[must_use]
pub fn actual_version(status: &Status) -> Option<u64> {
    let info = status.get_details_error_info().filter(|_| has_reason(status, Reason::VersionMismatch))?;
    info.metadata.get("actual")?.parse().ok()
}

/// Whether a status carries this reason.
#[must_use]
pub fn has_reason(status: &Status, reason: Reason) -> bool {
    reason_of(status).as_deref() == Some(reason.name_and_code().0)
}

/// Whether the same call may succeed a little later: there is no leader, a node cannot be reached, or too
/// much is in flight.
#[must_use]
pub fn is_transient(status: &Status) -> bool {
    let transient = [
        Reason::NotLeader,
        Reason::NoLeader,
        Reason::PeerUnreachable,
        Reason::Unavailable,
        Reason::Overloaded,
        Reason::DeadlineExceeded,
        Reason::OutcomeUnknown,
    ];
    transient.into_iter().any(|reason| has_reason(status, reason))
}

/// The retry delay that a status suggests. `None` if a retry would not help.
#[must_use]
pub fn retry_delay_of(status: &Status) -> Option<Duration> {
    status.get_details_retry_info()?.retry_delay
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_reason_has_a_name_of_its_own() {
        let names: BTreeSet<_> = Reason::ALL.iter().map(|reason| reason.name_and_code().0).collect();
        assert_eq!(names.len(), Reason::ALL.len());
    }

    #[test]
    fn status_carries_reason_and_retry_delay() {
        let status = not_leader(3, Some(2));
        assert_eq!(reason_of(&status).as_deref(), Some("NOT_LEADER"));
        assert_eq!(retry_delay_of(&status), Some(RETRY_LEADER));
        let info = status.get_details_error_info().unwrap();
        assert_eq!(info.metadata.get("leader_node").map(String::as_str), Some("2"));
        assert_eq!(reason_of(&Status::unavailable("from elsewhere")), None);
    }
}
