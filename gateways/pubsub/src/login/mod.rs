//! Authentication. Each call carries its own credentials: an `Authorization` header, or else the client
//! certificate of its connection.

pub(crate) mod service_account;
pub(crate) mod token_endpoint;

use std::time::SystemTime;

use http::header::AUTHORIZATION;
use http::request::Parts;
use phalanx_gateway::{Caller, Callers, Credentials, LoginError, LoginOrigin, Peer};
use tokio::time::Instant;
use tonic::Status;

use service_account::Assertion;

/// What the audit log calls this gateway.
const PROTOCOL: &str = "pubsub";

pub(crate) async fn authenticate(callers: &Callers, head: &Parts) -> Result<Caller, Status> {
    if !callers.directory().is_proof_required() {
        return Ok(Caller::default());
    }
    let origin = LoginOrigin::of_request(PROTOCOL, &head.extensions);
    let header = phalanx_gateway::http::credentials(&head.headers);
    let certificate = head.extensions.get::<Peer>().and_then(|peer| peer.certificate_name.as_deref());
    let credentials = match (header.as_ref().map(|header| header.as_credentials()), certificate) {
        (Some(Credentials::Password { user: "", password: token }), _) => match Assertion::parse(token) {
            Some(assertion) => return log_in_service_account(callers, &assertion, origin),
            None => Credentials::Token(token),
        },
        (Some(password), _) => password,
        (None, Some(name)) if !head.headers.contains_key(AUTHORIZATION) => Credentials::Certificate(name),
        (None, _) => {
            callers.record_failed_login(None, origin);
            return Err(Status::unauthenticated(
                "The cluster has access rules, and the call has no credentials. Clients send none while \
                 PUBSUB_EMULATOR_HOST is set: give them an endpoint and a key file instead.",
            ));
        }
    };
    callers.log_in(credentials, origin).await.map_err(|error| match error {
        LoginError::Refused(reason) => refused(&reason),
        LoginError::Unavailable(reason) => Status::unavailable(reason),
    })
}

/// Resolves when the proof of a call that is still open no longer holds.
pub(crate) async fn ended(caller: &Caller) -> Status {
    caller.ended().await;
    if caller.revoked.is_cancelled() {
        return refused("they were revoked");
    }
    // A subscriber would stop for good after `UNAUTHENTICATED`. This way it returns with a new token.
    Status::unavailable("The token of this call has expired. Call again with a new one.")
}

fn log_in_service_account(
    callers: &Callers,
    assertion: &Assertion<'_>,
    origin: LoginOrigin,
) -> Result<Caller, Status> {
    if !callers.directory().is_current() {
        return Err(Status::unavailable("The node has just started and does not know all access keys yet."));
    }
    let key = callers.directory().access_key(&assertion.key_id).ok_or(service_account::WRONG_KEY);
    let login = key.and_then(|key| {
        let mut caller = Caller::with_key(&key);
        caller.expires_at = Some(Instant::now() + assertion.verify(&key.secret, SystemTime::now())?);
        Ok(callers.accept(caller, origin))
    });
    login.map_err(|reason| {
        callers.record_failed_login(Some(&assertion.key_id), origin);
        refused(reason)
    })
}

fn refused(reason: &str) -> Status {
    Status::unauthenticated(format!("The credentials are refused: {reason}."))
}
