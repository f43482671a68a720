//! Listeners and connections of the operating system.

use std::io;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::StreamExt as _;
use phalanx_proto::channel::{Channel, tcp};
use phalanx_raft::{ConnectionPurpose, Dialer};
use tonic::transport::Endpoint;

use super::listener::FRAME_BYTES;
use super::transport::{AcceptedConnection, BoundListener, Listen};

/// Time to make a TCP connection to a peer before the attempt counts as failed.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1000);
/// A peer connection that has been silent for this long is probed with an HTTP/2 ping.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(1000);
/// The peer has this long to answer the ping. After that the connection is closed.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_millis(1000);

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
        let mut accepted = AcceptedConnection::new(stream);
        accepted.address = address;
        Ok(accepted)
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
