//! Bodies of requests, read as a whole, and bodies of responses.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{BODY_TIMEOUT, HttpLimits};

/// Memory is counted in units of this size, bytes, because a semaphore has at most 2^32 permits.
const MEMORY_UNIT: usize = 1024;
/// Part of each body and answer that is not counted, bytes: the number of connections bounds it. So small
/// calls are served while slow clients hold all the counted memory.
pub(super) const UNCOUNTED_BYTES: usize = 16 * 1024;

/// Memory for the bodies of all requests of a listener, and as much for answers that clients have not read.
#[derive(Clone)]
pub(super) struct RequestMemory {
    free: Arc<Semaphore>,
    free_for_answers: Arc<Semaphore>,
    body_bytes_max: usize,
}

impl RequestMemory {
    pub(super) fn new(limits: HttpLimits) -> Self {
        let units = limits.memory_bytes.max(limits.body_bytes).div_ceil(MEMORY_UNIT);
        Self {
            free: Arc::new(Semaphore::new(units)),
            free_for_answers: Arc::new(Semaphore::new(units)),
            body_bytes_max: limits.body_bytes,
        }
    }

    /// Reads a body. Its memory is in use until the permit is dropped. Memory is taken as the bytes arrive,
    /// because a client that only announces a length must not keep it from others.
    pub(super) async fn read(&self, mut body: Incoming) -> Result<(Bytes, OwnedSemaphorePermit), StatusCode> {
        let size_max = body.size_hint().exact().map_or(self.body_bytes_max, |size| size as usize);
        if size_max > self.body_bytes_max {
            return Err(StatusCode::PAYLOAD_TOO_LARGE);
        }
        let read = async {
            let (mut bytes, mut permit) = (Vec::new(), self.take(0)?);
            while let Some(frame) = body.frame().await {
                let Ok(data) = frame.map_err(|_| StatusCode::BAD_REQUEST)?.into_data() else { continue };
                let size = bytes.len() + data.len();
                if size > size_max {
                    return Err(StatusCode::PAYLOAD_TOO_LARGE);
                }
                if size > bytes.capacity() {
                    let capacity = size.next_power_of_two().min(size_max);
                    permit.merge(self.take(counted_units(capacity) - permit.num_permits())?);
                    bytes.reserve_exact(capacity - bytes.len());
                }
                bytes.extend_from_slice(&data);
            }
            Ok((bytes.into(), permit))
        };
        tokio::time::timeout(BODY_TIMEOUT, read).await.unwrap_or(Err(StatusCode::REQUEST_TIMEOUT))
    }

    /// Never waits: requests that each hold a part of the memory would wait for each other.
    fn take(&self, units: usize) -> Result<OwnedSemaphorePermit, StatusCode> {
        let permit = Arc::clone(&self.free).try_acquire_many_owned(units as u32);
        permit.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
    }

    /// Reserves memory for a response until its client has read it. `None`: there is not enough, because many
    /// clients do not read.
    pub(super) fn hold(&self, mut response: Response<ResponseBody>) -> Option<Response<ResponseBody>> {
        let units = counted_units(response.body().bytes.len());
        if units > 0 {
            let permit = Arc::clone(&self.free_for_answers).try_acquire_many_owned(units as u32).ok()?;
            let body = response.body_mut();
            let bytes = std::mem::take(&mut body.bytes);
            body.bytes = Bytes::from_owner(UnreadBytes { bytes, _permit: permit });
        }
        Some(response)
    }
}

fn counted_units(bytes: usize) -> usize {
    bytes.saturating_sub(UNCOUNTED_BYTES).div_ceil(MEMORY_UNIT)
}

/// An answer that is being written.
struct UnreadBytes {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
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
