//! Accepts connections up to a limit, and drains them before it ends. It knows no protocol.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::LogLimit;

/// Time for open connections to finish after the listener was stopped.
pub const DRAIN_MAX: Duration = Duration::from_secs(5);
/// Pause after a connection could not be accepted, for example because no file descriptor was free.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// A connection of a client, with or without TLS.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin + 'static {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Socket for T {}

/// What the transport knows of a client.
#[derive(Clone, Debug, Default)]
pub struct Peer {
    /// The client's address.
    pub address: Option<SocketAddr>,
    /// The local address that the client has connected to.
    pub local_address: Option<SocketAddr>,
    /// Whether it connects with TLS.
    pub is_tls: bool,
    /// Whom its verified certificate stands for, as access rules name it.
    pub certificate_name: Option<String>,
}

/// A new connection.
pub struct Accepted {
    /// The connection's byte stream, after the TLS handshake.
    pub socket: Box<dyn Socket>,
    /// The client at the other end.
    pub peer: Peer,
}

/// Connections as they arrive.
pub type IncomingClients = BoxStream<'static, io::Result<Accepted>>;

/// Runs `serve` for each connection until `shutdown`, and then waits for those that are open. A connection
/// takes one of `slots`, and is closed at once if none is free. Dropping this future ends all connections.
pub async fn accept<T, F>(
    mut incoming: BoxStream<'static, io::Result<T>>,
    slots: Arc<Semaphore>,
    shutdown: &CancellationToken,
    serve: impl Fn(T) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut connections = JoinSet::new();
    let refusals = LogLimit::new();
    loop {
        let accepted = tokio::select! {
            () = shutdown.cancelled() => break,
            Some(_) = connections.join_next() => continue,
            accepted = incoming.next() => accepted,
        };
        let socket = match accepted {
            Some(Ok(socket)) => socket,
            Some(Err(error)) => {
                tracing::debug!(%error, "a connection was not accepted");
                tokio::time::sleep(ACCEPT_RETRY).await;
                continue;
            }
            None => break,
        };
        let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else {
            if let Some(silent) = refusals.admit() {
                let connections = connections.len();
                tracing::warn!(connections, silent, "a connection was refused: too many are open");
            }
            continue;
        };
        connections.spawn(serve(socket).map(|()| drop(slot)));
    }
    // Closes the listener: whoever connects now goes to another node at once, instead of waiting for nobody.
    drop(incoming);
    let drained = async { while connections.join_next().await.is_some() {} };
    if tokio::time::timeout(DRAIN_MAX, drained).await.is_err() {
        tracing::info!(connections = connections.len(), "connections were cut: they took too long to finish");
    }
}
