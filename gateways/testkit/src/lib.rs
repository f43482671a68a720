//! What the tests of all gateways share: a node in memory, and connections to a gateway that need no port.
//!
//! [`amqp10`] is the client of the gateways on AMQP 1.0. The crate's test, `tests/pairs`, sends messages from
//! each protocol to each. Functions here panic where a test cannot go on.
#![deny(missing_docs)]

pub mod amqp10;
mod operator;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc;
pub use operator::{ObserverRules, Operator};
use phalanx_client::{Client, Id};
use phalanx_gateway::config::NodeSettings;
use phalanx_gateway::metrics::Metrics;
use phalanx_gateway::objects::Objects;
use phalanx_gateway::{
    Accepted, Callers, Directory, Features, Gateway, GatewayContext, IncomingClients, Listener, ObjectServer,
    ObjectSlot, ObjectSource, Peer, PortState, Protocol,
};
pub use phalanx_memory::{MemoryBroker, MemoryCluster};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Time limit of each wait. Tests run with paused time, so it only passes when nothing else can happen.
pub const PATIENCE: Duration = Duration::from_secs(200);
/// The largest request that the node in memory takes, bytes.
pub const REQUEST_BYTES_MAX: usize = 1536 * 1024;
/// What a connection holds in each direction before its writer waits, bytes.
const SOCKET_BUFFER_BYTES: usize = 64 * 1024;
/// Time between two looks at a metric.
const METRIC_POLL: Duration = Duration::from_millis(100);

/// What a gateway is made of, in addition to its settings.
pub struct GatewayParts {
    /// The gateway's clients of the node.
    pub callers: Callers,
    /// Where it registers its metrics.
    pub metrics: Metrics,
    /// Stops it.
    pub shutdown: CancellationToken,
    /// The gateway's incoming connections. They end when the last [`GatewayHandle`] is dropped.
    pub incoming: IncomingClients,
}

/// A test's end of a gateway.
#[derive(Clone)]
pub struct GatewayHandle {
    /// Stops the gateway.
    pub shutdown: CancellationToken,
    /// The gateway's metrics.
    pub metrics: Metrics,
    /// The gateway's [`GatewayContext::objects`].
    pub object_slot: ObjectSlot,
    /// Which gateway it is. After [`Self::new`], a test sets this to use [`Self::objects`].
    pub protocol: Option<Protocol>,
    native: Client,
    attached: Arc<OnceCell<()>>,
    connections: mpsc::UnboundedSender<io::Result<Accepted>>,
}

/// The response of an HTTP listener.
#[derive(Debug)]
pub struct HttpResponse {
    /// Such as 200.
    pub status: u16,
    /// The status line, the headers and the body.
    pub text: String,
}

impl HttpResponse {
    /// The value of a header, named in lower case.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut head = self.text.lines().take_while(|line| !line.is_empty());
        head.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// What follows the headers.
    #[must_use]
    pub fn body(&self) -> &str {
        self.text.split_once("\r\n\r\n").unwrap_or_default().1
    }
}

/// Starts a node in memory, which runs until it is dropped, and connects a client to it.
pub async fn start_node() -> (MemoryBroker, Client) {
    let broker = MemoryBroker::start().await.expect("a node in memory starts");
    let native = broker.client().await.expect("the node is running");
    (broker, native)
}

impl GatewayHandle {
    /// Starts a gateway as the node that `native` calls would, with its main port. `directory` is
    /// [`OpenDirectory`](phalanx_gateway::OpenDirectory) for a cluster without access rules.
    pub fn start<G: Gateway>(native: &Client, config: G::Config, directory: impl Directory) -> Self {
        Self::start_in::<G>(Id::from_u128(1), native, config, directory)
    }

    /// Starts a gateway like [`Self::start`], for tests that tell clusters apart.
    pub fn start_in<G: Gateway>(
        cluster_id: Id,
        native: &Client,
        config: G::Config,
        directory: impl Directory,
    ) -> Self {
        Self::start_as::<G>(cluster_id, 1, Self::new(native, directory), config)
    }

    /// Starts a gateway like [`Self::start`], on one node of a cluster.
    pub fn start_at<G: Gateway>(
        cluster: &MemoryCluster,
        node_id: u64,
        config: G::Config,
        directory: impl Directory,
    ) -> Self {
        Self::start_as::<G>(Id::from_u128(1), node_id, Self::new(&cluster.client(node_id), directory), config)
    }

