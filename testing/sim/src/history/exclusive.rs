//! Events of an exclusive queue that ends with its consumer, recorded by the client that runs this consumer.
//!
//! The client makes one call at a time. So one event per call is enough: each call was over before the next
//! one began.

/// One event of such a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExclusiveEvent {
    /// Its consumer has attached.
    Attached,
    /// A message was sent.
    Sent(CallResult),
    /// Another consumer asked for messages.
    OtherReceived(CallResult),
    /// Its consumer begins to close.
    Closing,
    /// Its consumer has closed.
    Closed,
}

/// The result of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallResult {
    /// It was carried out.
    Done,
    /// The queue does not exist.
    Gone,
    /// It failed for another reason, or its outcome is unknown.
    Other(String),
}
