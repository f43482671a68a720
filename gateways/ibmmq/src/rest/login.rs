//! The `login` resource, and the authentication of every request.

use bytes::Bytes;
use http::header::SET_COOKIE;
use http::{Request, StatusCode};
use phalanx_gateway::http::credentials;
use phalanx_gateway::{Caller, Credentials, Gateway as _, LoginError, LoginOrigin};
use serde_json::json;

use super::cookie::UserPassword;
use super::{Outcome, State, empty_response, require_csrf_header};
use crate::IbmMqGateway;
use crate::errors::{Error, Reason, json_response};
use crate::limits::LOGIN_BYTES_MAX;

pub(super) async fn authenticate(state: &State, request: &Request<Bytes>) -> Result<Caller, Error> {
    if let Some(given) = credentials(request.headers()) {
        return Ok(state.callers.log_in(given.as_credentials(), origin(request)).await?);
    }
    if let Some(session) = state.cookies.open(request.headers()).await? {
        return verify(state, &session.credentials, request).await.map_err(|error| match error {
            LoginError::Refused(_) => Reason::InvalidCookie.because("The login's credentials have ended."),
            LoginError::Unavailable(_) => error.into(),
        });
    }
    if state.callers.directory().is_proof_required() {
        return Err(Reason::NoCredentials.because("Use basic authentication, or the cookie of a login."));
    }
    Ok(Caller::default())
}

pub(super) async fn log_in(state: &State, request: &Request<Bytes>) -> Outcome {
    let body = Some(request.body()).filter(|body| body.len() <= LOGIN_BYTES_MAX);
    // The error of the parser could quote the password.
    let Some(given) = body.and_then(|body| serde_json::from_slice(body).ok()) else {
        return Err(Reason::Invalid.because(format!(
            "The body must be JSON with the texts 'username' and 'password', at most {LOGIN_BYTES_MAX} bytes."
        )));
    };
    verify(state, &given, request).await?;
    let mut response = empty_response(StatusCode::NO_CONTENT);
    response.headers_mut().insert(SET_COOKIE, state.cookies.issue(given).await?);
    Ok(response)
}

pub(super) async fn show_user(state: &State, request: &Request<Bytes>) -> Outcome {
    let caller = authenticate(state, request).await?;
    // Under this role, the queue manager's own rules decide.
    Ok(json_response(&json!({"user": [{"name": caller.user, "role": ["MQWebUser"]}]})).map(Into::into))
}

pub(super) async fn log_out(state: &State, request: &Request<Bytes>) -> Outcome {
    let session = state.cookies.open(request.headers()).await?;
    let session = session.ok_or_else(|| Reason::NoCredentials.because("A logout needs the cookie."))?;
    require_csrf_header(request)?;
    let mut response = empty_response(StatusCode::NO_CONTENT);
    response.headers_mut().insert(SET_COOKIE, state.cookies.revoke(&session).await?);
    // The cookie may hold a key or a token, so only a check tells whose it is.
    if let Ok(caller) = verify(state, &session.credentials, request).await
        && let Some(name) = caller.identity()
    {
        state.callers.directory().record_logout(name, origin(request));
    }
    Ok(response)
}

async fn verify(state: &State, given: &UserPassword, request: &Request<Bytes>) -> Result<Caller, LoginError> {
    let credentials = Credentials::Password { user: &given.username, password: &given.password };
    state.callers.log_in(credentials, origin(request)).await
}

fn origin(request: &Request<Bytes>) -> LoginOrigin {
    LoginOrigin::of_request(IbmMqGateway::NAME, request.extensions())
}
