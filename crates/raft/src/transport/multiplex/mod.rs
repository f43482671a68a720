//! Multiplexes the append streams of all Raft groups between two nodes on one gRPC call.
//!
//! Under load, the server's pacer makes groups propose their entries at the same moments, and one sync of the
//! follower's WAL makes all of them durable. So one message can carry their appends, and one their responses.
//!
//! Invariants:
//! - The appends of one stream arrive in order, and so do its responses.
//! - There is no head-of-line blocking by a slow or missing replica. Each stream has a flow-control
//!   [`Window`], so the receiver always has room for what it reads.

mod gather;
pub(super) mod receiver;
mod sender;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

pub(crate) use sender::Multiplexer;

/// The maximum number of unacknowledged appends on one stream. Part of the protocol.
const WINDOW_APPENDS: usize = 64;
/// A stream sends nothing while the entry bodies of its unacknowledged appends total this many bytes. Part of
/// the protocol.
const WINDOW_BYTES: usize = 4 * 1024 * 1024;
/// The maximum number of items or responses in one message.
const MESSAGE_ITEMS_MAX: usize = 1024;

/// The flow-control window of one stream: the sizes of its unacknowledged appends, oldest first.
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

    /// Removes the oldest append, which has been acknowledged.
    fn release(&mut self) {
        self.bytes -= self.sizes.pop_front().unwrap_or(0);
    }
}

/// How much of its window an append takes: the size of its entries' bodies.
fn window_bytes(append: &phalanx_proto::raft::v1::Append) -> usize {
    append.entries.iter().map(|entry| entry.body.len()).sum()
}
