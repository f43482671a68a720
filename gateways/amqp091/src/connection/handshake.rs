//! The connection handshake, from `connection.start` to `connection.open`.

use std::sync::Arc;
use std::time::SystemTime;

use phalanx_gateway::Peer;
use tokio::io::AsyncWrite;

use super::input::Input;
use super::output::Output;
use super::{Connection, ConnectionEnd, has_capability, login, write_now};
use crate::AmqpGateway;
use crate::codec::method::{ConnectionOpen, ConnectionStart, ConnectionTune, ConnectionTuneOk};
use crate::codec::{FRAME_BYTES_MIN, FieldTable, Method};
use crate::error::{ReplyCode, ReplyError};
use crate::gateway::GatewayState;
use crate::limits::{CHANNEL_MAX, FRAME_BYTES_MAX, HANDSHAKE_TIMEOUT};
use crate::registry::{ConnectionEntry, Registration, connection_name};
use crate::users::LoggedIn;

const CAPABILITIES: [&str; 9] = [
    "publisher_confirms",
    "exchange_exchange_bindings",
    "basic.nack",
    "consumer_cancel_notify",
    "connection.blocked",
    "consumer_priorities",
    "authentication_failure_close",
    "per_consumer_qos",
    "direct_reply_to",
];

/// The caller sends `connection.open-ok`.
pub(super) async fn open(
    gateway: Arc<GatewayState>,
    peer: &Peer,
    input: &mut Input,
    socket: &mut (impl AsyncWrite + Unpin),
) -> Result<(Arc<Connection>, Registration), ConnectionEnd> {
    write_now(socket, start(&gateway, peer)).await?;
    let started = match input.next_method(HANDSHAKE_TIMEOUT).await? {
        Method::ConnectionStartOk(started) => started,
        other => return Err(unexpected(&other, "connection.start-ok")),
    };
    let LoggedIn { caller, imported_tags } =
        login::log_in(&gateway, peer, &started).await.map_err(|error| {
            let hears_why = has_capability(&started.client_properties, "authentication_failure_close");
            if hears_why { error.into() } else { ConnectionEnd::Lost(error.text) }
        })?;
    let caller = caller.renewable();

    let heartbeat = u16::try_from(gateway.settings.heartbeat.as_secs()).unwrap_or(u16::MAX);
    write_now(socket, ConnectionTune { channel_max: CHANNEL_MAX, frame_max: FRAME_BYTES_MAX, heartbeat })
        .await?;
    let tuned = match input.next_method(HANDSHAKE_TIMEOUT).await? {
        Method::ConnectionTuneOk(tuned) => agree(tuned)?,
        other => return Err(unexpected(&other, "connection.tune-ok")),
    };
    // Clients cannot split a large content header, whatever they have agreed on.
    input.frame_max = FRAME_BYTES_MAX as usize;

    let session = match input.next_method(HANDSHAKE_TIMEOUT).await? {
        Method::ConnectionOpen(open) => {
            gateway.topology.open_as(&caller, imported_tags.is_some(), &open.virtual_host).await
        }
        other => return Err(unexpected(&other, "connection.open")),
    };
    let session = session.and_then(|session| session.check_connect().map(|()| session));
    let session = session.map_err(|error| ConnectionEnd::Failed(error, ConnectionOpen::ID))?;
    let id = gateway.registry.next_id();
    let entry = Arc::new(ConnectionEntry {
        id,
        name: connection_name(id, peer, &gateway.settings.node_name),
        container_id: None,
        user: caller.user.clone(),
        vhost: session.vhost().to_owned(),
        mechanism: started.mechanism,
        peer: peer.clone(),
        client_properties: started.client_properties,
        connected_at: SystemTime::now(),
        heartbeat_secs: tuned.heartbeat,
        frame_max: tuned.frame_max,
        channel_max: tuned.channel_max,
        channel_entries: Default::default(),
        blocked_count: Default::default(),
        tally: Default::default(),
        failure: Default::default(),
    });
    let admitted = AmqpGateway(Arc::clone(&gateway)).admit_connection(&entry).await;
    let registration = admitted.map_err(|error| ConnectionEnd::Failed(error, ConnectionOpen::ID))?;
    let sender = session.sender();
    let output = Output::new(tuned.frame_max as usize, &gateway.delivery_memory, &caller.revoked);
    let connection = Arc::new(Connection {
        listing: entry.list_in(&gateway.connections, &caller),
        gateway,
        session,
        entry,
        sender,
        output,
        caller: tokio::sync::watch::Sender::new(caller),
    });
    Ok((connection, registration))
}

fn start(gateway: &GatewayState, peer: &Peer) -> ConnectionStart {
    let settings = &gateway.settings;
    let mut properties = FieldTable::default();
    properties
        .set("capabilities", FieldTable(CAPABILITIES.map(|name| (name.to_owned(), true.into())).into()));
    properties.set("cluster_name", gateway.cluster_name().as_str());
    properties.set("information", "This is Phalanx, which serves the clients of RabbitMQ.");
    properties.set("platform", concat!("Phalanx ", env!("CARGO_PKG_VERSION")));
    properties.set("product", settings.product.as_str());
    properties.set("version", settings.version.as_str());
    ConnectionStart {
        version_major: 0,
        version_minor: 9,
        server_properties: properties,
        mechanisms: login::mechanisms(peer).into(),
        locales: "en_US".into(),
    }
}

/// The limits in force. A client that names none gets those that were offered.
fn agree(tuned: ConnectionTuneOk) -> Result<ConnectionTuneOk, ConnectionEnd> {
    let limit = |name: &str, wanted: u32, min: u32, max: u32| {
        let problem = match wanted {
            0 => return Ok(max),
            _ if wanted < min => format!("lower than the minimum allowed value ({min})"),
            _ if wanted > max => format!("higher than the maximum allowed value ({max})"),
            _ => return Ok(wanted),
        };
        let error =
            ReplyError::new(ReplyCode::NotAllowed, format!("negotiated {name} = {wanted} is {problem}"));
        Err(ConnectionEnd::Failed(error, ConnectionTuneOk::ID))
    };
    Ok(ConnectionTuneOk {
        channel_max: limit("channel_max", tuned.channel_max.into(), 1, CHANNEL_MAX.into())? as u16,
        frame_max: limit("frame_max", tuned.frame_max, FRAME_BYTES_MIN, FRAME_BYTES_MAX)?,
        heartbeat: tuned.heartbeat,
    })
}

fn unexpected(method: &Method, expected: &str) -> ConnectionEnd {
    if let Method::ConnectionClose(_) = method {
        return ConnectionEnd::Closed;
    }
    let text = format!("expected '{expected}', not '{}'", method.name());
    ConnectionEnd::Failed(ReplyError::new(ReplyCode::CommandInvalid, text), method.id())
}
