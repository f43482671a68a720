//! `ConfirmQueue`: reports that a shard has created, updated or dropped a queue as its catalog row asked.

use super::{Catalog, QueueState};
use crate::command::ConfirmQueue;
use crate::reply::{Rejection, Reply};

impl Catalog {
    /// Moves the row on: creating → live, deleting → gone, settings confirmed up to `version`.
    ///
    /// The catalog's leader retries confirmations that it is not sure of, and they may arrive late. One that
    /// is behind the row succeeds without effect; one for a version that never was is rejected.
    pub(super) fn confirm_queue(&mut self, command: ConfirmQueue) -> Result<Reply, Rejection> {
        let Some(entry) = self.queue(command.uid) else {
            let gone = command.uid != 0 && command.uid <= self.last_uid;
            return if gone { Ok(Reply::Done) } else { Err(Rejection::NotFound) };
        };
        if command.dropped {
            if entry.state() != QueueState::Deleting {
                return Err(Rejection::Invalid("the queue is not being deleted".to_owned()));
            }
            if self.subscriptions(entry).next().is_some() {
                return Err(Rejection::Invalid(
                    "the topic's subscriptions are still being deleted".to_owned(),
                ));
            }
            self.remove_queue(command.uid);
            return Ok(Reply::Done);
        }
        if command.version == 0 || command.version > entry.version {
            return Err(Rejection::Invalid(format!(
                "version {} was never asked for: the newest is {}",
                command.version, entry.version
            )));
        }
        let mut entry = entry.clone();
        entry.confirmed_version = entry.confirmed_version.max(command.version);
        if command.version == entry.version {
            entry.arrivals.clear();
        }
        let is_new = entry.state() == QueueState::Creating;
        if is_new {
            entry.state = QueueState::Live.into();
        }
        self.put_queue(entry);
        if is_new {
            self.inherit_bindings(command.uid);
        }
        Ok(Reply::Done)
    }
}
