//! An index of one queue's messages by the hash of one kind of id, such as the correlation id. It lets a
//! selector that names an id read only the candidates instead of the whole queue.
//!
//! Invariant: every live message below `end` that has such an id has an entry. Entries of removed messages
//! and hash collisions do no harm, since each candidate is read and compared.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use phalanx_state_machine::ids::Sequence;

use super::page::PAGE_MESSAGES_MAX;

/// Maximum number of entries in all indexes of a node, about 28 bytes each. Further messages are scanned
/// sequentially.
const ENTRIES_PER_NODE_MAX: usize = 8_000_000;
/// Entries that one step of pruning examines. It must outpace the page that is added between two steps.
const PRUNE_STEP_ENTRIES: usize = 8 * PAGE_MESSAGES_MAX;

pub(super) struct IdIndex {
    /// Messages below this sequence are indexed.
    pub(super) end: Sequence,
    /// Pairs of an id's hash and a message's sequence.
    entries: BTreeSet<(u64, Sequence)>,
    /// The entry at which the current pruning pass continues. `None` between passes.
    prune_from: Option<(u64, Sequence)>,
    /// Number of entries after the last pruning step.
    pruned_len: usize,
    /// The highest number of messages that the queue has had since that step.
    peak_live_count: usize,
    /// Number of entries in all indexes of the node.
    node_entries: Arc<AtomicUsize>,
}

impl IdIndex {
    pub(super) fn new(node_entries: Arc<AtomicUsize>) -> Self {
        Self {
            end: 0,
            entries: BTreeSet::new(),
            prune_from: None,
            pruned_len: 0,
            peak_live_count: 0,
            node_entries,
        }
    }

    /// Whether the node's indexes together have reached [`ENTRIES_PER_NODE_MAX`], so that none is extended.
    pub(super) fn is_full(&self) -> bool {
        self.node_entries.load(Ordering::Relaxed) >= ENTRIES_PER_NODE_MAX
    }

    pub(super) fn insert(&mut self, hash: u64, sequence: Sequence) {
        if self.entries.insert((hash, sequence)) {
            self.node_entries.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The sequences within `range` whose id has this hash, in ascending order.
    pub(super) fn find(&self, hash: u64, range: Range<Sequence>) -> impl Iterator<Item = Sequence> {
        self.entries.range((hash, range.start)..(hash, range.end)).map(|(_, sequence)| *sequence)
    }

    /// Runs one bounded step of removing the entries of messages that are gone. A pass begins only when the
    /// index has grown or the queue has shrunk by about a quarter, so the amortized cost for each message is
    /// constant.
    pub(super) fn prune(&mut self, live_count: usize, is_live: &dyn Fn(Sequence) -> bool) {
        let exceeds = |more: usize, less: usize| more > less + less / 4 + PAGE_MESSAGES_MAX;
        let len = self.entries.len();
        self.peak_live_count = self.peak_live_count.max(live_count);
        // More entries than live messages proves that some are stale. With fewer, growth alone starts a pass
        // only if the node has no room for further entries.
        let has_grown = exceeds(len, self.pruned_len) && (len > live_count || self.is_full());
        let is_due = has_grown || exceeds(self.peak_live_count, live_count);
        let Some(from) = self.prune_from.or(is_due.then_some((0, 0))) else { return };
        let mut rest = self.entries.range(from..).copied();
        let gone: Vec<_> = rest.by_ref().take(PRUNE_STEP_ENTRIES).filter(|(_, at)| !is_live(*at)).collect();
        self.prune_from = rest.next();
        gone.iter().for_each(|entry| _ = self.entries.remove(entry));
        self.node_entries.fetch_sub(gone.len(), Ordering::Relaxed);
        self.pruned_len = self.entries.len();
        self.peak_live_count = live_count;
    }
}

impl Drop for IdIndex {
    fn drop(&mut self) {
        self.node_entries.fetch_sub(self.entries.len(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_keeps_what_is_live_stays_bounded_and_gives_its_entries_back() {
        let node_entries = Arc::new(AtomicUsize::new(0));
        let mut index = IdIndex::new(Arc::clone(&node_entries));
        for sequence in 1..20_000 {
            index.insert(sequence % 7, sequence);
            index.prune(10, &|sequence| sequence <= 10);
            assert!(node_entries.load(Ordering::Relaxed) < 2 * PAGE_MESSAGES_MAX);
        }
        assert!(index.find(3, 0..100).eq([3, 10]));
        drop(index);
        assert_eq!(node_entries.load(Ordering::Relaxed), 0);
    }
}
