//! Closes an open connection when the remote certificate is revoked, whatever protocol the connection
//! carries.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::crl::CrlSet;
use super::transport::Socket;

/// A socket whose reads and writes fail once a certificate is revoked.
pub(super) struct RevocableSocket<S> {
    socket: S,
    /// Each direction has its own signal, because different tasks may wait for them.
    reading: RevocationSignal,
    writing: RevocationSignal,
}

enum RevocationSignal {
    Never,
    /// Resolves to false if the node stops first.
    Waiting(BoxFuture<'static, bool>),
    Revoked,
}

impl<S> RevocableSocket<S> {
    pub(super) fn new(
        socket: S,
        chain: &[CertificateDer<'static>],
        lists: Option<&watch::Sender<CrlSet>>,
    ) -> Self {
        let signal = || {
            let Some(lists) = lists.filter(|_| !chain.is_empty()) else { return RevocationSignal::Never };
            let mut lists = lists.subscribe();
            let chain = chain.to_vec();
            RevocationSignal::Waiting(Box::pin(async move {
                while !lists.borrow_and_update().revokes(&chain) {
                    if lists.changed().await.is_err() {
                        return false;
                    }
                }
                true
            }))
        };
        Self { socket, reading: signal(), writing: signal() }
    }
}

impl RevocationSignal {
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if let Self::Waiting(signal) = self
            && let Poll::Ready(is_revoked) = signal.poll_unpin(cx)
        {
            *self = if is_revoked { Self::Revoked } else { Self::Never };
        }
        if matches!(self, Self::Revoked) {
            let why = "the certificate of the other end has been revoked";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, why));
        }
        Ok(())
    }
}

impl<S: Socket> AsyncRead for RevocableSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.reading.check(cx)?;
        Pin::new(&mut self.socket).poll_read(cx, buf)
    }
}

impl<S: Socket> AsyncWrite for RevocableSocket<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.writing.check(cx)?;
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writing.check(cx)?;
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writing.check(cx)?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writing.check(cx)?;
        Pin::new(&mut self.socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }
}
