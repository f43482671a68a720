//! Maps a remembered id to its *ordinal* (its position in the log of ids), in about ten bytes for each id.
//!
//! The index stores only a 32-bit hash and the ordinal. It is sorted by that hash and then by the full id,
//! which it reads from the log when two hashes are equal. So a match is always exact, and even ids that a
//! client chose to collide need only a binary search. The index grows and shrinks one leaf at a time: unlike
//! a hash table, it never stalls the shard to rehash.

use std::collections::BTreeMap;

use crate::digest;
use crate::ids::Id128;

/// A leaf is split when it has this many slots.
const LEAF_SLOTS_MAX: usize = 128;
/// A leaf with fewer slots is merged into the previous one.
const LEAF_SLOTS_MIN: usize = 32;
/// A leaf grows by this many slots, because doubling would leave a quarter of the memory unused.
const GROWTH_SLOTS: usize = 16;
const LOWEST_KEY: Key = (0, Id128 { hi: 0, lo: 0 });

/// The low 32 bits of an ordinal. They are unique, because a window has fewer than 2^32 entries.
pub(super) type ShortOrdinal = u32;
type Key = (u32, Id128);

#[derive(Clone, Copy, Debug)]
struct Slot {
    hash: u32,
    ordinal: ShortOrdinal,
}

/// The index. Its methods take `id_at`, which reads the id of an indexed ordinal from the log.
#[derive(Debug, Default)]
pub(super) struct IdIndex {
    /// Sorted leaves, keyed by the lowest key that each may hold. The first one has [`LOWEST_KEY`].
    leaves: BTreeMap<Key, Vec<Slot>>,
}

impl IdIndex {
    /// Counts the ids, leaf by leaf.
    pub(super) fn count(&self) -> usize {
        self.leaves.values().map(Vec::len).sum()
    }

    pub(super) fn get(&self, id: Id128, id_at: impl Fn(ShortOrdinal) -> Id128) -> Option<ShortOrdinal> {
        let key = key_of(id);
        let (_, leaf) = self.leaves.range(..=key).next_back()?;
        search(leaf, key, id_at).ok().map(|at| leaf[at].ordinal)
    }

    /// Adds an id, or replaces its ordinal.
    pub(super) fn insert(&mut self, id: Id128, ordinal: ShortOrdinal, id_at: impl Fn(ShortOrdinal) -> Id128) {
        let key = key_of(id);
        let slot = Slot { hash: key.0, ordinal };
        let Some((_, leaf)) = self.leaves.range_mut(..=key).next_back() else {
            self.leaves.insert(LOWEST_KEY, vec![slot]);
            return;
        };
        match search(leaf, key, &id_at) {
            Ok(at) => leaf[at] = slot,
            Err(at) => {
                if leaf.len() == leaf.capacity() {
                    *leaf = new_leaf(leaf);
                }
                leaf.insert(at, slot);
                let upper = split_if_full(leaf, id_at);
                self.leaves.extend(upper);
            }
        }
    }

    /// Removes an id, unless it was inserted again with another ordinal.
    pub(super) fn remove(&mut self, id: Id128, ordinal: ShortOrdinal, id_at: impl Fn(ShortOrdinal) -> Id128) {
        let key = key_of(id);
        let mut leaves = self.leaves.range_mut(..=key);
        let Some((&lowest, leaf)) = leaves.next_back() else { return };
        let Some(at) = search(leaf, key, &id_at).ok().filter(|at| leaf[*at].ordinal == ordinal) else {
            return;
        };
        leaf.remove(at);
        if leaf.len() < LEAF_SLOTS_MIN
            && let Some((_, before)) = leaves.next_back()
        {
            before.reserve_exact(leaf.len());
            before.append(leaf);
            let upper = split_if_full(before, id_at);
            self.leaves.remove(&lowest);
            self.leaves.extend(upper);
        } else if leaf.capacity() - leaf.len() > GROWTH_SLOTS + GROWTH_SLOTS / 2 {
            *leaf = new_leaf(leaf);
        }
    }
}

fn key_of(id: Id128) -> Key {
    (digest::mix(id.hi, id.lo) as u32, id)
}

/// Finds a key in a leaf, or else the position at which to insert it.
fn search(leaf: &[Slot], (hash, id): Key, id_at: impl Fn(ShortOrdinal) -> Id128) -> Result<usize, usize> {
    // A linear scan loads the leaf's cache lines in parallel. A binary search would wait for one after the
    // other.
    let start = leaf.iter().filter(|slot| slot.hash < hash).count();
    let equal_count = leaf[start..].iter().take_while(|slot| slot.hash == hash).count();
    let found = leaf[start..start + equal_count].binary_search_by_key(&id, |slot| id_at(slot.ordinal));
    found.map(|at| start + at).map_err(|at| start + at)
}

/// Copies slots into a new leaf with capacity for at least one more.
fn new_leaf(slots: &[Slot]) -> Vec<Slot> {
    let mut leaf = Vec::with_capacity((slots.len() + 1).next_multiple_of(GROWTH_SLOTS));
    leaf.extend_from_slice(slots);
    leaf
}

/// Splits the upper half off a full leaf, and returns it with its lowest key.
fn split_if_full(leaf: &mut Vec<Slot>, id_at: impl Fn(ShortOrdinal) -> Id128) -> Option<(Key, Vec<Slot>)> {
    if leaf.len() < LEAF_SLOTS_MAX {
        return None;
    }
    let (lower, upper) = leaf.split_at(leaf.len() / 2);
    let upper = new_leaf(upper);
    *leaf = new_leaf(lower);
    Some((key_of(id_at(upper[0].ordinal)), upper))
}
