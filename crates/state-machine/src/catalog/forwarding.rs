//! Resolves the setting `forward_to`, which follows a name. Its uid is that of the queue or topic that has
//! the name now, or else 0.

use phalanx_levels::Feature;

use super::{Catalog, QueueEntry};
use crate::ids::QueueUid;
use crate::recogniser::feed_name;

/// Namespace, name of the target, and the queue or subscription that forwards to it.
pub(super) type Forwarding = (String, String, QueueUid);

impl QueueEntry {
    pub(super) fn forwarding(&self) -> Option<Forwarding> {
        let target = &self.settings.forward_to;
        (!target.is_empty()).then(|| (self.namespace.clone(), target.clone(), self.uid))
    }
}

impl Catalog {
    /// The uid to forward to under this name; 0 if no queue or topic has the name, or if that rejects
    /// forwarded messages.
    pub(super) fn forward_target(&self, namespace: &str, name: &str) -> QueueUid {
        let target = self
            .lookup(namespace, name)
            .filter(|one| (one.source.is_none() || self.can_be_fed(one)) && !one.is_deleted());
        target.filter(|target| !target.settings.refuses_forwarded).map_or(0, |target| target.uid)
    }

    /// The *feed* of a subscription, which brings it the messages of a second topic, and is deleted with it.
    pub(super) fn feed_of(&self, uid: QueueUid) -> Option<&QueueEntry> {
        let row = self.queue(uid).filter(|row| self.can_be_fed(row))?;
        let feed = self.lookup(&row.namespace, &feed_name(&row.name))?;
        (feed.settings.forward_to == row.name && !feed.is_deleted()).then_some(feed)
    }

    fn can_be_fed(&self, row: &QueueEntry) -> bool {
        Feature::NamedTargets.is_in(self.level()) && row.origin().may_have_feed
    }

    /// Updates all that forward to a name, after a queue or topic got it or gave it up.
    pub(super) fn follow_forward_target(&mut self, namespace: &str, name: &str) {
        if self.forwardings.is_empty() {
            return;
        }
        let target = self.forward_target(namespace, name);
        let key = |uid| (namespace.to_owned(), name.to_owned(), uid);
        let sources = self.forwardings.range(key(0)..=key(QueueUid::MAX));
        let outdated: Vec<QueueEntry> = sources
            .filter_map(|(.., uid)| self.queue(*uid))
            .filter(|row| !row.is_deleted() && row.settings.forward_to_uid != target)
            .cloned()
            .collect();
        for mut row in outdated {
            row.version += 1;
            row.settings.forward_to_uid = target;
            if let Some(own) = &mut row.own_settings {
                own.forward_to_uid = target;
            }
            self.put_queue(row);
        }
    }
}
