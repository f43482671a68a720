//! Listeners and connections of the operating system.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, StreamExt as _};
use phalanx_proto::channel::{Channel, tcp};
use phalanx_raft::{ConnectionPurpose, Dialer};
use tokio::net::{TcpListener, TcpSocket, ToSocketAddrs};
use tonic::transport::Endpoint;

use super::listener::FRAME_BYTES;
use super::transport::{AcceptedConnection, BoundListener, Listen};

/// Time to make a TCP connection to a peer before the attempt counts as failed.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_millis(1000);
/// A peer connection that has been silent for this long is probed with an HTTP/2 ping.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(1000);
/// The peer has this long to answer the ping. After that the connection is closed.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_millis(1000);
/// The HTTP/2 flow control window of one call to a peer, in bytes. This much is buffered here for a client
/// that does not read.
const STREAM_WINDOW_BYTES: u32 = 512 * 1024;
/// The largest window that HTTP/2 allows, so that thousands of unread streams leave room for other calls.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// The listen backlog, which fills up after a restart. The kernel caps it at `net.core.somaxconn`.
const BACKLOG: u32 = 65_535;
/// Maximum unsent bytes that the kernel buffers for a client that does not read. The default is megabytes,
/// which count against the container's memory limit.
const UNSENT_BYTES_MAX: u32 = 128 * 1024;
/// Back-off after a failed accept. Without a free file descriptor, the next one would fail immediately too.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// TCP listeners of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpListen;

impl Listen for TcpListen {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoundListener>> {
        Box::pin(bind(address))
    }
}

/// Listens on the first address of a name that can be bound.
///
/// # Errors
/// The error of the last address that was tried.
pub async fn bind(address: impl ToSocketAddrs) -> io::Result<BoundListener> {
    let mut failure = io::Error::new(io::ErrorKind::InvalidInput, "the name has no address");
    for address in tokio::net::lookup_host(address).await? {
        match listen_on(address) {
            Ok(listener) => return bound_listener(listener),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // A node that restarts must not wait for the connections of its predecessor to time out.
    socket.set_reuseaddr(true)?;
    if let Err(error) = phalanx_os::system().limit_unsent(socket.as_fd(), UNSENT_BYTES_MAX) {
        tracing::debug!(%error, "sockets keep the default send buffer");
    }
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Accepts connections from a bound TCP listener.
///
/// # Errors
/// When the listener's address cannot be read.
pub fn bound_listener(listener: TcpListener) -> io::Result<BoundListener> {
    let address = listener.local_addr()?.to_string();
    let incoming = stream::unfold(listener, |listener| async { Some((accept(&listener).await, listener)) });
    Ok(BoundListener { address, incoming: incoming.boxed(), calls: None })
}

async fn accept(listener: &TcpListener) -> io::Result<AcceptedConnection> {
    let accepted = listener.accept().await;
    if accepted.is_err() {
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
    let (stream, address) = accepted?;
    stream.set_nodelay(true)?;
    let local_address = stream.local_addr().ok();
    let mut accepted = AcceptedConnection::new(stream);
    accepted.address = Some(address);
    accepted.local_address = local_address;
    Ok(accepted)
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
    // Configured addresses are validated. A malformed address in a catalog row gives a channel that never
    // connects.
    let endpoint = Endpoint::from_shared(format!("http://{address}"));
    endpoint
        .unwrap_or_else(|_| Endpoint::from_static("http://unusable.invalid:1"))
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .max_frame_size(FRAME_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .tcp_nodelay(true)
}
