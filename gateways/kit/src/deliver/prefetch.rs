//! Sizes the consumer's window so that it stays just ahead of a client with a prefetch count.
//!
//! A prefetch count has no byte limit, and may be unlimited. So the window is what the client holds plus a
//! bounded read-ahead, and a client that stops reading withholds few messages from other consumers.

use phalanx_client::EncodedStream;
use phalanx_client::limits::{BATCH_MESSAGES_MAX, MESSAGE_BYTES_MAX};

/// The read-ahead is between one and four times this many bytes, so that the window seldom changes.
const AHEAD_BYTES: u64 = 2 * 1024 * 1024;
/// The unit of read-ahead in messages. It must cover the batches that are stored before the window moves:
/// messages beyond the window wait in the queue, where they may expire or be dropped by a length limit.
const AHEAD_MESSAGES: u64 = 8 * BATCH_MESSAGES_MAX as u64;

pub(super) struct Prefetch {
    pub(super) count_max: u32,
    /// Deliveries that the client has taken and not settled.
    pub(super) held_count: u32,
    pub(super) held_bytes: u64,
    /// Whether the window has extra room for a message of the maximum size. A client may be waiting for more
    /// messages before it acks.
    pub(super) is_widened: bool,
    /// The current window, as messages and bytes.
    pub(super) window: (u32, u64),
}

impl Prefetch {
    pub(super) fn new(count_max: u32) -> Self {
        let mut prefetch =
            Self { count_max, held_count: 0, held_bytes: 0, is_widened: false, window: (0, 0) };
        prefetch.window = prefetch.wanted_window();
        prefetch
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.window != self.wanted_window()
    }

    pub(super) fn apply_window(&mut self, stream: &mut EncodedStream) {
        if self.is_outdated() {
            self.window = self.wanted_window();
            stream.set_window(self.window.0, self.window.1);
        }
    }

    pub(super) fn apply_credit(&self, stream: &mut EncodedStream, buffered: u32) {
        if stream.is_partitioned() {
            stream.set_credit(self.window.0.saturating_sub(self.held_count + buffered));
        }
    }

    fn wanted_window(&self) -> (u32, u64) {
        let messages = keep_ahead(self.window.0.into(), self.held_count.into(), AHEAD_MESSAGES) as u32;
        let held_bytes = self.held_bytes + if self.is_widened { MESSAGE_BYTES_MAX as u64 } else { 0 };
        (messages.min(self.count_max), keep_ahead(self.window.1, held_bytes, AHEAD_BYTES))
    }
}

fn keep_ahead(window: u64, held: u64, ahead: u64) -> u64 {
    if (held + ahead..=held + 4 * ahead).contains(&window) { window } else { held + 2 * ahead }
}
