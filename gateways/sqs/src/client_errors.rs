//! Maps Phalanx errors to SQS errors. SDKs retry after a status of 500 or 503, so an unknown outcome must
//! have one of these: the retry is then deduplicated.

use phalanx_client::Error;
use phalanx_gateway::secret::SecretError;

use crate::wire::errors::{
    ACCESS_DENIED, ApiError, INTERNAL_FAILURE, INVALID_PARAMETER_VALUE, OVER_LIMIT, QUEUE_DOES_NOT_EXIST,
    QUEUE_NAME_EXISTS, REQUEST_THROTTLED, SERVICE_UNAVAILABLE,
};

/// What the service says of a queue that does not exist.
pub(crate) const NO_QUEUE: &str = "The specified queue does not exist.";

impl From<SecretError> for ApiError {
    fn from(error: SecretError) -> Self {
        match error {
            SecretError::Cluster(error) => error.into(),
            other => INTERNAL_FAILURE.with(other.to_string()),
        }
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let text = error.to_string();
        match error {
            Error::QueueNotFound { .. } | Error::QueueGone { .. } => QUEUE_DOES_NOT_EXIST.with(NO_QUEUE),
            Error::AlreadyExists { .. } => QUEUE_NAME_EXISTS.with(text),
            Error::Invalid { message } | Error::Unroutable { message } => {
                INVALID_PARAMETER_VALUE.with(message)
            }
            Error::Denied { .. } => ACCESS_DENIED.with(text),
            Error::QueueFull { .. } | Error::TooManyConsumers { .. } | Error::Exclusive { .. } => {
                OVER_LIMIT.with(text)
            }
            Error::Overloaded { .. } | Error::DedupFull { .. } => REQUEST_THROTTLED.with(text),
            Error::Unavailable { .. } | Error::NotLeader { .. } | Error::VersionMismatch { .. } => {
                SERVICE_UNAVAILABLE.with(text)
            }
            Error::Other { retry_after, .. } if retry_after.is_none() => INVALID_PARAMETER_VALUE.with(text),
            Error::OutcomeUnknown { .. }
            | Error::BatchRefused { .. }
            | Error::Duplicate { .. }
            | Error::SequenceGap { .. }
            | Error::ProducerForgotten { .. }
            | Error::LeaseOver { .. }
            | Error::ConsumerReplaced { .. }
            | Error::Closed
            | Error::Other { .. } => INTERNAL_FAILURE.with(text),
        }
    }
}
