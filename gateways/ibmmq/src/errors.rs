//! Errors as IBM's web server reports them: a status, a message id, and a reason code of the queue manager.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderValue, Response, StatusCode};
use phalanx_client::Error as ClientError;
use phalanx_gateway::LoginError;
use phalanx_gateway::http::Refusal;
use phalanx_gateway_amqp10_kit::{Condition, Error as AmqpError};
use serde_json::json;

use crate::limits::BODY_BYTES_MAX;

/// `MQCC_FAILED`.
const COMPLETION_FAILED: u8 = 2;

#[derive(Clone, Debug)]
pub(crate) struct Error {
    reason: Reason,
    message: String,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Reason {
    Invalid,
    NoCredentials,
    WrongCredentials,
    InvalidCookie,
    Csrf,
    NotAuthorized,
    UnknownResource,
    UnknownQueueManager,
    UnknownObject,
    MethodNotAllowed,
    MessageTooBig,
    MediaType,
    NotText,
    QueueFull,
    ResourceProblem,
    ObjectInUse,
    Unavailable,
    OutcomeUnknown,
}

impl Reason {
    pub(crate) fn because(self, message: impl Into<String>) -> Error {
        Error { reason: self, message: message.into() }
    }

    /// Status, message id, and the number and name of the reason code.
    fn codes(self) -> (u16, &'static str, u16, &'static str) {
        match self {
            Self::Invalid => (400, "MQWB0302E", 0, ""),
            Self::NoCredentials => (401, "MQWB0104E", 0, ""),
            Self::WrongCredentials => (401, "MQWB0105E", 0, ""),
            Self::InvalidCookie => (401, "MQWB0112E", 0, ""),
            Self::Csrf => (403, "MQWB0100E", 0, ""),
            Self::NotAuthorized => (403, "MQWB0103E", 2035, "MQRC_NOT_AUTHORIZED"),
            Self::UnknownResource => (404, "MQWB0116E", 0, ""),
            Self::UnknownQueueManager => (404, "MQWB0009E", 2058, "MQRC_Q_MGR_NAME_ERROR"),
            Self::UnknownObject => (404, "MQWB0004E", 2085, "MQRC_UNKNOWN_OBJECT_NAME"),
            Self::MethodNotAllowed => (405, "MQWB0116E", 0, ""),
            Self::MessageTooBig => (413, "MQWB0004E", 2030, "MQRC_MSG_TOO_BIG_FOR_Q"),
            Self::MediaType => (415, "MQWB0302E", 0, ""),
            Self::NotText => (501, "MQWB0309E", 0, ""),
            Self::QueueFull => (503, "MQWB0004E", 2053, "MQRC_Q_FULL"),
            Self::ResourceProblem => (503, "MQWB0004E", 2102, "MQRC_RESOURCE_PROBLEM"),
            Self::ObjectInUse => (503, "MQWB0004E", 2042, "MQRC_OBJECT_IN_USE"),
            Self::Unavailable => (503, "MQWB0004E", 2059, "MQRC_Q_MGR_NOT_AVAILABLE"),
            Self::OutcomeUnknown => (500, "MQWB0004E", 2549, "MQRC_CALL_INTERRUPTED"),
        }
    }

    fn action(self) -> &'static str {
        match self {
            Self::NoCredentials | Self::WrongCredentials | Self::InvalidCookie => "Log in.",
            Self::NotAuthorized => "Ask an administrator for access.",
            Self::NotText => "Receive the message with another protocol.",
            Self::QueueFull | Self::ResourceProblem | Self::ObjectInUse | Self::Unavailable => {
                "Try again later."
            }
            Self::OutcomeUnknown => "Check whether the request took effect before you repeat it.",
            _ => "Correct the request.",
        }
    }
}

impl Error {
    pub(crate) fn of_guard(refusal: Refusal) -> Self {
        Reason::Csrf.because(refusal.reason())
    }

    pub(crate) fn into_message(self) -> String {
        self.message
    }

    /// Returns the error for a request body that the listener rejected.
    pub(crate) fn of_body(status: StatusCode) -> Self {
        match status {
            StatusCode::PAYLOAD_TOO_LARGE => {
                Reason::MessageTooBig.because(format!("A body has at most {BODY_BYTES_MAX} bytes."))
            }
            StatusCode::SERVICE_UNAVAILABLE => Reason::Unavailable.because("Other requests hold the memory."),
            _ => Reason::Invalid.because("The body did not arrive in full."),
        }
    }

    pub(crate) fn response(&self) -> Response<Bytes> {
        let (status, id, reason_code, reason_name) = self.reason.codes();
        let (completion_code, message) = match reason_code {
            0 => (0, format!("{id}: {}", self.message)),
            _ => (COMPLETION_FAILED, format!("{id}: {reason_name} ({reason_code}): {}", self.message)),
        };
        // IBM's manual says `messageId`, and its server `msgId`.
        let mut response = json_response(&json!({"error": [{
            "type": "rest",
            "msgId": id,
            "messageId": id,
            "message": message,
            "explanation": self.message,
            "action": self.reason.action(),
            "completionCode": completion_code,
            "reasonCode": reason_code,
        }]}));
        *response.status_mut() = StatusCode::from_u16(status).expect("the table has valid statuses");
        if response.status() == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Basic realm=\"Phalanx\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

pub(crate) fn json_response(body: &serde_json::Value) -> Response<Bytes> {
    let mut response = Response::new(body.to_string().into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json;charset=utf-8"));
    response
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        let reason = match &error {
            ClientError::Invalid { .. } => Reason::Invalid,
            ClientError::Denied { .. } => Reason::NotAuthorized,
            ClientError::QueueFull { .. } => Reason::QueueFull,
            ClientError::DedupFull { .. } => Reason::ResourceProblem,
            ClientError::Exclusive { .. } => Reason::ObjectInUse,
            _ if error.is_queue_missing() => Reason::UnknownObject,
            _ if error.is_outcome_unknown() => Reason::OutcomeUnknown,
            _ => Reason::Unavailable,
        };
        reason.because(error.to_string())
    }
}

impl From<AmqpError> for Error {
    fn from(error: AmqpError) -> Self {
        let reason = match error.condition {
            Condition::MessageSizeExceeded => Reason::MessageTooBig,
            Condition::NotFound => Reason::UnknownObject,
            Condition::UnauthorizedAccess => Reason::NotAuthorized,
            // The kit only looks names up, so no message is in doubt.
            Condition::ServerBusy | Condition::Timeout | Condition::DetachForced => Reason::Unavailable,
            _ => Reason::Invalid,
        };
        reason.because(error.description)
    }
}

impl From<LoginError> for Error {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Refused(why) => Reason::WrongCredentials.because(why),
            LoginError::Unavailable(why) => Reason::Unavailable.because(why),
        }
    }
}
