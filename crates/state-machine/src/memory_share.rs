//! Divides a node's share of memory among its queues, for what they keep in addition to their messages.
//!
//! `apply` uses none of this, because replicas have different memory. Each node computes its two limits here,
//! and a leader puts the lowest ones of its group into the log: the room as
//! [`Batch::memory_bytes_max`](crate::command::Batch::memory_bytes_max), and the idle time of producers as
//! [`Forget::producer_idle_ms`](crate::command::Forget::producer_idle_ms).
//!
//! A queue may grow to a multiple of the memory that is still free. So the largest queues hit their limit
//! first, and always leave room for smaller ones. Idle producers give way before that happens.

use std::ops::{Add, Sub};

use phalanx_levels::Feature;

use crate::limits::{PRODUCER_RETRY_MS, PRODUCER_SPARE_MS};

/// A queue may use this multiple of the free memory. A queue that grows alone stops at three quarters of the
/// share.
const FREE_FACTOR: u64 = 3;
/// Each queue is guaranteed the share divided by this, even if nothing is free. Thousands of queues could
/// exhaust the memory that way, so the guarantee shrinks to [`ROOM_BYTES_MIN`] as usage approaches twice the
/// share.
const GUARANTEE_DIVISOR: u64 = 128;
/// The smallest limit of a queue. It is enough for four calls a second.
const ROOM_BYTES_MIN: u64 = 16 * 1024;
/// Idle producers may always take the share divided by this.
const PRODUCERS_MIN_DIVISOR: u64 = 16;
/// Idle producers may take at most the share divided by this, so that a burst of ids finds room at once.
const PRODUCERS_MAX_DIVISOR: u64 = 2;
/// Producers are forgotten in steps. A step is the idle time of the longest idle one, divided by this.
const IDLE_STEP_DIVISOR: u64 = 16;

/// The memory that queues take in addition to their messages, bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdMemory {
    /// Remembered ids, and the group states and changed headers beyond their queues' allowances.
    pub id_bytes: u64,
    /// The group states and changed headers within those allowances, schedules, and consumers.
    pub state_bytes: u64,
    /// Producers of both kinds.
    pub producer_bytes: u64,
}

/// What one node knows about its share.
#[derive(Clone, Copy, Debug)]
pub struct MemoryShare {
    /// The size of the share.
    pub bytes: u64,
    /// What all replicas of the node take.
    pub used: IdMemory,
    /// The idle time of the longest idle producer that a leader can forget; 0 if there is none.
    pub longest_idle_ms: u64,
    /// The cluster's feature level.
    pub level: u32,
}

impl IdMemory {
    /// All kinds together.
    #[must_use]
    pub fn total_bytes(self) -> u64 {
        self.id_bytes + self.state_bytes + self.producer_bytes
    }
}

impl Add for IdMemory {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            id_bytes: self.id_bytes + other.id_bytes,
            state_bytes: self.state_bytes + other.state_bytes,
            producer_bytes: self.producer_bytes + other.producer_bytes,
        }
    }
}

impl Sub for IdMemory {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            id_bytes: self.id_bytes - other.id_bytes,
            state_bytes: self.state_bytes - other.state_bytes,
            producer_bytes: self.producer_bytes - other.producer_bytes,
        }
    }
}

impl MemoryShare {
    /// The memory limit for one kind in one queue, bytes.
    #[must_use]
    pub fn room_bytes(self) -> u64 {
        room_bytes(self.bytes, self.binding_bytes())
    }

    /// The idle time from which producers must be forgotten, or `None` while they fit.
    #[must_use]
    pub fn producer_idle_ms(self) -> Option<u64> {
        let idle_ms = self.longest_idle_ms - self.longest_idle_ms / IDLE_STEP_DIVISOR;
        (self.used.producer_bytes > self.producer_bytes_max()).then_some(idle_ms.max(PRODUCER_RETRY_MS))
    }

