//! The handshake, from the first protocol header to the client's `open` frame.

use phalanx_amqp10_wire::{Error, Open, SaslCode, SaslInit, Symbol};
use phalanx_gateway::{Caller, Credentials, LoginError, LoginOrigin, Peer};

use super::Port;
use crate::connection::{Connection, ConnectionEvent};
use crate::rabbitmq::Login;

#[derive(Default)]
pub(super) struct Handshake {
    pub(super) mechanism: String,
    pub(super) login: Option<Caller>,
    pub(super) imported_login: Option<Caller>,
    pub(super) open: Open,
}

/// Generic clients take the first that they can use, so those that prove something come first.
pub(super) fn mechanisms(port: &Port, peer: &Peer) -> Vec<Symbol> {
    let mut names: Vec<Symbol> = peer.certificate_name.iter().map(|_| "EXTERNAL".into()).collect();
    names.push("PLAIN".into());
    for name in port.endpoints.iter().flat_map(|endpoint| &endpoint.settings.sasl_mechanisms) {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    names
}

/// Serves the connection until the client has opened it, or it has ended.
pub(super) async fn handshake(
    port: &Port,
    connection: &mut Connection,
    peer: &Peer,
) -> Result<Handshake, Option<Error>> {
    let origin = LoginOrigin { protocol: port.default_endpoint().protocol, address: peer.address };
    let mut handshake = Handshake::default();
    loop {
        match connection.next_event().await {
            ConnectionEvent::Sasl(init) => match log_in(port, &init, peer, origin).await {
                Ok(login) => {
                    handshake.mechanism = init.mechanism.to_string();
                    match login {
                        Some(Login { caller, is_imported: true }) => handshake.imported_login = Some(caller),
                        login => handshake.login = login.map(|login| login.caller),
                    }
                    connection.answer_sasl(SaslCode::Ok);
                }
                Err(code) => connection.answer_sasl(code),
            },
            ConnectionEvent::Open(open) => return Ok(Handshake { open: *open, ..handshake }),
            ConnectionEvent::Ended(error) => return Err(error),
            ConnectionEvent::Attach(_) => {}
        }
    }
}

/// `None`: the mechanism proves nothing.
async fn log_in(
    port: &Port,
    init: &SaslInit,
    peer: &Peer,
    origin: LoginOrigin,
) -> Result<Option<Login>, SaslCode> {
    let credentials = match init.mechanism.as_str() {
        "EXTERNAL" => peer.certificate_name.as_deref().map(Credentials::Certificate),
        "PLAIN" => init.plain().map(|(user, password)| Credentials::Password { user, password }),
        _ => return Ok(None),
    };
    let Some(credentials) = credentials else {
        port.callers.record_failed_login(None, origin);
        return Err(SaslCode::Auth);
    };
    let login = match port.default_endpoint().service.rabbitmq() {
        Some(broker) => broker.log_in(credentials, origin).await,
        None => {
            port.callers.log_in(credentials, origin).await.map(|caller| Login { caller, is_imported: false })
        }
    };
    login.map(Some).map_err(|error| match error {
        LoginError::Refused(_) => SaslCode::Auth,
        LoginError::Unavailable(_) => SaslCode::SysTemp,
    })
}
