//! Bodies of requests, read as a whole, and bodies of responses.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

use super::{BODY_TIMEOUT, HttpLimits};
use crate::{MemoryPool, Reservation};

/// Part of each body and answer that is not counted, bytes: the number of connections bounds it. So small
/// calls are served while slow clients hold all the counted memory.
pub(super) const UNCOUNTED_BYTES: usize = 16 * 1024;

/// Memory for the bodies of all requests of a listener, and as much for answers that clients have not read.
#[derive(Clone)]
pub(super) struct RequestMemory {
    requests: MemoryPool,
    responses: MemoryPool,
    body_bytes_max: usize,
}

impl RequestMemory {
    pub(super) fn new(limits: HttpLimits) -> Self {
        let bytes_max = limits.memory_bytes.max(limits.body_bytes);
        Self {
            requests: MemoryPool::new(bytes_max, None),
            responses: MemoryPool::new(bytes_max, None),
            body_bytes_max: limits.body_bytes,
        }
    }

    /// Reads a body. Its memory is in use until the reservation is dropped. Memory is taken as the bytes
    /// arrive, because a client that only announces a length must not keep it from others.
    pub(super) async fn read(&self, mut body: Incoming) -> Result<(Bytes, Reservation), StatusCode> {
        let size_max = body.size_hint().exact().map_or(self.body_bytes_max, |size| size as usize);
        if size_max > self.body_bytes_max {
            return Err(StatusCode::PAYLOAD_TOO_LARGE);
        }
        let read = async {
            let mut bytes = Vec::new();
            let mut memory = self.requests.empty_reservation();
            while let Some(frame) = body.frame().await {
                let Ok(data) = frame.map_err(|_| StatusCode::BAD_REQUEST)?.into_data() else { continue };
                let size = bytes.len() + data.len();
                if size > size_max {
                    return Err(StatusCode::PAYLOAD_TOO_LARGE);
                }
                if size > bytes.capacity() {
                    let capacity = size.next_power_of_two().min(size_max);
                    // Never waits: requests that each hold a part of the memory would wait for each other.
                    if !memory.try_grow(counted_bytes(capacity) - memory.bytes()) {
                        return Err(StatusCode::SERVICE_UNAVAILABLE);
                    }
                    bytes.reserve_exact(capacity - bytes.len());
                }
                bytes.extend_from_slice(&data);
            }
            Ok((bytes.into(), memory))
        };
        tokio::time::timeout(BODY_TIMEOUT, read).await.unwrap_or(Err(StatusCode::REQUEST_TIMEOUT))
    }

    /// Reserves memory for a response until its client has read it. `None`: there is not enough, because many
    /// clients do not read.
    pub(super) fn hold(&self, mut response: Response<ResponseBody>) -> Option<Response<ResponseBody>> {
        let counted = counted_bytes(response.body().bytes.len());
        if counted > 0 {
            let mut memory = self.responses.empty_reservation();
            if !memory.try_grow(counted) {
                return None;
            }
            let body = response.body_mut();
            let bytes = std::mem::take(&mut body.bytes);
            body.bytes = Bytes::from_owner(UnreadBytes { bytes, _memory: memory });
        }
        Some(response)
    }
}

fn counted_bytes(bytes: usize) -> usize {
    bytes.saturating_sub(UNCOUNTED_BYTES)
}

/// An answer that is being written.
struct UnreadBytes {
    bytes: Bytes,
    _memory: Reservation,
}

impl AsRef<[u8]> for UnreadBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The body of a response.
#[derive(Default)]
pub struct ResponseBody {
    bytes: Bytes,
    if_unsent: Option<Box<dyn FnOnce() + Send>>,
}

impl ResponseBody {
    /// Called if the connection ends before the response is written to it.
    #[must_use]
    pub fn if_unsent(mut self, undo: impl FnOnce() + Send + 'static) -> Self {
        self.if_unsent = Some(Box::new(undo));
        self
    }
}

impl<T: Into<Bytes>> From<T> for ResponseBody {
    fn from(bytes: T) -> Self {
        Self { bytes: bytes.into(), if_unsent: None }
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
