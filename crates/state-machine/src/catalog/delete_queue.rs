//! `DeleteQueue`: puts the row into the state `deleting`, after which its shard drops the queue.
//!
//! A topic's subscriptions and bindings are deleted with it, and so are the queues that a queue owns.
//! Standalone subscriptions stay, unless the remaining log of their deleted topic is deleted too.

use super::{Catalog, QueueEntry, QueueState};
use crate::command::DeleteQueue;
use crate::ids::QueueUid;
use crate::reply::{Rejection, Reply};

impl Catalog {
    /// Begins the deletion. A retried call gets the row as long as there is one, then `NotFound`.
    pub(super) fn delete_queue(&mut self, command: &DeleteQueue) -> Result<Reply, Rejection> {
        if let Some(reply) = self.delete_again(command) {
            return Ok(reply);
        }
        let Some(entry) = self.lookup(&command.namespace, &command.name) else {
            return Err(Rejection::NotFound);
        };
        if entry.kind != command.kind || (command.uid != 0 && entry.uid != command.uid) {
            return Err(Rejection::NotFound);
        }
        entry.check_is_no_part()?;
        if !entry.is_deleted() && self.is_log_needed(entry.uid) {
            let topic = entry.clone();
            let deleted: Vec<QueueEntry> =
                self.subscriptions(&topic).filter(|one| !one.is_standalone()).cloned().collect();
            let reply = self.keep_only_log(topic.clone())?;
            deleted.iter().for_each(|subscription| self.delete_own_dead_letter_queue(subscription));
            self.follow_dead_letter_target(&topic);
            self.follow_forward_target(&topic.namespace, &topic.name);
            return Ok(reply);
        }
        let feed = self.feed_of(entry.uid);
        let topics = [entry.standalone_topic(), feed.and_then(QueueEntry::standalone_topic)];
        let dependents = self
            .subscriptions(entry)
            .chain(self.parts_of(entry))
            .chain(feed)
            .map(|one| one.uid)
            .chain(self.owned_by(entry));
        let uids: Vec<QueueUid> = dependents.chain([entry.uid]).collect();
        let deleting =
            |entry: &QueueEntry| QueueEntry { state: QueueState::Deleting.into(), ..entry.clone() };
        let reply = Reply::Queue(Box::new(deleting(entry)));
        let named = entry.uid;
        for uid in uids {
            if let Some(entry) = self.queue(uid).filter(|entry| entry.state() != QueueState::Deleting) {
                let row = if uid != named && self.outlasts_owner(entry) {
                    QueueEntry { owner: String::new(), ..entry.clone() }
                } else {
                    deleting(entry)
                };
                self.put_queue(row.clone());
                self.follow_dead_letter_target(&row);
                self.follow_forward_target(&row.namespace, &row.name);
                self.delete_own_dead_letter_queue(&row);
            }
        }
        for topic in topics.into_iter().flatten() {
            self.release_log(topic);
        }
        Ok(reply)
    }
}
