//! The append streams of all groups between two nodes, in one call.
//!
//! Groups cut their entries together under load (see the server's pacer), and one sync of the follower's log
//! makes all of them durable. So one message carries their appends, and one carries the answers.
//!
//! Invariants:
//! - The appends of one stream arrive in order, and so do its answers.
//! - A replica that is slow or gone holds up no other: each stream has a [`Window`], so the receiver always
//!   has room for what it reads.

mod gather;
pub(super) mod receiver;
mod sender;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

pub(crate) use sender::Multiplexer;

/// Most appends of one stream that are unanswered. Part of the protocol.
const WINDOW_APPENDS: usize = 64;
/// A stream sends nothing while its unanswered appends have this many bytes in the bodies of their entries.
/// Part of the protocol.
const WINDOW_BYTES: usize = 4 * 1024 * 1024;
/// Most items or answers in one message.
const MESSAGE_ITEMS_MAX: usize = 1024;

/// The sizes of the unanswered appends of one stream, oldest first.
#[derive(Default)]
struct Window {
    sizes: VecDeque<usize>,
    bytes: usize,
}

impl Window {
    fn has_room(&self) -> bool {
        self.sizes.len() < WINDOW_APPENDS && self.bytes < WINDOW_BYTES
    }

    fn is_empty(&self) -> bool {
        self.sizes.is_empty()
    }

    fn add(&mut self, bytes: usize) {
        self.sizes.push_back(bytes);
        self.bytes += bytes;
    }

    /// The oldest append was answered.
    fn release(&mut self) {
        self.bytes -= self.sizes.pop_front().unwrap_or(0);
    }
}

/// The bytes that an append takes of its window: those of its entries' bodies.
fn window_bytes(append: &phalanx_proto::raft::v1::Append) -> usize {
    append.entries.iter().map(|entry| entry.body.len()).sum()
}
