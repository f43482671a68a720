//! Connections in memory: pipes between clients and the node that carry real gRPC.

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
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Endpoint, Uri};
use tower::service_fn;

/// The address where the node listens for clients.
pub(crate) const CLIENT_ADDRESS: &str = "memory:7420";
/// Buffer of one direction of a connection, bytes.
const PIPE_BYTES: usize = 256 * 1024;
/// Connections that may wait to be accepted.
const BACKLOG_MAX: usize = 64;

/// The network of one node. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct MemoryNetwork {
    /// New connections for the node that listens now; `None` while it is down.
    incoming_sender: Arc<Mutex<Option<mpsc::Sender<DuplexStream>>>>,
}

impl MemoryNetwork {
    /// Stops accepting connections.
    pub(crate) fn close(&self) {
        *self.incoming_sender.lock() = None;
    }

    async fn connect(self) -> io::Result<TokioIo<DuplexStream>> {
        let refused = || io::Error::new(io::ErrorKind::ConnectionRefused, "the broker is not running");
        let accept = self.incoming_sender.lock().clone().ok_or_else(refused)?;
        let (ours, theirs) = tokio::io::duplex(PIPE_BYTES);
        accept.send(theirs).await.map_err(|_| refused())?;
        Ok(TokioIo::new(ours))
    }
}

impl Connector for MemoryNetwork {
    fn channel(&self, endpoint: Endpoint) -> Channel {
        let door = self.clone();
        endpoint.connect_with_connector_lazy(service_fn(move |_: Uri| door.clone().connect())).into()
    }
}

impl Listen for MemoryNetwork {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoundListener>> {
        let incoming = if address == CLIENT_ADDRESS {
            let (accept, incoming) = mpsc::channel(BACKLOG_MAX);
            *self.incoming_sender.lock() = Some(accept);
            ReceiverStream::new(incoming).map(|socket| Ok(AcceptedConnection::new(socket))).boxed()
        } else {
            // A single node has no peers, and nobody asks for its health over HTTP.
            stream::pending().boxed()
        };
        let bound = BoundListener { address: address.to_owned(), incoming, calls: None };
        async move { Ok(bound) }.boxed()
    }
}

impl Dialer for MemoryNetwork {
    fn channel(&self, address: &str, _: ConnectionPurpose) -> Channel {
        // A cluster of one node never uses this. If it did, the call would fail with this error.
        let nobody = service_fn(|_: Uri| async {
            Err::<TokioIo<DuplexStream>, _>(io::Error::other("a broker in memory has no peers"))
        });
        let endpoint = Endpoint::from_shared(format!("http://{address}"));
        endpoint
            .unwrap_or_else(|_| Endpoint::from_static("http://memory"))
            .connect_with_connector_lazy(nobody)
            .into()
    }
}
