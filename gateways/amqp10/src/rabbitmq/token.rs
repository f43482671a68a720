//! `PUT /auth/tokens`, with which RabbitMQ's clients renew the token of their connection.

use http::StatusCode;
use phalanx_amqp10_wire::{Body, Map, Message, Properties, Value};
use phalanx_gateway::{Credentials, Gateway as _, LoginError, LoginOrigin};

use crate::{Amqp10Gateway, Scope};

pub(super) fn is_renewal(request: &Message) -> bool {
    request.properties.as_ref().is_some_and(|properties| {
        properties.subject.as_deref() == Some("PUT") && properties.to.as_deref() == Some("/auth/tokens")
    })
}

/// Handles a token renewal. If the new token is rejected, the connection keeps its current one.
pub(super) async fn respond(scope: &Scope, request: Message) -> Message {
    let (status, body) = match renew(scope, &request.body).await {
        Ok(()) => (StatusCode::NO_CONTENT, Value::Null),
        Err(LoginError::Refused(reason)) => (StatusCode::FORBIDDEN, reason.into()),
        Err(LoginError::Unavailable(reason)) => (StatusCode::SERVICE_UNAVAILABLE, reason.into()),
    };
    let subject = Some(status.as_str().to_owned());
    let correlation_id = request.properties.and_then(|properties| properties.message_id);
    Message {
        properties: Some(Properties { subject, correlation_id, ..Properties::default() }),
        application_properties: Map::new().with("http:response", "1.1"),
        body: Body::Value(body),
        ..Message::default()
    }
}

async fn renew(scope: &Scope, body: &Body) -> Result<(), LoginError> {
    let Body::Value(Value::Binary(token)) = body else {
        return Err(LoginError::Refused("the body must be the token as a binary value".to_owned()));
    };
    let token = String::from_utf8_lossy(token);
    let callers = &scope.state.callers;
    let origin = LoginOrigin { protocol: Amqp10Gateway::NAME, address: scope.caller.address };
    let newer = callers.log_in(Credentials::Token(&token), origin).await?;
    if !callers.directory().is_proof_required() || scope.caller.renew(&newer) {
        return Ok(());
    }
    callers.record_failed_login(None, origin);
    Err(LoginError::Refused("a connection cannot change its caller".to_owned()))
}
