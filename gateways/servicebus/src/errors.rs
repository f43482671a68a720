//! How Service Bus names errors. The SDKs act on the symbol in AMQP, and on the status in HTTP.

use http::StatusCode;

use crate::Condition;

pub(crate) fn symbol(condition: Condition) -> &'static str {
    symbol_and_status(condition).0
}

/// The HTTP status of a condition, for the administration API and the responses of `$management` and `$cbs`.
pub(crate) fn status(condition: Condition) -> StatusCode {
    symbol_and_status(condition).1
}

fn symbol_and_status(condition: Condition) -> (&'static str, StatusCode) {
    match condition {
        Condition::ArgumentError => ("com.microsoft:argument-error", StatusCode::BAD_REQUEST),
        Condition::ArgumentOutOfRange => ("com.microsoft:argument-out-of-range", StatusCode::BAD_REQUEST),
        Condition::DecodeError => ("amqp:decode-error", StatusCode::BAD_REQUEST),
        Condition::NotAllowed | Condition::PreconditionFailed | Condition::ResourceLocked => {
            ("amqp:not-allowed", StatusCode::BAD_REQUEST)
        }
        Condition::NotImplemented => ("amqp:not-implemented", StatusCode::NOT_IMPLEMENTED),
        Condition::UnauthorizedAccess => ("amqp:unauthorized-access", StatusCode::UNAUTHORIZED),
        Condition::ResourceLimitExceeded => ("amqp:resource-limit-exceeded", StatusCode::FORBIDDEN),
        Condition::MessageSizeExceeded => ("amqp:link:message-size-exceeded", StatusCode::FORBIDDEN),
        Condition::NotFound | Condition::ResourceDeleted => ("amqp:not-found", StatusCode::NOT_FOUND),
        Condition::MessageNotFound => ("com.microsoft:message-not-found", StatusCode::NOT_FOUND),
        Condition::EntityDisabled => ("com.microsoft:entity-disabled", StatusCode::FORBIDDEN),
        Condition::EntityAlreadyExists => ("com.microsoft:entity-already-exists", StatusCode::CONFLICT),
        Condition::MessageLockLost => ("com.microsoft:message-lock-lost", StatusCode::GONE),
        Condition::SessionLockLost => ("com.microsoft:session-lock-lost", StatusCode::GONE),
        Condition::SessionCannotBeLocked => ("com.microsoft:session-cannot-be-locked", StatusCode::GONE),
        Condition::TransactionRollback => ("amqp:transaction:rollback", StatusCode::BAD_REQUEST),
        Condition::TransactionTimeout => ("amqp:transaction:timeout", StatusCode::BAD_REQUEST),
        Condition::TransactionUnknownId => ("amqp:transaction:unknown-id", StatusCode::BAD_REQUEST),
        Condition::ServerBusy => ("com.microsoft:server-busy", StatusCode::SERVICE_UNAVAILABLE),
        Condition::Timeout => ("com.microsoft:timeout", StatusCode::REQUEST_TIMEOUT),
        Condition::DetachForced => ("amqp:link:detach-forced", StatusCode::SERVICE_UNAVAILABLE),
        Condition::InternalError => ("amqp:internal-error", StatusCode::INTERNAL_SERVER_ERROR),
    }
}
