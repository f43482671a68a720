//! The rows of deleted queues that are *draining*: their shard keeps them until the messages that were on
//! their way out have arrived.
//!
//! A full target can make that take any time. So such a row gives up its name, and is not pending until its
//! shard reports that it is drained. It still counts in the quota of its namespace.

use phalanx_levels::Feature;

use super::{Catalog, QueueEntry, QueueState, invalid};
use crate::command::{ConfirmQueue, DeleteQueue};
use crate::ids::QueueUid;
use crate::limits::DRAINING_PREFIX;
use crate::reply::{Rejection, Reply};

/// What becomes of the messages that are on their way out of a deleted queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Draining {
    /// The queue is not known to be draining.
    No = 0,
    /// They wait for their targets.
    Delivers = 1,
    /// An operator has given them up.
    Discards = 2,
}

impl QueueEntry {
    /// Whether it is deleted, accepts no messages any more, and has given up its name.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.draining() != Draining::No
    }
}

impl Catalog {
    /// Frees the name of a draining queue, and those of its subscriptions and bindings. A late or retried
    /// command succeeds without effect.
    pub(super) fn confirm_draining(&mut self, command: ConfirmQueue) -> Result<Reply, Rejection> {
        if !Feature::FinishedTransfers.is_in(self.level()) {
            return Err(Rejection::Unsupported);
        }
        let Some(mut entry) = self.queue(command.uid).cloned() else { return Ok(Reply::Done) };
        if entry.state() != QueueState::Deleting || command.version > entry.version {
            return Err(invalid("the queue is not being deleted, or never had this version"));
        }
        // These rows are found by the name of their topic, which a new topic may take.
        let is_named = |row: &&QueueEntry| row.state() == QueueState::Deleting && !row.is_draining();
        let members: Vec<QueueEntry> = self.subscriptions(&entry).filter(is_named).cloned().collect();
        for member in members {
            self.put_draining(QueueEntry { version: member.version + 1, ..member });
        }
        entry.confirmed_version = entry.confirmed_version.max(command.version);
        if command.version == entry.version {
            entry.arrivals.clear();
        }
        self.put_draining(entry);
        Ok(Reply::Done)
    }

    /// Handles the deletion of a row that is being deleted already; `None` for any other. By the name that a
    /// draining row has got, it discards the messages. By uid, it is how a shard reports a drained queue.
    /// Either way the row is pending again.
    pub(super) fn delete_again(&mut self, command: &DeleteQueue) -> Option<Reply> {
        if !Feature::FinishedTransfers.is_in(self.level()) {
            return None;
        }
        let named = self.lookup(&command.namespace, &command.name);
        let discarded = named.filter(|row| row.is_draining() && [0, row.uid].contains(&command.uid));
        let rows: Vec<QueueEntry> = match discarded {
            Some(entry) => {
                let discarding =
                    |row: &QueueEntry| QueueEntry { draining: Draining::Discards.into(), ..row.clone() };
                let members = self.subscriptions(entry).filter(|row| row.is_draining());
                std::iter::once(entry).chain(members).map(discarding).collect()
            }
            None => {
                let is_meant = |row: &&QueueEntry| {
                    row.state() == QueueState::Deleting
                        && row.namespace == command.namespace
                        && row.kind == command.kind
                };
                self.queue(command.uid).filter(is_meant).cloned().into_iter().collect()
            }
        };
        let uid = rows.first()?.uid;
        for row in rows {
            self.put_queue(QueueEntry { version: row.version + 1, ..row });
        }
        Some(Reply::Queue(Box::new(self.queue(uid)?.clone())))
    }

    /// Stores a row as draining, without all by which clients, gateways and other rows could find it.
    fn put_draining(&mut self, mut entry: QueueEntry) {
        if !entry.is_draining() {
            self.remove_queue(entry.uid);
            entry.set_draining(Draining::Delivers);
            entry.name = self.free_draining_name(&entry.namespace, entry.uid);
            entry.annotations.clear();
            entry.owner.clear();
            entry.topic = None;
            entry.own_settings = None;
            entry.policies.clear();
            // Under its new name, a part would pass for a partitioned queue.
            entry.settings.parts = 0;
        }
        self.put_queue(entry);
    }

    /// The name for a draining row. A user or a restore may have taken the usual one.
    fn free_draining_name(&self, namespace: &str, uid: QueueUid) -> String {
        let mut name = format!("{DRAINING_PREFIX}{uid}");
        let mut attempt = 1;
        while self.lookup(namespace, &name).is_some() {
            attempt += 1;
            name = format!("{DRAINING_PREFIX}{uid}.{attempt}");
        }
        name
    }
}
