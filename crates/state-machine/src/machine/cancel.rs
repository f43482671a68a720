//! `CancelScheduled`: cancels messages that still wait for the time of their first delivery.
//!
//! In a topic, one command cancels them in all subscriptions and bindings, together with the copies that
//! filters made of them.

use std::collections::BTreeSet;

use super::{Machine, mark_touched};
use crate::books::EndReason;
use crate::command::DeleteMessages;
use crate::effects::Effects;
use crate::ids::Sequence;
use crate::limits::PULLS_PER_COMMAND_MAX;
use crate::reply::{Rejection, Reply};

/// Maximum number of messages that all subscriptions together pull from the topic to reach the cancelled
/// ones.
const PULLS_PER_CANCEL_MAX: usize = 4 * PULLS_PER_COMMAND_MAX;

impl Machine {
    /// Returns those of the named messages that can be cancelled, without duplicates.
    pub(super) fn find_scheduled(&self, cancel: &DeleteMessages) -> Result<Vec<Sequence>, Rejection> {
        let queue = self.served_queue(cancel.uid)?;
        queue.check_cancel(cancel.sequences.len())?;
        let now = self.apply_time();
        let mut seen = BTreeSet::new();
        let named = cancel.sequences.iter().copied();
        Ok(named.filter(|sequence| queue.is_scheduled(*sequence, now) && seen.insert(*sequence)).collect())
    }

    pub(super) fn cancel_scheduled(&mut self, cancel: &DeleteMessages, effects: &mut Effects) -> Reply {
        let removed = match self.find_scheduled(cancel) {
            Ok(removed) => removed,
            Err(rejection) => return Reply::Rejected(rejection),
        };
        let mut with_copies = removed.clone();
        // The queues to remove the messages from: the queue itself, or all subscriptions of a topic.
        let mut uids = vec![cancel.uid];
        if let Some(topic) = self.topics.get_mut(&cancel.uid) {
            mark_touched(&mut self.touched, topic);
            with_copies.extend(removed.iter().flat_map(|sequence| topic.copies_of(*sequence)));
            with_copies.iter().for_each(|sequence| topic.drop_scheduled(*sequence, EndReason::Cancelled));
            uids = topic.topic().into_iter().flat_map(|topic| topic.subscriptions()).collect();
        }
        let mut budget = PULLS_PER_CANCEL_MAX;
        for uid in uids {
            self.with_queue(uid, effects, |queue, context| {
                queue.remove_cancelled(context, &with_copies, &mut budget);
                Reply::Done
            });
        }
        Reply::Deleted { removed, leased: Vec::new() }
    }
}
