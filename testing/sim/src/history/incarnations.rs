//! Events of a queue name that is deleted and created again, recorded by its only client.
//!
//! The client makes one call at a time. So one event per call is enough: each call was over before the next
//! one began.

use super::{Action, Outcome, SettleResult};

/// The result of a send that was made only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RawSendResult {
    /// Its sequence, or that of the message whose duplicate it is.
    pub sequence: u64,
    /// It was not appended, because an earlier message has its deduplication id.
    pub duplicate: bool,
    /// The server repeated the answer that it had given to an earlier attempt.
    pub repeated: bool,
}

/// One event of a queue name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IncarnationEvent {
    /// The queue exists, with this uid.
    Created { uid: u64 },
    /// At some time since the previous event no queue had this name: a deletion succeeded, or found no queue.
    Deleted,
    /// A single creation or deletion has an unknown outcome, and may take effect at any time from now on.
    OutcomeUnknown,
    /// A message was sent once, as a batch of its producer.
    Sent { producer: u64, message: u64, dedup: Option<u64>, end: Outcome<RawSendResult> },
    /// A message was received.
    Delivered { token: u64, sequence: u64, message: u64 },
    /// A token was settled.
    Settled { token: u64, action: Action, end: Outcome<SettleResult> },
}
