//! Several protocols on one port: the first bytes of a connection decide who serves it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::{Accepted, IncomingClients, Listener, Socket};

/// Time for a client of a shared port to send its first bytes.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Connections of one port that have not sent them yet. Further ones wait in the backlog.
const UNDECIDED_COUNT_MAX: usize = 65_536;
/// Connections that wait for their gateway to take them.
const DECIDED_COUNT_MAX: usize = 64;

/// The first bytes of a connection: as many as the AMQP protocol header has, and no more than the first
/// message of any protocol.
pub type FirstBytes = [u8; 8];

/// Where the gateways of a port meet if first bytes cannot tell their clients apart. What each leaves here in
/// [`Gateway::start`](crate::Gateway::start) is there before any of them serves a client.
#[derive(Clone, Default)]
pub struct PortState(Arc<Mutex<http::Extensions>>);

/// A socket whose first bytes are read again.
struct Rewound {
    unread: Bytes,
    socket: Box<dyn Socket>,
}

impl PortState {
    /// The port's one value of this type.
    #[must_use]
    pub fn get<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        Arc::clone(self.0.lock().get_or_insert_default::<Arc<T>>())
    }
}

impl Accepted {
    /// Waits for the first bytes, and leaves them to be read. `None`: the client has not sent them in time.
    pub async fn peek(mut self, wait: Duration) -> Option<(FirstBytes, Self)> {
        let mut first = FirstBytes::default();
        timeout(wait, self.socket.read_exact(&mut first)).await.ok()?.ok()?;
        Some((first, self.unread(Bytes::copy_from_slice(&first))))
    }

    /// Puts back what was read from the socket.
    #[must_use]
    pub fn unread(self, unread: Bytes) -> Self {
        Self { socket: Box::new(Rewound { unread, socket: self.socket }), peer: self.peer }
    }
}

impl Listener {
    /// Returns a listener for the connections that begin with one of `prefixes`. This one keeps all others.
    /// The port closes when both are dropped.
    #[must_use]
    pub fn split_off(&mut self, prefixes: &'static [&'static [u8]]) -> Self {
        let (matching, matching_clients) = channel();
        let (others, other_clients) = channel();
        let mut clients = peek_all(std::mem::replace(&mut self.clients, other_clients));
        tokio::spawn(async move {
            let forward = async {
                while let Some(next) = clients.next().await {
                    let is_match =
                        |first: &FirstBytes| prefixes.iter().any(|prefix| first.starts_with(prefix));
                    let taker = if next.as_ref().is_ok_and(|(first, _)| is_match(first)) {
                        &matching
                    } else {
                        &others
                    };
                    // A gateway that has stopped takes no clients.
                    let _ = taker.send(next.map(|(_, accepted)| accepted)).await;
                }
            };
            tokio::select! {
                () = forward => {}
                _ = futures::future::join(matching.closed(), others.closed()) => {}
            }
        });
        Self {
            address: self.address.clone(),
            is_tls: self.is_tls,
            clients: matching_clients,
            shared: self.shared.clone(),
        }
    }
}

fn peek_all(clients: IncomingClients) -> BoxStream<'static, io::Result<(FirstBytes, Accepted)>> {
    let peeks = clients.map_ok(|accepted| async move { Ok(accepted.peek(WAIT_MAX).await) });
    peeks.try_buffer_unordered(UNDECIDED_COUNT_MAX).try_filter_map(futures::future::ok).boxed()
}

fn channel() -> (mpsc::Sender<io::Result<Accepted>>, IncomingClients) {
    let (sender, mut receiver) = mpsc::channel(DECIDED_COUNT_MAX);
    (sender, stream::poll_fn(move |context| receiver.poll_recv(context)).boxed())
}

impl AsyncRead for Rewound {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            return Pin::new(&mut self.socket).poll_read(cx, buf);
        }
        let count = self.unread.len().min(buf.remaining());
        buf.put_slice(&self.unread.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Rewound {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, buf)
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

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;
    use crate::Peer;

    #[tokio::test(start_paused = true)]
    async fn each_gateway_of_a_port_gets_all_bytes_of_its_clients_and_a_silent_one_delays_nobody() {
        let (port, clients) = channel();
        let mut owner =
            Listener { address: String::new(), is_tls: false, clients, shared: PortState::default() };
        let guest = owner.split_off(&[b"guest"]);
        let started = tokio::time::Instant::now();
        let mut sockets = Vec::new();
        for text in ["gue", "guest, hello", "guess, hello"] {
            let (mut ours, theirs) = tokio::io::duplex(64);
            ours.write_all(text.as_bytes()).await.unwrap();
            port.send(Ok(Accepted { socket: Box::new(theirs), peer: Peer::default() })).await.unwrap();
            sockets.push(ours);
        }
        for (mut listener, expected) in [(owner, b"guess, hello"), (guest, b"guest, hello")] {
            let mut read = [0; 12];
            listener.clients.next().await.unwrap().unwrap().socket.read_exact(&mut read).await.unwrap();
            assert_eq!(&read, expected);
        }
        port.closed().await;
        assert!(started.elapsed() < WAIT_MAX);
    }
}
