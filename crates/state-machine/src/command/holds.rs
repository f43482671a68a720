//! Commands for *holds*: exclusive locks of a consumer on an ordering group, like the sessions of Service
//! Bus.

use bytes::Bytes;

#[cfg(doc)]
use super::CommandKind;
use crate::ids::{Id128, QueueUid};

/// See [`CommandKind::Hold`]. Every action is safe to retry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Hold {
    /// The queue or subscription.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The holder. Its id names the hold, so each hold needs a new one.
    #[prost(message, required, tag = "2")]
    pub consumer: Id128,
    /// What to do.
    #[prost(enumeration = "HoldAction", tag = "3")]
    pub action: i32,
    /// Acquire: the ordering key; empty = the free group whose message is next.
    #[prost(bytes = "bytes", tag = "4")]
    pub group: Bytes,
    /// Acquire and renew: how long the hold lasts from now, ms. 0 = the queue's lease when it is acquired,
    /// and as long as then when it is renewed.
    #[prost(uint64, tag = "5")]
    pub lease_ms: u64,
    /// Acquire: name of the consumer for listings; may be empty.
    #[prost(string, tag = "6")]
    pub name: String,
}

/// What a [`Hold`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum HoldAction {
    /// Not set: rejected.
    Unspecified = 0,
    /// Begins the hold. A retry gets the same one, or `HoldLost` if it has ended.
    Acquire = 1,
    /// Moves the deadline of the hold and of its leases.
    Renew = 2,
    /// Ends the hold; unsettled deliveries are no attempts. It also cancels an acquire that comes late.
    Release = 3,
    /// Only returns the hold and the group's state.
    Read = 4,
}

/// A part of a transaction: replaces the state of the group that a consumer holds.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HeldState {
    /// The queue or subscription.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The holder.
    #[prost(message, required, tag = "2")]
    pub consumer: Id128,
    /// The new state; empty = none.
    #[prost(bytes = "bytes", tag = "3")]
    pub state: Bytes,
}

/// See [`CommandKind::PullWaiting`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct PullWaiting {
    /// The subscription.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
}
