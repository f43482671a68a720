//! Frees the memory that a queue does not need while it is idle.
//!
//! An emptied map keeps its last node, and a vector keeps its capacity. Together that is several times the
//! size of a new queue. They are freed after a checkpoint and not in `apply`, where a busy queue would need
//! them again at once. Nothing here changes the replicated state.

use crate::queue::Queue;
use crate::queue::store::idempotency::Idempotency;

impl Queue {
    pub(in crate::queue) fn shrink(&mut self) {
        self.messages.shrink();
        self.consumers.shrink();
        if let Some(idempotency) = self.idempotency.allocated() {
            idempotency.shrink();
        }
        self.idempotency.free_if(Idempotency::is_unused);
        self.inboxes.free_if(|inboxes| inboxes.len() == 0 && inboxes.epoch() == 0);
        self.schedules.free_if(|schedules| schedules.len() == 0 && schedules.dirty_rows() == 0);
        self.group_states.free_if(|states| states.is_empty() && states.dirty_rows() == 0);
        if let Some(topic) = self.topic_mut() {
            topic.pack();
        }
    }
}
