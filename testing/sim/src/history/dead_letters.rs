//! Events of a chain of queues, in which the dead letters of each go to the next, recorded by their only
//! client.
//!
//! The client makes one call at a time. So one event per call is enough: each call was over before the next
//! one began.

use super::Outcome;

/// Number of queues in the chain.
pub const CHAIN_LENGTH: u64 = 3;

/// One event of these queues, which are numbered from 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeadLetterEvent {
    /// A message was sent to the first queue.
    Sent { message: u64, end: Outcome<()> },
    /// It was received from a queue. `hops` says how often it has been a dead letter.
    Received { queue: u64, message: u64, hops: u64 },
    /// It was acknowledged there, or rejected.
    Settled { queue: u64, message: u64, rejected: bool, end: Outcome<()> },
}
