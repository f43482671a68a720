//! Sockets that hold memory.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::http::WRITE_STALL_MAX;
use crate::{MemoryPool, Pace, Reservation, Socket};

struct GuardedSocket {
    socket: Box<dyn Socket>,
    guard: Guard,
}

enum Guard {
    Counted {
        _memory: Reservation,
    },
    Paced {
        pace: Pace,
        /// Runs while a write makes no progress.
        stall_timeout: Option<Pin<Box<Sleep>>>,
        /// The last write has taken nothing. A flush of TCP succeeds even then.
        is_blocked: bool,
    },
}

/// A socket for responses that count in `pool`. A write fails if the client does not keep the [`Pace`], or
/// reads nothing for [`WRITE_STALL_MAX`].
#[must_use]
pub fn paced_socket(socket: Box<dyn Socket>, pool: &MemoryPool) -> Box<dyn Socket> {
    let guard = Guard::Paced { pace: Pace::new(pool), stall_timeout: None, is_blocked: false };
    Box::new(GuardedSocket { socket, guard })
}

pub(super) fn counted_socket(socket: Box<dyn Socket>, memory: Reservation) -> Box<dyn Socket> {
    Box::new(GuardedSocket { socket, guard: Guard::Counted { _memory: memory } })
}

impl GuardedSocket {
    fn check_progress(
        &mut self,
        cx: &mut Context<'_>,
        outcome: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if let Guard::Paced { pace, is_blocked, .. } = &mut self.guard {
            *is_blocked = outcome.is_pending();
            if let Poll::Ready(Ok(bytes)) = outcome {
                pace.advance(bytes);
            }
        }
        self.check_deadlines(cx, outcome)
    }

    fn check_deadlines<T>(
        &mut self,
        cx: &mut Context<'_>,
        outcome: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let Guard::Paced { pace, stall_timeout, is_blocked } = &mut self.guard else { return outcome };
        if outcome.is_pending() {
            let timeout = stall_timeout.get_or_insert_with(|| Box::pin(sleep(WRITE_STALL_MAX)));
            if timeout.as_mut().poll(cx).is_ready() || pace.poll_overdue(cx).is_ready() {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        } else if !*is_blocked {
            *stall_timeout = None;
        }
        outcome
    }
}

impl AsyncRead for GuardedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buf)
    }
}

impl AsyncWrite for GuardedSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.socket).poll_write(cx, buf);
        self.check_progress(cx, outcome)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.socket).poll_flush(cx);
        if let (Guard::Paced { pace, is_blocked: false, .. }, Poll::Ready(_)) = (&mut self.guard, &outcome) {
            pace.finish();
        }
        self.check_deadlines(cx, outcome)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.socket).poll_shutdown(cx);
        self.check_deadlines(cx, outcome)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.check_progress(cx, outcome)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }
}
