//! A *window* of ids that are remembered for a time. A queue has three: for deduplication ids, for the
//! request ids of sends, and for those of receives.
//!
//! A window is a log in arrival order with an index into it. Each entry has an *ordinal*, its position since
//! the queue was created. An entry counts until its own expiry, however long it stays in memory: eviction
//! only frees memory, and never comes early.
//!
//! Each checkpoint row holds a *run* of 256 ordinals. Only the newest run changes, unless
//! [`IdWindow::shorten`] changes the times in others.
//!
//! Invariants: the index has exactly the newest entry of each id; if entries arrive with non-decreasing
//! expiries, the first entry is the first to expire.

use std::collections::{BTreeMap, VecDeque};
use std::marker::PhantomData;
use std::ops::Range;

use super::id_index::{IdIndex, ShortOrdinal};
use super::id_log::{IdEntry, IdLog};
use super::values::WindowValue;
use crate::digest;
use crate::ids::{Id128, TimestampMs};
use crate::invariants::ensure;
use crate::queue::collections::lazy::{Lazy, shared_default};
use crate::rows::IdWindowItem;

/// The number of entries in one checkpoint row.
pub(super) const IDS_PER_ROW: u64 = 256;

#[derive(Debug)]
pub(super) struct IdWindow<V> {
    entries: Lazy<Entries>,
    /// The ordinal of the oldest entry.
    pub(super) first: u64,
    pub(super) hash_sum: u64,
    /// The size that counts towards the limits. Unlike the real memory use, it is the same on every replica.
    pub(super) bytes: u64,
    /// Entries with a lower ordinal are in the checkpoint.
    pub(super) clean_below: u64,
    /// The numbers of the runs that have a checkpoint row.
    pub(super) rows: Range<u64>,
    /// The hash seed, which differs between the windows of a queue.
    kind: u64,
    value: PhantomData<V>,
}

/// An entry of a window, expired or not.
pub(super) struct WindowEntry<V> {
    pub(super) id: Id128,
    pub(super) ordinal: u64,
    pub(super) until_ms: TimestampMs,
    pub(super) value: V,
}

#[derive(Debug, Default)]
struct Entries {
    log: IdLog,
    index: IdIndex,
    /// The ordinal and time of each [cut-off](IdWindowItem::CUTOFF_ID): a marker entry that caps the expiry
    /// of all entries before it. A cut-off is dropped when a later one is at least as strict, so both values
    /// ascend.
    cutoffs: VecDeque<(u64, TimestampMs)>,
}

shared_default!(Entries);

impl<V: WindowValue> IdWindow<V> {
    /// Creates an empty window whose next entry gets the ordinal `first`.
    pub(super) fn new(kind: u64, first: u64) -> Self {
        let run = first / IDS_PER_ROW;
        Self {
            entries: Lazy::default(),
            first,
            hash_sum: 0,
            bytes: 0,
            clean_below: first,
            rows: run..run,
            kind,
            value: PhantomData,
        }
    }

    /// The number of entries in memory, including expired ones.
    pub(super) fn len(&self) -> usize {
        self.entries.if_allocated().map_or(0, |entries| entries.log.len())
    }

    pub(super) fn next(&self) -> u64 {
        self.first + self.len() as u64
    }

    /// About how many rows the next checkpoint writes.
    pub(super) fn dirty_runs(&self) -> usize {
        ((self.next() - self.clean_below.min(self.next())) / IDS_PER_ROW + 1) as usize
    }

    /// The entries with these ordinals, none of which may have been evicted.
    pub(super) fn range(&self, ordinals: Range<u64>) -> impl Iterator<Item = (u64, IdEntry<'_>)> {
        ordinals.filter_map(|ordinal| Some((ordinal, self.entries.log.get((ordinal - self.first) as usize)?)))
    }

    /// The value remembered under `id`, unless it has expired.
    pub(super) fn get(&self, id: Id128, now_ms: TimestampMs) -> Option<V> {
        self.newest(id).filter(|entry| entry.until_ms > now_ms).map(|entry| entry.value)
    }

    pub(super) fn newest(&self, id: Id128) -> Option<WindowEntry<V>> {
        let Entries { log, index, .. } = self.entries.if_allocated()?;
        self.at(position_of(index.get(id, id_reader(log, self.first))?, self.first))
    }

    /// The entry at `position`, counted from the oldest one.
    #[inline]
    pub(super) fn at(&self, position: usize) -> Option<WindowEntry<V>> {
        let entry = self.entries.if_allocated()?.log.get(position)?;
        let ordinal = self.first + position as u64;
        Some(WindowEntry {
            id: entry.id,
            ordinal,
            until_ms: self.counts_until(ordinal, entry),
            value: V::unpack(entry),
        })
    }

