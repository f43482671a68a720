//! `/health` of Microsoft's emulator, which `phalanx dev` serves because Compose files wait for it.

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use http::{Request, Response, StatusCode};
use phalanx_gateway::http::ResponseBody;

const HEALTHY: &str = r#"{"status":"healthy","message":"Service is healthy."}"#;
const UNHEALTHY: &str =
    r#"{"status":"unhealthy","message":"Service not available. Please try after some time."}"#;

/// Whether this is a health check. An SDK that reads an entity named `health` sends a token and a query.
pub(crate) fn is_check(request: &Request<Bytes>) -> bool {
    request.method().is_safe()
        && request.uri().path() == "/health"
        && request.uri().query().is_none()
        && !request.headers().contains_key(AUTHORIZATION)
}

pub(crate) fn response(is_healthy: bool) -> Response<ResponseBody> {
    let body = if is_healthy { HEALTHY } else { UNHEALTHY };
    let mut response = Response::new(ResponseBody::from(body.to_owned()));
    *response.status_mut() = if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
