//! The web console in this process. Like a gateway, it is a client of the API with a listener of its own.

use std::io;

use phalanx_console::{Console, ConsoleOptions, SignIn};
use phalanx_gateway::Callers;
use phalanx_server::RunningNode;
use phalanx_server::config::{ConsoleSection, NodeConfig};
use phalanx_server::net::transport::BoundListener;

use super::directory::NodeDirectory;
use super::{Binder, Listener, RunningGateways};
use crate::output::Failure;

impl RunningGateways {
    /// Serves the console until the gateways stop.
    pub fn serve_console(&self, options: ConsoleOptions, sign_in: SignIn, bound: BoundListener) {
        let incoming = Listener::new(bound, options.is_tls).clients;
        self.tasks.spawn(Console::new(options, sign_in, self.shutdown.clone()).serve(incoming));
    }

    /// Serves the console of a node, unless it is off. `is_supervised`: another program has started the node
    /// with the others of its cluster, which would all take the default port.
    pub async fn serve_console_of(
        &self,
        node: &RunningNode,
        config: &NodeConfig,
        is_supervised: bool,
    ) -> Result<(), Failure> {
        let section = &config.console;
        let Some(address) = &section.listen else { return Ok(()) };
        // Where only holders of certificates get in, a default must not let others in.
        if !section.is_listen_explicit && (is_supervised || config.tls.client_certificates) {
            return Ok(());
        }
        let bound = match node.bind_console(address, section).await {
            Ok(bound) => bound,
            Err(error) if section.is_listen_explicit => {
                return Err(Failure::new(format!("console: {error}")));
            }
            Err(error) => {
                tracing::warn!(%error, "this node serves no console: give it a console.listen of its own");
                return Ok(());
            }
        };
        let client = super::node::client(node)?;
        let sign_in = if config.access.enabled {
            SignIn::Accounts(Callers::new(client, NodeDirectory::of(node)))
        } else {
            SignIn::Open(client)
        };
        let mut options = ConsoleOptions::default();
        options.cluster_name.clone_from(&section.name);
        // Two port forwards to the same port of different clusters or nodes share the cookies of `localhost`.
        options.instance = format!("{:x}-{}", node.state().identity.plan.cluster.lo, node.state().node());
        let as_peer = config.peers.iter().filter(|peer| peer.id == config.node.id).map(|peer| &peer.client);
        let mut addresses = std::iter::once(&config.client.advertise).chain(as_peer);
        options
            .server
            .clone_from(addresses.find(|address| !address.is_empty()).unwrap_or(&config.client.listen));
        options.is_tls = section.has_tls();
        tracing::info!(address = bound.address, tls = options.is_tls, "the console is served");
        self.serve_console(options, sign_in, bound);
        Ok(())
    }
}

/// Binds the customary address, or any free port on loopback if that is taken.
pub async fn bind_default(binder: &Binder) -> io::Result<BoundListener> {
    let customary = ConsoleSection::default().listen.unwrap_or_default();
    match binder.bind(customary).await {
        Ok(bound) => Ok(bound),
        Err(_) => binder.bind("127.0.0.1:0").await,
    }
}

/// Tells the consoles on one machine apart by their ports.
pub fn instance(address: &str) -> String {
    address.rsplit(':').next().unwrap_or_default().to_owned()
}
