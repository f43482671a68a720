//! Distinguishes a hung disk from a slow one, on which writes still complete from time to time.

use std::time::Duration;

use phalanx_proto::health::{ConditionKind, NodeCondition};

/// The checkpoint store counts as hung when checkpoints are due and no replica has finished one for this
/// long. A checkpoint may have tens of megabytes, so this is longer than the limit for the log.
const CHECKPOINT_STALL_MAX: Duration = Duration::from_secs(10);
/// On a slow disk, a checkpoint may take the time of so many syncs in addition.
const CHECKPOINT_SYNCS: u32 = 10;
/// A disk that hung must work this long before its node may lead again.
const RECOVERY_TIME: Duration = Duration::from_secs(10);

/// One observation of the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DiskSample {
    /// One write to the log has lasted too long.
    pub is_log_stalled: bool,
    /// Some replica has applied entries that its checkpoint lacks.
    pub is_checkpoint_due: bool,
    /// Sum of the indexes of all checkpoints: it changes with each new one.
    pub checkpoint_sum: u64,
    /// What a write to the log usually takes.
    pub sync_time: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum DiskState {
    #[default]
    Works,
    LogHangs,
    CheckpointsHang,
    Recovers {
        left: Duration,
    },
}

/// Tracks the state of a node's disk across observations.
#[derive(Debug, Default)]
pub(super) struct DiskWatch {
    state: DiskState,
    checkpoint_sum: u64,
    checkpoint_stall: Duration,
}

impl DiskWatch {
    pub(super) fn state(&self) -> DiskState {
        self.state
    }

    pub(super) fn observe(&mut self, sample: DiskSample, passed: Duration) {
        let has_moved =
            std::mem::replace(&mut self.checkpoint_sum, sample.checkpoint_sum) != sample.checkpoint_sum;
        let is_waiting = sample.is_checkpoint_due && !has_moved;
        self.checkpoint_stall =
            if is_waiting { self.checkpoint_stall.saturating_add(passed) } else { Duration::ZERO };
        let checkpoint_stall_max = CHECKPOINT_STALL_MAX + sample.sync_time * CHECKPOINT_SYNCS;
        self.state = match self.state {
            _ if sample.is_log_stalled => DiskState::LogHangs,
            _ if self.checkpoint_stall > checkpoint_stall_max => DiskState::CheckpointsHang,
            DiskState::LogHangs | DiskState::CheckpointsHang => DiskState::Recovers { left: RECOVERY_TIME },
            DiskState::Recovers { left } if left > passed => DiskState::Recovers { left: left - passed },
            DiskState::Recovers { .. } | DiskState::Works => DiskState::Works,
        };
    }

    pub(super) fn condition(&self) -> Option<NodeCondition> {
        let hangs = |details| NodeCondition::of_node(ConditionKind::DiskHangs).with_details(details);
        match self.state {
            DiskState::Works => None,
            DiskState::LogHangs => Some(hangs("the log makes no progress")),
            DiskState::CheckpointsHang => Some(hangs("checkpoints make no progress")),
            DiskState::Recovers { .. } => Some(NodeCondition::of_node(ConditionKind::DiskRecovers)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The state after each second, while checkpoints are due and have these sums.
    fn states(sums: impl IntoIterator<Item = u64>) -> Vec<DiskState> {
        let mut watch = DiskWatch::default();
        let observe = |checkpoint_sum| {
            let sample = DiskSample { is_checkpoint_due: true, checkpoint_sum, ..DiskSample::default() };
            watch.observe(sample, Duration::from_secs(1));
            watch.state()
        };
        sums.into_iter().map(observe).collect()
    }

    #[test]
    fn a_slow_store_that_is_never_up_to_date_does_not_hang() {
        assert!(states((0..100).map(|second| second / 9)).iter().all(|state| *state == DiskState::Works));
    }

    #[test]
    fn a_checkpoint_may_take_longer_on_a_disk_with_slow_syncs() {
        let mut watch = DiskWatch::default();
        let sample = DiskSample {
            is_checkpoint_due: true,
            sync_time: Duration::from_secs(2),
            ..DiskSample::default()
        };
        watch.observe(sample, 2 * CHECKPOINT_STALL_MAX);
        assert_eq!(watch.state(), DiskState::Works);
        watch.observe(sample, 2 * CHECKPOINT_STALL_MAX);
        assert_eq!(watch.state(), DiskState::CheckpointsHang);
    }

    #[test]
    fn a_store_that_hung_is_trusted_only_after_it_has_worked_for_a_while() {
        let states = states([0; 11].into_iter().chain(1..=11));
        assert_eq!(states[9..11], [DiskState::Works, DiskState::CheckpointsHang]);
        assert!(states[11..21].iter().all(|state| matches!(state, DiskState::Recovers { .. })), "{states:?}");
        assert_eq!(states[21], DiskState::Works);
    }
}
