//! Errors of the cluster as Kafka's clients understand them.

use phalanx_client::Error;
use phalanx_kafka_records::BatchError;

use crate::codec::ErrorCode;

/// Why something was not done: a code for the client, and a text for its user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    /// What the client acts on.
    pub(crate) code: ErrorCode,
    /// Only some responses have room for it.
    pub(crate) message: Option<String>,
}

impl Refusal {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: Some(message.into()) }
    }

    /// The code and the text of an outcome.
    pub(crate) fn split<T>(outcome: Result<T, Self>) -> (ErrorCode, Option<String>) {
        outcome.err().map_or((ErrorCode::None, None), |refusal| (refusal.code, refusal.message))
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}

impl From<BatchError> for Refusal {
    fn from(error: BatchError) -> Self {
        let code = match error {
            BatchError::Corrupt(_) => ErrorCode::CorruptMessage,
            BatchError::TooLarge => ErrorCode::MessageTooLarge,
            _ => ErrorCode::InvalidRecord,
        };
        Self::new(code, error.to_string())
    }
}

/// For calls about topics and partitions.
impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let code = match &error {
            Error::QueueNotFound { .. } | Error::QueueGone { .. } => ErrorCode::UnknownTopicOrPartition,
            Error::Denied { .. } => ErrorCode::TopicAuthorizationFailed,
            Error::OutcomeUnknown { .. } | Error::VersionMismatch { .. } => ErrorCode::RequestTimedOut,
            Error::SequenceGap { .. } => ErrorCode::OutOfOrderSequenceNumber,
            Error::ProducerForgotten { .. } => ErrorCode::UnknownProducerId,
            Error::Duplicate { .. } => ErrorCode::DuplicateSequenceNumber,
            Error::Invalid { .. } | Error::AlreadyExists { .. } => ErrorCode::InvalidRequest,
            _ if error.is_producer_fenced() => ErrorCode::InvalidProducerEpoch,
            _ if error.is_retryable() => ErrorCode::NotLeaderOrFollower,
            _ => {
                tracing::warn!(%error, "a call for a client of Kafka failed");
                ErrorCode::UnknownServerError
            }
        };
        Self::new(code, error.to_string())
    }
}

/// For deletions: what is not there needs none.
pub(crate) fn ok_if_missing(outcome: Result<(), Error>) -> Result<(), Error> {
    outcome.or_else(|error| if error.is_queue_missing() { Ok(()) } else { Err(error) })
}
