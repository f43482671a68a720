//! Queries about a queue as the target of messages from other shards.
//!
//! Before a transaction commits, its node checks that targets on other shards would accept the messages.
//! Before a queue is deleted, its sources must learn which messages it has accepted from them. After a
//! source is deleted, its targets forget it.

use std::ops::Bound;

use super::queues::members;
use super::{Machine, invalid, mark_touched, queue_mut};
use crate::command::{DropQueue, ForgetSources, Send, Transaction, Transferred};
use crate::digest;
use crate::effects::Effects;
use crate::ids::QueueUid;
use crate::limits::SOURCES_MAX;
use crate::queue::{Queue, body_bytes};
use crate::reply::{Rejection, Reply};

/// The capacity that a transaction needs in one target to which it sends through an outbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WantedRoom {
    /// The uid of the target.
    pub uid: QueueUid,
    /// Number of messages.
    pub count: u64,
    /// Total payload bytes.
    pub bytes: u64,
    /// Total body bytes.
    pub body_bytes: u64,
    /// Size of the last payload. A queue that evicts needs space only for the last message.
    pub last_bytes: u64,
}

impl WantedRoom {
    pub(crate) fn add_message(&mut self, payload_bytes: u64, body_bytes: u64) {
        self.count += 1;
        self.bytes += payload_bytes;
        self.body_bytes += body_bytes;
        self.last_bytes = payload_bytes;
    }
}

impl Machine {
    /// The capacity that a transaction needs in the targets of its outboxes, which its own entry does not
    /// check.
    #[must_use]
    pub fn wanted_room(&self, transaction: &Transaction) -> Vec<WantedRoom> {
        let mut all = Vec::new();
        for send in transaction.sends.iter().filter(|send| send.outbox_target != 0) {
            let mut wanted = WantedRoom { uid: send.outbox_target, ..WantedRoom::default() };
            for message in &send.messages {
                wanted.add_message(message.payload.len() as u64, body_bytes(&message.payload).into());
            }
            all.push(wanted);
        }
        for staged in &transaction.staged {
            all.extend(self.queue(staged.uid).map(|outbox| outbox.room_for_staged(staged)));
        }
        all
    }

    /// Checks that a send of this size would fit now. Reserves nothing.
    ///
    /// # Errors
    /// `QueueFull`, `QueueGone` or `Moved`.
    pub fn check_room(&self, wanted: WantedRoom) -> Result<(), Rejection> {
        self.served_queue(wanted.uid)?.check_wanted_room(wanted, self.level)
    }

    /// Checks that no duplicate among these messages would roll back a transaction now. Reserves no id.
    ///
    /// # Errors
    /// `Invalid`, `QueueGone` or `Moved`.
    pub fn check_duplicates(&self, send: &Send) -> Result<(), Rejection> {
        self.served_queue(send.uid)?.check_duplicates(send, self.apply_time())
    }

    /// The last message that a queue, or a topic and its subscriptions, accepted from each source. Also
    /// returns a hash of that list, which is 0 if it is empty. Bindings of this shard are left out, because
    /// their transfers are confirmed in the same entry.
    #[must_use]
    pub fn inboxes(&self, uid: QueueUid) -> (Vec<Transferred>, u64) {
        let mut taken = Vec::new();
        for target in std::iter::once(uid).chain(self.queue(uid).map(members).unwrap_or_default()) {
            for row in self.queue(target).map(Queue::inbox_rows).unwrap_or_default() {
                if row.through != 0 && self.queue(row.source).and_then(Queue::binding_target).is_none() {
                    taken.push(Transferred { uid: row.source, through: row.through, target });
                }
            }
        }
        let sum =
            taken.iter().fold(0, |sum, one| digest::words(261, &[sum, one.uid, one.through, one.target]));
        (taken, sum)
    }

    /// The first queue, topic or subscription above the uid `after` that has inboxes, with their sources.
    #[must_use]
    pub fn next_target(&self, after: QueueUid) -> Option<(QueueUid, Vec<QueueUid>)> {
        let uid = *self.targets.range((Bound::Excluded(after), Bound::Unbounded)).next()?;
        Some((uid, self.queue(uid)?.sources().collect()))
    }

    pub(super) fn forget_sources(&mut self, command: &ForgetSources) -> Reply {
        if command.sources.len() > SOURCES_MAX {
            return invalid("more sources than a target can have");
        }
        if let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, command.uid) {
            mark_touched(&mut self.touched, queue);
            queue.forget_sources(&command.sources);
        }
        // The promotion of a standby must not revive a source from a shard that lags behind this one.
        command.sources.iter().for_each(|source| self.add_source_tombstone(*source));
        Reply::Done
    }

    /// Drops a queue, unless it has accepted more transfers since the caller read [`Self::inboxes`]. Their
    /// sources may not know that yet, and would keep messages that have already arrived. A queue whose own
    /// messages have yet to arrive drains instead.
    pub(super) fn drop_if_inboxes_match(&mut self, command: DropQueue, effects: &mut Effects) -> Reply {
        if self.drain_before_drop(command, effects) {
            return Reply::Draining;
        }
        let (rows, actual) = self.inboxes(command.uid);
        if !rows.is_empty() && command.inboxes_digest.is_some_and(|expected| expected != actual) {
            return Reply::Rejected(Rejection::VersionMismatch { actual });
        }
        self.drop_queue(command.uid, effects)
    }
}
