//! Gateways of a node. They call its API in this process, in the name of their clients, so access rules,
//! quotas and the audit log apply to them.

use futures::StreamExt as _;
use phalanx_client::{Channel, ChannelSettings, Client};
use phalanx_gateway::http::{IncomingConnections, Socket};
use phalanx_gateway::{AccessKey, Callers, Directory};
use phalanx_gateway_sqs::{Accounts, Settings, SqsGateway};
use phalanx_server::config::{GatewaySection, SqsSection};
use phalanx_server::platform::BoundListener;
use phalanx_server::{AccessKeys, RunningNode};

use super::{CALLS_MAX, RunningGateways};
use crate::output::Failure;

/// Calls without a socket need no address, but a client wants one.
const ADDRESS: &str = "http://localhost";
/// The caller who gave no name.
const ANONYMOUS: &str = "anonymous";

struct NodeDirectory(AccessKeys);

impl Directory for NodeDirectory {
    fn access_key(&self, id: &str) -> Option<AccessKey> {
        self.0.find(id).map(|key| AccessKey { name: key.name, secret: key.secret })
    }
    fn is_proof_required(&self) -> bool {
        self.0.is_required()
    }
    fn is_current(&self) -> bool {
        self.0.is_current()
    }
}

/// Starts the gateways that have an address.
pub async fn start(
    node: &RunningNode,
    section: &GatewaySection,
    has_tls: bool,
) -> Result<RunningGateways, Failure> {
    let gateways = RunningGateways::default();
    let metrics = gateways.metrics.clone();
    node.set_gateway_metrics(move || metrics.text());
    if !section.sqs.listen.is_empty() {
        let bound = node.bind_gateway("gateway.sqs.listen", &section.sqs.listen).await;
        let bound = bound.map_err(|error| Failure::new(format!("gateway.sqs: {error}")))?;
        tracing::info!(address = bound.address, "clients of Amazon SQS are served");
        let callers = Callers::new(client(node)?, NodeDirectory(node.access_keys()));
        let settings = sqs_settings(node, &section.sqs, has_tls);
        let gateway = SqsGateway::new(settings, callers, gateways.shutdown.clone());
        gateways.serve_sqs(gateway, connections(bound));
    }
    Ok(gateways)
}

/// A client that calls the node in this process. The node forwards to the leader.
fn client(node: &RunningNode) -> Result<Client, Failure> {
    let api = node.local_api();
    let mut channel = ChannelSettings::default();
    channel.calls_per_connection = CALLS_MAX;
    let builder = Client::builder()
        .addresses([ADDRESS])
        .channel(channel)
        .go_to_leader(false)
        .connector(move |_| Channel::over(api.clone()))
        .token(|| ANONYMOUS.to_owned());
    builder.build().map_err(|error| Failure::new(format!("gateways: {error}")))
}

fn sqs_settings(node: &RunningNode, section: &SqsSection, is_tls: bool) -> Settings {
    Settings {
        region: section.region.clone(),
        public_url: section.public_url.clone(),
        accounts: Accounts::new(section.account_namespaces()),
        is_tls,
        id_salt: node.state().identity.plan.cluster.lo,
    }
}

fn connections(bound: BoundListener) -> IncomingConnections {
    bound.incoming.map(|socket| socket.map(|socket| Box::new(socket) as Box<dyn Socket>)).boxed()
}
