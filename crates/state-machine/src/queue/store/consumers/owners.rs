//! Consumers' group modes, and the *owners* of sticky groups. In the mode `Sticky`, an ordering group stays
//! with its consumer even while none of its messages is leased. `delivery::group_modes` has the rules.
//!
//! A group is identified by the hash of its key. If two keys collide, both merely stay with the same
//! consumer.

use std::collections::{BTreeMap, VecDeque};

use super::Consumers;
use crate::command::GroupMode;
use crate::digest;
use crate::invariants::ensure;
use crate::limits::OWNED_GROUPS_MAX;
use crate::queue::collections::lazy::shared_default;

/// The number of the owning consumer, by key hash.
#[derive(Debug, Default)]
pub(super) struct GroupOwners(BTreeMap<u64, u64>);

shared_default!(GroupOwners);

/// The groups that one consumer owns.
#[derive(Debug, Default)]
pub(super) struct OwnedGroups {
    /// The key hashes of the groups, oldest first.
    pub(super) key_hashes: VecDeque<u64>,
    pub(super) hash_sum: u64,
}

impl Consumers {
    #[inline]
    pub(in crate::queue) fn group_mode(&self, number: u64) -> GroupMode {
        self.get(number).map_or(GroupMode::Ordered, |consumer| consumer.group_mode)
    }

    /// Sets a consumer's modes. The group mode may change only while the consumer has neither leases nor
    /// groups.
    pub(in crate::queue) fn set_modes(&mut self, number: u64, group_mode: GroupMode, returns_last: bool) {
        if let Some(consumer) = self.touch(number) {
            consumer.group_mode = group_mode;
            consumer.returns_last = returns_last;
        }
    }

    #[inline]
    pub(in crate::queue) fn owner_of(&self, key_hash: u64) -> Option<u64> {
        self.owners.if_allocated()?.0.get(&key_hash).copied()
    }

    /// Any one consumer that owns a group.
    #[inline]
    pub(in crate::queue) fn any_owner(&self) -> Option<u64> {
        self.owners.if_allocated()?.0.values().next().copied()
    }

    /// Makes a consumer the owner of a group, which must have no owner.
    pub(in crate::queue::store) fn add_owned(&mut self, number: u64, key_hash: u64) {
        let Some(consumer) = self.touch(number) else { return };
        let owned = &mut consumer.owned_groups;
        owned.key_hashes.push_back(key_hash);
        owned.hash_sum = owned.hash_sum.wrapping_add(digest::words(820, &[number, key_hash]));
        self.owners.0.insert(key_hash, number);
    }

    /// Removes the oldest group from a consumer that owns more than `kept`, and returns its key hash.
    pub(in crate::queue::store) fn pop_owned(&mut self, number: u64, kept: usize) -> Option<u64> {
        if self.get(number)?.owned_groups.key_hashes.len() <= kept {
            return None;
        }
        let owned = &mut self.touch(number)?.owned_groups;
        let key_hash = owned.key_hashes.pop_front()?;
        owned.hash_sum = owned.hash_sum.wrapping_sub(digest::words(820, &[number, key_hash]));
        self.owners.0.remove(&key_hash);
        self.owners.free_if(|owners| owners.0.is_empty());
        Some(key_hash)
    }

    pub(super) fn load_owned(&mut self, number: u64, key_hashes: &[u64]) -> Result<(), String> {
        let count_max = if self.group_mode(number) == GroupMode::Sticky { OWNED_GROUPS_MAX } else { 0 };
        ensure(key_hashes.len() <= count_max, "a consumer owns more groups than it may")?;
        for &key_hash in key_hashes {
            ensure(self.owner_of(key_hash).is_none(), "two owners of one group")?;
            self.add_owned(number, key_hash);
        }
        Ok(())
    }

    /// Checks the index of owners against the consumers: see [`crate::invariants::check`].
    pub(super) fn check_owners(&self) -> Result<(), String> {
        let mut expected = BTreeMap::new();
        for (number, consumer) in self.iter() {
            expected.extend(consumer.owned_groups.key_hashes.iter().map(|key_hash| (*key_hash, number)));
        }
        ensure(expected == self.owners.0, "the owners of groups are wrong")
    }
}
