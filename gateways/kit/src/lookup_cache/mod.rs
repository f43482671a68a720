//! A short-lived cache of lookups in the cluster, in which concurrent callers share one read.
//!
//! Invariants:
//! - A caller gets either a cached value that is fresh enough, or the result of a read that began after it
//!   asked. So it never gets an error or a "not found" from before it asked.
//! - After a key is invalidated, no new caller gets the result of a read that began earlier.

#[cfg(test)]
mod tests;

use std::borrow::Borrow;
use std::collections::HashMap;
use std::fmt;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use lru::LruCache;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

/// A bounded cache whose values expire. When it is full, the key that was used longest ago goes.
///
/// One read at a time is made for a key, by one of the callers. If that caller is dropped, the next one
/// reads. A caller that is neither polled nor dropped holds up the others.
pub struct LookupCache<K, V> {
    entries_max: usize,
    age_max: Duration,
    counts_age_from_response: bool,
    shares_refresh: bool,
    retention: fn(&V) -> Retention,
    state: Mutex<State<K, V>>,
}

/// What a [`LookupCache`] does with the value of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    /// Later callers get it.
    Keep,
    /// Neither it nor the earlier value is kept. This is for an object that does not exist.
    Discard,
    /// The result is not cached, and the earlier value stays. Use this for a read that has failed.
    KeepEarlier,
}

struct State<K, V> {
    kept: LruCache<K, Kept<V>>,
    /// The keys that callers are waiting for. They are separate from `kept`, so that names which do not exist
    /// evict nothing.
    reading: HashMap<K, Readers<V>>,
}

struct Kept<V> {
    value: V,
    read_at: Instant,
    /// When [`LookupCache::get_or_stale`] reads the value again.
    refresh_at: Instant,
}

struct Readers<V> {
    caller_count: usize,
    reads: Arc<Reads<V>>,
}

/// The reads of one key, numbered from 1.
struct Reads<V> {
    begun_count: AtomicU64,
    /// The number and the value of the last finished read. It is locked during the next one.
    last: tokio::sync::Mutex<Option<(u64, V)>>,
}

/// Counts a caller in [`State::reading`] until it has its value, or is dropped.
struct Waiter<'a, K: Hash + Eq + Borrow<Q>, Q: Hash + Eq + ?Sized, V> {
    state: &'a Mutex<State<K, V>>,
    key: &'a Q,
    reads: Arc<Reads<V>>,
}

impl<K: Hash + Eq, V: Clone> LookupCache<K, V> {
    /// Keeps at most `entries_max` values, each for `age_max` from when its read began.
    #[must_use]
    pub fn new(entries_max: usize, age_max: Duration, retention: fn(&V) -> Retention) -> Self {
        // `LruCache::new` would take the memory for all entries at once.
        let state = Mutex::new(State { kept: LruCache::unbounded(), reading: HashMap::new() });
        Self {
            entries_max,
            age_max,
            counts_age_from_response: false,
            shares_refresh: false,
            retention,
            state,
        }
    }

    /// Keeps nothing, and only lets concurrent callers share reads.
    #[must_use]
    pub fn without_entries() -> Self {
        Self::new(0, Duration::ZERO, |_| Retention::Discard)
    }

    /// Counts the age of a value from the end of its read. Otherwise a cache with a short `age_max` stops
    /// working when a busy cluster takes that long for a read.
    #[must_use]
    pub fn counting_age_from_response(self) -> Self {
        Self { counts_age_from_response: true, ..self }
    }

    /// Lets all callers of [`Self::get_or_stale`] wait for its read. Otherwise all but one get a value of any
    /// age after an idle time.
    #[must_use]
    pub fn sharing_refresh(self) -> Self {
        Self { shares_refresh: true, ..self }
    }

    /// A value that is younger than `age_max`.
    pub async fn get<Q, F>(&self, key: &Q, read: impl FnOnce() -> F) -> V
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
        F: Future<Output = V>,
    {
        let asked_at = Instant::now();
        match self.young_value(key, asked_at) {
            Some(value) => value,
            // Boxed, because work for each message carries this future.
            None => Box::pin(self.share_read(key, Some(asked_at), read)).await,
        }
    }

    /// The value of a read that began after this call. It has every change that was made before the call.
    pub async fn get_fresh<Q, F>(&self, key: &Q, read: impl FnOnce() -> F) -> V
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
        F: Future<Output = V>,
    {
        Box::pin(self.share_read(key, None, read)).await
    }