    /// Remembers an id, superseding any earlier entry for it. Also evicts up to two expired entries, so that
    /// a busy queue needs no sweep.
    pub(super) fn insert(&mut self, id: Id128, expires_ms: TimestampMs, value: &V, now_ms: TimestampMs) {
        let mut steps = 2;
        self.forget(now_ms, &mut steps);
        self.push(id, expires_ms, value);
    }

    /// Appends an entry without evicting any.
    pub(super) fn push(&mut self, id: Id128, expires_ms: TimestampMs, value: &V) {
        let ordinal = self.next();
        let (numbers, extra) = value.pack();
        let entry = IdEntry { id, expires_ms, numbers, extra: &extra };
        self.hash_sum = self.hash_sum.wrapping_add(hash::<V>(self.kind, ordinal, entry));
        self.bytes += counted_bytes::<V>(entry);
        let Entries { log, index, cutoffs } = &mut *self.entries;
        log.push(entry);
        index.insert(id, ordinal as ShortOrdinal, id_reader(log, self.first));
        if id == IdWindowItem::CUTOFF_ID {
            cutoffs.truncate(cutoffs.partition_point(|(_, until_ms)| *until_ms < expires_ms));
            cutoffs.push_back((ordinal, expires_ms));
        }
    }

    /// Caps the expiry of every entry at `until_ms`. This visits all entries, so it is only for rare commands
    /// such as a change of settings.
    pub(super) fn shorten(&mut self, until_ms: TimestampMs) {
        let mut sum = self.hash_sum;
        let mut first_changed = None;
        for (ordinal, entry) in self.range(self.first..self.next()) {
            if entry.expires_ms > until_ms {
                let shortened = IdEntry { expires_ms: until_ms, ..entry };
                sum = sum.wrapping_sub(hash::<V>(self.kind, ordinal, entry));
                sum = sum.wrapping_add(hash::<V>(self.kind, ordinal, shortened));
                first_changed.get_or_insert(ordinal);
            }
        }
        if let Some(changed) = first_changed {
            self.entries.log.shorten(until_ms);
            self.hash_sum = sum;
            self.clean_below = self.clean_below.min(changed);
        }
    }

    /// Evicts expired entries from the front, at most `budget`, and decrements it for each.
    pub(super) fn forget(&mut self, now_ms: TimestampMs, budget: &mut usize) {
        while *budget > 0 && self.due_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            *budget -= 1;
            self.pop();
        }
    }

    /// Evicts the oldest entry. Returns `false` if there was none.
    pub(super) fn pop(&mut self) -> bool {
        let Some(Entries { log, index, cutoffs }) = self.entries.allocated() else { return false };
        let Some(entry) = log.get(0) else { return false };
        self.hash_sum = self.hash_sum.wrapping_sub(hash::<V>(self.kind, self.first, entry));
        self.bytes -= counted_bytes::<V>(entry);
        index.remove(entry.id, self.first as ShortOrdinal, id_reader(log, self.first));
        if cutoffs.front().is_some_and(|(ordinal, _)| *ordinal == self.first) {
            cutoffs.pop_front();
        }
        log.pop();
        self.first += 1;
        self.entries.free_if(|entries| entries.log.len() == 0);
        true
    }

    /// When the oldest entry can be evicted.
    pub(super) fn due_ms(&self) -> Option<TimestampMs> {
        Some(self.counts_until(self.first, self.entries.if_allocated()?.log.get(0)?))
    }

    /// The effective expiry of an entry: its own, capped by the next cut-off after it.
    fn counts_until(&self, ordinal: u64, entry: IdEntry<'_>) -> TimestampMs {
        let cutoffs = &self.entries.cutoffs;
        let next = cutoffs.get(cutoffs.partition_point(|(at, _)| *at < ordinal));
        next.map_or(entry.expires_ms, |(_, until_ms)| entry.expires_ms.min(*until_ms))
    }

    /// Checks the index, and recomputes the hash sum and the size.
    pub(super) fn check(&self) -> Result<(), String> {
        let mut sum = 0_u64;
        let mut bytes = 0;
        let mut newest = BTreeMap::new();
        for (ordinal, entry) in self.range(self.first..self.next()) {
            sum = sum.wrapping_add(hash::<V>(self.kind, ordinal, entry));
            bytes += counted_bytes::<V>(entry);
            newest.insert(entry.id, ordinal as ShortOrdinal);
        }
        ensure((sum, bytes) == (self.hash_sum, self.bytes), "sums of remembered ids are wrong")?;
        let Entries { log, index, .. } = &*self.entries;
        let is_found = |(id, ordinal)| index.get(id, id_reader(log, self.first)) == Some(ordinal);
        let is_right = index.count() == newest.len() && newest.into_iter().all(is_found);
        ensure(is_right, "index of remembered ids is wrong")
    }
}

