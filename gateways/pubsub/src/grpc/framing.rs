//! gRPC message framing. Each message has a prefix with a one-byte compressed flag and the message length.

use bytes::{BufMut as _, Bytes};
use http::HeaderMap;
use phalanx_gateway::http::{BODY_TIMEOUT, BodyBuffer, HttpServer};
use prost::Message;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;

use crate::body::{REQUEST_BYTES_MAX, gunzip, refusal, timed_out, too_large};
use crate::http2::BodyReader;

pub(crate) const PREFIX_BYTES: usize = 5;

pub(super) struct MessageReader {
    body: BodyReader,
    server: HttpServer,
    is_gzip: bool,
    /// What has arrived of the next message.
    prefix: Vec<u8>,
    partial: Option<BodyBuffer>,
    /// When it must be complete. Between the messages of a stream, any time may pass.
    deadline: Option<Instant>,
}

pub(crate) fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(length as u32);
    message.encode_raw(&mut bytes);
    bytes.into()
}

impl MessageReader {
    pub(super) fn new(body: BodyReader, headers: &HeaderMap, server: HttpServer) -> Self {
        Self {
            body,
            server,
            is_gzip: headers.get("grpc-encoding").is_some_and(|encoding| encoding == "gzip"),
            prefix: Vec::with_capacity(PREFIX_BYTES),
            partial: None,
            deadline: Some(Instant::now() + BODY_TIMEOUT),
        }
    }

    /// `None` at the end of the body. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if self.deadline.is_none() {
            self.body.wait_for_request().await?;
        }
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + BODY_TIMEOUT);
        timeout_at(deadline, self.read_rest()).await.map_err(|_| timed_out())?
    }

    pub(super) async fn expect_end(mut self) -> Result<(), Status> {
        match timeout(BODY_TIMEOUT, self.body.read(1)).await.map_err(|_| timed_out())?? {
            Some(_) => Err(Status::invalid_argument("The call has more than one request.")),
            None => Ok(()),
        }
    }

    async fn read_rest(&mut self) -> Result<Option<Bytes>, Status> {
        let truncated = || Status::invalid_argument("The request ends within a message.");
        while self.prefix.len() < PREFIX_BYTES {
            match self.body.read(PREFIX_BYTES - self.prefix.len()).await? {
                Some(part) => self.prefix.extend_from_slice(&part),
                None if self.prefix.is_empty() => return Ok(None),
                None => return Err(truncated()),
            }
        }
        let is_compressed = self.prefix[0] != 0;
        if is_compressed && !self.is_gzip {
            return Err(Status::unimplemented("Requests may be compressed only with gzip."));
        }
        let length = self.prefix[1..].iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
        if length > REQUEST_BYTES_MAX {
            return Err(too_large());
        }
        let buffer = self.partial.get_or_insert_with(|| self.server.body_buffer(length));
        while buffer.room() > 0 {
            let part = self.body.read(buffer.room()).await?.ok_or_else(truncated)?;
            buffer.push(&part).map_err(refusal)?;
        }
        let (message, _memory) = self.partial.take().expect("it was just filled").finish();
        self.prefix.clear();
        self.deadline = None;
        Ok(Some(if is_compressed { gunzip(&message, REQUEST_BYTES_MAX)? } else { message }))
    }
}
