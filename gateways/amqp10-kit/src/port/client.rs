//! A connection from its handshake to its end, and which gateway serves it.

use std::sync::Arc;
use std::time::Duration;

use phalanx_amqp10_wire::{Error, Open, Settings};
use phalanx_gateway::metrics::GaugeGuard;
use phalanx_gateway::{Accepted, Caller, LogLimit, Peer};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::login::{self, Handshake};
use super::{Claim, Endpoint, Port, forced, stopping};
use crate::connection::{Connection, ConnectionEvent, Link};
use crate::service_bus_jms::BusNamespace;

/// Time for SASL and the open frame.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
/// What the general gateway offers to the JMS clients of Service Bus.
const JMS_CAPABILITIES: [&str; 3] = ["ANONYMOUS-RELAY", "SHARED-SUBS", "DELAYED_DELIVERY"];

/// A client that has sent its open frame. It is accepted by the first call of [`Self::next_link`].
pub struct OpenClient {
    pub connection: Connection,
    pub peer: Peer,
    /// Empty without SASL.
    pub mechanism: String,
    /// Whom SASL has proven.
    pub login: Option<Caller>,
    /// Instead of `login`, for a password from RabbitMQ, which opens less.
    pub imported_login: Option<Caller>,
    pub open: Open,
    /// Set by [`Self::serve_jms`].
    pub service_bus: Option<Arc<dyn BusNamespace>>,
    shutdown: CancellationToken,
    /// The gateways that may still claim it by its first link.
    claimants: Vec<Arc<Endpoint>>,
    /// The connection's first link, while it is handed over to the gateway that has claimed it.
    handover: Option<(Arc<Endpoint>, Link)>,
}

pub(super) async fn serve(port: &Port, Accepted { socket, peer }: Accepted) {
    let default = port.default_endpoint();
    let settings = Settings { sasl_mechanisms: login::mechanisms(port, &peer), ..default.settings.clone() };
    let mut connection = Connection::new(socket, settings, &default.budgets);
    let counted = GaugeGuard::new(&default.connections);
    let handshake = timeout(OPEN_TIMEOUT, login::handshake(port, &mut connection, &peer));
    let handshake = match port.shutdown.run_until_cancelled(handshake).await {
        Some(Ok(handshake)) => handshake,
        Some(Err(_)) => Err(Some(forced("The client has not opened the connection in time."))),
        None => Err(Some(stopping())),
    };
    let Handshake { mechanism, login, imported_login, open } = match handshake {
        Ok(handshake) => handshake,
        Err(error) => return close(port, default, connection, &peer, error).await,
    };
    drop(counted);

    let mut endpoint = find(&port.endpoints, |claim| claim.claims_open(&mechanism, &open))
        .unwrap_or_else(|| Arc::clone(default));
    let mut claimants = Vec::new();
    if endpoint.claim.is_none() && login.is_none() && open.desired_capabilities.is_empty() {
        claimants.extend(port.endpoints.iter().filter(|other| other.claim.is_some()).cloned());
    }
    let shutdown = port.shutdown.clone();
    let mut client = OpenClient {
        connection,
        peer,
        mechanism,
        login,
        imported_login,
        open,
        shutdown,
        claimants,
        handover: None,
        service_bus: None,
    };
    loop {
        let _counted = GaugeGuard::new(&endpoint.connections);
        client.connection.reconfigure(current_settings(&endpoint), &endpoint.budgets);
        client.connection.symbol_of = endpoint.symbol_of;
        let error = Arc::clone(&endpoint.service).serve(&mut client).await;
        match &client.handover {
            Some((next, _)) if !Arc::ptr_eq(next, &endpoint) => endpoint = Arc::clone(next),
            _ => return close(port, &endpoint, client.connection, &client.peer, error).await,
        }
    }
}

impl OpenClient {
    /// Serves the connection until the client attaches a link. After an error the gateway is done with this
    /// client, and returns that error. Safe to cancel.
    pub async fn next_link(&mut self) -> Result<Link, Option<Error>> {
        if let Some((endpoint, mut link)) = self.handover.take() {
            link.handle.symbol_of = endpoint.symbol_of;
            return Ok(link);
        }
        self.connection.answer_open();
        let link = loop {
            match self.shutdown.run_until_cancelled(self.connection.next_event()).await {
                Some(ConnectionEvent::Attach(link)) => break link,
                Some(ConnectionEvent::Ended(error)) => return Err(error),
                Some(ConnectionEvent::Sasl(_) | ConnectionEvent::Open(_)) => {}
                None => return Err(Some(stopping())),
            }
        };
        match find(&std::mem::take(&mut self.claimants), |claim| claim.claims_first_link(link.attach())) {
            Some(endpoint) => {
                self.handover = Some((endpoint, link));
                Err(None)
            }
            None => Ok(link),
        }
    }

    /// Lets the general gateway serve a JMS client of Service Bus, whose `open` frame has no response yet.
    /// Errors keep the conditions of Service Bus.
    pub async fn serve_jms(&mut self, general: &Endpoint, namespace: Arc<dyn BusNamespace>) -> Option<Error> {
        self.service_bus = Some(namespace);
        let mut settings = general.settings.clone();
        settings.offered_capabilities.retain(|name| JMS_CAPABILITIES.contains(&name.as_str()));
        settings.properties = super::own_properties();
        self.connection.reconfigure(settings, &general.budgets);
        Arc::clone(&general.service).serve(self).await
    }

    /// Returns the error for a client that this gateway does not admit. If it may be another gateway's, that
    /// waits for its first link.
    pub async fn refuse(&mut self, error: Error) -> Option<Error> {
        if !self.claimants.is_empty()
            && let Ok(Ok(_link)) = timeout(OPEN_TIMEOUT, self.next_link()).await
        {
            // While the link is held, so that the client gets no other reason first.
            self.finish_links().await;
        }
        Some(error)
    }

    /// Ends all links, and gives their handlers some seconds to finish.
    pub async fn finish_links(&mut self) {
        if self.handover.is_none() {
            self.connection.finish_links().await;
        }
    }
}

/// RabbitMQ's management API can rename the cluster.
fn current_settings(endpoint: &Endpoint) -> Settings {
    let mut settings = endpoint.settings.clone();
    if let Some(broker) = endpoint.service.rabbitmq() {
        for (key, value) in broker.properties().iter() {
            settings.properties.insert(key.clone(), value.clone());
        }
    }
    settings
}

fn find(endpoints: &[Arc<Endpoint>], claims: impl Fn(&dyn Claim) -> bool) -> Option<Arc<Endpoint>> {
    endpoints.iter().find(|endpoint| endpoint.claim.as_ref().is_some_and(|claim| claims(&**claim))).cloned()
}

async fn close(port: &Port, endpoint: &Endpoint, connection: Connection, peer: &Peer, error: Option<Error>) {
    static LOG_LIMIT: LogLimit = LogLimit::new();
    if let Some(Error { description: reason, .. }) = &error
        && !port.shutdown.is_cancelled()
        && let Some(silent) = LOG_LIMIT.admit()
    {
        let gateway = endpoint.protocol;
        tracing::info!(gateway, peer = ?peer.address, ?reason, silent, "a connection was closed");
    }
    connection.close(error).await;
}
