//! A shard's share of [going back in time](crate::history_gap).

use super::{Machine, mark_touched};
use crate::effects::Effects;
use crate::ids::QueueUid;
use crate::reply::Reply;

impl Machine {
    /// Makes a queue or topic continue after a gap of `span_ms`: nothing that a client holds from before
    /// stays valid, and no number of the lost history is given again. Takes time linear in its leases.
    pub(super) fn skip_gap(&mut self, uid: QueueUid, span_ms: u64, effects: &mut Effects) {
        if let Some(topic) = self.topics.get_mut(&uid) {
            mark_touched(&mut self.touched, topic);
            topic.skip_numbers(span_ms, self.now_ms);
            return;
        }
        self.with_queue(uid, effects, |queue, context| {
            queue.skip_numbers(span_ms, context.now_ms);
            queue.end_all_leases(context);
            Reply::Done
        });
    }
}
