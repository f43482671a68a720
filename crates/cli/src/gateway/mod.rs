//! Gateways let clients of other systems work with Phalanx. This module connects them with a node
//! (`phalanx server`) or with the cluster of `phalanx dev`.

pub mod dev;
pub mod node;

use phalanx_gateway::http::IncomingConnections;
use phalanx_gateway::metrics::Metrics;
use phalanx_gateway_sqs::SqsGateway;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Calls that gateways may make at once, waiting receives included.
const CALLS_MAX: usize = 16_384;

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

    fn serve_sqs(&self, gateway: SqsGateway, incoming: IncomingConnections) {
        self.tasks.spawn(gateway.serve(incoming));
    }
}
