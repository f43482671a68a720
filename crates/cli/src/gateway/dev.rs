//! Gateways and console of `phalanx dev`. They run in its own process and connect to the three nodes, so they
//! go on while a node is killed.

use phalanx_client::{ChannelSettings, Client};
use phalanx_console::{ConsoleOptions, SignIn};
use phalanx_gateway::{Callers, OpenDirectory};
use phalanx_gateway_amqp091::node_name;
use phalanx_gateway_sqs::{Settings, SqsGateway};

use super::console::bind_default;
use super::{AmqpSettings, Binder, CALLS_MAX, Listener, RunningGateways};
use crate::output::{Failure, note};

/// Where clients of Amazon SQS connect: the port of other local servers for them.
const SQS_ADDRESS: &str = "127.0.0.1:9324";
/// The ports of RabbitMQ.
const AMQP_ADDRESS: &str = "127.0.0.1:5672";
const MANAGEMENT_ADDRESS: &str = "127.0.0.1:15672";
/// The port of Apache Kafka.
const KAFKA_ADDRESS: &str = "127.0.0.1:9092";
/// Configuration of the nodes: one connection carries all calls of the gateways.
pub const LIMITS_CONFIG: &str = "[limits]\nstreams = 20000\n";

/// Starts the gateways whose ports are free. Returns them with what programs need to connect.
pub async fn start(binder: &Binder, addresses: &[String]) -> Result<(RunningGateways, String), Failure> {
    let gateways = RunningGateways::default();
    let mut channel = ChannelSettings::default();
    channel.calls_per_connection = CALLS_MAX;
    let client = Client::builder().addresses(addresses.iter().cloned()).channel(channel).build();
    let client = client.map_err(|error| Failure::new(format!("gateways: {error}")))?;
    let status = client.admin().status().await.map_err(|error| Failure::new(format!("gateways: {error}")))?;
    let id_salt = status.cluster_id.map_or(0, |cluster| cluster.to_u128() as u64);
    let console = serve_console(&gateways, binder, client.clone(), addresses).await?;
    let callers = Callers::new(client, OpenDirectory);
    let mut hints = String::new();
    if let Some(listener) = bind(binder, "Amazon SQS", SQS_ADDRESS).await {
        let settings = Settings { id_salt, ..Settings::default() };
        let gateway =
            SqsGateway::new(settings, callers.clone(), &gateways.metrics, gateways.shutdown.clone());
        gateways.serve_sqs(gateway, listener.clients);
        hints += &format!("  Amazon SQS      export AWS_ENDPOINT_URL=http://{SQS_ADDRESS}\n");
    }
    if let Some(listener) = bind(binder, "Apache Kafka", KAFKA_ADDRESS).await {
        gateways.serve_kafka(super::kafka::dev_settings(status.cluster_id), callers.clone(), listener);
        hints += &format!("  Apache Kafka    bootstrap.servers={KAFKA_ADDRESS}\n");
    }
    if let Some(listener) = bind(binder, "RabbitMQ", AMQP_ADDRESS).await {
        hints += &format!("  RabbitMQ        amqp://guest:guest@{AMQP_ADDRESS}/\n");
        let management = bind(binder, "RabbitMQ's management API", MANAGEMENT_ADDRESS).await;
        if management.is_some() {
            hints += &format!("  its HTTP API    http://guest:guest@{MANAGEMENT_ADDRESS}/api/overview\n");
        }
        let mut settings = AmqpSettings::default();
        settings.node_name = node_name(status.node);
        gateways.serve_amqp(settings, callers, Some(listener), management);
    }
    if !hints.is_empty() {
        hints = format!("Programs for other systems work, too:\n\n{hints}\n");
    }
    Ok((gateways, format!("The console is at http://{console}/\n\n{hints}")))
}

/// Returns the address of the console. The nodes take everybody, so it does, too.
async fn serve_console(
    gateways: &RunningGateways,
    binder: &Binder,
    client: Client,
    nodes: &[String],
) -> Result<String, Failure> {
    let (bound, mut options) = (bind_default(binder).await?, ConsoleOptions::default());
    options.cluster_name = "dev".to_owned();
    options.server = nodes.first().cloned().unwrap_or_default();
    let address = bound.address.clone();
    gateways.serve_console(options, SignIn::Open(client), bound);
    Ok(address)
}

/// Says so if the address is taken.
async fn bind(binder: &Binder, system: &str, address: &str) -> Option<Listener> {
    let bound = binder.bind(address).await;
    let bound = bound.inspect_err(|error| note(&format!("no gateway for {system}: {address}: {error}")));
    Some(Listener::new(bound.ok()?, false))
}
