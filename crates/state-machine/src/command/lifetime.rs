//! Commands that decide whether a queue goes on to exist (ADR 0100).

#[cfg(doc)]
use super::CommandKind;
use crate::ids::QueueUid;

/// See [`CommandKind::Redeclare`]. A retry succeeds without effect.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Redeclare {
    /// The queue or subscription.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
}

/// See [`CommandKind::EndIf`]. It gets `VersionMismatch` if a condition does not hold.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct EndIf {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Only if it has no messages but those in flight.
    #[prost(bool, tag = "2")]
    pub is_empty: bool,
    /// Only if no consumer has a stream, or may still reconnect.
    #[prost(bool, tag = "3")]
    pub is_unused: bool,
}
