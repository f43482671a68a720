//! Simulated sockets below real tonic.
//!
//! Every socket belongs to a host, whose connections can be reset at once.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use phalanx_client::{Channel, Connector};
use phalanx_raft::{ConnectionPurpose, Dialer};
use phalanx_server::net::tcp::peer_endpoint;
use phalanx_server::net::transport::{AcceptedConnection, BoundListener, Listen};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::{Endpoint, Uri};
use tower::service_fn;
use turmoil::Sim;

use super::{HostNetwork, LATENCY_MAX, LATENCY_MIN, Network};
use crate::slowness::Delay;
use crate::trace;

/// A simulated socket as tokio and tonic want it.
struct Socket {
    stream: turmoil::net::TcpStream,
    reset: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Socket {
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match self.reset.as_mut().poll(cx) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionReset.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(cx)?;
        let before = buf.filled().len();
        let result = Pin::new(&mut self.stream).poll_read(cx, buf);
        if result.is_ready() {
            trace::received(&buf.filled()[before..]);
        }
        result
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// turmoil simulates the links. Only resets are added here.
#[derive(Default)]
pub(super) struct Sockets {
    hosts: BTreeMap<String, SocketHostNetwork>,
}

impl Network for Sockets {
    fn host_network(&mut self, host: &str) -> Arc<dyn HostNetwork> {
        Arc::new(self.hosts.entry(host.to_owned()).or_default().clone())
    }

    fn cut(&mut self, sim: &Sim<'static>, from: &str, to: &str) {
        sim.partition_oneway(from, to);
    }

    fn mend(&mut self, sim: &Sim<'static>, one: &str, other: &str) {
        sim.repair(one, other);
    }

    fn reset(&mut self, host: &str) {
        if let Some(door) = self.hosts.get(host) {
            door.reset();
        }
    }

    fn delay(&mut self, sim: &Sim<'static>, longest: Duration) {
        sim.set_max_message_latency(longest);
    }

    fn slow_link(&mut self, sim: &Sim<'static>, one: &str, other: &str, one_way: Delay) {
        sim.set_link_latency(one, other, LATENCY_MIN + one_way.shortest());
        sim.set_link_max_message_latency(one, other, LATENCY_MAX + one_way.longest());
    }

    fn process_ends(&mut self, _: &str) {
        // turmoil closes the sockets of a host that crashes.
    }

    fn step(&mut self, _: Duration) {
        // turmoil delivers as it steps.
    }

    fn event_counts(&self) -> BTreeMap<&'static str, u64> {
        // turmoil keeps no such counts.
        BTreeMap::new()
    }
}

/// The network as one host sees it: listeners, connections to peers, connections of clients. Clones share it.
#[derive(Clone, Debug, Default)]
struct SocketHostNetwork {
    /// Cancelled by a reset, and replaced.
    reset_signal: Arc<Mutex<CancellationToken>>,
}

impl SocketHostNetwork {
    /// Breaks all connections of this host, whichever side opened them.
    fn reset(&self) {
        std::mem::take(&mut *self.reset_signal.lock()).cancel();
    }

    fn socket(&self, stream: turmoil::net::TcpStream) -> Socket {
        Socket { stream, reset: Box::pin(self.reset_signal.lock().clone().cancelled_owned()) }
    }

    /// A channel to `endpoint` over the simulated network, connected when first used and again when broken.
    fn lazy(&self, endpoint: &Endpoint) -> Channel {
        let net = self.clone();
        let channel = endpoint.connect_with_connector_lazy(service_fn(move |uri: Uri| {
            let net = net.clone();
            async move {
                let host = uri.host().ok_or(io::ErrorKind::InvalidInput)?;
                let port = uri.port_u16().ok_or(io::ErrorKind::InvalidInput)?;
                let stream = turmoil::net::TcpStream::connect((host, port)).await?;
                Ok::<_, io::Error>(TokioIo::new(net.socket(stream)))
            }
        }));
        channel.into()
    }
}

impl Listen for SocketHostNetwork {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoundListener>> {
        Box::pin(async move {
            let listener = turmoil::net::TcpListener::bind(address).await?;
            let address = listener.local_addr()?.to_string();
            let incoming = futures::stream::unfold((listener, self.clone()), |(listener, net)| async move {
                let accepted =
                    listener.accept().await.map(|(stream, _)| AcceptedConnection::new(net.socket(stream)));
                Some((accepted, (listener, net)))
            });
            Ok(BoundListener { address, incoming: incoming.boxed(), calls: None })
        })
    }
}

impl Dialer for SocketHostNetwork {
    fn channel(&self, address: &str, _: ConnectionPurpose) -> Channel {
        self.lazy(&peer_endpoint(address))
    }
}

impl Connector for SocketHostNetwork {
    fn channel(&self, endpoint: Endpoint) -> Channel {
        self.lazy(&endpoint)
    }
}
