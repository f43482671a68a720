//! Responses and errors of the management API.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION, WWW_AUTHENTICATE};
use http::{Response, StatusCode};
use serde_json::{Value, json};

use crate::error::{ReplyCode, ReplyError};

pub(crate) type Result<T, E = ApiError> = std::result::Result<T, E>;

pub(super) enum Reply {
    Json(Value),
    /// Metrics in the Prometheus text format.
    Metrics(String),
    /// Something is new. The address, if any, is relative to the request's and percent-encoded.
    Created(Option<String>),
    NoContent,
    Failed(StatusCode, Value),
}

#[derive(Clone, Debug)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    pub(crate) reason: String,
}

impl Reply {
    /// The response to a `PUT`.
    pub(super) fn stored(is_new: bool) -> Self {
        if is_new { Self::Created(None) } else { Self::NoContent }
    }

    pub(super) fn list(items: impl IntoIterator<Item = Value>) -> Self {
        Self::Json(items.into_iter().collect())
    }

    /// The first of the items, which must exist.
    pub(super) fn first(items: impl IntoIterator<Item = Value>) -> Result<Self> {
        items.into_iter().next().map(Self::Json).ok_or_else(ApiError::not_found)
    }

    pub(super) fn into_response(self) -> Response<Bytes> {
        let builder = Response::builder();
        let (builder, body) = match self {
            Self::Metrics(text) => {
                let builder = builder.header(CONTENT_TYPE, "text/plain; version=0.0.4");
                return builder.body(text.into()).expect("the header is printable ASCII");
            }
            Self::Json(value) => (builder, Some(value)),
            Self::Created(Some(location)) => {
                (builder.status(StatusCode::CREATED).header(LOCATION, location), None)
            }
            Self::Created(None) => (builder.status(StatusCode::CREATED), None),
            Self::NoContent => (builder.status(StatusCode::NO_CONTENT), None),
            Self::Failed(status @ StatusCode::UNAUTHORIZED, value) => (
                builder.status(status).header(WWW_AUTHENTICATE, "Basic realm=\"RabbitMQ Management\""),
                Some(value),
            ),
            Self::Failed(status, value) => (builder.status(status), Some(value)),
        };
        let response = match body {
            Some(value) => builder.header(CONTENT_TYPE, "application/json").body(value.to_string().into()),
            None => builder.body(Bytes::new()),
        };
        response.expect("all headers are printable ASCII")
    }
}

impl ApiError {
    pub(super) fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Self { status, reason: reason.into() }
    }

    pub(super) fn bad_request(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, reason)
    }

    pub(super) fn not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, "Not Found")
    }

    pub(super) fn unsupported() -> Self {
        Self::new(StatusCode::NOT_FOUND, "Phalanx does not have this part of RabbitMQ's management API")
    }
}

impl From<ApiError> for Reply {
    fn from(ApiError { status, reason }: ApiError) -> Self {
        let error = match status {
            StatusCode::BAD_REQUEST => "bad_request",
            StatusCode::UNAUTHORIZED => "not_authorised",
            StatusCode::PRECONDITION_FAILED => "precondition_failed",
            StatusCode::NOT_FOUND => "Object Not Found",
            _ => "service_unavailable",
        };
        Self::Failed(status, json!({ "error": error, "reason": reason }))
    }
}

impl From<ReplyError> for ApiError {
    fn from(error: ReplyError) -> Self {
        let status = match error.code {
            ReplyCode::AccessRefused => StatusCode::UNAUTHORIZED,
            // A virtual host that the caller may not use looks like one that does not exist.
            ReplyCode::NotFound | ReplyCode::NotAllowed => StatusCode::NOT_FOUND,
            ReplyCode::InternalError | ReplyCode::ResourceError => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.text)
    }
}

impl From<phalanx_client::Error> for ApiError {
    fn from(error: phalanx_client::Error) -> Self {
        ReplyError::from(error).into()
    }
}
