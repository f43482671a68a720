//! Enqueues scheduled messages when they are due.
//!
//! The sweep only marks such a message as due, because its payload may not be in memory. The leader finds it
//! with the queries here, reads the payload, and proposes an `EnqueueDue` command that carries it.

use std::ops::Bound::{Excluded, Unbounded};

use super::binding_transfer::Cascade;
use super::{Machine, invalid, mark_touched, queue_gone, queue_mut};
use crate::command::EnqueueDue;
use crate::effects::Effects;
use crate::ids::{QueueUid, Sequence};
use crate::limits::{ENQUEUE_MESSAGES_MAX, SEND_BYTES_MAX};
use crate::queue::ApplyContext;
use crate::reply::{Payload, Reply};

impl Machine {
    /// Whether any message waits for an [`EnqueueDue`].
    #[must_use]
    pub fn has_due_messages(&self) -> bool {
        !self.enqueuing.is_empty()
    }

    /// Up to `count_max` queues and topics with due messages. The list starts after the uid `after` and wraps
    /// around, so that no queue starves.
    #[must_use]
    pub fn queues_with_due_messages(&self, after: QueueUid, count_max: usize) -> Vec<QueueUid> {
        let later = self.enqueuing.range((Excluded(after), Unbounded));
        later.chain(self.enqueuing.range(..=after)).take(count_max).copied().collect()
    }

    /// The messages for the next [`EnqueueDue`] of a queue or topic: at most `bytes_max` of payload, unless
    /// the first one is larger.
    #[must_use]
    pub fn due_messages(&self, uid: QueueUid, bytes_max: u64) -> Vec<(Sequence, Payload)> {
        self.queue(uid).map(|queue| queue.due_messages(bytes_max)).unwrap_or_default()
    }

    pub(super) fn enqueue_due(&mut self, command: &EnqueueDue, effects: &mut Effects) -> Reply {
        let bytes: u64 = command.messages.iter().map(|message| message.payload.len() as u64).sum();
        if command.messages.len() > ENQUEUE_MESSAGES_MAX || bytes > SEND_BYTES_MAX {
            return invalid("more messages or bytes than one command may enqueue");
        }
        if self.queue(command.uid).is_some_and(|queue| !queue.has_due_messages()) {
            return Reply::Done;
        }
        // A scheduled copy is for one subscription only. The others must skip it, which a cursor cannot do.
        self.replace_cursors_with_matches(command.uid);
        let now = self.apply_time();
        let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, command.uid) else {
            return queue_gone();
        };
        mark_touched(&mut self.touched, queue);
        queue.enqueue_due(&mut ApplyContext::new(now, effects, None), &command.messages);
        let routes = queue.take_routes();
        let mut cascade = Cascade::default();
        self.notify_subscriptions(command.uid, &routes, &mut cascade, effects);
        self.run_cascade(cascade, effects);
        Reply::Done
    }
}
