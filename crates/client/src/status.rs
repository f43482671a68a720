//! Converts gRPC statuses and in-stream failures to [`Error`].
//!
//! Invariant: an operation counts as not executed only if a Phalanx node says so. A status from any other
//! source, such as a proxy, leaves the outcome unknown. The one exception is a connection that was never
//! established, because nothing was sent on it.

use std::error::Error as _;
use std::time::Duration;

use phalanx_proto::v1;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use crate::error::Error;

/// `ErrorInfo.domain` of the statuses that Phalanx nodes create.
const DOMAIN: &str = "phalanx";
/// The retry delay to use if the server gives none.
const RETRY_AFTER_DEFAULT: Duration = Duration::from_millis(100);

/// Whether a failed attempt may be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    /// The attempt had no effect, and a retry would be rejected too.
    Refused,
    /// The attempt had no effect, and a retry can succeed.
    Retryable,
    /// The attempt may have been executed. The call may be retried only if it is idempotent.
    OutcomeUnknown,
}

/// A failed attempt.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    pub(crate) class: ErrorClass,
    /// Whether the node or the connection failed, not the request.
    pub(crate) is_transport: bool,
    /// The retry delay that the server asked for.
    pub(crate) retry_after: Option<Duration>,
    /// If the node did not respond in time, how long the client has waited.
    pub(crate) stalled_for: Option<Duration>,
}

impl Failure {
    /// The node did not respond in time.
    pub(crate) fn stalled(address: &str, after: Duration) -> Self {
        let message = format!("no response from {address} for {} ms", after.as_millis());
        Self {
            error: Error::OutcomeUnknown { message },
            class: ErrorClass::OutcomeUnknown,
            is_transport: true,
            retry_after: None,
            stalled_for: Some(after),
        }
    }

    /// The node did not respond, and another node has become the leader.
    pub(crate) fn leader_changed(address: &str) -> Self {
        let message = format!("no response from {address}, which is no longer the leader");
        Self {
            error: Error::OutcomeUnknown { message },
            class: ErrorClass::OutcomeUnknown,
            is_transport: true,
            retry_after: None,
            stalled_for: None,
        }
    }

    /// The stream ended without a status.
    pub(crate) fn stream_ended(address: &str) -> Self {
        let message = format!("{address} ended the stream");
        Self {
            error: Error::OutcomeUnknown { message },
            class: ErrorClass::OutcomeUnknown,
            is_transport: true,
            retry_after: None,
            stalled_for: None,
        }
    }

    /// The node violated the protocol.
    pub(crate) fn broken_protocol(address: &str, what: &str) -> Self {
        let message = format!("{address} violated the protocol: {what}");
        Self {
            error: Error::OutcomeUnknown { message },
            class: ErrorClass::OutcomeUnknown,
            is_transport: true,
            retry_after: None,
            stalled_for: None,
        }
    }

    pub(crate) fn from_status(status: &Status) -> Self {
        let retry_after = status.get_details_retry_info().and_then(|info| info.retry_delay);
        match status.get_details_error_info() {
            Some(info) if info.domain == DOMAIN && info.reason == "LEASE_OVER" => {
                let token = info.metadata.get("token").and_then(|token| token.parse().ok()).unwrap_or(0);
                let error = Error::LeaseOver { token };
                Self {
                    error,
                    class: ErrorClass::Refused,
                    is_transport: false,
                    retry_after,
                    stalled_for: None,
                }
            }
            Some(info) if info.domain == DOMAIN => {
                Self::from_reason(&info.reason, status.message(), retry_after)
            }
            _ => Self::from_foreign_status(status, retry_after),
        }
    }

    pub(crate) fn from_stream(failure: &v1::Failure) -> Self {
        let retry_after = (failure.retry_delay_ms > 0).then(|| Duration::from_millis(failure.retry_delay_ms));
        Self::from_reason(&failure.reason, &failure.message, retry_after)
    }

