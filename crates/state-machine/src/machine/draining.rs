//! Keeps a deleted queue until the messages that are on their way out have arrived: see `queue::draining`.
//!
//! A topic drains with all its subscriptions and bindings if one of them does, and is dropped after them.

use phalanx_levels::Feature;

use super::{Machine, TransferRoute, mark_touched};
use crate::command::DropQueue;
use crate::effects::Effects;
use crate::ids::{QueueUid, TimestampMs};
use crate::queue::{ApplyContext, Queue};

/// A route on which messages wait to leave a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Departures {
    /// Their source and target.
    pub route: TransferRoute,
    /// Whether the source is a binding.
    pub is_binding: bool,
    /// No message that waits now will have a higher transfer number.
    pub last_number: u64,
}

impl Machine {
    /// The wall-clock time at which a draining queue was deleted; `None` for any other.
    #[must_use]
    pub fn draining_since_ms(&self, uid: QueueUid) -> Option<TimestampMs> {
        self.queue(uid)?.draining_since_ms()
    }

    /// Whether this is a draining binding whose backlog takes room from the publishers of its topic.
    #[must_use]
    pub fn holds_up_publishers(&self, uid: QueueUid) -> bool {
        let binding = self.queue(uid).filter(|queue| queue.is_draining() && queue.binding_target().is_some());
        binding.and_then(|binding| self.topic_of(binding)).is_some_and(|topic| !topic.is_deleted_topic())
    }

    /// What is on its way out of a queue, or out of the subscriptions and bindings of a topic.
    #[must_use]
    pub fn departures(&self, uid: QueueUid) -> Vec<Departures> {
        let mut all = Vec::new();
        for queue in self.with_subscriptions(uid).into_iter().filter_map(|member| self.queue(member)) {
            let is_binding = queue.binding_target().is_some();
            let last_number = queue.last_departure_number(self.topic_of(queue));
            for target in queue.transfer_targets() {
                let route = TransferRoute { source: queue.uid(), target };
                all.push(Departures { route, is_binding, last_number });
            }
        }
        all
    }

    /// The [`Self::departures`] of a queue or subscription that are dead letters or moved messages. Unlike
    /// the backlog of one that forwards, they have left it as far as clients know.
    #[must_use]
    pub fn dead_letter_departures(&self, uid: QueueUid) -> Vec<Departures> {
        let Some(queue) = self.queues.get(&uid) else { return Vec::new() };
        let mut all = self.departures(uid);
        all.retain(|one| !one.is_binding && one.route.target != queue.settings().forward_to_uid);
        all
    }

    /// Makes a queue drain instead of being dropped, if it must. Returns whether it stays.
    pub(super) fn drain_before_drop(&mut self, command: DropQueue, effects: &mut Effects) -> bool {
        if !Feature::FinishedTransfers.is_in(self.level) || command.inboxes_digest.is_none() {
            return false;
        }
        let all = self.with_subscriptions(command.uid);
        // The catalog waits for the report of a draining subscription, so that must not go with its topic.
        let must_stay = |queue: &Queue| {
            queue.departure_count() > 0 || (queue.uid() != command.uid && queue.is_draining())
        };
        if !all.iter().filter_map(|uid| self.queue(*uid)).any(must_stay) {
            return false;
        }
        let now = self.apply_time();
        for uid in all {
            if !self.draining.insert(uid) {
                continue;
            }
            if let Some(topic) = self.topics.get_mut(&uid) {
                mark_touched(&mut self.touched, topic);
                topic.begin_draining(&mut ApplyContext::new(now, effects, None));
            } else {
                self.with_queue(uid, effects, Queue::begin_draining);
            }
            // The recount opens the routes again, which wakes a leader that waits for a deleted target.
            self.set_routes(uid, &[]);
        }
        true
    }

    /// Whether a queue has expired or is draining, and so accepts no messages and no calls of clients.
    pub(super) fn has_ended(&self, uid: QueueUid) -> bool {
        self.expired.contains(&uid) || self.draining.contains(&uid)
    }
}
