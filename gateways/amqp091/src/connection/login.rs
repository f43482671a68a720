//! The SASL mechanisms PLAIN, AMQPLAIN and EXTERNAL.

use phalanx_gateway::{Caller, Credentials, LoginError, LoginOrigin, Peer, sasl};

use crate::codec::FieldTable;
use crate::codec::method::ConnectionStartOk;
use crate::error::{ReplyCode, ReplyError};
use crate::gateway::GatewayState;
use crate::users::{LoggedIn, Logins};

/// The mechanisms that a client may use, separated by spaces.
pub(super) fn mechanisms(peer: &Peer) -> &'static str {
    if peer.certificate_name.is_some() { "PLAIN AMQPLAIN EXTERNAL" } else { "PLAIN AMQPLAIN" }
}

pub(super) async fn log_in(
    gateway: &GatewayState,
    peer: &Peer,
    start: &ConnectionStartOk,
) -> Result<LoggedIn, ReplyError> {
    let table;
    let credentials = match start.mechanism.as_str() {
        "PLAIN" => sasl::read_plain(&start.response),
        "AMQPLAIN" => {
            table = FieldTable::decode_entries(start.response.clone()).unwrap_or_default();
            let text = |name| table.get(name)?.as_str();
            text("LOGIN")
                .zip(text("PASSWORD"))
                .map(|(user, password)| Credentials::Password { user, password })
        }
        "EXTERNAL" => peer.certificate_name.as_deref().map(Credentials::Certificate),
        _ => None,
    };
    let refused = |advice: &str| {
        let text = format!("Login was refused using authentication mechanism {}. {advice}", start.mechanism);
        ReplyError::new(ReplyCode::AccessRefused, text)
    };
    let Some(credentials) = credentials else {
        gateway.callers.record_failed_login(None, origin(peer));
        return Err(refused(&format!(
            "The response is malformed, or the mechanism is none of {}.",
            mechanisms(peer)
        )));
    };
    gateway.logins.log_in(credentials, origin(peer)).await.map_err(|error| match error {
        LoginError::Refused(_) => refused("For details see the broker logfile."),
        // Clients give up after a refusal, but try again after this.
        LoginError::Unavailable(reason) => ReplyError::new(ReplyCode::ConnectionForced, reason),
    })
}

/// Checks the secret of `connection.update-secret`, which must prove the same caller.
pub(super) async fn renew(
    logins: &Logins,
    peer: &Peer,
    caller: &Caller,
    secret: &[u8],
) -> Result<Caller, ReplyError> {
    let password = &String::from_utf8_lossy(secret);
    match logins.log_in(Credentials::Password { user: &caller.user, password }, origin(peer)).await {
        Ok(renewed) if renewed.caller.identity() == caller.identity() => Ok(renewed.caller),
        Err(LoginError::Unavailable(reason)) => Err(ReplyError::new(ReplyCode::ConnectionForced, reason)),
        _ => Err(ReplyError::new(
            ReplyCode::NotAllowed,
            "New secret was refused: it is not valid, or names another user",
        )),
    }
}

fn origin(peer: &Peer) -> LoginOrigin {
    LoginOrigin { protocol: "amqp", address: peer.address }
}
