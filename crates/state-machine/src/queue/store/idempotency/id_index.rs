//! Finds the ordinal of a remembered id, in about ten bytes for each.
//!
//! The index is sorted by a short hash and then by the whole id, which it reads from the log where two hashes
//! are equal. So a match is always exact, and ids that a client chose to collide still take a binary search.
//! It grows and shrinks leaf by leaf: unlike a hash table, it never stalls an entry to move everything.

use std::collections::BTreeMap;

use crate::digest;
use crate::ids::Id128;

/// A leaf is split when it has this many slots.
const LEAF_SLOTS_MAX: usize = 128;
/// A leaf with fewer slots joins the one before it.
const LEAF_SLOTS_MIN: usize = 32;
/// A leaf grows by this many slots, since doubling would leave a quarter of the memory unused.
const GROWTH_SLOTS: usize = 16;
const LOWEST_KEY: Key = (0, Id128 { hi: 0, lo: 0 });

/// The low bits of an ordinal. They are unique, since a window has fewer than 2^32 entries.
pub(super) type ShortOrdinal = u32;
type Key = (u32, Id128);

#[derive(Clone, Copy, Debug)]
struct Slot {
    hash: u32,
    ordinal: ShortOrdinal,
}

/// Each method takes `id_at`, which reads the id of an indexed ordinal from the log.
#[derive(Debug, Default)]
pub(super) struct IdIndex {
    /// Sorted leaves, by the lowest key that each may hold. The first one has [`LOWEST_KEY`].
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

    /// Removes an id, unless it has got another ordinal since.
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

fn search(leaf: &[Slot], (hash, id): Key, id_at: impl Fn(ShortOrdinal) -> Id128) -> Result<usize, usize> {
    // A scan loads the leaf's cache lines together; a binary search would wait for one after the other.
    let start = leaf.iter().filter(|slot| slot.hash < hash).count();
    let equal_count = leaf[start..].iter().take_while(|slot| slot.hash == hash).count();
    let found = leaf[start..start + equal_count].binary_search_by_key(&id, |slot| id_at(slot.ordinal));
    found.map(|at| start + at).map_err(|at| start + at)
}

/// A copy with room for at least one more slot.
fn new_leaf(slots: &[Slot]) -> Vec<Slot> {
    let mut leaf = Vec::with_capacity((slots.len() + 1).next_multiple_of(GROWTH_SLOTS));
    leaf.extend_from_slice(slots);
    leaf
}

/// Takes the upper half out of a full leaf, and returns it with its lowest key.
fn split_if_full(leaf: &mut Vec<Slot>, id_at: impl Fn(ShortOrdinal) -> Id128) -> Option<(Key, Vec<Slot>)> {
    if leaf.len() < LEAF_SLOTS_MAX {
        return None;
    }
    let (lower, upper) = leaf.split_at(leaf.len() / 2);
    let upper = new_leaf(upper);
    *leaf = new_leaf(lower);
    Some((key_of(id_at(upper[0].ordinal)), upper))
}
