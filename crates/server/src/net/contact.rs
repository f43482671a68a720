//! Whether this node and another one reach each other.
//!
//! Each node greets all others once a second. An answer shows that this node reaches the other one, and a
//! greeting shows the opposite direction, which may fail alone: a node that came back under a new address
//! reaches its peers long before their resolvers have it.

use std::time::Duration;

use tokio::time::Instant;

/// A direction works while it has worked within this time. Single greetings fail on a busy machine.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// See the module. Only what has happened since this node's start counts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contact {
    answered_at: Option<Instant>,
    /// Since when it has answered every greeting as a node that greets, too.
    expected_since: Option<Instant>,
    /// It has not opened its catalog, and so greets nobody.
    is_opening: bool,
    greeted_at: Option<Instant>,
}

impl Contact {
    /// Whether this node reaches the other one.
    #[must_use]
    pub fn answers(&self) -> bool {
        is_recent(self.answered_at)
    }

    /// Whether both reach each other.
    #[must_use]
    pub fn is_mutual(&self) -> bool {
        self.answers() && is_recent(self.greeted_at)
    }

    /// Whether the other node has been running for a while, and does not reach this one.
    #[must_use]
    pub fn is_one_way(&self) -> bool {
        self.expected_since.is_some() && !is_recent(self.expected_since) && !is_recent(self.greeted_at)
    }

    /// Whether the other node runs, and has never reached this one.
    #[must_use]
    pub fn owes_hello(&self) -> bool {
        self.answers() && !self.is_opening && !self.has_greeted()
    }

    pub(super) fn has_greeted(&self) -> bool {
        self.greeted_at.is_some()
    }

    pub(super) fn record_answer(&mut self, is_opening: bool) {
        let now = Instant::now();
        self.answered_at = Some(now);
        self.is_opening = is_opening;
        self.expected_since = (!is_opening).then(|| self.expected_since.unwrap_or(now));
    }

    pub(super) fn record_silence(&mut self) {
        self.expected_since = None;
    }

    pub(super) fn record_greeting(&mut self) {
        self.greeted_at = Some(Instant::now());
    }
}

fn is_recent(at: Option<Instant>) -> bool {
    at.is_some_and(|at| at.elapsed() < SILENCE_MAX)
}
