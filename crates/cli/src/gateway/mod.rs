//! Gateways let clients of other systems work with Phalanx. This module connects them with a node
//! (`phalanx server`) or with the cluster of `phalanx dev`. It starts the web console, too.

pub mod console;
pub mod dev;
mod directory;
mod kafka;
pub mod node;

use std::io;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use phalanx_gateway::metrics::Metrics;
use phalanx_gateway::{Accepted, Callers, IncomingClients, Peer};
use phalanx_gateway_amqp091::{AmqpGateway, Settings as AmqpSettings};
use phalanx_gateway_sqs::SqsGateway;
use phalanx_server::net::descriptors::{DescriptorBudget, Share};
use phalanx_server::net::tcp;
use phalanx_server::net::transport::BoundListener;
use tokio::net::ToSocketAddrs;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::output::Failure;

/// Calls that gateways may make at once, waiting receives included.
const CALLS_MAX: usize = 16_384;

/// A listener that is bound to its address.
struct Listener {
    address: String,
    is_tls: bool,
    clients: IncomingClients,
}

impl Listener {
    fn new(bound: BoundListener, is_tls: bool) -> Self {
        let clients = bound.incoming.map_ok(move |socket| {
            let peer = Peer { address: socket.address, is_tls, certificate_name: socket.certificate_name() };
            Accepted { socket: Box::new(socket), peer }
        });
        Self { address: bound.address, is_tls, clients: clients.boxed() }
    }
}

/// Opens the listeners of a process that is no node, within one budget of file descriptors.
pub struct Binder(Arc<DescriptorBudget>);

impl Binder {
    /// Raises the process's limit of open files.
    pub fn of_process() -> Result<Self, Failure> {
        DescriptorBudget::of_process(0).map(Self).map_err(|error| Failure::new(error.to_string()))
    }

    pub async fn bind(&self, address: impl ToSocketAddrs) -> io::Result<BoundListener> {
        Ok(self.0.guard(tcp::bind(address).await?, Share::Clients))
    }
}

/// The gateways of this process.
#[derive(Default)]
pub struct RunningGateways {
    shutdown: CancellationToken,
    tasks: TaskTracker,
    metrics: Metrics,
}

impl RunningGateways {
    /// Accepts no new connections, and waits for open requests.
    pub async fn stop(self) {
        self.shutdown.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn serve_amqp(
        &self,
        mut settings: AmqpSettings,
        callers: Callers,
        amqp: Option<Listener>,
        management: Option<Listener>,
    ) {
        for (listener, plain, encrypted) in [(&amqp, "amqp", "amqp/ssl"), (&management, "http", "https")] {
            if let Some(listener) = listener
                && let Ok(address) = listener.address.parse()
            {
                settings.listeners.push((if listener.is_tls { encrypted } else { plain }, address));
            }
        }
        let gateway = AmqpGateway::new(settings, callers, &self.metrics, self.shutdown.clone());
        if let Some(listener) = management {
            self.tasks.spawn(gateway.clone().serve_management(listener.clients, self.shutdown.clone()));
        }
        // Even without a listener, this ends the gateway's background work at the shutdown.
        self.tasks.spawn(
            gateway.serve(amqp.map_or_else(|| stream::pending().boxed(), |listener| listener.clients)),
        );
    }

    fn serve_sqs(&self, gateway: SqsGateway, incoming: IncomingClients) {
        self.tasks.spawn(gateway.serve(incoming));
    }
}
