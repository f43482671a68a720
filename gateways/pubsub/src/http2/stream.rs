//! The two directions of one stream of HTTP/2, with their flow control.

use std::future::poll_fn;

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderMap, Response};
use phalanx_gateway::http::BODY_TIMEOUT;
use phalanx_gateway::{MemoryPool, Pace, Reservation};
use tokio::time::timeout;
use tonic::Status;

use super::ResponseMemory;

/// What a call takes while its request arrives, in addition to the counted part of its body, bytes.
const ARRIVING_CALL_BYTES: usize = 20 * 1024;

pub(crate) struct BodyReader {
    stream: RecvStream,
    /// The rest of the last frame.
    unread: Bytes,
    /// One for the pool of bodies, and one for that of arriving calls.
    paces: [Pace; 2],
    /// Held while a request is incomplete, so that many idle calls fill the pool.
    memory: Reservation,
}

pub(crate) struct ResponseWriter {
    respond: SendResponse<Bytes>,
    /// `None` until the head is sent.
    body: Option<SendStream<Bytes>>,
    /// A write has not ended, so nothing valid can follow it.
    is_torn: bool,
    memory: ResponseMemory,
    pace: Pace,
}

impl BodyReader {
    pub(super) fn new(stream: RecvStream, bodies: &MemoryPool, calls: &MemoryPool) -> Self {
        Self {
            stream,
            unread: Bytes::new(),
            paces: [bodies, calls].map(Pace::new),
            memory: calls.empty_reservation(),
        }
    }

    /// Waits for the next request of a stream, which may take any time. Cancel-safe.
    pub(crate) async fn wait_for_request(&mut self) -> Result<(), Status> {
        self.paces.iter_mut().for_each(Pace::finish);
        fill(&mut self.stream, &mut self.unread).await
    }

    /// The next bytes; `None` at the end of the body. Cancel-safe.
    pub(crate) async fn read(&mut self, bytes_max: usize) -> Result<Option<Bytes>, Status> {
        self.memory.resize(ARRIVING_CALL_BYTES);
        let [of_body, of_call] = &mut self.paces;
        of_body
            .wait(of_call.wait(fill(&mut self.stream, &mut self.unread)))
            .await
            .flatten()
            .ok_or_else(too_slow)??;
        self.memory.shrink_to(0);
        let part = self.unread.split_to(bytes_max.min(self.unread.len()));
        self.paces.iter_mut().for_each(|pace| pace.advance(part.len()));
        Ok((!part.is_empty()).then_some(part))
    }
}

impl ResponseWriter {
    pub(super) fn new(respond: SendResponse<Bytes>, memory: &ResponseMemory) -> Self {
        Self { respond, body: None, is_torn: false, memory: memory.clone(), pace: Pace::new(&memory.large) }
    }

    /// Resolves when the client cancels the call, or its connection ends. Only before the head is sent.
    pub(crate) async fn cancelled(&mut self) -> Status {
        let _ = poll_fn(|context| self.respond.poll_reset(context)).await;
        gone()
    }

    /// Whether the client has taken the response in time.
    pub(crate) async fn send_whole(mut self, response: Response<Bytes>, trailers: Option<HeaderMap>) -> bool {
        let (head, body) = response.into_parts();
        let head = Response::from_parts(head, ());
        if body.is_empty() && trailers.is_none() {
            return self.respond.send_response(head, true).is_ok();
        }
        self.send_head(head);
        self.pace = Pace::new(self.memory.pool(body.len()));
        let _ = timeout(BODY_TIMEOUT, self.write(body)).await;
        self.finish(trailers)
    }

    /// If the client has gone, the next write says so.
    pub(crate) fn send_head(&mut self, head: Response<()>) {
        self.body = self.respond.send_response(head, false).ok();
    }

    /// The next writes hold memory of this pool.
    pub(crate) fn pace_by(&mut self, pool: &MemoryPool) {
        self.pace = Pace::strict(pool);
    }

    /// Waits until the client has made room for all bytes.
    pub(crate) async fn write(&mut self, mut bytes: Bytes) -> Result<(), Status> {
        let body = self.body.as_mut().filter(|_| !self.is_torn).ok_or_else(gone)?;
        self.is_torn = true;
        body.reserve_capacity(bytes.len());
        while !bytes.is_empty() {
            let mut room = body.capacity();
            while room == 0 {
                let granted = self
                    .pace
                    .wait(poll_fn(|context| body.poll_capacity(context)))
                    .await
                    .ok_or_else(too_slow)?;
                room = granted.and_then(Result::ok).ok_or_else(gone)?;
            }
            self.pace.advance(room);
            body.send_data(bytes.split_to(room.min(bytes.len())), false).map_err(|_| gone())?;
        }
        self.pace.finish();
        self.is_torn = false;
        Ok(())
    }

    /// Whether the response is complete.
    pub(crate) fn finish(self, trailers: Option<HeaderMap>) -> bool {
        let Some(mut body) = self.body else { return false };
        if self.is_torn {
            // Subscribers reconnect after this reason. After `CANCEL` they would give up.
            body.send_reset(Reason::INTERNAL_ERROR);
            return false;
        }
        match trailers {
            Some(trailers) => body.send_trailers(trailers).is_ok(),
            None => body.send_data(Bytes::new(), true).is_ok(),
        }
    }
}

/// Waits until `unread` has bytes, or the body has ended.
async fn fill(stream: &mut RecvStream, unread: &mut Bytes) -> Result<(), Status> {
    while unread.is_empty() {
        // Even an empty slice would keep the read buffer of the connection.
        *unread = Bytes::new();
        let Some(frame) = stream.data().await else { break };
        *unread = frame.map_err(|_| gone())?;
        stream.flow_control().release_capacity(unread.len()).map_err(|_| gone())?;
    }
    Ok(())
}

fn too_slow() -> Status {
    Status::unavailable("The client is too slow, and others need the memory. Try again.")
}

fn gone() -> Status {
    Status::cancelled("The client has gone.")
}