fn position_of(ordinal: ShortOrdinal, first: u64) -> usize {
    ordinal.wrapping_sub(first as ShortOrdinal) as usize
}

/// The function with which the index reads ids from a log that starts at the ordinal `first`.
fn id_reader(log: &IdLog, first: u64) -> impl Fn(ShortOrdinal) -> Id128 {
    move |ordinal| log.get(position_of(ordinal, first)).map(|entry| entry.id).unwrap_or_default()
}

fn counted_bytes<V: WindowValue>(entry: IdEntry<'_>) -> u64 {
    V::ENTRY_BYTES + entry.extra.len() as u64
}

fn hash<V: WindowValue>(kind: u64, ordinal: u64, entry: IdEntry<'_>) -> u64 {
    digest::words(kind, &[ordinal, entry.id.hi, entry.id.lo, entry.expires_ms, V::hash(entry)])
}

#[cfg(test)]
mod tests {
    use super::super::producers::RecordedResult;
    use super::super::values::Original;
    use super::*;
    use crate::rows::SendResultRow;

    fn id(number: u64) -> Id128 {
        Id128 { hi: number.wrapping_mul(0x9e37_79b9), lo: number }
    }

    /// The upper half cancels the constant of `digest::mix`, so all of these have the hash 0.
    fn colliding_id(number: u64) -> Id128 {
        let id = Id128 { hi: 0x9e37_79b9_7f4a_7c15, lo: number };
        assert_eq!(digest::mix(id.hi, id.lo), 0);
        id
    }

    #[test]
    fn an_id_counts_until_its_time_and_not_a_millisecond_longer() {
        let mut ids = IdWindow::new(1, 0);
        ids.insert(id(1), 100, &Original::plain(7), 0);
        assert_eq!(ids.get(id(1), 99), Some(Original::plain(7)));
        assert_eq!(ids.get(id(1), 100), None);
        ids.insert(id(1), 300, &Original::plain(8), 100);
        assert_eq!(ids.get(id(1), 299), Some(Original::plain(8)));
        ids.check().unwrap();
    }

    #[test]
    fn forgetting_an_outlived_entry_keeps_the_newer_one_of_the_same_id() {
        let mut ids = IdWindow::new(1, 0);
        ids.push(id(2), 500, &Original::plain(1));
        ids.push(id(1), 100, &Original::plain(2));
        ids.push(id(1), 900, &Original::plain(3));
        let mut budget = 10;
        ids.forget(500, &mut budget);
        assert_eq!((budget, ids.len()), (8, 1));
        assert_eq!(ids.get(id(1), 600), Some(Original::plain(3)));
        ids.check().unwrap();
    }

    #[test]
    fn a_window_answers_as_a_map_does_also_if_hashes_collide_and_short_ordinals_wrap() {
        for id_of in [id, colliding_id] {
            let mut ids = IdWindow::new(1, u64::from(u32::MAX) - 1_000);
            let mut expected: BTreeMap<Id128, (TimestampMs, RecordedResult)> = BTreeMap::new();
            for now_ms in 0..60_000 {
                let random = |purpose, bound| digest::words(purpose, &[now_ms]) % bound;
                let id = id_of(1 + random(1, 8_000));
                let live = expected.get(&id).filter(|(until_ms, _)| *until_ms > now_ms);
                assert_eq!(ids.get(id, now_ms).as_ref(), live.map(|(_, value)| value), "at {now_ms}");
                let row = SendResultRow {
                    first: now_ms,
                    count: 1,
                    matched: random(2, 3),
                    ..SendResultRow::default()
                };
                let value = RecordedResult::of_row(row);
                let until_ms = now_ms + random(3, 6_000);
                match random(4, 2_000) {
                    way @ 0..3 => {
                        match way {
                            0 => ids.shorten(until_ms),
                            _ => ids.push(IdWindowItem::CUTOFF_ID, until_ms, &value),
                        }
                        expected.values_mut().for_each(|(own_ms, _)| *own_ms = until_ms.min(*own_ms));
                        ids.check().unwrap();
                    }
                    // The window drains in these phases, so that leaves of the index are joined.
                    _ if now_ms % 20_000 > 12_000 => ids.forget(now_ms, &mut 3),
                    _ => {
                        ids.insert(id, until_ms, &value, now_ms);
                        expected.insert(id, (until_ms, value));
                    }
                }
            }
            while ids.pop() {}
            assert_eq!((ids.bytes, ids.hash_sum), (0, 0));
        }
    }
}
