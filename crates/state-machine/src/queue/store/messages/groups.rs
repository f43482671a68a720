//! The table of a queue's ordering groups. It interns their keys, so that a message stores only an index.
//!
//! Each group has a *chain*: a linked list of its messages in sequence order. The links are in the messages'
//! slots.
//!
//! Invariant: leased messages are a prefix of the chain and all belong to one consumer, the *holder*. Only
//! the first message after them may be offered. Holds (`held_groups`) and consumers' group modes
//! (`loose_groups`) relax this.
//!
//! A `strict` queue has a single chain for all its messages, that of [`STRICT_GROUP`]. It keeps keys only to
//! put them into deliveries.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::rank::Rank;
use super::urgent::Urgent;
use crate::digest;
use crate::ids::Sequence;
use crate::queue::collections::lazy::{Lazy, shared_default};
use crate::queue::collections::seq_map::CHUNK;

/// The group of a message without a key.
pub(in crate::queue) const NO_GROUP: u32 = u32::MAX;
/// The group whose chain has all messages of a `strict` queue. It has no key.
pub(in crate::queue) const STRICT_GROUP: u32 = 0;

/// Who may get the next message of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum GroupOffer {
    /// Nobody: the group has no next message, or that message has to wait.
    #[default]
    Nothing,
    /// Any consumer: the message is in `Messages::group_heads`.
    Unreserved(Rank),
    /// Only the consumer with this number, which holds the group.
    Reserved(u64, Rank),
}

/// The ends and the lease state of a group's chain. A sequence of 0 means none.
#[derive(Debug, Default)]
pub(in crate::queue) struct GroupChain {
    pub(in crate::queue) head: Sequence,
    pub(in crate::queue) tail: Sequence,
    /// The first message that is not leased.
    pub(in crate::queue) first_unleased: Sequence,
    pub(in crate::queue) leased: u32,
    /// Whether the leased message is an overtaken one. If so, nothing else of the group is offered.
    pub(super) holds_overtaken: bool,
    /// A lower bound on the priorities in the chain.
    pub(super) priority_min: i16,
    /// The number of the consumer that has the leases; 0 while nothing is leased.
    pub(in crate::queue) holder: u64,
    /// Where the next message is currently registered, so that it can be unregistered.
    pub(super) registered_offer: GroupOffer,
}

#[derive(Debug)]
pub(in crate::queue) struct Group {
    pub(in crate::queue) key: Bytes,
    pub(super) key_hash: u64,
    /// The next group whose key has the same hash; [`NO_GROUP`] = none.
    next_same_hash: u32,
    /// The number of live messages with this key. It is the group's reference count.
    pub(in crate::queue) message_count: u64,
    pub(in crate::queue) chain: GroupChain,
}

impl Default for Group {
    fn default() -> Self {
        Self {
            key: Bytes::new(),
            key_hash: 0,
            next_same_hash: NO_GROUP,
            message_count: 0,
            chain: GroupChain::default(),
        }
    }
}

#[derive(Debug)]
pub(in crate::queue) struct Groups {
    pub(super) slots: Vec<Group>,
    /// Indexes of unused `slots`.
    free: Vec<u32>,
    /// The first group for each key hash. Collisions are chained through `next_same_hash`. Comparing hashes
    /// is faster than comparing keys.
    by_hash: BTreeMap<u64, u32>,
    /// The number of groups that have messages.
    count: u64,
    /// As (chain, sequence), every unleased message after `first_unleased` that directly follows a leased
    /// one. Only held and loose chains have such gaps. The set may also list other messages of a chain.
    pub(super) gaps: Lazy<BTreeSet<(u32, Sequence)>>,
    pub(super) urgent: Lazy<Urgent>,
}

shared_default!(BTreeSet<(u32, Sequence)>);

impl Default for Groups {
    fn default() -> Self {
        Self {
            slots: vec![Group::default()],
            free: Vec::new(),
            by_hash: BTreeMap::new(),
            count: 0,
            gaps: Lazy::default(),
            urgent: Lazy::default(),
        }
    }
}

impl Groups {
    /// The group of a key, if it has messages.
    pub(in crate::queue) fn find(&self, key: &[u8], key_hash: u64) -> Option<u32> {
        let mut index = self.by_hash.get(&key_hash).copied().unwrap_or(NO_GROUP);
        while let Some(group) = self.slots.get(index as usize) {
            if group.key == key {
                return Some(index);
            }
            index = group.next_same_hash;
        }
        None
    }

    /// Adds a reference for one message, and returns the index of the key's group. A new key is copied, so
    /// that it does not keep the whole log entry in memory.
    pub(super) fn acquire(&mut self, key: &[u8]) -> u32 {
        if key.is_empty() {
            return NO_GROUP;
        }
        let key_hash = digest::bytes(key);
        if let Some(index) = self.find(key, key_hash) {
            self.slots[index as usize].message_count += 1;
            return index;
        }
        let key = Bytes::copy_from_slice(key);
        let index = match self.free.pop() {
            Some(index) => index,
            None => {
                self.slots.push(Group::default());
                u32::try_from(self.slots.len() - 1).expect("fewer groups than messages, see LENGTH_MAX")
            }
        };
        let same_hash = self.by_hash.insert(key_hash, index).unwrap_or(NO_GROUP);
        self.slots[index as usize] = Group {
            key,
            key_hash,
            next_same_hash: same_hash,
            message_count: 1,
            chain: GroupChain::default(),
        };
        self.count += 1;
        index
    }

