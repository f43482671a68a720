//! Decides when a replica's next checkpoint is due: after a number of changed rows or bytes, or after an
//! interval.
//!
//! Each busy queue costs a checkpoint about ten rows, plus its messages in flight, which the next checkpoint
//! deletes again. So a shard with many busy queues multiplies its time and size limits by a *stretch* factor.
//! This risks no data: the log has everything that the checkpoint lacks, and forces a checkpoint when it
//! needs space.

use std::time::Duration;

use crate::RaftOptions;

/// The stretch factor is the number of changed queues divided by this.
const QUEUES_PER_STRETCH: usize = 16;
/// The maximum stretch factor. It keeps the interval well below the 10 s after which a node considers its
/// disk hung.
const STRETCH_MAX: usize = 4;

/// What has changed since the last checkpoint.
#[derive(Clone, Copy, Default)]
pub(super) struct UnwrittenChanges {
    pub(super) queues: usize,
    pub(super) rows: usize,
    pub(super) bytes: u64,
    /// The time since the last checkpoint.
    pub(super) age: Duration,
    /// The time since the newest change.
    pub(super) quiet: Duration,
    /// Whether sends or a restore are waiting for the checkpoint, in which case the limits are not stretched.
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
