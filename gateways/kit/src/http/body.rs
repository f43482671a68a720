//! Request bodies, which are read completely, and response bodies.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

use super::{BODY_TIMEOUT, HttpLimits};
use crate::{MemoryPool, MemoryShare, Pace, Reservation};

/// Part of each body and response that is not counted, bytes: the number of connections bounds it. So small
/// calls are served while slow clients hold all the counted memory.
pub(super) const UNCOUNTED_BYTES: usize = 16 * 1024;
/// Longest wait for the memory of a body. A stalled client gives its own back in less.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(10);

/// Memory for the bodies of all requests of a listener, and for responses that clients have not read.
#[derive(Clone)]
pub(super) struct RequestMemory {
    pub(super) requests: MemoryPool,
    pub(super) responses: MemoryPool,
    body_copies: usize,
    body_bytes_max: usize,
}

impl RequestMemory {
    pub(super) fn new(limits: HttpLimits, memory: &MemoryShare) -> Self {
        Self {
            requests: memory.pool("http_requests", None),
            responses: memory.pool("http_responses", None),
            body_copies: limits.body_copies,
            body_bytes_max: limits.body_bytes,
        }
    }

    pub(super) fn buffer(&self, bytes_max: usize) -> BodyBuffer {
        BodyBuffer { bytes: Vec::new(), bytes_max, memory: self.requests.empty_reservation() }
    }

    /// Reads a body. Its memory is in use until the reservation is dropped.
    pub(super) async fn read(&self, mut body: Incoming) -> Result<(Bytes, Reservation), StatusCode> {
        let announced = body.size_hint().exact();
        let size_max = announced.map_or(self.body_bytes_max, |size| size as usize);
        if size_max > self.body_bytes_max {
            return Err(StatusCode::PAYLOAD_TOO_LARGE);
        }
        let read = async {
            let mut buffer = self.buffer(size_max);
            let mut pace = Pace::new(&self.requests);
            while let Some(frame) = pace.wait(body.frame()).await.ok_or(StatusCode::REQUEST_TIMEOUT)? {
                let Ok(data) = frame.map_err(|_| StatusCode::BAD_REQUEST)?.into_data() else { continue };
                // It holds nothing yet, so it can wait for all that it needs. An announcement alone gets
                // nothing.
                if announced.is_some()
                    && buffer.memory.bytes() == 0
                    && counted_bytes(buffer.bytes.len() + data.len()) > 0
                {
                    let reserving = self.requests.reserve(counted_bytes(size_max) * self.body_copies);
                    let reserved = tokio::time::timeout(MEMORY_WAIT_MAX, reserving).await;
                    buffer.memory = reserved.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?;
                    buffer.bytes.reserve_exact(size_max - buffer.bytes.len());
                    pace.finish();
                }
                pace.advance(data.len());
                buffer.push(&data)?;
            }
            let (bytes, mut memory) = buffer.finish();
            let has_room = memory.try_grow_to(counted_bytes(bytes.len()) * self.body_copies);
            has_room.then_some((bytes, memory)).ok_or(StatusCode::SERVICE_UNAVAILABLE)
        };
        tokio::time::timeout(BODY_TIMEOUT, read).await.unwrap_or(Err(StatusCode::REQUEST_TIMEOUT))
    }

    /// Reserves memory for a response until its client has read it. `None`: there is not enough, because many
    /// clients do not read.
    pub(super) fn hold(&self, mut response: Response<ResponseBody>) -> Option<Response<ResponseBody>> {
        let counted = counted_bytes(response.body().bytes.len());
        if counted > 0 && !response.body().is_counted {
            let memory = self.responses.try_reserve(counted)?;
            let body = response.body_mut();
            body.bytes = memory.attach_to(std::mem::take(&mut body.bytes));
        }
        Some(response)
    }
}

/// What counts of a body, or of its decoded form, with this size.
#[must_use]
pub fn counted_bytes(bytes: usize) -> usize {
    bytes.saturating_sub(UNCOUNTED_BYTES)
}

/// Collects a body. Memory that was not reserved for its announced length is taken as the bytes arrive.
pub struct BodyBuffer {
    bytes: Vec<u8>,
    bytes_max: usize,
    memory: Reservation,
}

impl BodyBuffer {
    /// Appends a part.
    ///
    /// # Errors
    /// 413 if it does not fit, and 503 if other requests hold the memory.
    pub fn push(&mut self, part: &[u8]) -> Result<(), StatusCode> {
        if part.len() > self.room() {
            return Err(StatusCode::PAYLOAD_TOO_LARGE);
        }
        let size = self.bytes.len() + part.len();
        if size > self.bytes.capacity() {
            let capacity = size.next_power_of_two().min(self.bytes_max);
            // Never waits: requests that each hold a part of the memory would wait for each other.
            if !self.memory.try_grow(counted_bytes(capacity) - self.memory.bytes()) {
                return Err(StatusCode::SERVICE_UNAVAILABLE);
            }
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend_from_slice(part);
        Ok(())
    }

    /// What still fits, bytes.
    #[must_use]
    pub fn room(&self) -> usize {
        self.bytes_max - self.bytes.len()
    }

    /// The body. Its memory is in use until the reservation is dropped.
    #[must_use]
    pub fn finish(self) -> (Bytes, Reservation) {
        (self.bytes.into(), self.memory)
    }
}

/// The body of a response.
#[derive(Default)]
pub struct ResponseBody {
    bytes: Bytes,
    is_counted: bool,
    if_unsent: Option<Box<dyn FnOnce() + Send>>,
}

impl ResponseBody {
    /// A body whose memory the gateway has reserved already, so that it cannot be refused any more.
    #[must_use]
    pub fn counted(bytes: Bytes, memory: Reservation) -> Self {
        Self { bytes: memory.attach_to(bytes), is_counted: true, if_unsent: None }
    }

    /// Called if the connection ends before the response is written to it.
    #[must_use]
    pub fn if_unsent(mut self, undo: impl FnOnce() + Send + 'static) -> Self {
        self.if_unsent = Some(Box::new(undo));
        self
    }
}

impl<T: Into<Bytes>> From<T> for ResponseBody {
    fn from(bytes: T) -> Self {
        Self { bytes: bytes.into(), is_counted: false, if_unsent: None }
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        if let Some(undo) = self.if_unsent.take() {
            undo();
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.if_unsent = None;
        let bytes = std::mem::take(&mut self.bytes);
        Poll::Ready((!bytes.is_empty()).then(|| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        self.bytes.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes.len() as u64)
    }
}
