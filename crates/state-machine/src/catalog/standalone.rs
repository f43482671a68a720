//! Standalone subscriptions: they are named `/name`, can be in any namespace, and outlive their topic (ADR
//! 0058).
//!
//! No topic has an empty name, so no other subscription has such a name. A deleted topic that still has
//! standalone subscriptions is renamed, accepts no messages, and is dropped with the last of them.

use std::collections::BTreeSet;

use phalanx_levels::Feature;

use super::{Catalog, QueueEntry, QueueState, invalid};
use crate::command::{CreateQueue, QueueKind};
use crate::ids::QueueUid;
use crate::reply::{Rejection, Reply};

/// The prefix before the uid in the name of a deleted topic.
const DELETED_PREFIX: &str = "~deleted.";

/// The topic of a standalone subscription. Stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicName {
    /// Its namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// Finds the subscriptions that are not named after their topics: standalone and draining ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StandaloneIndex {
    by_topic: BTreeSet<(QueueUid, QueueUid)>,
    draining_by_topic: BTreeSet<(QueueUid, QueueUid)>,
}

impl StandaloneIndex {
    pub(super) fn insert(&mut self, entry: &QueueEntry) {
        if let Some(topic) = entry.standalone_topic() {
            self.by_topic.insert((topic, entry.uid));
        } else if let Some(source) = entry.source.as_ref().filter(|_| entry.is_draining()) {
            self.draining_by_topic.insert((source.topic, entry.uid));
        }
    }

    pub(super) fn remove(&mut self, entry: &QueueEntry) {
        if let Some(source) = &entry.source {
            self.by_topic.remove(&(source.topic, entry.uid));
            self.draining_by_topic.remove(&(source.topic, entry.uid));
        }
    }
}

/// Whether a full name has the form `/NAME` of a standalone subscription.
#[must_use]
pub fn is_standalone_name(name: &str) -> bool {
    name.strip_prefix('/').is_some_and(|own| !own.is_empty() && !own.contains('/'))
}

impl QueueEntry {
    /// Whether it is a standalone subscription.
    #[must_use]
    pub fn is_standalone(&self) -> bool {
        self.kind() == QueueKind::Subscription && is_standalone_name(&self.name)
    }

    /// Whether it is being deleted, or is the log of a deleted topic.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.state() == QueueState::Deleting || self.settings.topic_deleted
    }

    pub(super) fn standalone_topic(&self) -> Option<QueueUid> {
        self.source.as_ref().filter(|_| self.is_standalone()).map(|source| source.topic)
    }
}

impl Catalog {
    /// The standalone subscriptions of a topic, of all namespaces and in whatever state, by uid.
    pub fn standalone_subscriptions(&self, topic: QueueUid) -> impl Iterator<Item = &QueueEntry> {
        let uids = self.standalone.by_topic.range((topic, 0)..=(topic, QueueUid::MAX));
        uids.filter_map(|(_, uid)| self.queue(*uid))
    }

    /// The draining subscriptions and bindings of a topic, by uid.
    pub(super) fn draining_subscriptions(&self, topic: QueueUid) -> impl Iterator<Item = &QueueEntry> {
        let uids = self.standalone.draining_by_topic.range((topic, 0)..=(topic, QueueUid::MAX));
        uids.filter_map(|(_, uid)| self.queue(*uid))
    }

    /// Whether the command creates a standalone subscription. Below the feature level such a name is
    /// rejected, as older replicas reject it.
    pub(super) fn creates_standalone(&self, command: &CreateQueue) -> bool {
        command.kind() == QueueKind::Subscription
            && is_standalone_name(&command.name)
            && Feature::Standalone.is_in(self.level())
    }

    /// Whether a standalone subscription needs the log of this topic.
    pub(super) fn is_log_needed(&self, topic: QueueUid) -> bool {
        self.standalone_subscriptions(topic).any(|one| !one.is_deleted())
    }

    /// Deletes a topic, its bindings and its other subscriptions, and keeps its log.
    pub(super) fn keep_only_log(&mut self, mut topic: QueueEntry) -> Result<Reply, Rejection> {
        let name = format!("{DELETED_PREFIX}{}", topic.uid);
        let mut rows: Vec<QueueEntry> =
            self.subscriptions(&topic).filter(|row| !row.is_draining()).cloned().collect();
        for row in &mut rows {
            row.topic = None;
            if !row.is_standalone() {
                // A migration finds it by the name of its topic, until its shard has dropped it.
                row.name = format!("{name}/{}", row.uid);
                row.state = QueueState::Deleting.into();
            }
        }
        topic.name = name;
        topic.version += 1;
        topic.annotations.clear();
        topic.settings.topic_deleted = true;
        rows.push(topic.clone());
        let mut renamed = rows.iter().filter(|row| !row.is_standalone());
        if let Some(taken) = renamed.find_map(|row| self.lookup(&row.namespace, &row.name)) {
            return Err(invalid(format!(
                "the topic's log needs the name {:?}: delete that first",
                taken.name
            )));
        }
        for row in rows {
            self.remove_queue(row.uid);
            self.put_queue(row);
        }
        Ok(Reply::Queue(Box::new(topic)))
    }

    /// Drops the log of a deleted topic, unless a subscription still needs it.
    pub(super) fn release_log(&mut self, topic: QueueUid) {
        let log = self.queue(topic).filter(|log| log.settings.topic_deleted && !self.is_log_needed(topic));
        if let Some(log) = log {
            self.put_queue(QueueEntry { state: QueueState::Deleting.into(), ..log.clone() });
        }
    }
}
