//! The command with which the leader assigns messages to consumers that have a selector (a filter on
//! headers).

#[cfg(doc)]
use super::CommandKind;
use crate::ids::{Id128, QueueUid, Sequence};

/// See [`CommandKind::AssignSelected`]. A subscription first pulls what waits in its topic.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AssignSelected {
    /// The queue or subscription.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// What each stream is to get.
    #[prost(message, repeated, tag = "2")]
    pub streams: Vec<SelectedMessages>,
    /// The leader has not seen messages from this sequence on: they wait for its next command.
    #[prost(uint64, tag = "3")]
    pub unseen_from: Sequence,
}

/// Messages that match the selector of a stream. Those that it may not get any more are left out.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SelectedMessages {
    /// The consumer.
    #[prost(message, required, tag = "1")]
    pub consumer: Id128,
    /// The incarnation of its stream.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    /// The sequences of the messages, in delivery order.
    #[prost(uint64, repeated, tag = "3")]
    pub sequences: Vec<Sequence>,
}
