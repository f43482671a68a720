//! Maps Phalanx errors to gRPC statuses. Clients retry a call after `UNAVAILABLE`, `ABORTED` and
//! `RESOURCE_EXHAUSTED`, and report other statuses to the application.

use phalanx_client::Error;
use tonic::{Code, Status};

/// Longest text of a status, bytes. Clients drop headers above 8 KiB, and escaping can triple a text.
const MESSAGE_BYTES_MAX: usize = 1024;

pub(crate) trait OrStatus<T> {
    fn or_status(self) -> Result<T, Status>;
}

impl<T> OrStatus<T> for Result<T, Error> {
    fn or_status(self) -> Result<T, Status> {
        self.map_err(status_of)
    }
}

pub(crate) fn status_of(error: Error) -> Status {
    let code = match &error {
        Error::QueueNotFound { .. } | Error::QueueGone { .. } => Code::NotFound,
        Error::AlreadyExists { .. } => Code::AlreadyExists,
        Error::Invalid { .. } | Error::Unroutable { .. } | Error::LeaseOver { .. } => Code::InvalidArgument,
        Error::Denied { .. } => Code::PermissionDenied,
        Error::QueueFull { .. }
        | Error::TooManyConsumers { .. }
        | Error::Overloaded { .. }
        | Error::DedupFull { .. } => Code::ResourceExhausted,
        Error::Other { reason, .. } if reason == "QUOTA_EXCEEDED" => Code::ResourceExhausted,
        Error::VersionMismatch { .. } | Error::BatchRefused { .. } => Code::Aborted,
        Error::Exclusive { .. } | Error::Other { retry_after: None, .. } => Code::FailedPrecondition,
        // In gRPC, this code does not claim that nothing was done.
        Error::Unavailable { .. }
        | Error::NotLeader { .. }
        | Error::OutcomeUnknown { .. }
        | Error::ConsumerReplaced { .. }
        | Error::Closed
        | Error::Other { .. } => Code::Unavailable,
        Error::Duplicate { .. } | Error::SequenceGap { .. } | Error::ProducerForgotten { .. } => {
            Code::Internal
        }
    };
    Status::new(code, error.to_string())
}

/// Truncates a message that echoes a long part of the request. The reason may be at either end.
pub(crate) fn shortened(status: Status) -> Status {
    let text = status.message();
    if text.len() <= MESSAGE_BYTES_MAX {
        return status;
    }
    let start = &text[..text.floor_char_boundary(MESSAGE_BYTES_MAX / 2)];
    let end = &text[text.ceil_char_boundary(text.len() - MESSAGE_BYTES_MAX / 2)..];
    Status::with_details(status.code(), format!("{start}...{end}"), status.details().to_vec().into())
}

/// The name of a code, and its status in HTTP, as in `google.rpc.Code`.
pub(crate) fn name_and_http_status(code: Code) -> (&'static str, u16) {
    match code {
        Code::Ok => ("OK", 200),
        Code::Cancelled => ("CANCELLED", 499),
        Code::Unknown => ("UNKNOWN", 500),
        Code::InvalidArgument => ("INVALID_ARGUMENT", 400),
        Code::DeadlineExceeded => ("DEADLINE_EXCEEDED", 504),
        Code::NotFound => ("NOT_FOUND", 404),
        Code::AlreadyExists => ("ALREADY_EXISTS", 409),
        Code::PermissionDenied => ("PERMISSION_DENIED", 403),
        Code::ResourceExhausted => ("RESOURCE_EXHAUSTED", 429),
        Code::FailedPrecondition => ("FAILED_PRECONDITION", 400),
        Code::Aborted => ("ABORTED", 409),
        Code::OutOfRange => ("OUT_OF_RANGE", 400),
        Code::Unimplemented => ("UNIMPLEMENTED", 501),
        Code::Internal => ("INTERNAL", 500),
        Code::Unavailable => ("UNAVAILABLE", 503),
        Code::DataLoss => ("DATA_LOSS", 500),
        Code::Unauthenticated => ("UNAUTHENTICATED", 401),
    }
}
