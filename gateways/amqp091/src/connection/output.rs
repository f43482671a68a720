//! The output buffer of a connection. All channels append frames to it, and each socket write takes its whole
//! content.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;
use phalanx_gateway::{MemoryPool, Pace, Reservation};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::codec::{self, Frame, Method, Payload, Properties};
use crate::error::{ReplyCode, ReplyError};
use crate::limits::{ANSWER_BYTES_MAX, ANSWER_STALL_MAX, OUTPUT_BYTES_MAX, OUTPUT_BYTES_MIN};

pub(crate) struct Output {
    state: Mutex<State>,
    frame_max: usize,
    filled: Notify,
    emptied: Notify,
    /// Later frames are dropped.
    closed: CancellationToken,
}

struct State {
    buffer: BytesMut,
    /// The buffer, and the bytes that are being written.
    memory: Reservation,
    /// The part of the buffer that is no deliveries.
    answer_bytes: usize,
    /// Size of the last write, as a guess for the next. An idle connection keeps no buffer.
    last_bytes: usize,
    has_stopped_deliveries: bool,
    /// The caller's revocation token. Channels have their own tasks, and may still run before the connection
    /// has ended.
    revoked: CancellationToken,
    is_closed: bool,
}

impl Output {
    pub(super) fn new(frame_max: usize, pool: &MemoryPool, revoked: &CancellationToken) -> Self {
        let state = State {
            buffer: BytesMut::new(),
            memory: pool.empty_reservation(),
            answer_bytes: 0,
            last_bytes: 0,
            has_stopped_deliveries: false,
            revoked: revoked.clone(),
            is_closed: false,
        };
        Self {
            state: Mutex::new(state),
            frame_max,
            filled: Notify::new(),
            emptied: Notify::new(),
            closed: CancellationToken::new(),
        }
    }

    pub(crate) fn send(&self, channel: u16, method: impl Into<Method>) {
        self.append(true, |buffer| codec::write_method(buffer, channel, &method.into()));
    }

    pub(crate) fn send_message(
        &self,
        channel: u16,
        method: impl Into<Method>,
        properties: &Properties,
        body: &[u8],
    ) {
        let method = method.into();
        self.append(!matches!(method, Method::BasicDeliver(_)), |buffer| {
            codec::write_method(buffer, channel, &method);
            codec::write_content(buffer, channel, properties, body, self.frame_max);
        });
    }

    /// `write` gets the buffer and the largest size of a frame.
    pub(crate) fn send_deliveries(&self, write: impl FnOnce(&mut BytesMut, usize)) {
        self.append(false, |buffer| write(buffer, self.frame_max));
    }

    pub(crate) fn takes_deliveries(&self) -> bool {
        let state = self.state.lock();
        let has_room = state.memory.bytes() < OUTPUT_BYTES_MIN
            || (state.buffer.len() < OUTPUT_BYTES_MAX && !state.memory.pool().is_half_full());
        has_room && !state.has_stopped_deliveries && !state.revoked.is_cancelled()
    }

    /// Whether the client must get no more messages, because what proved it no longer holds.
    pub(crate) fn is_revoked(&self) -> bool {
        self.state.lock().revoked.is_cancelled()
    }

    /// The client has proven its name anew.
    pub(super) fn deliver_until(&self, revoked: &CancellationToken) {
        self.state.lock().revoked = revoked.clone();
        self.emptied.notify_waiters();
    }

    pub(crate) async fn wait_for_delivery_room(&self) {
        self.wait_until(|| self.takes_deliveries()).await;
    }

    /// Fails if the client does not read its responses. It cannot be waited for, because its methods hold
    /// shared memory.
    pub(crate) async fn wait_for_answer_room(&self) -> Result<(), ReplyError> {
        let has_room = || self.state.lock().answer_bytes < ANSWER_BYTES_MAX;
        if has_room() || tokio::time::timeout(ANSWER_STALL_MAX, self.wait_until(has_room)).await.is_ok() {
            return Ok(());
        }
        Err(ReplyError::new(ReplyCode::ResourceError, "the client does not read its confirms and returns"))
    }

    /// Resolves when nothing reaches the client any more.
    pub(crate) async fn closed(&self) {
        self.closed.cancelled().await;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    pub(super) fn stop_deliveries(&self) {
        self.state.lock().has_stopped_deliveries = true;
    }

    /// Appends the last method of the connection.
    pub(super) fn close(&self, last: Option<Method>) {
        let mut state = self.state.lock();
        if let Some(last) = last.filter(|_| !state.is_closed) {
            codec::write_method(&mut state.buffer, 0, &last);
        }
        state.is_closed = true;
        state.has_stopped_deliveries = true;
        state.answer_bytes = 0;
        drop(state);
        self.closed.cancel();
        self.filled.notify_one();
        self.emptied.notify_waiters();
    }

    /// Writes until the output is closed. Sends a heartbeat after half an interval without a frame.
    pub(super) async fn write_to(
        &self,
        socket: &mut (impl AsyncWrite + Unpin),
        heartbeat: Option<Duration>,
        count_written: impl Fn(usize),
    ) -> io::Result<()> {
        let pool = self.state.lock().memory.pool().clone();
        let idle_max = heartbeat.map_or(Duration::MAX, |interval| interval / 2);
        loop {
            if tokio::time::timeout(idle_max, self.filled.notified()).await.is_err() {
                self.append(true, |buffer| Frame { channel: 0, payload: Payload::Heartbeat }.encode(buffer));
                continue;
            }
            let (bytes, is_last) = {
                let mut state = self.state.lock();
                state.answer_bytes = 0;
                state.last_bytes = state.buffer.len();
                (std::mem::take(&mut state.buffer), state.is_closed)
            };
            self.emptied.notify_waiters();
            write_paced(socket, &bytes, &pool).await?;
            count_written(bytes.len());
            if is_last {
                return Ok(());
            }
            self.state.lock().count_buffer_only();
            self.emptied.notify_waiters();
        }
    }

    fn append(&self, is_answer: bool, write: impl FnOnce(&mut BytesMut)) {
        let mut state = self.state.lock();
        if state.is_closed {
            return;
        }
        let before = state.buffer.len();
        if before == 0 {
            state.buffer = BytesMut::with_capacity(state.last_bytes.min(OUTPUT_BYTES_MAX));
        }
        write(&mut state.buffer);
        let State { buffer, memory, answer_bytes, .. } = &mut *state;
        let added = buffer.len() - before;
        memory.grow(added);
        if is_answer {
            *answer_bytes += added;
        }
        drop(state);
        if before == 0 {
            self.filled.notify_one();
        }
    }

    async fn wait_until(&self, has_room: impl Fn() -> bool) {
        loop {
            let emptied = self.emptied.notified();
            if has_room() {
                return;
            }
            emptied.await;
        }
    }
}

impl State {
    /// A write has ended.
    fn count_buffer_only(&mut self) {
        self.memory.resize(self.buffer.len());
    }
}

/// Fails if the client does not read while others wait for the memory that it holds.
async fn write_paced(
    socket: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
    pool: &MemoryPool,
) -> io::Result<()> {
    let mut pace = Pace::lenient(pool);
    while !bytes.is_empty() {
        match pace.wait(socket.write_buf(&mut bytes)).await.ok_or(io::ErrorKind::TimedOut)?? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => pace.advance(written),
        }
    }
    pace.wait(socket.flush()).await.ok_or(io::ErrorKind::TimedOut)?
}
