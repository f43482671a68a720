//! Read-only queries of the catalog: nodes, Raft groups and queues.

use std::ops::Bound;

use phalanx_canary::Canary;

use super::{Catalog, QueueEntry, QueueState};
use crate::command::{GroupRow, NodeRow, QueueKind};
use crate::ids::{Id128, NodeId, QueueUid, RaftGroupId};

impl Catalog {
    /// The cluster's identity; `None` before `Bootstrap`.
    #[must_use]
    pub fn cluster(&self) -> Option<Id128> {
        self.cluster
    }

    /// All nodes, by number.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeRow> {
        self.nodes.values()
    }

    /// One node.
    #[must_use]
    pub fn node(&self, node: NodeId) -> Option<&NodeRow> {
        self.nodes.get(&node)
    }

    /// All groups, by id, the catalog's own (0) included.
    pub fn groups(&self) -> impl Iterator<Item = &GroupRow> {
        self.groups.values()
    }

    /// One group.
    #[must_use]
    pub fn group(&self, group: RaftGroupId) -> Option<&GroupRow> {
        self.groups.get(&group)
    }

    /// Digest of all nodes and groups: changes whenever one of them does.
    #[must_use]
    pub fn layout_digest(&self) -> u64 {
        self.layout_digest
    }

    /// Whether replicas and leaders are being spread evenly.
    #[must_use]
    pub fn is_balancing(&self) -> bool {
        self.balancing
    }

    /// The row of a name, in whatever state.
    #[must_use]
    pub fn lookup(&self, namespace: &str, name: &str) -> Option<&QueueEntry> {
        self.queue(self.namespaces.get(namespace)?.uid(name)?)
    }

    /// The row of a uid, in whatever state.
    #[must_use]
    pub fn queue(&self, uid: QueueUid) -> Option<&QueueEntry> {
        self.queues.get(&uid).map(Box::as_ref)
    }

    /// Whether a queue of that uid was deleted or is being deleted. `false` for a uid that this copy of the
    /// catalog has not heard of yet.
    #[must_use]
    pub fn is_deleted(&self, uid: QueueUid) -> bool {
        match self.queue(uid) {
            Some(entry) => entry.is_deleted(),
            // The queues of a backup get their names when all of them are loaded.
            None => uid <= self.last_uid && !self.is_being_restored(uid),
        }
    }

    /// Whether a queue of that uid is deleted and its shard has dropped it, so that its targets may forget
    /// it.
    #[must_use]
    pub fn is_dropped(&self, uid: QueueUid) -> bool {
        self.queue(uid).is_none() && self.is_deleted(uid) && !Canary::InboxOutlivesSource.is_planted()
    }

    /// Whether all queues of that restore have their names.
    #[must_use]
    pub fn is_restored(&self, after: QueueUid) -> bool {
        self.restore.is_some_and(|range| range.uids_above == after && range.done)
    }

    fn is_being_restored(&self, uid: QueueUid) -> bool {
        self.restore.is_some_and(|range| !range.done && uid > range.uids_above && uid <= range.uids_through)
    }

    /// All queues, topics, subscriptions and bindings, in whatever state, by uid.
    pub fn queues(&self) -> impl Iterator<Item = &QueueEntry> + Clone {
        self.queues.values().map(Box::as_ref)
    }

    /// Like [`Self::queues`], from the uid `first` on.
    pub fn queues_from(&self, first: QueueUid) -> impl Iterator<Item = &QueueEntry> {
        self.queues.range(first..).map(|(_, entry)| entry.as_ref())
    }

    /// The namespaces following `after` that have a queue or topic, by name.
    pub fn namespaces_after(&self, after: &str) -> impl Iterator<Item = &str> {
        let later = self.namespaces.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        later.map(|(name, _)| name.as_str())
    }

    /// The names of a namespace following `after`, of all kinds and in whatever state, in ascending order.
    pub fn names_after(&self, namespace: &str, after: &str) -> impl Iterator<Item = &str> {
        let names = self.namespaces.get(namespace).map(|names| names.of_all_kinds(Bound::Excluded(after)));
        names.into_iter().flatten().map(|(name, _)| name)
    }

    /// The newest uid that was given; 0: none was.
    #[must_use]
    pub fn last_uid(&self) -> QueueUid {
        self.last_uid
    }

    /// A page: up to `limit` rows of a kind of a namespace with names following `after` (empty = from the
    /// first), by name. Draining rows are left out.
    #[must_use]
    pub fn list(&self, kind: QueueKind, namespace: &str, after: &str, limit: usize) -> Vec<&QueueEntry> {
        self.entries_after(kind, namespace, after).filter(|row| !row.is_draining()).take(limit).collect()
    }

    /// All rows of a kind of a namespace with names following `after`, by name.
    pub(super) fn entries_after(
        &self,
        kind: QueueKind,
        namespace: &str,
        after: &str,
    ) -> impl Iterator<Item = &QueueEntry> {
        let names = self.namespaces.get(namespace).map(|names| names.of_kind(kind, Bound::Excluded(after)));
        names.into_iter().flatten().filter_map(|(_, uid)| self.queue(uid))
    }

    /// Rows whose shard has something left to do: creating, deleting, moving, or newer settings than it has
    /// confirmed. By uid.
    pub fn pending(&self) -> impl Iterator<Item = &QueueEntry> {
        self.pending.iter().filter_map(|uid| self.queue(*uid))
    }

    /// The uids of [`Self::pending`] above `after`, and then the others.
    pub fn pending_after(&self, after: QueueUid) -> impl Iterator<Item = QueueUid> {
        let later = self.pending.range((Bound::Excluded(after), Bound::Unbounded));
        later.chain(self.pending.range(..=after)).copied()
    }

    /// Whether this row is one of [`Self::pending`].
    #[must_use]
    pub fn is_pending(&self, uid: QueueUid) -> bool {
        self.pending.contains(&uid)
    }

    /// Queues of the cluster, in whatever state.
    #[must_use]
    pub fn queue_count(&self) -> usize {
        self.queues.len()
    }
}

/// Whether the shard has something left to do for this row.
pub(super) fn is_pending(entry: &QueueEntry) -> bool {
    (entry.state() != QueueState::Live && !entry.is_draining())
        || entry.confirmed_version < entry.version
        || entry.migration.is_some()
        || entry.previous_shard.is_some()
}
