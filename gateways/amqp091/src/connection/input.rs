//! Reads frames from the client.

use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use phalanx_gateway::Socket;
use tokio::io::{AsyncReadExt as _, ReadHalf};

use super::ConnectionEnd;
use crate::codec::{DecodeError, Frame, Method, MethodId, Payload};
use crate::error::{ReplyCode, ReplyError};
use crate::limits::LOGIN_FRAME_BYTES_MAX;

/// Room for one read, bytes. It follows the traffic, so that idle connections are small.
const READ_BYTES_MIN: usize = 1024;
const READ_BYTES_MAX: usize = 128 * 1024;

pub(super) struct Input {
    socket: ReadHalf<Box<dyn Socket>>,
    buffer: BytesMut,
    read_bytes: usize,
    pub(super) frame_max: usize,
}

impl Input {
    pub(super) fn new(socket: ReadHalf<Box<dyn Socket>>) -> Self {
        Self { socket, buffer: BytesMut::new(), read_bytes: READ_BYTES_MIN, frame_max: LOGIN_FRAME_BYTES_MAX }
    }

    /// The next frame that has arrived, and its size in bytes.
    pub(super) fn next_frame(&mut self) -> Result<Option<(Frame, usize)>, ConnectionEnd> {
        let before = self.buffer.len();
        let frame = Frame::decode(&mut self.buffer, self.frame_max).map_err(ReplyError::from)?;
        Ok(frame.map(|frame| (frame, before - self.buffer.len())))
    }

    /// What has arrived, from the beginning of the next frame.
    pub(super) fn unread(&self) -> &[u8] {
        &self.buffer
    }

    pub(super) fn advance(&mut self, bytes: usize) {
        self.buffer.advance(bytes);
    }

    /// Waits for more bytes, and returns how many have come.
    pub(super) async fn fill(&mut self) -> Result<usize, ConnectionEnd> {
        if self.buffer.is_empty() && self.buffer.try_reclaim(8 * self.read_bytes) {
            self.buffer = BytesMut::new();
        }
        self.buffer.reserve(self.read_bytes);
        match self.socket.read_buf(&mut self.buffer).await {
            Ok(0) => Err(ConnectionEnd::Lost("the client closed the socket".to_owned())),
            Ok(count) => {
                self.read_bytes = (2 * count).max(self.read_bytes / 2).clamp(READ_BYTES_MIN, READ_BYTES_MAX);
                Ok(count)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// The next method of the handshake.
    pub(super) async fn next_method(&mut self, timeout: Duration) -> Result<Method, ConnectionEnd> {
        let read = async {
            loop {
                match self.next_frame()?.map(|(frame, _)| frame) {
                    None => _ = self.fill().await?,
                    Some(Frame { channel: 0, payload: Payload::Method(method) }) => return Ok(method),
                    Some(Frame { payload: Payload::Heartbeat, .. }) => {}
                    Some(_) => {
                        let error =
                            ReplyError::new(ReplyCode::UnexpectedFrame, "the connection is not open yet");
                        return Err(ConnectionEnd::Failed(error, MethodId::default()));
                    }
                }
            }
        };
        tokio::time::timeout(timeout, read)
            .await
            .map_err(|_| ConnectionEnd::Lost("the handshake timed out".to_owned()))?
    }

    /// Skips everything until the client closes its socket. Closing ours with unread bytes would reset it,
    /// and the client might never see the last method. amqplib, for one, writes on after `connection.close`.
    pub(super) async fn skip_to_end(&mut self) {
        while self.fill().await.is_ok() {
            self.buffer.clear();
        }
    }

    /// Skips everything up to the client's response to `connection.close`. `true`: the client closes too, and
    /// waits for a response.
    pub(super) async fn skip_to_close(&mut self) -> bool {
        loop {
            match self.next_frame().map(|frame| frame.map(|(frame, _)| frame.payload)) {
                Ok(Some(Payload::Method(Method::ConnectionCloseOk(_)))) => return false,
                Ok(Some(Payload::Method(Method::ConnectionClose(_)))) => return true,
                Ok(None) if self.fill().await.is_err() => return false,
                Ok(_) => {}
                Err(_) => self.buffer.clear(),
            }
        }
    }
}

impl From<DecodeError> for ReplyError {
    fn from(error: DecodeError) -> Self {
        let code = match error {
            DecodeError::UnknownMethod { .. } => ReplyCode::NotImplemented,
            DecodeError::ContentClass(_) => ReplyCode::UnexpectedFrame,
            DecodeError::NotUtf8 => ReplyCode::SyntaxError,
            _ => ReplyCode::FrameError,
        };
        Self::new(code, error.to_string())
    }
}