    /// The memory that takes room from queues.
    fn binding_bytes(self) -> u64 {
        // At older levels nothing bounds the other kinds, so they could block all sends until the upgrade.
        if !Feature::Forgetting.is_in(self.level) {
            return self.used.id_bytes;
        }
        // A surplus that is about to be forgotten blocks no send. After an upgrade it can be many shares.
        let surplus_bytes = if self.longest_idle_ms >= PRODUCER_SPARE_MS {
            self.used.producer_bytes.saturating_sub(self.producer_bytes_max())
        } else {
            0
        };
        self.used.total_bytes() - surplus_bytes
    }

    /// What producers can take before the room of queues begins to shrink.
    fn producer_bytes_max(self) -> u64 {
        let other_bytes = self.used.total_bytes() - self.used.producer_bytes;
        let spare_bytes = (self.bytes / (FREE_FACTOR + 1) * FREE_FACTOR).saturating_sub(other_bytes);
        spare_bytes.clamp(self.bytes / PRODUCERS_MIN_DIVISOR, self.bytes / PRODUCERS_MAX_DIVISOR)
    }
}

fn room_bytes(share_bytes: u64, used_bytes: u64) -> u64 {
    // Without this cap, a fast-growing queue could take the whole share between two measurements.
    let free_bytes = share_bytes.saturating_sub(used_bytes).min(share_bytes / (FREE_FACTOR + 1));
    let excess_bytes = used_bytes.saturating_sub(share_bytes);
    let guaranteed_bytes = share_bytes.saturating_sub(excess_bytes) / GUARANTEE_DIVISOR;
    (free_bytes * FREE_FACTOR).max(guaranteed_bytes).max(ROOM_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARE: u64 = 12_800_000;
    const HOUR_MS: u64 = 3_600_000;

    fn share(id_bytes: u64, producer_bytes: u64, longest_idle_ms: u64) -> MemoryShare {
        let used = IdMemory { id_bytes, state_bytes: 0, producer_bytes };
        MemoryShare { bytes: SHARE, used, longest_idle_ms, level: Feature::Forgetting.level() }
    }

    #[test]
    fn a_queue_that_takes_all_it_may_leaves_room_for_the_next() {
        let first = room_bytes(SHARE, 0);
        let second = (0..).step_by(100).find(|bytes| *bytes >= room_bytes(SHARE, first + bytes)).unwrap();
        assert_eq!((first, second), (9_600_000, 2_400_000));
        assert_eq!(room_bytes(SHARE, SHARE), 100_000);
        assert_eq!(room_bytes(SHARE, 2 * SHARE), ROOM_BYTES_MIN);
    }

    #[test]
    fn queues_that_grow_together_stay_within_the_share() {
        for count in [2, 10, 100] {
            let each = (0..).step_by(100).find(|bytes| *bytes >= room_bytes(SHARE, count * bytes)).unwrap();
            assert!((SHARE * 3 / 4..=SHARE).contains(&(count * each)), "{count} of {each}");
        }
    }

    #[test]
    fn idle_producers_give_way_to_ids_but_not_while_they_may_retry() {
        assert_eq!(share(0, SHARE / 2, 16 * HOUR_MS).producer_idle_ms(), None);
        assert_eq!(share(SHARE / 2, SHARE / 2, 16 * HOUR_MS).producer_idle_ms(), Some(15 * HOUR_MS));
        assert_eq!(share(SHARE, SHARE / 16, 16 * HOUR_MS).producer_idle_ms(), None);
        assert_eq!(share(0, SHARE, 1_000).producer_idle_ms(), Some(PRODUCER_RETRY_MS));
    }

    #[test]
    fn only_producers_that_cannot_be_forgotten_take_room_from_queues() {
        let full_room = room_bytes(SHARE, 0);
        assert_eq!(share(0, 20 * SHARE, HOUR_MS).room_bytes(), full_room);
        assert_eq!(share(0, 20 * SHARE, PRODUCER_RETRY_MS).room_bytes(), ROOM_BYTES_MIN);
        let before_upgrade =
            MemoryShare { level: Feature::Forgetting.level() - 1, ..share(0, 20 * SHARE, 0) };
        assert_eq!(before_upgrade.room_bytes(), full_room);
    }
}
