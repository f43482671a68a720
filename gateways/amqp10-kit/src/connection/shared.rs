//! What the task of a connection and the tasks of its links share.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use phalanx_amqp10_wire::{Connection as Engine, Error, LinkId, SendError};
use phalanx_gateway::{MemoryPool, Reservation};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::LinkEvent;
use super::inbox::Inbox;

/// Unwritten output at which links stop fetching messages, bytes.
const BACKLOG_BYTES_MAX: usize = 1024 * 1024;
/// Unwritten frames other than messages at which a connection stops reading, bytes. Messages do not count: a
/// client with one thread may read them only after its own write has finished.
const ANSWER_BYTES_MAX: usize = 256 * 1024;
/// How often a link looks whether memory is still short.
const CONTENTION_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Shared {
    pub(super) core: Mutex<Core>,
    /// Wakes the task of the connection.
    pub(super) changed: Notify,
    backlog_shrunk: Notify,
}

pub(super) struct Core {
    pub(super) engine: Engine,
    /// One for each [`Link`](super::Link) that has not been dropped.
    pub(super) inboxes: BTreeMap<LinkId, Inbox>,
    pub(super) is_closing: bool,
    /// Why a link has asked for the end of the connection.
    pub(super) end_error: Option<Error>,
    /// When the gateway last settled a delivery for which the peer may have been blocked.
    pub(super) unblocked_at: Option<Instant>,
    /// All output that the socket has not taken.
    pub(super) backlog: Reservation,
    /// The part of the engine's output that is messages.
    transfer_bytes: usize,
}

impl Shared {
    pub(super) fn new(engine: Engine, output: &MemoryPool) -> Self {
        let core = Core {
            engine,
            inboxes: BTreeMap::new(),
            is_closing: false,
            end_error: None,
            unblocked_at: None,
            backlog: output.empty_reservation(),
            transfer_bytes: 0,
        };
        Self { core: Mutex::new(core), changed: Notify::new(), backlog_shrunk: Notify::new() }
    }

    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Core) -> T) -> T {
        let result = change(&mut self.core.lock());
        self.changed.notify_one();
        result
    }

    pub(super) fn send(
        &self,
        send: impl FnOnce(&mut Engine) -> Result<(), SendError>,
    ) -> Result<(), SendError> {
        self.change(|core| {
            let output_before = core.engine.output_bytes();
            let waiting_before = core.engine.waiting_bytes();
            // Messages before a refused one are written, and must be counted.
            let result = send(&mut core.engine);
            let written = core.engine.output_bytes().saturating_sub(output_before);
            core.transfer_bytes += written;
            core.backlog.grow(written + core.engine.waiting_bytes().saturating_sub(waiting_before));
            result
        })
    }

    /// Refills `unwritten` if it is empty. Returns the bytes that wait for the peer's window or credit.
    pub(super) fn take_output(&self, unwritten: &mut Bytes) -> usize {
        let core = &mut *self.core.lock();
        if unwritten.is_empty() {
            *unwritten = core.engine.take_output();
            core.transfer_bytes = 0;
        }
        let backlog_before = core.backlog.bytes();
        let waiting_bytes = core.engine.waiting_bytes();
        core.backlog.resize(unwritten.len() + core.engine.output_bytes() + waiting_bytes);
        if core.backlog.bytes() < backlog_before {
            self.backlog_shrunk.notify_waiters();
        }
        waiting_bytes
    }

    /// A message that is ready has its memory already, and writing it frees some. So a peer that has read
    /// everything never waits for the pool.
    pub(super) fn is_writable(&self) -> bool {
        let backlog = &self.core.lock().backlog;
        backlog.bytes() == 0 || backlog.bytes() < BACKLOG_BYTES_MAX && !backlog.pool().is_contended()
    }

    pub(super) async fn ready_for_response(&self) {
        loop {
            let shrunk = self.backlog_shrunk.notified();
            if self.core.lock().has_room_for_response() {
                return;
            }
            shrunk.await;
        }
    }

    pub(super) async fn writable(&self) {
        loop {
            let shrunk = self.backlog_shrunk.notified();
            if self.is_writable() {
                return;
            }
            let waits_for_pool = self.core.lock().backlog.bytes() < BACKLOG_BYTES_MAX;
            if waits_for_pool {
                // The backlog may wait for the credit of another link, and never shrink.
                let _ = tokio::time::timeout(CONTENTION_INTERVAL, shrunk).await;
            } else {
                shrunk.await;
            }
        }
    }
}

impl Core {
    pub(super) fn has_room_for_answers(&self) -> bool {
        self.engine.output_bytes() < self.transfer_bytes + ANSWER_BYTES_MAX
    }

    fn has_room_for_response(&self) -> bool {
        let unwritten_bytes = self.backlog.bytes().saturating_sub(self.engine.waiting_bytes());
        unwritten_bytes == 0 || unwritten_bytes < BACKLOG_BYTES_MAX && !self.backlog.pool().is_full()
    }

    pub(super) fn push(&mut self, link: LinkId, event: LinkEvent) {
        if let Some(inbox) = self.inboxes.get_mut(&link) {
            inbox.push(event);
        }
    }
}