    /// Starts a gateway like [`Self::start`], for a node that is at this feature level.
    pub fn start_at_level<G: Gateway>(level: u32, native: &Client, config: G::Config) -> Self {
        let (handle, mut parts) = Self::new(native, phalanx_gateway::OpenDirectory);
        parts.callers = Callers::new(native.clone(), phalanx_gateway::OpenDirectory, Features::at(level));
        Self::start_as::<G>(Id::from_u128(1), 1, (handle, parts), config)
    }

    fn start_as<G: Gateway>(
        cluster_id: Id,
        node_id: u64,
        (handle, parts): (Self, GatewayParts),
        config: G::Config,
    ) -> Self {
        let GatewayParts { callers, metrics, shutdown, incoming } = parts;
        let spec = G::LISTENERS[0];
        let address = format!("127.0.0.1:{}", spec.dev_port);
        let mut node = NodeSettings::default();
        node.id = node_id;
        node.request_bytes_max = REQUEST_BYTES_MAX;
        let context = GatewayContext {
            listeners: vec![(
                spec.key,
                Listener { address, is_tls: false, clients: incoming, shared: PortState::default() },
            )],
            callers,
            metrics,
            shutdown,
            node,
            cluster_id,
            interfaces: Default::default(),
            objects: handle.object_slot.clone(),
        };
        tokio::spawn(G::start(config, context));
        Self { protocol: Some(Protocol::of::<G>()), ..handle }
    }

    /// A handle, and the parts of which to make its gateway, for tests that need more than [`Self::start`].
    pub fn new(native: &Client, directory: impl Directory) -> (Self, GatewayParts) {
        let (connections, incoming) = mpsc::unbounded();
        let handle = Self {
            shutdown: CancellationToken::new(),
            metrics: Metrics::default(),
            object_slot: ObjectSlot::default(),
            protocol: None,
            native: native.clone(),
            attached: Arc::default(),
            connections,
        };
        let parts = GatewayParts {
            callers: Callers::new(native.clone(), directory, Features::newest()),
            metrics: handle.metrics.clone(),
            shutdown: handle.shutdown.clone(),
            incoming: incoming.boxed(),
        };
        (handle, parts)
    }

    /// Attaches the gateway to its node, and asks as the console does. The caller has no name.
    pub async fn objects(&self) -> Objects {
        let attach = async || {
            let slots = [(self.protocol.expect("the handle knows its protocol"), self.object_slot.clone())];
            let serving = ObjectServer::new(&slots, false).attach(self.native.clone()).await;
            tokio::spawn(self.shutdown.clone().run_until_cancelled_owned(serving.expect("the node runs")));
        };
        self.attached.get_or_init(attach).await;
        Objects::new(self.native.clone())
    }

    /// The gateway's source of objects, to ask it in the name of any caller.
    #[must_use]
    pub fn source(&self) -> Arc<dyn ObjectSource> {
        self.object_slot.source().expect("the gateway serves objects")
    }

    /// Opens a connection.
    #[must_use]
    pub fn socket(&self, peer: Peer) -> DuplexStream {
        let (ours, theirs) = tokio::io::duplex(SOCKET_BUFFER_BYTES);
        let accepted = Accepted { socket: Box::new(theirs), peer };
        self.connections.unbounded_send(Ok(accepted)).expect("the gateway listens");
        ours
    }

    /// Makes one HTTP request on a new connection. `target` is like `GET /path`, a header like `host: a`.
    pub async fn http(&self, target: &str, headers: &[&str], body: &str) -> HttpResponse {
        let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
        let length = body.len();
        let request = format!(
            "{target} HTTP/1.1\r\n{headers}connection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        let mut socket = self.socket(Peer::default());
        socket.write_all(request.as_bytes()).await.expect("the listener reads the request");
        let mut text = String::new();
        let read = timeout(PATIENCE, socket.read_to_string(&mut text)).await;
        read.expect("the listener responds").expect("the response is text");
        let status = text.split(' ').nth(1).and_then(|status| status.parse().ok());
        HttpResponse { status: status.expect("a response begins with its status"), text }
    }

    /// The value of a metric, named with its labels.
    #[must_use]
    pub fn metric(&self, name: &str) -> usize {
        self.find_metric(name).unwrap_or_else(|| panic!("no {name} in {}", self.metrics.text()))
    }

    /// Waits until a metric, named with its labels, has this value.
    pub async fn until_metric(&self, name: &str, value: usize) {
        let deadline = Instant::now() + PATIENCE;
        while self.find_metric(name) != Some(value) {
            assert!(Instant::now() < deadline, "no {name} {value} in {}", self.metrics.text());
            sleep(METRIC_POLL).await;
        }
    }

    fn find_metric(&self, name: &str) -> Option<usize> {
        self.metrics.text().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }
}
