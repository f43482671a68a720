//! Ends what a shard remembers of the past earlier than its own timers would, by the nodes' configuration and
//! memory.

#[cfg(doc)]
use super::CommandKind;

/// See [`CommandKind::Forget`]. One command does a bounded amount of work, and the leader repeats it while
/// [`Machine::has_forgettable`](crate::machine::Machine::has_forgettable).
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Forget {
    /// Producers that have sent nothing for this long are forgotten, ms; 0 = none is.
    #[prost(uint64, tag = "1")]
    pub producer_idle_ms: u64,
    /// The books of queues that were deleted this long ago are removed, ms; 0 = none are. So are their
    /// tombstones, but not before [`TOMBSTONE_KEPT_MIN_MS`](crate::limits::TOMBSTONE_KEPT_MIN_MS).
    #[prost(uint64, tag = "2")]
    pub deleted_kept_ms: u64,
}
