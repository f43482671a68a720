//! Memory quotas for what a queue keeps in addition to its messages: remembered ids, group states, changed
//! headers and schedules. Producers have their own rules in [`super::producers`]. Consumers count against the
//! node too, but have no quota, because they are what drains a queue.
//!
//! Each kind has a separate quota, so that a day's deduplication ids never block a receive. A kind has an
//! *allowance* that does not depend on the queue's size. Beyond it, `bytes_max` is the bound. A replica
//! cannot use its own free memory without diverging, so the leader puts a second bound into each entry: see
//! [`Batch::memory_bytes_max`](crate::command::Batch::memory_bytes_max).
//!
//! Rejection texts are stored with the results of producers, so changing one needs a feature level.

use phalanx_levels::Feature;

use crate::limits::KIND_MEMORY_BYTES_MAX;
use crate::memory_share::IdMemory;
use crate::queue::Queue;

/// Receives and transactions get this many times the quota of sends, so that senders are rejected first.
const CONSUMER_FACTOR: u64 = 2;

/// The bounds for one kind in one queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryQuota {
    size_bytes_max: u64,
    /// The bound from the entry; 0 if it has none, which makes the allowances fixed limits.
    memory_bytes_max: u64,
    /// The allowance is granted even if the nodes are short of memory.
    is_allowance_certain: bool,
}

/// Why there is no room.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) enum Shortage {
    /// The allowance is used up, and the cluster's feature level knows nothing beyond it.
    FixedLimit,
    QueueSize,
    NodeMemory,
}

impl MemoryQuota {
    /// The room for request ids of the calls that drain a queue.
    pub(in crate::queue) fn for_consumers(self) -> Self {
        Self {
            size_bytes_max: self.size_bytes_max.saturating_mul(CONSUMER_FACTOR),
            memory_bytes_max: self.memory_bytes_max * CONSUMER_FACTOR,
            is_allowance_certain: true,
        }
    }

    /// What keeps a kind from growing to `bytes`, if anything does.
    #[inline]
    pub(in crate::queue) fn shortage(self, bytes: u64, is_within_allowance: bool) -> Option<Shortage> {
        if self.memory_bytes_max == 0 {
            return (!is_within_allowance).then_some(Shortage::FixedLimit);
        }
        if !is_within_allowance && bytes > self.size_bytes_max {
            return Some(Shortage::QueueSize);
        }
        let is_certain = is_within_allowance && self.is_allowance_certain;
        (!is_certain && bytes > self.memory_bytes_max).then_some(Shortage::NodeMemory)
    }

    /// Whether the nodes' memory keeps a kind of state from growing to `total_bytes`, which includes its
    /// allowance. Otherwise the allowances would multiply by the number of queues.
    pub(in crate::queue) fn memory_shortage(self, total_bytes: u64, level: u32) -> Option<Shortage> {
        let is_short = Feature::Forgetting.is_in(level) && (1..total_bytes).contains(&self.memory_bytes_max);
        is_short.then_some(Shortage::NodeMemory)
    }
}

impl Shortage {
    /// Cause and remedy, for a `kind` in the plural. `fixed_limit` is the text of older feature levels.
    pub(in crate::queue) fn describe(self, kind: &str, fixed_limit: std::fmt::Arguments<'_>) -> String {
        match self {
            Self::FixedLimit => fixed_limit.to_string(),
            Self::QueueSize => format!("its {kind} have reached its maximum size: raise that (bytes_max)"),
            Self::NodeMemory => {
                format!("a node has no memory for more {kind} of this queue: raise its limits.memory_bytes")
            }
        }
    }
}

impl Queue {
    /// Its room in an entry that names `memory_bytes_max`.
    #[inline]
    pub(crate) fn room(&self, memory_bytes_max: u64) -> MemoryQuota {
        MemoryQuota {
            size_bytes_max: self.settings().bytes_max,
            memory_bytes_max: memory_bytes_max.min(KIND_MEMORY_BYTES_MAX),
            is_allowance_certain: false,
        }
    }

    /// Its part of [`Machine::id_memory`](crate::machine::Machine::id_memory).
    pub(crate) fn id_memory(&self) -> IdMemory {
        let excess_bytes = self.group_states.excess_bytes() + self.excess_header_bytes(0);
        let all_state_bytes =
            self.group_states.memory_bytes() + self.messages.header_changes_bytes() + self.schedules.bytes();
        IdMemory {
            id_bytes: self.idempotency.bytes() + excess_bytes,
            state_bytes: all_state_bytes - excess_bytes + self.consumers.memory_bytes(),
            producer_bytes: self.producer_bytes(),
        }
    }

    /// The bytes of `bytes_max` that group states take from messages.
    #[inline]
    pub(in crate::queue) fn state_bytes_in_size(&self, level: u32) -> u64 {
        let states = self.group_states.if_allocated().filter(|_| Feature::IdMemory.is_in(level));
        states.map_or(0, |states| states.excess_bytes())
    }
}
