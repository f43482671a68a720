//! Batches by key, with one call in flight for each key: items that arrive during a call go into the next.
//!
//! Invariant: a key with waiting items has exactly one [`Lane`], which takes them in the order in which they
//! were pushed. An idle key costs nothing.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::fmt;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::sync::Arc;
use std::task::{Poll, Waker};

use hashbrown::HashTable;
use parking_lot::{Mutex, MutexGuard};

/// The items that wait for each key. Clones share them.
///
/// It sets no limit. Each item must hold its part of a limited memory, which then bounds items and tasks.
///
/// ```
/// # let batcher = phalanx_gateway::KeyedBatcher::default();
/// let mut lane = batcher.push("orders", 1).expect("the key was idle");
/// assert!(batcher.push("orders", 2).is_none());
/// // As a rule in a task of its own, which makes one call for each batch.
/// while let Some(batch) = lane.next_batch(|waiting| waiting.len()) {
///     assert_eq!(batch, [1, 2]);
/// }
/// ```
pub struct KeyedBatcher<K, T> {
    stripes: Arc<[Mutex<Stripe<K, T>>]>,
    hasher: RandomState,
}

/// The exclusive right, and the duty, to take the items of one key. Dropping it early drops the waiting
/// items.
pub struct Lane<K: Eq, T> {
    batcher: KeyedBatcher<K, T>,
    key: K,
    hash: u64,
    /// The key may have another lane by now.
    has_ended: bool,
}

/// One stripe of the table. It is not a `HashMap`, so that one hash of a key finds both its stripe and its
/// entry.
type Stripe<K, T> = HashTable<Waiting<K, T>>;

struct Waiting<K, T> {
    key: K,
    items: VecDeque<T>,
    gathering: Option<Gathering<T>>,
}

/// A lane that waits for more items.
struct Gathering<T> {
    missing_weight: usize,
    weigh: fn(&T) -> usize,
    lane: Waker,
}

impl<K, T> KeyedBatcher<K, T> {
    /// Creates a batcher for many threads, whose keys are spread over `count` locks (at least one).
    #[must_use]
    pub fn with_stripes(count: usize) -> Self {
        let stripes = (0..count.max(1)).map(|_| Mutex::default()).collect();
        Self { stripes, hasher: RandomState::new() }
    }

    fn stripe(&self, hash: u64) -> MutexGuard<'_, Stripe<K, T>> {
        // The table itself uses the lowest and the highest bits.
        self.stripes[(hash >> 32) as usize % self.stripes.len()].lock()
    }
}

impl<K: Hash + Eq + Clone, T> KeyedBatcher<K, T> {
    /// Puts an item in line. If the key was idle, the caller gets its lane and must drain it.
    #[must_use = "the item is dropped with the lane"]
    pub fn push(&self, key: K, item: T) -> Option<Lane<K, T>> {
        let hash = self.hasher.hash_one(&key);
        let mut stripe = self.stripe(hash);
        if let Some(waiting) = stripe.find_mut(hash, |waiting| waiting.key == key) {
            let completes = |gathering: &mut Gathering<T>| {
                gathering.missing_weight = gathering.missing_weight.saturating_sub((gathering.weigh)(&item));
                gathering.missing_weight == 0
            };
            if let Some(gathering) = waiting.gathering.take_if(completes) {
                gathering.lane.wake();
            }
            waiting.items.push_back(item);
            return None;
        }
        let waiting = Waiting { key: key.clone(), items: VecDeque::from([item]), gathering: None };
        stripe.insert_unique(hash, waiting, |waiting| self.hasher.hash_one(&waiting.key));
        Some(Lane { batcher: self.clone(), key, hash, has_ended: false })
    }
}

impl<K, T> Default for KeyedBatcher<K, T> {
    fn default() -> Self {
        Self::with_stripes(1)
    }
}

impl<K, T> Clone for KeyedBatcher<K, T> {
    fn clone(&self) -> Self {
        Self { stripes: Arc::clone(&self.stripes), hasher: self.hasher.clone() }
    }
}

impl<K, T> fmt::Debug for KeyedBatcher<K, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyedBatcher").finish_non_exhaustive()
    }
}

impl<K: Eq, T> Lane<K, T> {
    /// The key whose items these are.
    pub fn key(&self) -> &K {
        &self.key
    }

    /// Resolves when items of this `weight` have come in addition to those that wait now. For a lane that has
    /// not ended.
    pub async fn gather(&mut self, weight: usize, weigh: fn(&T) -> usize) {
        let mut has_begun = false;
        std::future::poll_fn(|cx| {
            let mut stripe = self.batcher.stripe(self.hash);
            let Some(waiting) = stripe.find_mut(self.hash, |waiting| waiting.key == self.key) else {
                return Poll::Ready(());
            };
            if !std::mem::replace(&mut has_begun, true) {
                waiting.gathering =
                    Some(Gathering { missing_weight: weight, weigh, lane: cx.waker().clone() });
            }
            let Some(gathering) = &mut waiting.gathering else { return Poll::Ready(()) };
            gathering.lane.clone_from(cx.waker());
            Poll::Pending
        })
        .await;
    }

    /// Takes the oldest items: as many as `count` says, and at least one. `count` runs under a lock.
    ///
    /// `None` ends the lane, and the next item of the key gets a new one. So call this only when the last
    /// batch is finished.
    pub fn next_batch(&mut self, count: impl FnOnce(&VecDeque<T>) -> usize) -> Option<Vec<T>> {
        if self.has_ended {
            return None;
        }
        let mut stripe = self.batcher.stripe(self.hash);
        let mut entry = stripe.find_entry(self.hash, |waiting| waiting.key == self.key).ok()?;
        let items = &mut entry.get_mut().items;
        if items.is_empty() {
            entry.remove();
            self.has_ended = true;
            return None;
        }
        let count = count(items).clamp(1, items.len());
        Some(items.drain(..count).collect())
    }
}

/// A task that panics or is aborted must not leave its key without a lane forever.
impl<K: Eq, T> Drop for Lane<K, T> {
    fn drop(&mut self) {
        if self.has_ended {
            return;
        }
        let mut stripe = self.batcher.stripe(self.hash);
        let entry = stripe.find_entry(self.hash, |waiting| waiting.key == self.key);
        let abandoned = entry.ok().map(|entry| entry.remove().0);
        // Dropping an item runs code of the caller, which must not hold this lock.
        drop(stripe);
        drop(abandoned);
    }
}

impl<K: Eq + fmt::Debug, T> fmt::Debug for Lane<K, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lane").field("key", &self.key).finish_non_exhaustive()
    }
}
