//! The node's platform: clocks, randomness, disk, checkpoint store, network and threads, as traits.
//!
//! Production uses the operating system's ([`Platform::production`]), the simulation brings its own. Nothing
//! else in this crate may open a file or a socket, start a thread, or ask for the time or for random bytes.

pub mod clock;
pub mod histogram;
pub mod reread_timer;
pub mod slow_log;
pub mod threads;
pub mod time_of_day;

use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt as _};
use phalanx_proto::channel::{Channel, tcp};
use phalanx_raft::{ConnectionPurpose, Dialer, Executor, RaftOptions};
use phalanx_state_machine::ids::Id128;
use phalanx_storage::checkpoint::{self, Engine};
use phalanx_storage::disk::{Disk, RealDisk};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::body::Body;
use tonic::transport::Endpoint;
use tower::util::BoxCloneSyncService;

use crate::auth::access::{AccessControl, AccessError, ClientConnection};
use crate::auth::authorize::{AllowAll, Authorizer};
use crate::config::{EngineKind, NodeConfig};
use crate::net::listener::{FRAME_BYTES, ShutdownSignals};
use crate::net::tls::{Tls, TlsDialer, TlsError};
use crate::replica::traces::SpanSink;
use clock::{Clock, SystemClock};
use threads::{LogDriver, ThreadExecutor, ThreadLogDriver};

/// Time to make a TCP connection to a peer before the attempt counts as failed.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1000);
/// A peer connection that has been silent for this long is probed with an HTTP/2 ping.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(1000);
/// The peer has this long to answer the ping. After that the connection is closed.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_millis(1000);

/// Random bytes for identities.
pub trait Entropy: Send + Sync + 'static {
    /// A new random id; never all zero.
    fn new_id(&self) -> Id128;
}

/// A socket, accepted or dialed, of any kind of network.
pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send + 'static {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> Socket for T {}

/// An accepted connection.
pub struct AcceptedConnection {
    socket: Box<dyn Socket>,
    /// The client at the other end, as far as the connection tells.
    pub(crate) client: ClientConnection,
    /// Address of the other end, if the network has such addresses.
    pub address: Option<std::net::SocketAddr>,
}

impl AcceptedConnection {
    /// Wraps a socket.
    #[must_use]
    pub fn new(socket: impl Socket) -> Self {
        Self { socket: Box::new(socket), client: ClientConnection::default(), address: None }
    }

    /// The client as access rules name it, if it has shown a valid certificate.
    #[must_use]
    pub fn certificate_name(&self) -> Option<String> {
        self.client.certificate.as_ref().map(|uri| format!("cert:{uri}"))
    }
}

impl AsyncRead for AcceptedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buf)
    }
}

impl AsyncWrite for AcceptedConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, bufs)
    }
    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }
}

/// A listener that is bound to its address.
pub struct BoundListener {
    /// The actual `host:port`. The port differs from the requested one if that was 0.
    pub address: String,
    /// Accepted connections. An error concerns one accept only; the listener goes on.
    pub incoming: BoxStream<'static, io::Result<AcceptedConnection>>,
    /// A network without sockets delivers whole calls here, to the listeners that speak gRPC.
    pub calls: Option<Box<dyn CallTransport>>,
}

/// Answers calls, whether they come over a socket or not.
pub type CallService = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

/// Delivers whole calls to a service, without a socket.
pub trait CallTransport: Send {
    /// Passes calls to `service`, and its answers back, until `ending`.
    fn serve(self: Box<Self>, service: CallService, ending: ShutdownSignals) -> BoxFuture<'static, ()>;
}

/// Opens listeners.
pub trait Listen: Send + Sync + 'static {
    /// Binds `address`, `host:port`.
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoundListener>>;
}

/// Everything that a node needs from outside: see the module.
#[derive(Clone)]
pub struct Platform {
    /// Wall clock and monotonic clock.
    pub clock: Arc<dyn Clock>,
    /// Source of new ids.
    pub entropy: Arc<dyn Entropy>,
    /// Holds the identity files and the log.
    pub disk: Arc<dyn Disk>,
    /// Checkpoint store.
    pub engine: Arc<dyn Engine>,
    /// Opens connections to peers.
    pub dialer: Arc<dyn Dialer>,
    /// Certificates of all connections; `None`: connections are not encrypted.
    pub tls: Option<Arc<Tls>>,
    /// Opens listeners.
    pub listen: Arc<dyn Listen>,
    /// Runs the blocking jobs of the groups.
    pub executor: Arc<dyn Executor>,
    /// Runs the log's committer.
    pub log_driver: Arc<dyn LogDriver>,
    /// Authenticates clients. With `[access]` in the configuration it also authorizes their calls.
    pub access: Arc<AccessControl>,
    /// Authorizes calls when `[access]` is not configured.
    pub authorizer: Arc<dyn Authorizer>,
    /// Receives the spans of traced messages; `None`: no traces are made.
    pub span_sink: Option<Arc<dyn SpanSink>>,
    /// Limits and intervals of the Raft groups.
    pub raft: RaftOptions,
    /// Called once when the node must not go on, for example after a failed sync. The binary exits with an
    /// error. A function that returns must make sure that nothing is acknowledged afterwards.
    pub on_fatal: Arc<dyn Fn(String) + Send + Sync>,
}

