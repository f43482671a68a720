//! The body of a request, which is encoded while it is sent.
//!
//! The connection gets small copies, and the message is dropped with the last of them. So an endpoint that
//! has read its request holds no message, however long it takes to respond.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use phalanx_client::Message;
use tokio::time::Instant;

/// What is copied at once, bytes. A multiple of 3, so that Base64 pads only the last chunk.
const CHUNK_BYTES: usize = 12 * 1024;
/// Sending this much counts as progress, bytes.
const PROGRESS_BYTES: usize = 256 * 1024;

/// The parts of a body, in order.
#[derive(Default)]
pub struct RequestBody(VecDeque<Part>);

struct Part {
    bytes: Bytes,
    is_base64: bool,
}

/// What is left to send. The attempt owns it, so a connection that outlives its request keeps nothing.
pub(super) struct Unsent {
    body: RequestBody,
    /// Keeps the reservation that also counts what was encoded from it.
    message: Option<Message>,
    /// `None`: all is sent.
    pub(super) progressed_at: Option<Instant>,
}

/// The connection's view of a body.
pub(in crate::relay) struct Upload {
    unsent: Weak<Mutex<Unsent>>,
    pub(super) left_bytes: usize,
}

impl RequestBody {
    /// Appends bytes as they are.
    #[must_use]
    pub fn plain(self, bytes: impl Into<Bytes>) -> Self {
        self.with(Part { bytes: bytes.into(), is_base64: false })
    }

    /// Appends bytes that are sent in padded Base64.
    #[must_use]
    pub fn base64(self, bytes: Bytes) -> Self {
        self.with(Part { bytes, is_base64: true })
    }

    pub(super) fn start(self, message: Message) -> (Upload, Arc<Mutex<Unsent>>) {
        let sent_size =
            |part: &Part| if part.is_base64 { part.bytes.len().div_ceil(3) * 4 } else { part.bytes.len() };
        let left_bytes = self.0.iter().map(sent_size).sum();
        let message = (left_bytes > 0).then_some(message);
        let progressed_at = (left_bytes > 0).then(Instant::now);
        let unsent = Arc::new(Mutex::new(Unsent { body: self, message, progressed_at }));
        (Upload { unsent: Arc::downgrade(&unsent), left_bytes }, unsent)
    }

    fn with(mut self, part: Part) -> Self {
        if !part.bytes.is_empty() {
            self.0.push_back(part);
        }
        self
    }

    fn next_chunk(&mut self) -> Option<Bytes> {
        let part = self.0.front_mut()?;
        let bytes = part.bytes.split_to(CHUNK_BYTES.min(part.bytes.len()));
        let chunk =
            if part.is_base64 { STANDARD.encode(bytes).into() } else { Bytes::copy_from_slice(&bytes) };
        if part.bytes.is_empty() {
            self.0.pop_front();
        }
        Some(chunk)
    }
}

impl Upload {
    fn next_chunk(&mut self) -> Option<Bytes> {
        let unsent = self.unsent.upgrade()?;
        let mut unsent = unsent.lock();
        let chunk = unsent.body.next_chunk()?;
        let steps_before = self.left_bytes / PROGRESS_BYTES;
        self.left_bytes -= chunk.len();
        if self.left_bytes == 0 {
            unsent.message = None;
            unsent.progressed_at = None;
        } else if self.left_bytes / PROGRESS_BYTES < steps_before {
            unsent.progressed_at = Some(Instant::now());
        }
        Some(chunk)
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.is_end_stream() {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(self.next_chunk().map(Frame::data).ok_or(io::ErrorKind::ConnectionAborted.into())))
    }

    fn is_end_stream(&self) -> bool {
        self.left_bytes == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left_bytes as u64)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::*;

    #[tokio::test]
    async fn chunks_add_up_to_the_body_that_was_announced() {
        for size in [0, 1, 2, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES - 1] {
            let data: Bytes = (0..size).map(|index| index as u8).collect();
            let expected = format!("<{}>", STANDARD.encode(&data));
            let body = RequestBody::default().plain("<").base64(data).plain(">");
            let (upload, _unsent) = body.start(Message::default());
            assert_eq!(upload.left_bytes, expected.len());
            assert_eq!(upload.collect().await.unwrap().to_bytes(), expected);
        }
    }
}
