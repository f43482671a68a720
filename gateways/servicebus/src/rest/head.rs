//! The names of headers as their client wrote them.
//!
//! A header becomes a property, which receivers look up in its exact case. hyper only gives lower case, so
//! the head of each request is copied on its way from the socket.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use phalanx_gateway::http::HEAD_BYTES_MAX;
use phalanx_gateway::{Accepted, Socket};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Has the head of the current request of one connection.
#[derive(Clone, Default)]
pub(crate) struct HeadRecorder(Arc<Mutex<Vec<u8>>>);

struct RecordedSocket {
    socket: Box<dyn Socket>,
    recorder: HeadRecorder,
}

impl HeadRecorder {
    pub(crate) fn watch(&self, Accepted { socket, peer }: Accepted) -> Accepted {
        Accepted { socket: Box::new(RecordedSocket { socket, recorder: self.clone() }), peer }
    }

    /// Call it for each request, once its body is read. What arrives afterwards is the next head.
    pub(crate) fn take(&self) -> Vec<u8> {
        std::mem::take(&mut *self.0.lock())
    }

    fn record(&self, bytes: &[u8]) {
        let mut head = self.0.lock();
        for byte in bytes {
            if head.len() >= HEAD_BYTES_MAX || head.ends_with(b"\r\n\r\n") {
                break;
            }
            head.push(*byte);
        }
    }
}

/// `name` stays as it is if the head lacks it, as that of a pipelined request may.
pub(super) fn spelling<'a>(head: &'a [u8], name: &'a str) -> &'a str {
    head.split(|byte| *byte == b'\n')
        .filter(|line| line.get(name.len()) == Some(&b':'))
        .filter_map(|line| str::from_utf8(&line[..name.len()]).ok())
        .find(|written| written.eq_ignore_ascii_case(name))
        .unwrap_or(name)
}

impl AsyncRead for RecordedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buf.filled().len();
        ready!(Pin::new(&mut self.socket).poll_read(cx, buf))?;
        self.recorder.record(&buf.filled()[start..]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for RecordedSocket {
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
