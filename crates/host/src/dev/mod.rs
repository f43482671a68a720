//! What runs in the process of `phalanx dev`: gateways and console, so that they go on while one of three
//! nodes is killed, and the node itself if there is only one.

mod embedded_node;
mod gateways;
mod selection;
mod tls;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use phalanx_client::{Client, Id};
use phalanx_console::{ConsoleOptions, SignIn};
use phalanx_gateway::metrics::Metrics;
use phalanx_gateway::{Callers, Features, OpenDirectory};
use phalanx_server::auth::access::weak_password_warning;

use crate::directory::NodeDirectory;
use crate::services::channel_settings;
use crate::{Binder, Error, Services, console};

pub use embedded_node::EmbeddedNode;
pub use gateways::{DevGateways, DevPort, GatewayOptions};
pub use selection::Selection;

/// How this process calls the nodes.
#[derive(Clone)]
pub struct DevConnection {
    /// Calls without a name: the nodes take everybody.
    pub client: Client,
    /// `None`: the nodes are in other processes.
    directory: Option<NodeDirectory>,
    /// What a node in this process adds to its `/metrics`.
    gateway_metrics: Arc<OnceLock<Metrics>>,
}

impl DevConnection {
    /// Connects to nodes in other processes. Unless they are `advertised_as_given`, only these addresses are
    /// used: a name that is meant for others may not resolve here.
    ///
    /// # Errors
    /// An address is not valid.
    pub fn to(addresses: Vec<String>, advertised_as_given: bool) -> Result<Self, Error> {
        let builder = Client::builder().addresses(addresses).channel(channel_settings());
        let client = builder.go_to_leader(advertised_as_given).build();
        let client = client.map_err(|error| Error::of("gateways", error))?;
        Ok(Self { client, directory: None, gateway_metrics: Arc::default() })
    }

    /// Starts the gateways and the console, and returns the console's address. `server` is the node that
    /// the console names in commands.
    ///
    /// # Errors
    /// The cluster does not answer, or the console gets no port.
    pub fn serve<'a>(
        &'a self,
        services: &'a Services,
        binder: &'a Binder,
        gateways: DevGateways,
        server: String,
    ) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(async move {
            let status = self.client.admin().status().await.map_err(|error| Error::of("gateways", error))?;
            let features =
                Features::read(&self.client).await.map_err(|error| Error::of("gateways", error))?;
            services.spawn(features.clone().follow(self.client.clone()));
            let callers = match self.directory.clone() {
                Some(directory) => Callers::new(self.client.clone(), directory, features),
                None => Callers::new(self.client.clone(), OpenDirectory, features),
            };
            // Always on loopback: any web page that a colleague opens could reach an open console.
            let listener = if gateways.prefers_customary_ports {
                console::bind_default(binder).await
            } else {
                binder.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await
            };
            let listener = listener.map_err(|error| Error::of("console", error))?;
            let address = listener.address.clone();
            let mut options = ConsoleOptions::default();
            options.password_rating = Some(weak_password_warning);
            options.cluster_name = "dev".to_owned();
            options.server = server;
            services.serve_console(options, SignIn::Open(self.client.clone()), listener);
            gateways.start(services, &callers, status.cluster_id.unwrap_or(Id::from_u128(0))).await?;
            self.gateway_metrics.get_or_init(|| services.metrics.clone());
            Ok(address)
        })
    }
}
