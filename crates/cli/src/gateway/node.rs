//! Gateways of a node. They call its API in this process, in the name of their clients, so access rules,
//! quotas and the audit log apply to them.

use phalanx_client::{Channel, ChannelSettings, Client};
use phalanx_gateway::Callers;
use phalanx_gateway_amqp091::node_name;
use phalanx_gateway_sqs::{Accounts, Settings, SqsGateway};
use phalanx_server::RunningNode;
use phalanx_server::config::{AmqpSection, GatewaySection, SqsSection};

use super::directory::NodeDirectory;
use super::{AmqpSettings, CALLS_MAX, Listener, RunningGateways};
use crate::output::Failure;

/// Calls without a socket need no address, but a client wants one.
const ADDRESS: &str = "http://localhost";
/// The caller who gave no name.
const ANONYMOUS: &str = "anonymous";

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
        let callers = Callers::new(client(node)?, NodeDirectory::of(node));
        let settings = sqs_settings(node, &section.sqs, has_tls);
        let gateway = SqsGateway::new(settings, callers, &gateways.metrics, gateways.shutdown.clone());
        gateways.serve_sqs(gateway, Listener::new(bound, has_tls).clients);
    }
    start_amqp(&gateways, node, &section.amqp, has_tls).await?;
    super::kafka::start(&gateways, node).await?;
    Ok(gateways)
}

async fn start_amqp(
    gateways: &RunningGateways,
    node: &RunningNode,
    section: &AmqpSection,
    has_tls: bool,
) -> Result<(), Failure> {
    let failed = |error| Failure::new(format!("gateway.amqp: {error}"));
    let (mut amqp, mut management) = (None, None);
    if !section.listen.is_empty() {
        let bound = node
            .bind_gateway_with_certificates("gateway.amqp.listen", &section.listen)
            .await
            .map_err(failed)?;
        tracing::info!(address = bound.address, "clients of RabbitMQ are served");
        amqp = Some(Listener::new(bound, has_tls));
    }
    if !section.management_listen.is_empty() {
        let bound = node
            .bind_gateway("gateway.amqp.management_listen", &section.management_listen)
            .await
            .map_err(failed)?;
        tracing::info!(address = bound.address, "RabbitMQ's management API is served");
        management = Some(Listener::new(bound, has_tls));
    }
    if amqp.is_some() || management.is_some() {
        let callers = Callers::new(client(node)?, NodeDirectory::of(node));
        gateways.serve_amqp(amqp_settings(node, section), callers, amqp, management);
    }
    Ok(())
}

/// A client that calls the node in this process. The node forwards to the leader.
pub(super) fn client(node: &RunningNode) -> Result<Client, Failure> {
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

fn amqp_settings(node: &RunningNode, section: &AmqpSection) -> AmqpSettings {
    let mut settings = AmqpSettings::default();
    settings.version.clone_from(&section.version);
    settings.node_name = node_name(node.state().node());
    settings.virtual_hosts = section.virtual_hosts().map(str::to_owned).collect();
    (settings.connections_max, settings.memory_bytes) = (section.connections, section.memory_bytes);
    settings
}
