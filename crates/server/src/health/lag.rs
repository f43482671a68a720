//! Detects whether a replica keeps up with its leader.
//!
//! Lag is measured as the time that the replica takes to apply what its leader has committed. Counting
//! entries would not work, since an entry may hold one small message or megabytes.

use std::time::Duration;

/// A replica that takes longer than this to apply a committed entry counts as behind.
const BEHIND_AFTER: Duration = Duration::from_secs(5);
/// A replica has caught up when it takes at most this long. The gap to [`BEHIND_AFTER`] prevents flapping.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(2);

/// Whether a replica has caught up with its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Lag {
    /// The replica has just been opened.
    #[default]
    Unknown,
    CaughtUp,
    Behind,
}

/// Tracks the lag of one replica.
#[derive(Debug, Default)]
pub(super) struct LagWatch {
    lag: Lag,
    /// A committed entry that the replica has not applied.
    awaited_index: Option<u64>,
    /// How long the replica has waited for that entry, or for a leader.
    waited: Duration,
}

impl LagWatch {
    pub(super) fn lag(&self) -> Lag {
        self.lag
    }

    /// Takes one sample. `committed` is `None` while the replica has no leader, when it may be missing any
    /// number of entries.
    pub(super) fn observe(&mut self, applied: u64, committed: Option<u64>, passed: Duration) {
        self.waited = self.waited.saturating_add(passed);
        if self.waited > BEHIND_AFTER {
            self.lag = Lag::Behind;
        }
        let Some(committed) = committed else { return };
        let has_reached = self.awaited_index.map(|index| applied >= index);
        if applied >= committed || has_reached == Some(true) && self.waited <= CAUGHT_UP_WITHIN {
            self.lag = Lag::CaughtUp;
        }
        if applied >= committed || has_reached != Some(false) {
            self.awaited_index = (applied < committed).then_some(committed);
            self.waited = Duration::ZERO;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lag after each second, for the applied and committed entries at that second.
    fn lags(seconds: impl IntoIterator<Item = (u64, Option<u64>)>) -> Vec<Lag> {
        let mut watch = LagWatch::default();
        let observe = |(applied, committed)| {
            watch.observe(applied, committed, Duration::from_secs(1));
            watch.lag()
        };
        seconds.into_iter().map(observe).collect()
    }

    #[test]
    fn a_replica_that_follows_closely_under_load_is_level_however_many_entries_it_lacks() {
        let lags = lags((1..20).map(|second| (second * 1_000_000, Some((second + 1) * 1_000_000))));
        assert_eq!(lags[0], Lag::Unknown);
        assert!(lags[1..].iter().all(|lag| *lag == Lag::CaughtUp), "{lags:?}");
    }

    #[test]
    fn a_replica_that_installs_one_old_copy_after_the_other_never_is_level() {
        let lags = lags((0..100).map(|second| (second / 25 * 25, Some(second + 20))));
        assert!(lags[6..].iter().all(|lag| *lag == Lag::Behind), "{lags:?}");
    }

    #[test]
    fn an_election_changes_nothing_but_after_a_long_silence_the_replica_must_show_that_it_is_level() {
        let after_silence = |seconds| {
            let silence = std::iter::repeat_n((7, None), seconds);
            lags([(7, Some(7))].into_iter().chain(silence).chain([(7, Some(90)), (90, Some(95))]))
        };
        assert!(after_silence(2).iter().all(|lag| *lag == Lag::CaughtUp));
        assert!(after_silence(9).ends_with(&[Lag::Behind, Lag::CaughtUp]));
    }
}
