//! The in-memory network: pipes between clients and nodes that carry real gRPC.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt as _};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use phalanx_client::Connector;
use phalanx_proto::channel::Channel;
use phalanx_raft::{ConnectionPurpose, Dialer};
use phalanx_server::net::transport::{AcceptedConnection, BoundListener, Listen};
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Endpoint, Uri};
use tower::service_fn;

/// The host of a broker that is a single node.
pub(crate) const BROKER_HOST: &str = "memory";
/// The port where a node listens for clients.
pub(crate) const CLIENT_PORT: u16 = 7420;
/// Buffer size of one direction of a connection, in bytes.
const PIPE_BYTES: usize = 256 * 1024;
/// Connections that may wait to be accepted.
const BACKLOG_MAX: usize = 64;

/// The network as one host sees it. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct MemoryNetwork {
    host: String,
    /// Where new connections go, by the `host:port` of their listener.
    listeners: Arc<Mutex<HashMap<String, mpsc::Sender<DuplexStream>>>>,
    /// The hosts that are partitioned from all others.
    isolated: watch::Sender<HashSet<String>>,
    /// While it is on, the connections of isolated hosts hang instead of failing.
    pub(crate) is_silent: watch::Sender<bool>,
}

impl MemoryNetwork {
    /// The same network, as `host` sees it.
    pub(crate) fn at(&self, host: &str) -> Self {
        Self { host: host.to_owned(), ..self.clone() }
    }

    /// This host's address with a port.
    pub(crate) fn address(&self, port: u16) -> String {
        format!("{}:{port}", self.host)
    }

    /// Stops accepting connections on this host.
    pub(crate) fn close(&self) {
        self.listeners.lock().retain(|address, _| host_of(address) != self.host);
    }

    /// Breaks and refuses the connections between this host and others, or allows them again.
    pub(crate) fn set_isolated(&self, is_isolated: bool) {
        self.isolated.send_if_modified(|hosts| {
            if is_isolated { hosts.insert(self.host.clone()) } else { hosts.remove(&self.host) }
        });
    }

    async fn connect(self, uri: Uri) -> io::Result<TokioIo<DuplexStream>> {
        let refused = || io::Error::new(io::ErrorKind::ConnectionRefused, "the broker is not running");
        let address = uri.authority().ok_or_else(refused)?.as_str();
        // A client of a single broker reaches it under any address.
        let address = if self.host == BROKER_HOST { &self.address(CLIENT_PORT) } else { address };
        let accept = self.listeners.lock().get(address).cloned().ok_or_else(refused)?;
        let (mut ours, theirs) = tokio::io::duplex(PIPE_BYTES);
        if host_of(address) != self.host {
            let Some(linked) = self.link_to(host_of(address), ours) else {
                wait_out_silence(self.is_silent.subscribe()).await;
                return Err(refused());
            };
            ours = linked;
        }
        accept.send(theirs).await.map_err(|_| refused())?;
        Ok(TokioIo::new(ours))
    }

    /// Extends a pipe by a link that breaks when either host is isolated. `None` if one is now.
    fn link_to(&self, other: &str, mut pipe: DuplexStream) -> Option<DuplexStream> {
        let ends = [self.host.clone(), other.to_owned()];
        let is_cut = move |hosts: &HashSet<String>| ends.iter().any(|end| hosts.contains(end));
        let mut isolated = self.isolated.subscribe();
        if is_cut(&isolated.borrow()) {
            return None;
        }
        let (ours, mut link) = tokio::io::duplex(PIPE_BYTES);
        let is_silent = self.is_silent.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = isolated.wait_for(is_cut) => {}
                _ = tokio::io::copy_bidirectional(&mut link, &mut pipe) => return,
            }
            wait_out_silence(is_silent).await;
        });
        Some(ours)
    }
}

async fn wait_out_silence(mut is_silent: watch::Receiver<bool>) {
    // It fails only when the network is gone.
    let _ = is_silent.wait_for(|is_on| !is_on).await;
}

fn host_of(address: &str) -> &str {
    address.split_once(':').map_or(address, |(host, _)| host)
}

impl Connector for MemoryNetwork {
    fn channel(&self, endpoint: Endpoint) -> Channel {
        let network = self.clone();
        endpoint.connect_with_connector_lazy(service_fn(move |uri| network.clone().connect(uri))).into()
    }
}

impl Listen for MemoryNetwork {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoundListener>> {
        let (accept, incoming) = mpsc::channel(BACKLOG_MAX);
        self.listeners.lock().insert(address.to_owned(), accept);
        let incoming = ReceiverStream::new(incoming).map(|socket| Ok(AcceptedConnection::new(socket)));
        let incoming = incoming.chain(stream::pending()).boxed();
        let bound = BoundListener { address: address.to_owned(), incoming, calls: None };
        async move { Ok(bound) }.boxed()
    }
}

impl Dialer for MemoryNetwork {
    fn channel(&self, address: &str, _: ConnectionPurpose) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{address}"));
        Connector::channel(self, endpoint.unwrap_or_else(|_| Endpoint::from_static("http://nowhere")))
    }
}
