//! The queues that a mirror's checks ask about, so that a reader need not ask for each message.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Most queues of a check. The cluster refuses more.
const QUEUES_MAX: usize = 16_384;
/// Checks leave out a queue that no reader has asked about for this long.
const UNUSED_MAX: Duration = Duration::from_secs(2);

/// The checked queues, keyed by uid.
#[derive(Default)]
pub(super) struct CheckedQueues(Mutex<BTreeMap<u64, CheckedQueue>>);

struct CheckedQueue {
    /// Whether the last check has found it.
    is_found: bool,
    /// The first check since a reader has last asked.
    unused_since: Option<Instant>,
}

impl CheckedQueues {
    /// Whether a check has found the queue. Also adds it to the next checks, if there is room.
    pub(super) fn is_found(&self, uid: u64) -> bool {
        let mut queues = self.0.lock();
        if let Some(queue) = queues.get_mut(&uid) {
            queue.unused_since = None;
            return queue.is_found;
        }
        if queues.len() < QUEUES_MAX {
            queues.insert(uid, CheckedQueue { is_found: false, unused_since: None });
        }
        false
    }

    /// Returns the uids to ask about.
    pub(super) fn begin_check(&self) -> Vec<u64> {
        let now = Instant::now();
        let mut queues = self.0.lock();
        queues.retain(|_, queue| now < *queue.unused_since.get_or_insert(now) + UNUSED_MAX);
        queues.keys().copied().collect()
    }

    pub(super) fn finish_check(&self, asked: &[u64], missing: &[u64]) {
        let mut queues = self.0.lock();
        for uid in missing {
            queues.remove(uid);
        }
        for uid in asked {
            if let Some(queue) = queues.get_mut(uid) {
                queue.is_found = true;
            }
        }
    }
}
