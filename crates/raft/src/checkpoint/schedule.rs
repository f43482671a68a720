//! When a replica's next checkpoint is due.
//!
//! Each busy queue costs a checkpoint about ten rows, and its messages in flight, which the next checkpoint
//! deletes again. So a shard with many busy queues writes its checkpoints less often. The log has all that
//! they lack, and asks for one when it needs space.

use std::time::Duration;

use crate::RaftOptions;

/// The limits of time and size count once for so many changed queues.
const QUEUES_PER_STRETCH: usize = 16;
/// Keeps the pause well below the 10 s after which a node takes its disk for hung.
const STRETCH_MAX: usize = 4;

/// What has changed since the last checkpoint.
#[derive(Clone, Copy, Default)]
pub(super) struct UnwrittenChanges {
    pub(super) queues: usize,
    pub(super) rows: usize,
    pub(super) bytes: u64,
    pub(super) age: Duration,
    /// Time since the newest of them.
    pub(super) quiet: Duration,
    /// Sends or a restore wait until they are written.
    pub(super) are_awaited: bool,
}

impl UnwrittenChanges {
    pub(super) fn are_due(self, options: &RaftOptions) -> bool {
        let stretch =
            if self.are_awaited { 1 } else { (self.queues / QUEUES_PER_STRETCH).clamp(1, STRETCH_MAX) };
        self.rows >= options.checkpoint_rows
            || self.bytes / stretch as u64 >= options.checkpoint_bytes
            || self.age / stretch as u32 >= options.checkpoint_interval
            || self.quiet >= options.checkpoint_interval
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_busy_queues_put_a_checkpoint_off_but_not_for_long_and_not_if_somebody_waits() {
        let options = RaftOptions::default();
        let few = UnwrittenChanges {
            queues: 31,
            bytes: options.checkpoint_bytes,
            age: options.checkpoint_interval,
            ..UnwrittenChanges::default()
        };
        assert!(few.are_due(&options));
        let many = UnwrittenChanges { queues: 1_000, ..few };
        assert!(!many.are_due(&options));
        assert!(UnwrittenChanges { are_awaited: true, ..many }.are_due(&options));
        assert!(UnwrittenChanges { quiet: many.age, ..many }.are_due(&options));
        assert!(UnwrittenChanges { age: 4 * many.age, ..many }.are_due(&options));
        assert!(UnwrittenChanges { bytes: 4 * many.bytes, ..many }.are_due(&options));
        assert!(UnwrittenChanges { rows: options.checkpoint_rows, ..many }.are_due(&options));
    }
}
