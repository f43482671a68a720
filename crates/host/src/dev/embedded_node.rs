//! A single node in the process of `phalanx dev`. A second process would need as much memory again.

use std::fs::File;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use phalanx_gateway::metrics::Metrics;
use phalanx_server::net::transport::{BoundListener, Listen};
use phalanx_server::node::platform::Platform;
use phalanx_server::{Node, RunningNode};
use tokio_util::sync::CancellationToken;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

use super::DevConnection;
use crate::directory::NodeDirectory;
use crate::node::{ProcessOptions, local_client};
use crate::{Config, Error, logging};

/// A node that stops while it opens a replica would wait long for its log, which the process's end frees.
const STOP_WAIT_MAX: Duration = Duration::from_secs(2);

/// A node whose clients wait until [`Self::admit_clients`], so that a health check which passes means that
/// the files are applied.
pub struct EmbeddedNode {
    node: RunningNode,
    clients_admitted: CancellationToken,
    gateway_metrics: Arc<OnceLock<Metrics>>,
}

/// Leaves the connections to one address in the backlog until they are `admitted`.
struct GatedListen {
    inner: Arc<dyn Listen>,
    address: String,
    admitted: CancellationToken,
}

impl EmbeddedNode {
    /// Starts the node, and sends the log of this process to `log`.
    ///
    /// # Errors
    /// The node did not start.
    pub fn start(
        config: Config,
        log: File,
        options: ProcessOptions,
    ) -> BoxFuture<'static, Result<Self, Error>> {
        Box::pin(async move {
            let mut config = config.node;
            options.version.clone_into(&mut config.host.version);
            logging::init(BoxMakeWriter::new(log), options.is_log_json, &config.audit)?;
            let platform = Platform::production(&config, Arc::new(move |why| (options.exit)(&why)));
            let mut platform = platform.map_err(|error| Error::with_causes(&error))?;
            let clients_admitted = CancellationToken::new();
            platform.listen = Arc::new(GatedListen {
                inner: platform.listen,
                address: config.client.listen.clone(),
                admitted: clients_admitted.clone(),
            });
            let node = Node::start(config, platform).await.map_err(|error| Error::with_causes(&error))?;
            let gateway_metrics = Arc::new(OnceLock::new());
            let shown = Arc::clone(&gateway_metrics);
            node.set_gateway_metrics(move || shown.get().map(Metrics::text).unwrap_or_default());
            Ok(Self { node, clients_admitted, gateway_metrics })
        })
    }

    /// Calls it without a socket.
    ///
    /// # Errors
    /// No client can be made.
    pub fn connect(&self) -> Result<DevConnection, Error> {
        Ok(DevConnection {
            client: local_client(&self.node)?,
            directory: Some(NodeDirectory::of(&self.node)),
            gateway_metrics: Arc::clone(&self.gateway_metrics),
        })
    }

    /// Serves the port for clients from now on.
    pub fn admit_clients(&self) {
        self.clients_admitted.cancel();
    }

    /// Stops it at once. It has nobody to hand over to, and all that it has confirmed is synced.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::timeout(STOP_WAIT_MAX, self.node.abort()).map(drop))
    }
}

impl Listen for GatedListen {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoundListener>> {
        Box::pin(async move {
            let mut bound = self.inner.listen(address).await?;
            if address == self.address {
                let incoming = bound.incoming;
                let admitted = self.admitted.clone().cancelled_owned();
                bound.incoming = admitted.map(|()| incoming).flatten_stream().boxed();
            }
            Ok(bound)
        })
    }
}
