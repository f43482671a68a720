//! Caches which messages of one queue match which selector.
//!
//! Each distinct selector has a *scan*, which advances through the queue page by page. It examines each
//! message once, and again only if the message's headers change. Consumers with the same selector share a
//! scan. A selector that names ids uses an [`IdIndex`] to skip the other messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use phalanx_state_machine::ids::Sequence;
use phalanx_state_machine::machine::{
    HeaderWatch, IdKey, IdKind, MatchSet, ScannedMessage, Selector, SelectorView,
};
use tonic::Status;

use super::id_index::IdIndex;
use super::page::{PAGE_MESSAGES_MAX, Page, QueueReader};

/// Maximum number of unused scans whose matches are kept.
const UNUSED_SCANS_MAX: usize = 64;

type Indexes = BTreeMap<IdKind, IdIndex>;

/// The scans and id indexes of one queue.
#[derive(Default)]
pub(super) struct Scans {
    /// The scans, keyed by the selector's source string.
    by_text: BTreeMap<String, Scan>,
    indexes: Indexes,
    /// Number of entries in all id indexes of the node.
    node_entries: Arc<AtomicUsize>,
    /// The queue's epoch when the cache was started. While it stays the same, no message is added below the
    /// queue's end.
    epoch: u32,
    /// Number of the current round, to find the least recently used scans.
    round: u64,
    headers: HeaderWatch,
    /// Messages whose headers have changed. They must be examined again before any search gets them.
    pub(super) changed: BTreeSet<Sequence>,
}

/// The progress and the matches of one selector.
pub(super) struct Scan {
    selector: Arc<Selector>,
    /// Messages below this sequence have been examined.
    pub(super) end: Sequence,
    pub(super) matches: MatchSet,
    /// Whether a search needs the scan's matches in this round.
    pub(super) is_wanted: bool,
    used_round: u64,
}

impl Scans {
    pub(super) fn new(node_entries: Arc<AtomicUsize>) -> Self {
        Self { node_entries, ..Self::default() }
    }

    /// Invalidates stale results: everything if the queue's epoch has changed, and otherwise the messages
    /// whose headers have changed.
    pub(super) fn validate(&mut self, view: &SelectorView<'_>) {
        if self.epoch != view.epoch() {
            *self = Self { epoch: view.epoch(), ..Self::new(Arc::clone(&self.node_entries)) };
        }
        self.headers.poll(view, &mut self.changed);
    }

    /// Starts a round: prunes removed messages, and evicts unused scans beyond [`UNUSED_SCANS_MAX`].
    pub(super) fn begin_round(&mut self, view: &SelectorView<'_>) {
        self.validate(view);
        for index in self.indexes.values_mut() {
            index.prune(view.live_count(), &|sequence| view.is_live(sequence));
        }
        let mut unused = Vec::new();
        for scan in self.by_text.values_mut() {
            scan.is_wanted = false;
            view.prune(&mut scan.matches);
            if scan.used_round < self.round {
                unused.push((scan.used_round, Arc::clone(&scan.selector)));
            }
        }
        // Evict selectors with ids first, because the index rebuilds their scans cheaply. The sort puts the
        // scans to keep at the end.
        unused.sort_by_key(|(round, selector)| (selector.ids().is_none(), *round));
        for (_, selector) in unused.iter().rev().skip(UNUSED_SCANS_MAX) {
            self.by_text.remove(selector.text());
        }
        self.round += 1;
    }

    /// Returns the scan of a selector, creating it if necessary, and marks it as used in this round.
    pub(super) fn of(&mut self, selector: &Arc<Selector>) -> &mut Scan {
        if !self.by_text.contains_key(selector.text()) {
            let scan = Scan {
                selector: Arc::clone(selector),
                end: 0,
                matches: MatchSet::default(),
                is_wanted: false,
                used_round: 0,
            };
            self.by_text.insert(selector.text().to_owned(), scan);
        }
        let scan = self.by_text.get_mut(selector.text()).expect("it was there, or was just added");
        scan.used_round = self.round;
        scan
    }

