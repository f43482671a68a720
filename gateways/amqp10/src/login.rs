//! The caller of a connection, its namespace, and the expiry of its login.

use std::sync::Arc;

use phalanx_amqp10_wire::{Error, Open, condition};
use phalanx_client::AccessAction;
use phalanx_gateway::config::{require_namespace, split_pairs};
use phalanx_gateway::{Caller, Credentials, Gateway as _, LoginError, LoginOrigin, Peer, Resource};
use phalanx_gateway_amqp10_kit::hosts;
use phalanx_gateway_amqp10_kit::port::forced;
use phalanx_gateway_amqp10_kit::rabbitmq::Login;
use phalanx_gateway_amqp10_kit::service_bus_jms::BusNamespace;
use phalanx_levels::Feature;

use crate::{Amqp10Gateway, Scope, State, rabbitmq};

/// The caller of `allow_anonymous`.
const ANONYMOUS: &str = "user:ANONYMOUS";

/// `login` is whom SASL has proven.
pub(crate) async fn admit(
    state: &Arc<State>,
    login: Option<Login>,
    peer: &Peer,
    open: &Open,
    service_bus: Option<Arc<dyn BusNamespace>>,
) -> Result<Scope, Error> {
    let login = match login {
        Some(login) => login,
        None => Login { caller: log_in_without_sasl(state, peer).await?, is_imported: false },
    };
    let is_imported = login.is_imported;
    let namespace = match &service_bus {
        Some(bus) => bus.name(),
        None => namespace_of(state, &login.caller, open.hostname.as_deref().unwrap_or_default()),
    };
    if require_namespace("hostname", namespace).is_err() {
        return Err(Error::new(condition::INVALID_FIELD, "What follows 'vhost:' is no name of a namespace."));
    }
    let scope = Scope::new(state, namespace, login, open.clone(), service_bus.clone());
    if !may_connect(&scope, Some("amqp10/open")) {
        return Err(denied(&scope));
    }
    // Service Bus checks the level for each operation that needs one.
    if service_bus.is_none() && !state.features.has(Feature::Amqp10) {
        let reason = format!("AMQP 1.0 needs feature level {}: finish the upgrade.", Feature::Amqp10.level());
        return Err(Error::new(condition::NOT_IMPLEMENTED, reason));
    }
    if is_imported {
        // Such a password needs a permission in the virtual host.
        rabbitmq::session(&scope)
            .await
            .map_err(|error| Error::new(error.condition.standard_symbol(), error.description))?;
    }
    Ok(scope)
}

/// Resolves when the caller would no longer be admitted.
pub(crate) async fn ended(scope: &Scope) -> Error {
    let callers = &scope.state.callers;
    tokio::select! {
        biased;
        reason = scope.caller.last_token_ended() => unauthorized(format!("The login has ended: {reason}.")),
        () = callers.wait_for_denial_of(&scope.caller, || may_connect(scope, None)) => denied(scope),
        error = scope.connection.rabbitmq.ended() => error,
    }
}

async fn log_in_without_sasl(state: &State, peer: &Peer) -> Result<Caller, Error> {
    let is_guest = state.settings.allow_anonymous || !state.callers.directory().is_proof_required();
    let credentials = match &peer.certificate_name {
        Some(name) => Credentials::Certificate(name),
        None if is_guest => Credentials::Guest(ANONYMOUS),
        None => return Err(unauthorized("Log in with SASL PLAIN or with a certificate.".to_owned())),
    };
    let origin = LoginOrigin { protocol: Amqp10Gateway::NAME, address: peer.address };
    state.callers.log_in(credentials, origin).await.map_err(|error| match error {
        LoginError::Refused(reason) => unauthorized(reason),
        LoginError::Unavailable(reason) => forced(reason),
    })
}

fn namespace_of<'a>(state: &'a State, caller: &Caller, hostname: &'a str) -> &'a str {
    match hostname.strip_prefix("vhost:") {
        // As for clients of AMQP 0-9-1.
        Some("/" | "") => "default",
        Some(name) => name,
        None => {
            hosts::namespace_of(&state.settings.hosts, hostname).unwrap_or_else(|| home_of(state, caller))
        }
    }
}

/// The namespace of a connection that names none. Only a caller whom the usual one would refuse gets another,
/// so no program's queues move.
fn home_of<'a>(state: &'a State, caller: &Caller) -> &'a str {
    let usual = state.settings.namespace.as_str();
    let is_open =
        |name: &str| state.callers.allows(caller, AccessAction::Observe, Resource::Namespace(name), None);
    if is_open(usual) {
        return usual;
    }
    let mut open = split_pairs(&state.settings.hosts).map(|(_, name)| name).filter(|name| is_open(name));
    let first = open.next().unwrap_or(usual);
    if open.all(|name| name == first) { first } else { usual }
}

fn may_connect(scope: &Scope, operation: Option<&'static str>) -> bool {
    let namespace = Resource::Namespace(&scope.namespace);
    scope.state.callers.allows(&scope.caller, AccessAction::Observe, namespace, operation)
}

fn denied(scope: &Scope) -> Error {
    unauthorized(format!("{} has no right in the namespace '{}'.", scope.caller.user, scope.namespace))
}

fn unauthorized(reason: String) -> Error {
    Error::new(condition::UNAUTHORIZED_ACCESS, reason)
}