    fn from_reason(reason: &str, message: &str, retry_after: Option<Duration>) -> Self {
        let message = message.to_owned();
        let wait = retry_after.unwrap_or(RETRY_AFTER_DEFAULT);
        let (class, error) = match reason {
            "INVALID_ARGUMENT" | "INVALID" => (ErrorClass::Refused, Error::Invalid { message }),
            "QUEUE_NOT_FOUND" => (ErrorClass::Refused, Error::QueueNotFound { message }),
            "QUEUE_GONE" => (ErrorClass::Refused, Error::QueueGone { message }),
            "QUEUE_FULL" => (ErrorClass::Refused, Error::QueueFull { message, retry_after: wait }),
            "DEDUP_FULL" => (ErrorClass::Refused, Error::DedupFull { message, retry_after: wait }),
            "ALREADY_EXISTS" => (ErrorClass::Refused, Error::AlreadyExists { message }),
            "VERSION_MISMATCH" => (ErrorClass::Refused, Error::VersionMismatch { message }),
            "UNROUTABLE" => (ErrorClass::Refused, Error::Unroutable { message }),
            "DUPLICATE" => (ErrorClass::Refused, Error::Duplicate { message }),
            "SEQUENCE_GAP" => (ErrorClass::Refused, Error::SequenceGap { message }),
            "PRODUCER_FORGOTTEN" => (ErrorClass::Refused, Error::ProducerForgotten { message }),
            "CONSUMER_REPLACED" => (ErrorClass::Refused, Error::ConsumerReplaced { message }),
            "QUEUE_EXCLUSIVE" => (ErrorClass::Refused, Error::Exclusive { message }),
            "TOO_MANY_CONSUMERS" => (ErrorClass::Refused, Error::TooManyConsumers { message }),
            "PERMISSION_DENIED" | "UNAUTHENTICATED" => (ErrorClass::Refused, Error::Denied { message }),
            "OVERLOADED" => (ErrorClass::Retryable, Error::Overloaded { message, retry_after: wait }),
            "NOT_LEADER" | "NO_LEADER" => (ErrorClass::Retryable, Error::NotLeader { message }),
            "PEER_UNREACHABLE" | "UNAVAILABLE" | "QUEUE_NOT_READY" | "DEADLINE_EXCEEDED" | "NOT_ATTACHED" => {
                (ErrorClass::Retryable, Error::Unavailable { message })
            }
            "OUTCOME_UNKNOWN" | "INTERNAL" => (ErrorClass::OutcomeUnknown, Error::OutcomeUnknown { message }),
            other => (ErrorClass::Refused, Error::Other { reason: other.to_owned(), message, retry_after }),
        };
        Self { error, class, is_transport: false, retry_after, stalled_for: None }
    }

    /// A status from the transport, a proxy, or a server that is not Phalanx.
    fn from_foreign_status(status: &Status, retry_after: Option<Duration>) -> Self {
        let message = describe(status);
        if never_connected(status) {
            let error = Error::Unavailable { message };
            return Self {
                error,
                class: ErrorClass::Retryable,
                is_transport: true,
                retry_after,
                stalled_for: None,
            };
        }
        let (class, is_transport, error) = match status.code() {
            Code::InvalidArgument | Code::OutOfRange => {
                (ErrorClass::Refused, false, Error::Invalid { message })
            }
            Code::PermissionDenied | Code::Unauthenticated => {
                (ErrorClass::Refused, false, Error::Denied { message })
            }
            Code::ResourceExhausted => {
                let retry_after = retry_after.unwrap_or(RETRY_AFTER_DEFAULT);
                (ErrorClass::Retryable, false, Error::Overloaded { message, retry_after })
            }
            Code::Unimplemented => (
                ErrorClass::Refused,
                false,
                Error::Other { reason: "UNIMPLEMENTED".into(), message, retry_after },
            ),
            Code::Ok
            | Code::Cancelled
            | Code::Unknown
            | Code::DeadlineExceeded
            | Code::NotFound
            | Code::AlreadyExists
            | Code::FailedPrecondition
            | Code::Aborted
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss => (ErrorClass::OutcomeUnknown, true, Error::OutcomeUnknown { message }),
        };
        Self { error, class, is_transport, retry_after, stalled_for: None }
    }
}

/// The status message with all its causes, because the transport's own text ("transport error") says too
/// little.
fn describe(status: &Status) -> String {
    let mut text = if status.message().is_empty() {
        status.code().description().to_owned()
    } else {
        status.message().to_owned()
    };
    let mut source = status.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

fn never_connected(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(cause) = source {
        if cause.is::<tonic::ConnectError>() {
            return true;
        }
        source = cause.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic_types::ErrorDetails;

    use super::*;

    fn status(code: Code, reason: &str, domain: &str) -> Status {
        let mut details = ErrorDetails::new();
        details.set_error_info(reason, domain, HashMap::new());
        details.set_retry_info(Some(Duration::from_millis(70)));
        Status::with_error_details(code, "because", details)
    }

    #[test]
    fn the_reason_decides_and_not_the_code() {
        let failure = Failure::from_status(&status(Code::Internal, "QUEUE_FULL", DOMAIN));
        let retry_after = Duration::from_millis(70);
        assert_eq!(failure.error, Error::QueueFull { message: "because".into(), retry_after });
        assert_eq!(failure.error.retry_after(), Some(retry_after));
        assert_eq!((failure.class, failure.is_transport), (ErrorClass::Refused, false));
    }

    #[test]
    fn a_status_that_no_node_made_leaves_the_outcome_open() {
        for status in [
            Status::unavailable("reset"),
            Status::cancelled("gone"),
            status(Code::Unavailable, "NOT_LEADER", "elsewhere"),
        ] {
            let failure = Failure::from_status(&status);
            assert!(failure.error.is_outcome_unknown(), "{failure:?}");
            assert_eq!((failure.class, failure.is_transport), (ErrorClass::OutcomeUnknown, true));
        }
    }

    #[test]
    fn a_new_leader_is_worth_another_attempt() {
        let failure = Failure::from_status(&status(Code::Unavailable, "NOT_LEADER", DOMAIN));
        assert_eq!((failure.class, failure.is_transport), (ErrorClass::Retryable, false));
        assert!(failure.error.is_retryable());
    }
}