/// Why the platform could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum PlatformError {
    /// The checkpoint store could not be opened.
    #[error("open the checkpoint store in {dir}")]
    Checkpoint {
        /// Its directory.
        dir: String,
        /// Why.
        source: phalanx_storage::Error,
    },
    /// The certificates could not be loaded.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The access configuration could not be loaded.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// The threads for blocking work could not be started.
    #[error("start threads for blocking work")]
    Threads(#[from] io::Error),
}

impl Platform {
    /// The operating system's platform, with the checkpoint store in the node's data directory.
    ///
    /// # Errors
    /// When the certificates or the access configuration cannot be loaded, the store does not open, or no
    /// thread can be started.
    pub fn production(
        config: &NodeConfig,
        on_fatal: Arc<dyn Fn(String) + Send + Sync>,
    ) -> Result<Self, PlatformError> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let dir = config.node.data_dir.join("checkpoint");
        let tls = Tls::load(&config.tls, config.access.enabled)?;
        let executor = Arc::new(ThreadExecutor::start()?);
        Ok(Self {
            clock: Arc::new(SystemClock::default()),
            entropy: Arc::new(SystemEntropy),
            engine: open_engine(disk.as_ref(), config, &dir)?,
            disk,
            dialer: dialer(tls.as_ref()),
            tls,
            listen: Arc::new(TcpListen),
            access: AccessControl::load(&config.access, Arc::clone(&executor) as Arc<dyn Executor>)?,
            executor,
            log_driver: Arc::new(ThreadLogDriver),
            authorizer: Arc::new(AllowAll),
            span_sink: None,
            raft: RaftOptions::default(),
            on_fatal,
        })
    }
}

/// Connections to peers over TCP, with TLS or without.
#[must_use]
pub fn dialer(tls: Option<&Arc<Tls>>) -> Arc<dyn Dialer> {
    match tls {
        Some(tls) => Arc::new(TlsDialer(Arc::clone(tls))),
        None => Arc::new(TcpDialer),
    }
}

/// Opens the checkpoint store. In a cluster, a damaged store is quarantined and filled again from the peers.
/// A single node has no peers, so it refuses to start instead.
fn open_engine(disk: &dyn Disk, config: &NodeConfig, dir: &Path) -> Result<Arc<dyn Engine>, PlatformError> {
    let wrap = |source| PlatformError::Checkpoint { dir: dir.display().to_string(), source };
    disk.create_dir_all(dir).map_err(wrap)?;
    let (name, open): (_, fn(&Path) -> _) = match config.checkpoint.engine {
        EngineKind::Sled => ("sled", checkpoint::open_sled),
        EngineKind::Redb => ("redb", checkpoint::open_redb),
    };
    let path = dir.join(name);
    if config.members().len() == 1 {
        return open(&path).map_err(wrap);
    }
    let (engine, quarantined) = checkpoint::open_or_quarantine(&path, open).map_err(wrap)?;
    if let Some(quarantined) = quarantined {
        let (kept, why) = (quarantined.path.display(), quarantined.why);
        tracing::error!(%kept, why, "the checkpoint store is damaged and was set aside: its replicas are refilled from their peers");
    }
    Ok(engine)
}

/// The operating system's random numbers.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemEntropy;

impl Entropy for SystemEntropy {
    fn new_id(&self) -> Id128 {
        let bits: u128 = rand::random();
        Id128::from_bytes(bits.max(1).to_be_bytes())
    }
}

/// TCP listeners of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpListen;

impl Listen for TcpListen {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoundListener>> {
        Box::pin(async move { bound_listener(tokio::net::TcpListener::bind(address).await?) })
    }
}

/// Accepts connections from a bound TCP listener.
///
/// # Errors
/// When the listener's address cannot be read.
pub fn bound_listener(listener: tokio::net::TcpListener) -> io::Result<BoundListener> {
    let address = listener.local_addr()?.to_string();
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener).map(|accepted| {
        let stream = accepted?;
        stream.set_nodelay(true)?;
        let address = stream.peer_addr().ok();
        Ok(AcceptedConnection { address, ..AcceptedConnection::new(stream) })
    });
    Ok(BoundListener { address, incoming: incoming.boxed(), calls: None })
}

/// TCP connections that are opened on first use, and again after they broke.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpDialer;

impl Dialer for TcpDialer {
    fn channel(&self, address: &str, _: ConnectionPurpose) -> Channel {
        tcp(&peer_endpoint(address))
    }
}

/// An endpoint with the timeouts and keepalive of every connection between nodes.
#[must_use]
pub fn peer_endpoint(address: &str) -> Endpoint {
    // Configured addresses were checked. A malformed address in a catalog row gives a channel that never
    // connects.
    let endpoint = Endpoint::from_shared(format!("http://{address}"));
    endpoint
        .unwrap_or_else(|_| Endpoint::from_static("http://unusable.invalid:1"))
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .max_frame_size(FRAME_BYTES)
        .tcp_nodelay(true)
}
