//! The lifecycle of a node's process. Its gateways call the node's API in-process on behalf of their clients,
//! so access rules, quotas and the audit log apply to those clients.

use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_client::{Channel, Client, Id};
use phalanx_gateway::{Callers, Features, Listener, ListenerSpec, Transport};
use phalanx_levels::LEVEL;
use phalanx_server::config::Limits;
use phalanx_server::node::departure::clear_after_departure;
use phalanx_server::node::platform::Platform;
use phalanx_server::replica::traces::SpanSink;
use phalanx_server::{Node, RunningNode};
use tokio::io::AsyncReadExt as _;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing_subscriber::fmt::writer::BoxMakeWriter;

use crate::config::{ConfiguredGateway, node_settings};
use crate::directory::NodeDirectory;
use crate::otlp::OtlpExporter;
use crate::services::{OpenGateway, OpenListener, Surroundings, channel_settings, listener, share_port};
use crate::{Config, Error, Services, kubernetes, logging};

/// Placeholder address: in-process calls need none, but the client builder requires one.
const ADDRESS: &str = "http://localhost";
/// Identity of an unauthenticated caller.
const ANONYMOUS: &str = "anonymous";

/// Options of a node's process that are not part of its configuration.
pub struct ProcessOptions {
    /// The version that operators are shown.
    pub version: &'static str,
    /// Whether the log is written as JSON lines.
    pub is_log_json: bool,
    /// Whether another program has started all nodes of the cluster. The node then stops when its standard
    /// input closes.
    pub is_supervised: bool,
    /// Terminates the process immediately with this reason. A graceful shutdown could acknowledge data that
    /// is not on disk.
    pub exit: fn(&str) -> !,
}

/// Runs a node until the process is told to stop.
///
/// # Errors
/// The node, a gateway or the console did not start.
pub fn run(config: Config, options: ProcessOptions) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(run_until_stopped(config, options))
}

/// The level at which this node founds a cluster: the newest one, unless a test asks for an older one.
fn founding_level() -> Result<u32, Error> {
    const VARIABLE: &str = "PHALANX_TEST_FOUNDING_LEVEL";
    let Some(text) = std::env::var_os(VARIABLE) else { return Ok(LEVEL) };
    let level = text.to_str().and_then(|text| text.parse().ok()).filter(|level| (1..=LEVEL).contains(level));
    level.ok_or_else(|| Error::of(VARIABLE, format!("must be a feature level from 1 to {LEVEL}")))
}

async fn run_until_stopped(config: Config, options: ProcessOptions) -> Result<(), Error> {
    let Config { node: mut config, gateways } = config;
    options.version.clone_into(&mut config.host.version);
    logging::init(BoxMakeWriter::new(std::io::stderr), options.is_log_json, &config.audit)?;
    log_memory(&config.limits, !gateways.is_empty());
    let mut stop = StopRequests::listen(options.is_supervised)?;
    kubernetes::read_zone(&mut config).await;
    clear_after_departure(&config.node.data_dir).map_err(|error| Error::of("node.data_dir", error))?;
    let traces = OtlpExporter::start(&config)?;
    let on_fatal = move |why: String| {
        tracing::error!(why, "the node stops at once");
        (options.exit)(&why)
    };
    let mut platform =
        Platform::production(&config, Arc::new(on_fatal)).map_err(|error| Error::with_causes(&error))?;
    platform.access.read_permissions_with(crate::directory::read_permission);
    platform.founding_level = founding_level()?;
    platform.span_sink = traces.clone().map(|traces| traces as Arc<dyn SpanSink>);
    let start_grace = kubernetes::start_grace(&config);
    let mut early_request = None;
    let given_up = async {
        early_request = Some(stop.next().await);
        tokio::time::sleep(start_grace).await;
    };
    let node = tokio::select! {
        started = Node::start(config, platform) => started.map_err(|error| Error::with_causes(&error))?,
        () = given_up => return Ok(()),
    };
    let services = Services::within(&node.state().config.limits);
    let features = services.follow_features_of(&node).await;
    services.serve_console_of(&node, &features, options.is_supervised).await?;
    start_gateways(&services, &node, &features, gateways).await?;

    let why = match early_request {
        Some(why) => why,
        None => tokio::select! {
            why = stop.next() => why,
            never = kubernetes::keep_asking_for_zone(&node) => match never {},
        },
    };
    // Only SIGINT cuts this short. A second SIGTERM does not, because a kubelet resends it after its own
    // restart.
    let is_leaving = tokio::select! {
        is_leaving = kubernetes::prepare_stop(&node, &services) => is_leaving,
        _ = stop.interrupt.recv() => false,
    };
    tracing::info!(why, "stopping: leaderships are handed over");
    // The gateways and the console stop first, because their open requests need the node.
    services.stop().await;
    if is_leaving {
        match node.leave().await {
            Ok(()) => tracing::info!("this node has left its cluster"),
            Err(why) => tracing::error!(why, "this node is drained, but may need `phalanx cluster remove`"),
        }
    }
    node.shutdown().await;
    if let Some(traces) = traces {
        traces.finish().await;
    }
    tracing::info!("stopped");
    Ok(())
}