    /// Adds a reference to a group that already has messages.
    pub(super) fn acquire_again(&mut self, index: u32) {
        self.slots[index as usize].message_count += 1;
    }

    /// Drops the reference of one message. The last one removes the group.
    pub(super) fn release(&mut self, index: u32) {
        if index == NO_GROUP {
            return;
        }
        let group = &mut self.slots[index as usize];
        group.message_count -= 1;
        if group.message_count > 0 {
            return;
        }
        let key_hash = group.key_hash;
        let next = group.next_same_hash;
        *group = Group::default();
        self.free.push(index);
        self.count -= 1;
        let first = self.by_hash.get(&key_hash).copied().unwrap_or(NO_GROUP);
        if first != index {
            let mut before = first;
            while self.slots[before as usize].next_same_hash != index {
                before = self.slots[before as usize].next_same_hash;
            }
            self.slots[before as usize].next_same_hash = next;
        } else if next == NO_GROUP {
            self.by_hash.remove(&key_hash);
        } else {
            self.by_hash.insert(key_hash, next);
        }
    }

    /// The number of groups that have messages.
    pub(in crate::queue) fn count(&self) -> u64 {
        self.count
    }

    /// The key hashes above `after` in ascending order, each with its first group.
    pub(in crate::queue) fn hashes_after(&self, after: Option<u64>) -> impl Iterator<Item = (u64, u32)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_hash.range((from, Bound::Unbounded)).map(|(hash, first)| (*hash, *first))
    }

    /// The groups with the same key hash, starting at `first`, with their indexes.
    pub(in crate::queue) fn iter_same_hash(&self, first: u32) -> impl Iterator<Item = (u32, &Group)> {
        let at = |index: u32| self.slots.get(index as usize).map(|group| (index, group));
        std::iter::successors(at(first), move |(_, group)| at(group.next_same_hash))
    }

    /// The indexes of the groups whose keys have this hash.
    pub(super) fn with_hash(&self, key_hash: u64) -> Vec<u32> {
        let first = self.by_hash.get(&key_hash).copied().unwrap_or(NO_GROUP);
        self.iter_same_hash(first).map(|(index, _)| index).collect()
    }

    pub(in crate::queue) fn get(&self, index: u32) -> &Group {
        &self.slots[index as usize]
    }

    #[inline]
    pub(in crate::queue) fn key(&self, index: u32) -> Bytes {
        if index == NO_GROUP { Bytes::new() } else { self.slots[index as usize].key.clone() }
    }

    pub(super) fn key_hash(&self, index: u32) -> u64 {
        if index == NO_GROUP { 0 } else { self.slots[index as usize].key_hash }
    }

    /// The number of live messages in a group.
    pub(in crate::queue) fn message_count(&self, index: u32) -> u64 {
        self.slots[index as usize].message_count
    }

    pub(in crate::queue) fn chain(&self, index: u32) -> &GroupChain {
        &self.slots[index as usize].chain
    }

    pub(super) fn chain_mut(&mut self, index: u32) -> &mut GroupChain {
        &mut self.slots[index as usize].chain
    }

    /// Frees a few groups during teardown. Returns `false` if none was left.
    pub(super) fn free_some(&mut self) -> bool {
        self.slots.truncate(self.slots.len().saturating_sub(CHUNK as usize));
        let mut left = !self.slots.is_empty();
        for _ in 0..CHUNK {
            left |= self.by_hash.pop_first().is_some() | self.urgent.allocated().is_some_and(Urgent::pop);
        }
        left
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_whose_keys_share_a_hash_stay_apart() {
        let mut groups = Groups::default();
        let all: Vec<u32> = ["a", "b", "c"].iter().map(|key| groups.acquire(key.as_bytes())).collect();
        // No two short keys with one hash are known, so the test links them itself.
        groups.by_hash = BTreeMap::from([(1, all[2])]);
        for (index, next) in [(all[2], all[1]), (all[1], all[0]), (all[0], NO_GROUP)] {
            groups.slots[index as usize].key_hash = 1;
            groups.slots[index as usize].next_same_hash = next;
        }
        let found = |groups: &Groups| ["a", "b", "c"].map(|key| groups.find(key.as_bytes(), 1));
        assert_eq!(found(&groups), [Some(all[0]), Some(all[1]), Some(all[2])]);
        groups.release(all[1]);
        assert_eq!(found(&groups), [Some(all[0]), None, Some(all[2])]);
        groups.release(all[2]);
        assert_eq!(found(&groups), [Some(all[0]), None, None]);
        groups.release(all[0]);
        assert_eq!((found(&groups), groups.by_hash.len(), groups.count), ([None; 3], 0, 0));
    }
}
