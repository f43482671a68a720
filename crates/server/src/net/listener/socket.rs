//! Guards accepted connections: counts them, and closes them when the node stops or the remote side stops
//! reading.

use std::future::Future as _;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use phalanx_os::LogLimit;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

use super::connection::ClientConnection;
use crate::net::transport::{AcceptedConnection, BoundListener};

/// A connection that accepts no bytes for this long is closed, since it could not even be sent a `GOAWAY`.
const WRITE_STALL_MAX: Duration = Duration::from_secs(20);
/// Interval at which a connection that holds memory checks whether it may stay open.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Accepts connections while no more than `max` are open, and counts them in `open_count`.
pub(super) fn limit_connections(
    bound: BoundListener,
    open_count: Arc<AtomicU64>,
    max: u64,
    abort: CancellationToken,
) -> impl Stream<Item = std::io::Result<GuardedSocket>> {
    let log_limit = LogLimit::with_burst(1);
    bound.incoming.filter_map(move |accepted| {
        // A single failed accept says nothing about the next one; a connection over the limit is closed by
        // dropping it.
        let guarded = match accepted.map(|socket| GuardedSocket::admit(socket, &open_count, max, &abort)) {
            Ok(Some(guarded)) => Some(Ok(guarded)),
            Ok(None) => {
                if let Some(silent) = log_limit.admit() {
                    tracing::warn!(
                        connections_max = max,
                        address = bound.address,
                        silent,
                        "a connection was refused: too many are open"
                    );
                }
                None
            }
            Err(error) => {
                tracing::debug!(%error, "accept failed");
                None
            }
        };
        std::future::ready(guarded)
    })
}

/// A connection that is counted while it is open, and breaks when the node stops.
pub(super) struct GuardedSocket {
    socket: AcceptedConnection,
    abort: Pin<Box<WaitForCancellationFutureOwned>>,
    open_count: Arc<AtomicU64>,
    /// Fires when a write has made no progress for too long.
    stall_timeout: Option<Pin<Box<Sleep>>>,
    is_stalled: bool,
    recheck: Option<Pin<Box<Sleep>>>,
}

impl GuardedSocket {
    /// Counts the connection. Returns `None` if `max` connections are already open.
    fn admit(
        socket: AcceptedConnection,
        open_count: &Arc<AtomicU64>,
        max: u64,
        abort: &CancellationToken,
    ) -> Option<Self> {
        let abort = Box::pin(abort.clone().cancelled_owned());
        let guarded = Self {
            socket,
            abort,
            open_count: Arc::clone(open_count),
            stall_timeout: None,
            is_stalled: false,
            recheck: None,
        };
        (guarded.open_count.fetch_add(1, Ordering::Relaxed) < max).then_some(guarded)
    }

    fn check_open(&mut self, cx: &mut Context<'_>) -> std::io::Result<()> {
        if !self.socket.client.connection.may_stay() {
            tracing::warn!("disconnected a client that does not read its responses");
            return Err(std::io::ErrorKind::TimedOut.into());
        }
        if self.socket.client.connection.has_grants() {
            let recheck = self.recheck.get_or_insert_with(|| Box::pin(tokio::time::sleep(RECHECK_INTERVAL)));
            while recheck.as_mut().poll(cx).is_ready() {
                recheck.as_mut().reset(Instant::now() + RECHECK_INTERVAL);
            }
        }
        match self.abort.as_mut().poll(cx) {
            Poll::Ready(()) => Err(std::io::ErrorKind::ConnectionReset.into()),
            Poll::Pending => Ok(()),
        }
    }

    fn check_write(
        &mut self,
        cx: &mut Context<'_>,
        outcome: Poll<std::io::Result<usize>>,
    ) -> Poll<std::io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = outcome {
            self.socket.client.connection.note_written(bytes);
        }
        self.check_progress(cx, outcome)
    }

    /// The outcome of a write, unless the other side has accepted nothing for too long.
    fn check_progress<T>(
        &mut self,
        cx: &mut Context<'_>,
        outcome: Poll<std::io::Result<T>>,
    ) -> Poll<std::io::Result<T>> {
        if outcome.is_ready() {
            self.is_stalled = false;
            return outcome;
        }
        let end = Instant::now() + WRITE_STALL_MAX;
        let stall = self.stall_timeout.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(end)));
        if !std::mem::replace(&mut self.is_stalled, true) {
            stall.as_mut().reset(end);
        }
        std::task::ready!(stall.as_mut().poll(cx));
        tracing::warn!("closed a connection because the remote side stopped reading");
        Poll::Ready(Err(std::io::ErrorKind::TimedOut.into()))
    }
}

impl Drop for GuardedSocket {
    fn drop(&mut self) {
        self.open_count.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Connected for GuardedSocket {
    type ConnectInfo = ClientConnection;
    fn connect_info(&self) -> ClientConnection {
        ClientConnection { address: self.socket.address, ..self.socket.client.clone() }
    }
}

impl AsyncRead for GuardedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        self.check_open(cx)?;
        Pin::new(&mut self.socket).poll_read(cx, buf)
    }
}

impl AsyncWrite for GuardedSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        self.check_open(cx)?;
        let outcome = Pin::new(&mut self.socket).poll_write(cx, buf);
        self.check_write(cx, outcome)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        let outcome = Pin::new(&mut self.socket).poll_flush(cx);
        self.check_progress(cx, outcome)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        let outcome = Pin::new(&mut self.socket).poll_shutdown(cx);
        self.check_progress(cx, outcome)
    }
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[std::io::IoSlice<'_>],
    ) -> Poll<std::io::Result<usize>> {
        let outcome = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.check_write(cx, outcome)
    }
    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }
}
