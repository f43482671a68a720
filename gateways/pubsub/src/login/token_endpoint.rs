//! The `token_uri` of key files, for clients that exchange a signed assertion for an access token (RFC 7523).
//! The gateway accepts the assertion itself, so that is the token.

use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use phalanx_gateway::{Callers, LoginOrigin};
use serde_json::{Value, json};
use tokio::time::Instant;
use tonic::{Code, Status};

use super::service_account::{Assertion, LIFETIME_MAX};
use super::{PROTOCOL, log_in_service_account, refused};
use crate::rest::json_response;

pub(crate) const PATH: &str = "/token";
const GRANT_TYPE: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
const FORM_BYTES_MAX: usize = 16 * 1024;

pub(crate) fn respond(callers: &Callers, head: &Parts, form: &[u8]) -> Response<Bytes> {
    let status = match exchange(callers, head, form) {
        Ok(token) => return json_response(StatusCode::OK, token.to_string()),
        Err(status) => status,
    };
    let (code, error) = match status.code() {
        Code::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "temporarily_unavailable"),
        Code::Unauthenticated => (StatusCode::BAD_REQUEST, "invalid_grant"),
        _ => (StatusCode::BAD_REQUEST, "invalid_request"),
    };
    json_response(code, json!({ "error": error, "error_description": status.message() }).to_string())
}

fn exchange(callers: &Callers, head: &Parts, form: &[u8]) -> Result<Value, Status> {
    let parameter = |name| form_urlencoded::parse(form).find(|(key, _)| key == name).map(|(_, value)| value);
    if form.len() > FORM_BYTES_MAX || parameter("grant_type").as_deref() != Some(GRANT_TYPE) {
        return Err(Status::invalid_argument(format!("Send a form with the grant_type {GRANT_TYPE}.")));
    }
    let token = parameter("assertion").unwrap_or_default();
    let mut time_left = LIFETIME_MAX;
    if callers.directory().is_proof_required() {
        let origin = LoginOrigin::of_request(PROTOCOL, &head.extensions);
        let Some(assertion) = Assertion::parse(&token) else {
            callers.record_failed_login(None, origin);
            return Err(refused("the key file is not from `phalanx access key --google`"));
        };
        let caller = log_in_service_account(callers, &assertion, origin)?;
        time_left = caller.expires_at.map_or(time_left, |time| time - Instant::now());
    }
    Ok(json!({ "access_token": token, "token_type": "Bearer", "expires_in": time_left.as_secs() }))
}