    /// Advances each wanted scan by up to one page towards `end`.
    pub(super) async fn advance(&mut self, queue: &QueueReader, end: Sequence) -> Result<(), Status> {
        self.examine_changed(queue).await?;
        let mut behind: Vec<_> =
            self.by_text.values_mut().filter(|scan| scan.is_wanted && scan.end < end).collect();
        // Sort by position, so that scans which are close together share one page read.
        behind.sort_by_key(|scan| scan.end);
        let mut page = Page::default();
        let kinds: BTreeSet<IdKind> = behind.iter().flat_map(|scan| scan.id_kinds()).collect();
        for kind in kinds {
            let index =
                self.indexes.entry(kind).or_insert_with(|| IdIndex::new(Arc::clone(&self.node_entries)));
            if index.end < end && !index.is_full() {
                if !page.range.contains(&index.end) {
                    page = queue.page(index.end..end, &[]).await?;
                }
                add_ids(index, kind, &page.messages);
                index.end = page.range.end;
            }
        }
        for scan in behind {
            if scan.look_up(queue, &self.indexes, end).await? {
                continue;
            }
            if !page.range.contains(&scan.end) {
                page = queue.page(scan.end..end, &[]).await?;
            }
            scan.examine(&page.messages).await;
            scan.end = page.range.end;
        }
        Ok(())
    }

    /// Examines the messages with changed headers again, for all scans and indexes.
    async fn examine_changed(&mut self, queue: &QueueReader) -> Result<(), Status> {
        while !self.changed.is_empty() {
            let first: Vec<_> = self.changed.iter().copied().take(PAGE_MESSAGES_MAX).collect();
            let page = queue.page(0..first[first.len() - 1] + 1, &first).await?;
            for (kind, index) in &mut self.indexes {
                add_ids(index, *kind, &page.messages);
            }
            for scan in self.by_text.values_mut() {
                // Skip messages beyond the scan's end: such a match would overtake those that the scan has
                // yet to find.
                let count = page.messages.partition_point(|message| message.sequence < scan.end);
                scan.examine(&page.messages[..count]).await;
            }
            self.changed = self.changed.split_off(&page.range.end);
        }
        Ok(())
    }
}

fn add_ids(index: &mut IdIndex, kind: IdKind, messages: &[ScannedMessage]) {
    for message in messages {
        if let Some(hash) = message.id_hash(kind) {
            index.insert(hash, message.sequence);
        }
    }
}

impl Scan {
    fn id_kinds(&self) -> impl Iterator<Item = IdKind> {
        let ids = self.selector.ids().unwrap_or_default().iter();
        ids.filter_map(|id| if let IdKey::Hash(kind, _) = id { Some(*kind) } else { None })
    }

    async fn examine(&mut self, messages: &[ScannedMessage]) {
        for message in messages {
            self.matches.set(message.priority, message.sequence, self.selector.matches(message));
            // Yield now and then, so that a long page does not block the runtime's thread.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Advances the scan by examining only the messages that have the selector's ids, at most one page.
    /// Returns `false` if no index helps, so that the caller must scan sequentially.
    async fn look_up(
        &mut self,
        queue: &QueueReader,
        indexes: &Indexes,
        end: Sequence,
    ) -> Result<bool, Status> {
        let Some(ids) = self.selector.ids() else { return Ok(false) };
        let mut range = self.end..self.id_kinds().map(|kind| indexes[&kind].end).fold(end, Sequence::min);
        if range.is_empty() {
            return Ok(false);
        }
        let mut candidates = BTreeSet::new();
        for id in ids {
            match *id {
                IdKey::Sequence(sequence) => candidates.extend(range.contains(&sequence).then_some(sequence)),
                IdKey::Hash(kind, hash) => {
                    candidates.extend(indexes[&kind].find(hash, range.clone()).take(PAGE_MESSAGES_MAX + 1));
                }
            }
            // Keep the lowest candidates, and end the range at the first one that does not fit into the page.
            while candidates.len() > PAGE_MESSAGES_MAX {
                range.end = candidates.pop_last().unwrap_or(range.end);
            }
        }
        if !candidates.is_empty() {
            let page = queue.page(range, &Vec::from_iter(candidates)).await?;
            self.examine(&page.messages).await;
            range = page.range;
        }
        self.end = range.end;
        Ok(true)
    }
}
