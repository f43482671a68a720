//! LocalStack's health paths, which `phalanx dev` serves because Compose files and scripts wait for them.

use http::header::{CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http::{Response, StatusCode};
use phalanx_gateway::http::ResponseBody;
use phalanx_gateway::{Callers, is_cluster_serving};

/// Marks a request of an init script. Such a script would wait for its own end if it got status 503.
const INIT_SCRIPT_HEADER: &str = "phalanx-init";

/// The response to a request for a health path, or `None` for any other request.
///
/// The JSON is written by hand because health checks search it for strings such as `"completed": true,`,
/// with LocalStack's spaces and order of keys.
pub(crate) async fn health(
    head: &Parts,
    is_set_up: bool,
    callers: &Callers,
) -> Option<Response<ResponseBody>> {
    if !head.method.is_safe() {
        return None;
    }
    let path = head.uri.path().trim_end_matches('/');
    let is_action = head.uri.query().is_some_and(|query| query.contains("Action="));
    let (is_ready, body) = match path {
        // `/health` is the path of ElasticMQ and of early versions of LocalStack, but may also name a queue.
        "/_localstack/health" | "/health" if !is_action => {
            let has_started = is_set_up || head.headers.contains_key(INIT_SCRIPT_HEADER);
            let is_running = has_started && is_cluster_serving(&callers.own()).await;
            let state = match (has_started, is_running) {
                (_, true) => "running",
                (true, false) => "error",
                (false, false) => "starting",
            };
            let scripts = if is_set_up { "initialized" } else { "initializing" };
            let services = format!(r#"{{"sns": "{state}", "sqs": "{state}"}}"#);
            (is_running, format!(r#"{{"services": {services}, "features": {{"initScripts": "{scripts}"}}}}"#))
        }
        "/_localstack/init" => {
            let stages = format!(r#""BOOT": true, "START": true, "READY": {is_set_up}, "SHUTDOWN": false"#);
            (is_set_up, format!(r#"{{"completed": {{{stages}}}, "scripts": []}}"#))
        }
        "/_localstack/init/ready" => (is_set_up, format!(r#"{{"completed": {is_set_up}, "scripts": []}}"#)),
        _ => return None,
    };
    let mut response = Response::new(ResponseBody::from(body));
    *response.status_mut() = if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Some(response)
}
