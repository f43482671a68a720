//! The parts of a queue's row that record earlier settings, which still affect stored messages.

use crate::ids::Sequence;

/// A change of settings that is being applied to the messages from `next` on, before `end`. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RevisionRow {
    /// The first message that it has not reached.
    #[prost(uint64, tag = "1")]
    pub next: Sequence,
    /// The first message that came after the change.
    #[prost(uint64, tag = "2")]
    pub end: Sequence,
    /// Messages that still wait for this delay get `delay_ms` instead, ms; 0 = none do.
    #[prost(uint64, tag = "3")]
    pub delay_before_ms: u64,
    /// The new delay, ms.
    #[prost(uint64, tag = "4")]
    pub delay_ms: u64,
    /// Attempts that have ended no longer count.
    #[prost(bool, tag = "6")]
    pub resets_attempts: bool,
    /// Messages that followed the queue's time to live keep this one, ms; 0 = they never expire.
    #[prost(uint64, optional, tag = "7")]
    pub fixed_ttl_ms: Option<u64>,
}

/// A time to live that a subscription had before. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct EarlierTtlRow {
    /// The first message that was published after it had changed.
    #[prost(uint64, tag = "1")]
    pub end: Sequence,
    /// The time to live, ms; 0 = none. After `ttl_retroactive`, the mark that stands for the current one.
    #[prost(uint64, tag = "2")]
    pub ttl_ms: u64,
}