fn log_memory(limits: &Limits, has_gateways: bool) {
    let budget_bytes = limits.memory_budget_bytes();
    let engine_bytes = limits.engine_memory_bytes();
    let gateway_bytes = if has_gateways { limits.gateway_memory_bytes() } else { 0 };
    tracing::info!(budget_bytes, engine_bytes, gateway_bytes, "the memory of this node");
    if engine_bytes.saturating_add(gateway_bytes) > budget_bytes {
        tracing::warn!(
            "under full load this node needs more memory than it has: give it more, or lower \
             limits.payload_memory_bytes and limits.request_memory_bytes"
        );
    }
}

async fn start_gateways(
    services: &Services,
    node: &RunningNode,
    features: &Features,
    gateways: Vec<ConfiguredGateway>,
) -> Result<(), Error> {
    let metrics = services.metrics.clone();
    node.set_gateway_metrics(move || metrics.text());
    let config = &node.state().config;
    let cluster = node.state().identity.plan.cluster;
    let surroundings = Surroundings {
        node: node_settings(config),
        cluster_id: Id::from_u128(u128::from(cluster.hi) << 64 | u128::from(cluster.lo)),
        named_objects_max: config.metrics.queues_max as usize,
    };
    let mut opened = Vec::new();
    for ConfiguredGateway { protocol, addresses, start } in gateways {
        let mut listeners = Vec::new();
        for (spec, address) in addresses {
            let listener = match share_port(&mut opened, protocol, &address) {
                Some(shared) => shared,
                None => bind(node, protocol.name, spec, &address).await?,
            };
            tracing::info!(address = listener.address, "clients of {} are served", spec.title);
            listeners.push(OpenListener { spec, address, listener });
        }
        opened.push(OpenGateway { protocol: *protocol, start, listeners });
    }
    let mut gateways = Vec::new();
    for gateway in opened {
        // Each gateway has its own client, so that it cannot use up another gateway's limit of concurrent
        // calls.
        let callers = Callers::new(local_client(node)?, NodeDirectory::of(node), features.clone());
        gateways.push((gateway, callers));
    }
    services.start_gateways(gateways, &surroundings).await
}

async fn bind(
    node: &RunningNode,
    gateway: &str,
    spec: &ListenerSpec,
    address: &str,
) -> Result<Listener, Error> {
    let bound = match spec.transport {
        Transport::Http => node.bind_gateway(spec.key, address).await,
        Transport::Grpc => node.bind_grpc_gateway(spec.key, address).await,
        _ => node.bind_gateway_with_certificates(spec.key, address).await,
    };
    let bound = bound.map_err(|error| Error::of(&format!("gateway.{gateway}"), error))?;
    Ok(listener(bound, node.state().config.tls.is_enabled()))
}

/// A client that calls the node in this process. The node forwards to the leader.
pub(crate) fn local_client(node: &RunningNode) -> Result<Client, Error> {
    let api = node.local_api();
    let builder = Client::builder()
        .addresses([ADDRESS])
        .channel(channel_settings())
        .go_to_leader(false)
        .connector(move |_| Channel::over(api.clone()))
        .token(|| ANONYMOUS.to_owned());
    builder.build().map_err(|error| Error::of("gateways", error))
}

/// The signals and events that tell the process to stop.
pub struct StopRequests {
    interrupt: Signal,
    terminate: Signal,
    watches_stdin: bool,
}

impl StopRequests {
    /// Handles SIGINT and SIGTERM from now on. With `watches_stdin`, the end of standard input is also a
    /// request to stop.
    ///
    /// # Errors
    /// The handlers cannot be installed.
    pub fn listen(watches_stdin: bool) -> Result<Self, Error> {
        let listen = |kind| signal(kind).map_err(|error| Error::of("signals", error));
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            watches_stdin,
        })
    }

    /// Waits for a request to stop, and returns its description.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "interrupted",
            _ = self.terminate.recv() => "terminated",
            () = stdin_closed(), if self.watches_stdin => "standard input closed",
        }
    }
}

async fn stdin_closed() {
    let mut stdin = tokio::io::stdin();
    let mut buffer = [0; 64];
    while stdin.read(&mut buffer).await.is_ok_and(|read| read > 0) {}
}
