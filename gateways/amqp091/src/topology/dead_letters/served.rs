//! The targets that have a dead letter which still waits for another. Queues remember its id for only five
//! minutes, so they would get it again and again. This is in memory: the next forwarder repeats it once.

use std::collections::BTreeSet;
use std::sync::Arc;

/// Copies that are remembered.
const COPIES_MAX: usize = 65_536;

/// Sequences in the transit queue, each with a target.
#[derive(Default)]
pub(super) struct ServedTargets(BTreeSet<(u64, Arc<str>)>);

impl ServedTargets {
    /// Whether there was room. Parked letters may never come back, so they get only half of it.
    pub(super) fn add(&mut self, sequence: u64, queues: BTreeSet<Arc<str>>, is_parked: bool) -> bool {
        let has_room = self.0.len() + queues.len() <= if is_parked { COPIES_MAX / 2 } else { COPIES_MAX };
        if has_room {
            self.0.extend(queues.into_iter().map(|queue| (sequence, queue)));
        }
        has_room
    }

    pub(super) fn of(&self, sequence: u64) -> impl Iterator<Item = &Arc<str>> {
        self.0.range((sequence, Arc::default())..(sequence + 1, Arc::default())).map(|(_, queue)| queue)
    }

    pub(super) fn take(&mut self, sequence: u64) -> BTreeSet<Arc<str>> {
        let queues: BTreeSet<_> = self.of(sequence).cloned().collect();
        for queue in &queues {
            self.0.remove(&(sequence, Arc::clone(queue)));
        }
        queues
    }
}
