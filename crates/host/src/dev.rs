//! Gateways and console of `phalanx dev`. They run in its own process and connect to the three nodes, so they
//! go on while a node is killed.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use futures::future::BoxFuture;
use phalanx_client::{Client, Id};
use phalanx_console::{ConsoleOptions, SignIn};
use phalanx_gateway::config::NodeSettings;
use phalanx_gateway::{Callers, OpenDirectory, Protocol};
use phalanx_server::config::REQUEST_BYTES_DEFAULT;
use toml::Table;

use crate::services::{Surroundings, channel_settings};
use crate::{Binder, Error, PROTOCOLS, Services, console};

/// Configuration of the nodes: one connection carries all calls of the gateways.
pub const LIMITS_CONFIG: &str = "[limits]\nstreams = 20000\n";

/// What `phalanx dev` serves beside its nodes.
pub struct DevServices {
    /// They run until this is stopped.
    pub services: Services,
    /// The address of the console.
    pub console_address: String,
    /// The ports of all gateways.
    pub ports: Vec<DevPort>,
}

/// One port of a gateway.
pub struct DevPort {
    /// What people call it.
    pub title: &'static str,
    /// Its customary address.
    pub address: SocketAddr,
    /// What a program needs to connect, or why the port is not served.
    pub hint: io::Result<String>,
}

/// Starts the console, and the gateways whose ports are free. `nodes` are the addresses of the cluster.
///
/// # Errors
/// The cluster does not answer, or the console gets no port.
pub fn start<'a>(binder: &'a Binder, nodes: &'a [String]) -> BoxFuture<'a, Result<DevServices, Error>> {
    Box::pin(start_all(binder, nodes))
}

async fn start_all(binder: &Binder, nodes: &[String]) -> Result<DevServices, Error> {
    let client = Client::builder().addresses(nodes.iter().cloned()).channel(channel_settings()).build();
    let client = client.map_err(|error| Error::of("gateways", error))?;
    let status = client.admin().status().await.map_err(|error| Error::of("gateways", error))?;
    let mut node = NodeSettings::default();
    node.id = status.node;
    node.client_host = Ipv4Addr::LOCALHOST.to_string();
    node.request_bytes_max = REQUEST_BYTES_DEFAULT as usize;
    node.is_dev = true;
    let surroundings = Surroundings { node, cluster_id: status.cluster_id.unwrap_or(Id::from_u128(0)) };

    let services = Services::default();
    let listener = console::bind_default(binder).await.map_err(|error| Error::of("console", error))?;
    let console_address = listener.address.clone();
    let mut options = ConsoleOptions::default();
    options.cluster_name = "dev".to_owned();
    options.server = nodes.first().cloned().unwrap_or_default();
    // The nodes take everybody, so the console and the gateways do, too.
    services.serve_console(options, SignIn::Open(client.clone()), listener);
    let callers = Callers::new(client, OpenDirectory);
    let mut ports = Vec::new();
    for protocol in PROTOCOLS.0 {
        ports.extend(start_gateway(&services, binder, protocol, &callers, &surroundings).await?);
    }
    Ok(DevServices { services, console_address, ports })
}

/// Starts a gateway with its defaults, as if its section named the customary ports that are free.
async fn start_gateway(
    services: &Services,
    binder: &Binder,
    protocol: &Protocol,
    callers: &Callers,
    surroundings: &Surroundings,
) -> Result<Vec<DevPort>, Error> {
    let mut section = Table::new();
    let mut listeners = Vec::new();
    let mut ports = Vec::new();
    for spec in protocol.listeners.iter().filter(|spec| spec.dev_port != 0) {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, spec.dev_port));
        let hint = binder.bind(address).await.map(|listener| {
            section.insert(spec.field().to_owned(), listener.address.clone().into());
            listeners.push((spec.key, listener));
            spec.dev_hint.replace("{address}", &address.to_string())
        });
        let is_main_port_taken = hint.is_err() && ports.is_empty();
        ports.push(DevPort { title: spec.title, address, hint });
        // The original may run there. Its clients must not find the rest of it here.
        if is_main_port_taken {
            return Ok(ports);
        }
    }
    let start = protocol.configure(section, &surroundings.node);
    let start = start.map_err(|error| Error::of(error.rule, error.message))?;
    services.start_gateway(start, listeners, callers.clone(), surroundings);
    Ok(ports)
}
