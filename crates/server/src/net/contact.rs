//! Tracks connectivity between this node and a peer, in each direction.
//!
//! Each node sends `Hello` to all others once a second. A response shows that this node reaches the peer, and
//! the peer's own `Hello` shows the opposite direction. One direction can fail alone: a node that restarts
//! with a new address reaches its peers long before their DNS resolvers return that address.

use std::time::Duration;

use tokio::time::Instant;

/// A direction counts as working if it has worked within this time. Single probes fail on a busy machine.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The recent contact with one peer. Only events since this node's start count.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contact {
    responded_at: Option<Instant>,
    /// Since when the peer has responded to every probe while it should have been sending probes itself.
    expected_since: Option<Instant>,
    /// The peer has not opened its catalog yet, and so sends no probes.
    is_opening: bool,
    last_hello_at: Option<Instant>,
}

impl Contact {
    /// Whether this node reaches the peer.
    #[must_use]
    pub fn answers(&self) -> bool {
        is_recent(self.responded_at)
    }

    /// Whether the two nodes reach each other.
    #[must_use]
    pub fn is_mutual(&self) -> bool {
        self.answers() && is_recent(self.last_hello_at)
    }

    /// Whether the peer has been running for a while, but does not reach this node.
    #[must_use]
    pub fn is_one_way(&self) -> bool {
        self.expected_since.is_some() && !is_recent(self.expected_since) && !is_recent(self.last_hello_at)
    }

    /// Whether the peer is running, but has never reached this node.
    #[must_use]
    pub fn owes_hello(&self) -> bool {
        self.answers() && !self.is_opening && !self.has_sent_hello()
    }

    pub(super) fn has_sent_hello(&self) -> bool {
        self.last_hello_at.is_some()
    }

    pub(super) fn record_response(&mut self, is_opening: bool) {
        let now = Instant::now();
        self.responded_at = Some(now);
        self.is_opening = is_opening;
        self.expected_since = (!is_opening).then(|| self.expected_since.unwrap_or(now));
    }

    pub(super) fn record_silence(&mut self) {
        self.expected_since = None;
    }

    pub(super) fn record_incoming_hello(&mut self) {
        self.last_hello_at = Some(Instant::now());
    }
}

fn is_recent(at: Option<Instant>) -> bool {
    at.is_some_and(|at| at.elapsed() < SILENCE_MAX)
}
