//! Bindings: the catalog rows that say which topic feeds which queue or topic. Cycles are rejected, so no
//! message circulates forever.

use std::collections::BTreeMap;

use phalanx_levels::Feature;

use super::{Catalog, QueueEntry, QueueState};
use crate::command::{CreateQueue, QueueKind};
use crate::ids::QueueUid;
use crate::limits::{HOPS_MAX, INBOXES_MAX};
use crate::recogniser::is_binding_by_name;
use crate::reply::Rejection;

/// A direction along the bindings.
#[derive(Clone, Copy)]
enum BindingDirection {
    /// From a topic to what it feeds.
    Downstream,
    /// From a queue or topic to what feeds it.
    Upstream,
}

impl Catalog {
    /// The bindings that feed a queue or topic, in whatever state, by uid.
    pub fn bindings_into(&self, target: QueueUid) -> impl Iterator<Item = &QueueEntry> {
        let uids = self.bindings_by_target.range((target, 0)..=(target, QueueUid::MAX));
        uids.filter_map(|(_, uid)| self.queue(*uid))
    }

    /// The bindings of a topic, in whatever state, by uid.
    pub fn bindings_of(&self, topic: QueueUid) -> impl Iterator<Item = &QueueEntry> {
        let uids = self.bindings_by_topic.range((topic, 0)..=(topic, QueueUid::MAX));
        uids.filter_map(|(_, uid)| self.queue(*uid))
    }

    /// The queue or topic that a new binding of `topic` is to feed, if it may.
    pub(super) fn find_target(
        &self,
        topic: &QueueEntry,
        command: &CreateQueue,
    ) -> Result<QueueUid, Rejection> {
        self.check_target_has_no_parts(&command.namespace, &command.target, "a binding")?;
        let is_new = self.lookup(&command.namespace, &command.name).is_none();
        let target = self.lookup(&command.namespace, &command.target);
        if is_new && target.is_some_and(QueueEntry::is_arriving) {
            return Err(Rejection::Moved);
        }
        let target = target.filter(|target| {
            let state =
                if is_new { target.state() == QueueState::Live && !target.is_deleted() } else { true };
            state && matches!(target.kind(), QueueKind::Queue | QueueKind::Topic)
        });
        let invalid = |text: String| Err(Rejection::Invalid(text));
        let Some(target) = target else {
            return invalid(format!(
                "a binding feeds a queue or a topic of its namespace: {:?} is none",
                command.target
            ));
        };
        if !is_new {
            return Ok(target.uid);
        }
        if self.bindings_into(target.uid).count() >= INBOXES_MAX {
            return invalid(format!("{INBOXES_MAX} bindings feed {:?}, as many as may", target.name));
        }
        let mut hops_below = BTreeMap::new();
        let hops_down = self.longest_path(target.uid, BindingDirection::Downstream, &mut hops_below);
        if hops_below.contains_key(&topic.uid) {
            return invalid(format!(
                "{:?} feeds {:?} already: messages would go round for ever",
                target.name, topic.name
            ));
        }
        let hops =
            self.longest_path(topic.uid, BindingDirection::Upstream, &mut BTreeMap::new()) + 1 + hops_down;
        if hops > HOPS_MAX {
            return invalid(format!("{hops} bindings in a row: at most {HOPS_MAX} are allowed"));
        }
        Ok(target.uid)
    }

    /// Whether a binding feeds whatever queue has the name of its target, from feature level 10 on.
    #[must_use]
    pub fn feeds_by_name(&self, binding: &QueueEntry) -> bool {
        let Some(topic) = topic_of(binding).and_then(|uid| self.queue(uid)) else { return false };
        // With `keep_scheduled`, a binding has staged its messages for one uid.
        is_binding_by_name(topic, binding) && !topic.settings.keep_scheduled
    }

    /// Gives a queue those bindings that feed by name and fed an earlier queue of its name, with their
    /// backlogs. It must be live, because their inboxes are opened next. A queue closes no cycle of bindings.
    pub(super) fn inherit_bindings(&mut self, uid: QueueUid) {
        if !Feature::NamedTargets.is_in(self.level()) {
            return;
        }
        let can_be_fed = |row: &&QueueEntry| {
            row.kind() == QueueKind::Queue && row.state() == QueueState::Live && row.settings.parts == 0
        };
        let Some(queue) = self.queue(uid).filter(can_be_fed) else { return };
        let orphans: Vec<QueueEntry> = self
            .bindings_into_name(queue)
            .filter(|row| row.uid < uid)
            .filter(|row| binding_target(row).is_some_and(|target| self.is_deleted(target)))
            .cloned()
            .collect();
        for mut row in orphans {
            let Some(source) = &mut row.source else { continue };
            self.bindings_by_target.remove(&(source.target, row.uid));
            self.bindings_by_target.insert((uid, row.uid));
            source.target = uid;
            row.version += 1;
            self.put_queue(row);
        }
    }

    /// Rejects a new partitioned queue that a binding waits for, since its messages would never arrive.
    pub(super) fn check_inherits_no_binding(&self, queue: &QueueEntry) -> Result<(), Rejection> {
        match self.bindings_into_name(queue).next() {
            Some(binding) if Feature::NamedTargets.is_in(self.level()) => Err(Rejection::Invalid(format!(
                "the binding {:?} feeds this name, and cannot feed a partitioned queue: end that \
                 subscription first",
                binding.name
            ))),
            _ => Ok(()),
        }
    }

    /// The bindings that feed whatever has the name of this queue.
    fn bindings_into_name<'a>(&'a self, queue: &'a QueueEntry) -> impl Iterator<Item = &'a QueueEntry> {
        self.bindings_by_target_name
            .range((queue.name.clone(), 0)..=(queue.name.clone(), QueueUid::MAX))
            .filter_map(move |(_, uid)| self.queue(*uid))
            .filter(move |row| {
                row.namespace == queue.namespace && !row.is_deleted() && self.feeds_by_name(row)
            })
    }

    /// The number of bindings on the longest path from this queue or topic. `seen` caches it for every node
    /// on the way.
    fn longest_path(
        &self,
        from: QueueUid,
        direction: BindingDirection,
        seen: &mut BTreeMap<QueueUid, usize>,
    ) -> usize {
        if let Some(hops) = seen.get(&from) {
            return *hops;
        }
        // Noted before its bindings are followed: this ends even if there were a cycle.
        seen.insert(from, 0);
        let next: Vec<QueueUid> = match direction {
            BindingDirection::Downstream => self.bindings_of(from).filter_map(binding_target).collect(),
            BindingDirection::Upstream => self.bindings_into(from).filter_map(topic_of).collect(),
        };
        let hops = next.into_iter().map(|uid| 1 + self.longest_path(uid, direction, seen)).max().unwrap_or(0);
        seen.insert(from, hops);
        hops
    }
}

fn topic_of(entry: &QueueEntry) -> Option<QueueUid> {
    entry.source.as_ref().map(|source| source.topic)
}

/// The queue or topic that a binding feeds.
pub(super) fn binding_target(entry: &QueueEntry) -> Option<QueueUid> {
    entry.source.as_ref().map(|source| source.target).filter(|target| *target != 0)
}
