//! Rebuilds the live-byte count of each value log file from the pointers in the tree (sled or redb). The
//! counts are not stored.
//!
//! Most keys are counted at startup. Rows that a summary covers are counted later, in the background. So
//! startup scans the same part of the tree that its replicas will read, and finds corruption there before
//! they open.
//!
//! Invariant: no file is removed or compacted while any key is uncounted.

use std::collections::VecDeque;

use bytes::Bytes;

use super::pointer::ValuePointer;
use super::{Changes, ValueLogEngine, WriteState, pair_bytes};
use crate::Error;
use crate::checkpoint::engine::Engine;
use crate::checkpoint::frame;
use crate::checkpoint::garbage::KeyRange;
use crate::checkpoint::rows::{SCAN_BYTES, SCAN_PAIRS};
use crate::checkpoint::store_maintenance::{for_each_head, key_after};
use crate::format::Fields;
use crate::keyspace::{self, NEXT_VALUE_FILE, SummaryKey};

/// The number of pairs that one step counts. Checkpoints are blocked during a step.
const STEP_PAIRS: usize = 2 * SCAN_PAIRS;

/// The keys that startup has skipped, as sorted ranges that do not overlap.
#[derive(Default)]
pub(super) struct UncountedKeys(VecDeque<KeyRange>);

impl UncountedKeys {
    fn under_summaries(tree: &dyn Engine) -> Result<Self, Error> {
        let mut covered = Vec::new();
        for_each_head(tree, keyspace::SUMMARIES.0, keyspace::SUMMARIES.1, |key, _| {
            covered.extend(SummaryKey::parse(key).map(|key| key.covered()));
            Ok(())
        })?;
        covered.sort_unstable();
        let mut ranges: VecDeque<KeyRange> = VecDeque::new();
        for (start, end) in covered {
            match ranges.back_mut() {
                Some(last) if start <= last.end => last.end = end.max(std::mem::take(&mut last.end)),
                _ => ranges.push_back(KeyRange { start, end }),
            }
        }
        Ok(Self(ranges))
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let next = self.0.partition_point(|range| &range.end[..] <= key);
        self.0.get(next).is_some_and(|range| &range.start[..] <= key)
    }
}

impl WriteState {
    pub(super) fn count_at_start(&mut self, tree: &dyn Engine) -> Result<(), Error> {
        let decode = |stored: Bytes| Fields::new(&frame::decode(NEXT_VALUE_FILE, &stored).ok()?.1).u64();
        self.stored_next_file = tree.get(NEXT_VALUE_FILE)?.and_then(decode);
        let mut uncounted = UncountedKeys::default();
        // Keys may be skipped only if the next file number is stored. Otherwise only the pointers reveal the
        // number of a missing file, which must not be reused.
        if let Some(number) = self.stored_next_file {
            self.files.skip_numbers_below(number);
            uncounted = UncountedKeys::under_summaries(tree)?;
        }
        let (first, last) = keyspace::ALL_KEYS;
        let starts = std::iter::once(first).chain(uncounted.0.iter().map(|range| &range.end[..]));
        let ends = uncounted.0.iter().map(|range| &range.start[..]).chain([last]);
        for (start, end) in starts.zip(ends) {
            for_each_head(tree, start, end, |key, head| {
                self.count(key, &head.start);
                Ok(())
            })?;
        }
        self.uncounted = uncounted;
        Ok(())
    }

    fn count(&mut self, key: &[u8], stored: &[u8]) {
        self.tree_bytes += pair_bytes(key, stored);
        ValuePointer::decode(key, stored).into_iter().for_each(|pointer| self.files.add_live(pointer));
    }

    /// Adds the next file number to a batch if the tree's copy is out of date. The number is stored from the
    /// first summary on. Returns the number that the tree will have after the batch.
    pub(super) fn store_next_file(&self, changes: &mut Changes, has_summary: bool) -> Option<u64> {
        let number = (has_summary || self.stored_next_file.is_some()).then(|| self.files.next_number())?;
        if self.stored_next_file != Some(number) {
            let stored = frame::encode(NEXT_VALUE_FILE, 1, &number.to_le_bytes());
            changes.insert(NEXT_VALUE_FILE.to_vec(), Some(stored));
        }
        Some(number)
    }
}

impl ValueLogEngine {
    /// Counts some of the keys that startup has skipped. Returns whether there were any.
    pub(super) fn count_step(&self) -> Result<bool, Error> {
        let mut writes = self.writes.lock();
        let mut budget = STEP_PAIRS;
        while budget > 0
            && let Some(range) = writes.uncounted.0.front_mut()
        {
            let pairs = self.tree.scan(&range.start, &range.end, budget, SCAN_BYTES)?;
            match pairs.last() {
                Some((last, _)) => range.start = key_after(&range.start, last)?,
                None => drop(writes.uncounted.0.pop_front()),
            }
            pairs.iter().for_each(|(key, stored)| writes.count(key, stored));
            budget = budget.saturating_sub(pairs.len().max(1));
        }
        Ok(budget < STEP_PAIRS)
    }
}
