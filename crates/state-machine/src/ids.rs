//! Identifiers: their sizes and ranges, and who assigns them.

use std::fmt;

/// A 128-bit identity chosen by a client: a producer, a consumer, a request, a deduplication hash.
///
/// Clients draw them at random (UUID v4 or alike). The all-zero value is not a valid identity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct Id128 {
    /// The upper 64 bits.
    #[prost(fixed64, tag = "1")]
    pub hi: u64,
    /// The lower 64 bits.
    #[prost(fixed64, tag = "2")]
    pub lo: u64,
}

impl Id128 {
    /// The identity whose big-endian bytes are `bytes`.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        let value = u128::from_be_bytes(bytes);
        Self { hi: (value >> 64) as u64, lo: value as u64 }
    }

    /// The big-endian bytes of this identity.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        ((u128::from(self.hi) << 64) | u128::from(self.lo)).to_be_bytes()
    }
}

impl fmt::Display for Id128 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.hi, self.lo)
    }
}

/// One incarnation of a queue. The catalog assigns it and never reuses it: a later queue of the same name has
/// another uid.
pub type QueueUid = u64;

/// Position of a message in its queue: from 1, strictly increasing, never reused.
pub type Sequence = u64;
/// Position of a record in a topic: how many records were published before it.
pub type Offset = u64;

/// Fencing token of one delivery: strictly increasing per queue, never reused, not even by a later queue of
/// the same name: see [`first_token`](crate::limits::first_token).
pub type Token = u64;

/// Machine time, milliseconds since the Unix epoch. Never goes back.
pub type TimestampMs = u64;

/// A Raft group: 0 is the catalog, 1.. are shards.
pub type RaftGroupId = u64;
/// The catalog's group.
pub const CATALOG: RaftGroupId = 0;

/// One replica of one group, never reused; openraft's node id. The lower 32 bits are its slot, see
/// [`replica_slot`]. The upper 32 bits count its predecessors in that slot.
pub type ReplicaId = u64;

/// First bit of the predecessor count in a replica id.
pub const SUCCESSOR_SHIFT: u32 = 32;

/// The slot of a replica: one group on one disk. The catalog assigns slots, rising, and never reuses them. A
/// replica whose log was damaged is replaced by a successor in the same slot.
#[must_use]
pub fn replica_slot(replica: ReplicaId) -> u64 {
    replica & ((1 << SUCCESSOR_SHIFT) - 1)
}

/// Number of a node, as its configuration has it: 1..=65535.
pub type NodeId = u64;
