//! Tracks the deduplication ids that a copy has sent.
//!
//! A queue can hold several messages with the same id, if they were sent further apart than its window, or
//! belong to different groups of a partitioned queue. Their copies arrive together, and the target would keep
//! only one.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};

use phalanx_client::Message;
use phalanx_client::headers::deduplication::ALIAS;

/// Minimum number of ids that are remembered. A queue does not remember more than that.
const IDS_MIN: usize = 1_000_000;

pub(super) struct CopiedIds {
    /// Whether ids are scoped to their ordering group, as in a partitioned target.
    is_by_group: bool,
    hasher: RandomState,
    /// Hashes suffice: a collision costs a message its id, and nothing else.
    newer: HashSet<u64>,
    older: HashSet<u64>,
    /// Number of messages whose id was removed.
    pub(super) removed_count: u64,
}

impl CopiedIds {
    pub(super) fn new(is_by_group: bool) -> Self {
        Self {
            is_by_group,
            hasher: RandomState::new(),
            newer: HashSet::new(),
            older: HashSet::new(),
            removed_count: 0,
        }
    }

    /// Removes the id of a message that the target would treat as a duplicate of an earlier copy.
    pub(super) fn make_distinct(&mut self, message: &mut Message) {
        if message.deduplication_id.is_empty() {
            return;
        }
        // The alias header may contain the id of an earlier copy.
        message.headers.remove(ALIAS);
        let group = self.is_by_group.then_some(&message.group);
        let hash = self.hasher.hash_one((group, &message.deduplication_id));
        if self.older.contains(&hash) || !self.newer.insert(hash) {
            message.deduplication_id.clear();
            self.removed_count += 1;
        } else if self.newer.len() == IDS_MIN {
            self.older = std::mem::take(&mut self.newer);
        }
    }
}