    /// Looks up a key like [`Self::get`], for work that must continue while the catalog has no leader. One
    /// caller reads an expired value again, and the others use it meanwhile. If that takes longer than `wait`
    /// or ends with [`Retention::KeepEarlier`], the expired value is used for another `age_max`.
    pub async fn get_or_stale<Q, F>(&self, key: &Q, wait: Duration, read: impl FnOnce() -> F) -> V
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
        F: Future<Output = V>,
    {
        let now = Instant::now();
        let stale = match self.state.lock().kept.get_mut(key) {
            Some(kept) if now < kept.refresh_at => return kept.value.clone(),
            Some(kept) => {
                if !self.shares_refresh {
                    kept.refresh_at = now + self.age_max;
                }
                Some(kept.value.clone())
            }
            None => None,
        };
        let reading = Box::pin(self.share_read(key, Some(now), read));
        let Some(stale) = stale else { return reading.await };
        match timeout(wait, reading).await {
            Ok(value) if (self.retention)(&value) != Retention::KeepEarlier => value,
            _ => {
                if let Some(kept) = self.state.lock().kept.get_mut(key) {
                    kept.refresh_at = kept.refresh_at.max(now + self.age_max);
                }
                stale
            }
        }
    }

    /// Drops the value of a key, and that of a read which is under way. Call it after a change.
    pub fn forget<Q: Hash + Eq + ?Sized>(&self, key: &Q)
    where
        K: Borrow<Q>,
    {
        let mut state = self.state.lock();
        state.kept.pop(key);
        state.reading.remove(key);
    }

    /// Invalidates all keys that match, like [`Self::forget`]. It scans every key.
    pub fn forget_where(&self, matches: impl Fn(&K) -> bool) {
        let mut state = self.state.lock();
        state.kept.retain(|key, _| !matches(key));
        state.reading.retain(|key, _| !matches(key));
    }

    fn young_value<Q: Hash + Eq + ?Sized>(&self, key: &Q, asked_at: Instant) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let mut state = self.state.lock();
        let kept = state.kept.get(key)?;
        (asked_at < kept.read_at + self.age_max).then(|| kept.value.clone())
    }

    /// Runs `read`, unless another caller begins a read first. With `young_at`, a kept value that was young
    /// at that time will do, too.
    async fn share_read<Q, F>(&self, key: &Q, young_at: Option<Instant>, read: impl FnOnce() -> F) -> V
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
        F: Future<Output = V>,
    {
        let waiter = Waiter::new(&self.state, key);
        // Numbers, because two readings of a clock may be equal.
        let begun_before = waiter.reads.begun_count.load(Ordering::SeqCst);
        let mut last = waiter.reads.last.lock().await;
        if let Some((_, value)) = last.as_ref().filter(|(number, _)| *number > begun_before) {
            return value.clone();
        }
        if let Some(value) = young_at.and_then(|asked_at| self.young_value(key, asked_at)) {
            return value;
        }
        let number = waiter.reads.begun_count.fetch_add(1, Ordering::SeqCst) + 1;
        let began_at = Instant::now();
        let value = read().await;
        let read_at = if self.counts_age_from_response { Instant::now() } else { began_at };
        self.retain(&waiter, &value, read_at);
        *last = Some((number, value.clone()));
        value
    }

    fn retain<Q>(&self, waiter: &Waiter<'_, K, Q, V>, value: &V, read_at: Instant)
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        let mut state = self.state.lock();
        // If the key was forgotten meanwhile, the value may be from before a change.
        if waiter.readers_in(&mut state).is_none() {
            return;
        }
        let kept = &mut state.kept;
        match (self.retention)(value) {
            Retention::Keep => {
                let refresh_at = read_at + self.age_max;
                kept.put(waiter.key.to_owned(), Kept { value: value.clone(), read_at, refresh_at });
                if kept.len() > self.entries_max {
                    kept.pop_lru();
                }
            }
            Retention::Discard => drop(kept.pop(waiter.key)),
            Retention::KeepEarlier => {}
        }
    }
}

impl<K, V> fmt::Debug for LookupCache<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LookupCache").field("age_max", &self.age_max).finish_non_exhaustive()
    }
}

impl<'a, K: Hash + Eq + Borrow<Q>, Q: Hash + Eq + ?Sized, V> Waiter<'a, K, Q, V> {
    fn new(state: &'a Mutex<State<K, V>>, key: &'a Q) -> Self
    where
        Q: ToOwned<Owned = K>,
    {
        let mut locked = state.lock();
        let readers = locked.reading.entry(key.to_owned()).or_insert_with(|| Readers {
            caller_count: 0,
            reads: Arc::new(Reads { begun_count: AtomicU64::new(0), last: tokio::sync::Mutex::new(None) }),
        });
        readers.caller_count += 1;
        Self { state, key, reads: Arc::clone(&readers.reads) }
    }

    /// `None`: the key was forgotten since this caller came.
    fn readers_in<'s>(&self, state: &'s mut State<K, V>) -> Option<&'s mut Readers<V>> {
        state.reading.get_mut(self.key).filter(|readers| Arc::ptr_eq(&readers.reads, &self.reads))
    }
}

impl<K: Hash + Eq + Borrow<Q>, Q: Hash + Eq + ?Sized, V> Drop for Waiter<'_, K, Q, V> {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        let Some(readers) = self.readers_in(&mut state) else { return };
        readers.caller_count -= 1;
        if readers.caller_count == 0 {
            state.reading.remove(self.key);
        }
    }
}
