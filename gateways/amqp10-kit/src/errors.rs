//! The error type of the AMQP 1.0 gateways. Each gateway maps it to the error conditions that its clients
//! expect.

use phalanx_amqp10_wire::condition;
use phalanx_client::Error as ClientError;
use phalanx_gateway::AccessDenied;
use phalanx_gateway::objects::ObjectError;

/// Longest description, bytes. It may echo a part of the request, and must fit into a frame.
const DESCRIPTION_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{description}")]
pub struct Error {
    pub condition: Condition,
    pub description: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    ArgumentError,
    ArgumentOutOfRange,
    DecodeError,
    NotAllowed,
    NotImplemented,
    UnauthorizedAccess,
    PreconditionFailed,
    ResourceLocked,
    ResourceDeleted,
    ResourceLimitExceeded,
    MessageSizeExceeded,
    NotFound,
    MessageNotFound,
    EntityDisabled,
    EntityAlreadyExists,
    MessageLockLost,
    SessionLockLost,
    SessionCannotBeLocked,
    TransactionRollback,
    TransactionTimeout,
    TransactionUnknownId,
    /// Nothing was done. Clients try again after some seconds.
    ServerBusy,
    /// The operation may have taken effect.
    Timeout,
    /// Clients attach again.
    DetachForced,
    InternalError,
}

impl Error {
    pub fn new(condition: Condition, description: impl Into<String>) -> Self {
        let mut description = description.into();
        if description.len() > DESCRIPTION_BYTES_MAX {
            // The reason may stand at either end.
            let start = description.floor_char_boundary(DESCRIPTION_BYTES_MAX / 2);
            let end = description.ceil_char_boundary(description.len() - DESCRIPTION_BYTES_MAX / 2);
            description.replace_range(start..end, "...");
        }
        Self { condition, description }
    }

    pub fn argument(description: impl Into<String>) -> Self {
        Self::new(Condition::ArgumentError, description)
    }

    pub fn not_allowed(description: impl Into<String>) -> Self {
        Self::new(Condition::NotAllowed, description)
    }

    pub fn unauthorized(description: impl Into<String>) -> Self {
        Self::new(Condition::UnauthorizedAccess, description)
    }

    /// Whether an outage or overload can be the cause, so that a lookup is worth another attempt.
    pub fn is_transient(&self) -> bool {
        matches!(self.condition, Condition::ServerBusy | Condition::Timeout)
    }

    /// Some clients look for these words.
    pub fn not_found(entity: impl std::fmt::Display) -> Self {
        Self::new(Condition::NotFound, format!("The messaging entity '{entity}' could not be found."))
    }
}

impl Condition {
    /// The nearest condition of the specification.
    pub fn standard_symbol(self) -> &'static str {
        match self {
            Self::ArgumentError | Self::ArgumentOutOfRange => condition::INVALID_FIELD,
            Self::DecodeError => condition::DECODE_ERROR,
            Self::NotAllowed | Self::EntityDisabled => condition::NOT_ALLOWED,
            Self::NotImplemented => condition::NOT_IMPLEMENTED,
            Self::UnauthorizedAccess => condition::UNAUTHORIZED_ACCESS,
            Self::ResourceLimitExceeded | Self::ServerBusy => condition::RESOURCE_LIMIT_EXCEEDED,
            Self::MessageSizeExceeded => condition::MESSAGE_SIZE_EXCEEDED,
            Self::NotFound | Self::MessageNotFound => condition::NOT_FOUND,
            Self::PreconditionFailed | Self::EntityAlreadyExists => condition::PRECONDITION_FAILED,
            Self::MessageLockLost | Self::SessionLockLost => condition::ILLEGAL_STATE,
            Self::ResourceLocked | Self::SessionCannotBeLocked => condition::RESOURCE_LOCKED,
            Self::ResourceDeleted => condition::RESOURCE_DELETED,
            Self::TransactionRollback => condition::TRANSACTION_ROLLBACK,
            Self::TransactionTimeout => condition::TRANSACTION_TIMEOUT,
            Self::TransactionUnknownId => condition::TRANSACTION_UNKNOWN_ID,
            Self::DetachForced => condition::DETACH_FORCED,
            Self::Timeout | Self::InternalError => condition::INTERNAL_ERROR,
        }
    }
}

impl From<Error> for ObjectError {
    fn from(Error { condition, description }: Error) -> Self {
        match condition {
            Condition::NotFound | Condition::ResourceDeleted => Self::NotFound(description),
            Condition::UnauthorizedAccess => Self::Denied(description),
            Condition::EntityAlreadyExists | Condition::ResourceLocked => Self::Conflict(description),
            Condition::ServerBusy
            | Condition::Timeout
            | Condition::DetachForced
            | Condition::InternalError => Self::Unavailable(description),
            _ => Self::Invalid(description),
        }
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        let condition = match &error {
            ClientError::QueueNotFound { message } | ClientError::QueueGone { message } => {
                let description = format!("The messaging entity of this call could not be found: {message}");
                return Self::new(Condition::NotFound, description);
            }
            _ if error.is_hold_lost() => Condition::SessionLockLost,
            ClientError::AlreadyExists { .. } => Condition::EntityAlreadyExists,
            ClientError::Invalid { .. } | ClientError::Unroutable { .. } => Condition::ArgumentError,
            ClientError::LeaseOver { .. } => Condition::MessageLockLost,
            ClientError::Denied { .. } => Condition::UnauthorizedAccess,
            ClientError::QueueFull { .. } | ClientError::TooManyConsumers { .. } => {
                Condition::ResourceLimitExceeded
            }
            ClientError::Other { reason, retry_after: None, .. } if reason == "QUOTA_EXCEEDED" => {
                Condition::ResourceLimitExceeded
            }
            ClientError::Exclusive { .. } => Condition::ResourceLocked,
            ClientError::Other { retry_after: None, .. } => Condition::NotAllowed,
            ClientError::Unavailable { .. }
            | ClientError::NotLeader { .. }
            | ClientError::Overloaded { .. }
            | ClientError::DedupFull { .. }
            | ClientError::BatchRefused { .. }
            | ClientError::VersionMismatch { .. }
            | ClientError::Other { .. } => Condition::ServerBusy,
            ClientError::OutcomeUnknown { .. } | ClientError::ProducerForgotten { .. } => Condition::Timeout,
            ClientError::ConsumerReplaced { .. } | ClientError::Closed => Condition::DetachForced,
            ClientError::Duplicate { .. } | ClientError::SequenceGap { .. } => Condition::InternalError,
        };
        Self::new(condition, error.to_string())
    }
}

impl From<AccessDenied> for Error {
    fn from(denied: AccessDenied) -> Self {
        Self::unauthorized(format!("Unauthorized access: {denied}."))
    }
}

impl From<phalanx_amqp10_wire::DecodeError> for Error {
    fn from(error: phalanx_amqp10_wire::DecodeError) -> Self {
        Self::new(Condition::DecodeError, error.to_string())
    }
}
