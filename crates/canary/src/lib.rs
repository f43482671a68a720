//! Canaries: bugs that are planted on purpose, each in one line of the product, to prove that the simulation
//! and the tests with real processes find them.
//!
//! They exist only in builds with `--cfg phalanx_test`, which `phalanx-sim canaries` and `jepsen canaries`
//! make. There, one of them is planted by name when the process starts. In every other build
//! [`Canary::is_planted`] is the constant `false`, and the binary does not contain the names: a test of
//! `phalanx-cli` checks that. This crate depends on no other, so that all others can use it.
#![deny(missing_docs)]

#[cfg(phalanx_test)]
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

/// A planted bug.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Canary {
    /// The log reports a batch as durable without a sync.
    AckBeforeFsync,
    /// Deduplication ids are missing in checkpoints, snapshots and the digest.
    DedupNotInSnapshot,
    /// The leader's wall clock is used as machine time.
    LeaseByWallClock,
    /// A read does not confirm with a quorum that this replica still leads.
    StaleReads,
    /// A nack does not end the later leases of its group.
    GroupOrderOnNack,
    /// Recovery drops a damaged batch as if it had never been completely written.
    RottenAsTorn,
    /// The next token is not stored: after a restart it is derived from the live leases.
    TokenReused,
    /// A consumer that attaches gets deliveries from remembered effects, even if their leases have ended.
    EffectsTrusted,
    /// A queue's uid is derived from its name, and a dropped queue leaves its data to the next one of that
    /// uid.
    UidConfusion,
    /// A publish skips every seventh message for subscriptions with a pattern or filter.
    FanOutSkips,
    /// The target of a binding does not remember which messages it has already received.
    InboxForgets,
    /// A value is not synced before its pointer is written.
    ValueNotSynced,
    /// A backup reads one shard after the other, also where messages go round between them.
    BackupWithoutCut,
    /// A standby takes an equal index for an equal history.
    StandbyTrustsIndex,
    /// A move does not ask whether the disks have room for its copy.
    MoveWithoutRoom,
    /// The entries of a node itself have fixed sizes, and none is compared with what the log takes.
    EntryBeyondLog,
    /// Two nodes that do not reach each other keep their leaderships.
    BrokenLinkIgnored,
    /// A planned end of a stream drops the auto-acknowledged messages that it has not written yet.
    StreamEndsAtOnce,
    /// A cluster goes on serving after its standby region was promoted.
    ReplacedClusterServes,
    /// A standby may see a message leave one shard before it arrives in the other.
    StandbyTakesAnyOrder,
    /// A node that runs does not repair the damaged rows that it finds.
    DamageIgnored,
    /// A node does not act on what is wrong with it, so it goes on leading while its disk hangs.
    HungDiskLeads,
    /// Connections take file descriptors past the budget.
    DescriptorsUnbounded,
    /// A copy is one whole snapshot, and the entries after it wait in the log of the leader.
    CopyWithoutLog,
    /// The status of a node leaves out what is wrong with it.
    ConditionsWithheld,
    /// The name of an adopted segment is not synced before a pointer into it is written.
    LinkNotSynced,
    /// The log writes over a segment that the value log has adopted.
    LentSegmentReused,
    /// The space of a spare segment is not durable before the segment is lent.
    SpareNotReserved,
    /// A spare segment gets its final name before its first block is synced.
    SpareNotSynced,
    /// The log writes to a spare segment before its final name is synced.
    ReplacementNotSynced,
    /// A start does not sync the names that a killed process has left in the directory of the log.
    StartTrustsNames,
    /// An adopted segment gets new pointers after the value log has begun to remove it.
    RemovedFileAdopted,
    /// The log gives up a spare before the removal of the adopted file is synced.
    RemovalNotSynced,
    /// The timeouts of an election are constants, however long a vote takes.
    ElectionTimerFixed,
    /// The response to a heartbeat is dropped if it arrives after the next heartbeat is due.
    LateHeartbeatDropped,
    /// A target keeps the inbox of a source that was deleted.
    InboxOutlivesSource,
    /// Remembered producers do not count against the memory of the node.
    ProducersUncounted,
}

impl Canary {
    /// Every canary.
    pub const ALL: [Self; 37] = [
        Self::AckBeforeFsync,
        Self::DedupNotInSnapshot,
        Self::LeaseByWallClock,
        Self::StaleReads,
        Self::GroupOrderOnNack,
        Self::RottenAsTorn,
        Self::TokenReused,
        Self::EffectsTrusted,
        Self::UidConfusion,
        Self::FanOutSkips,
        Self::InboxForgets,
        Self::ValueNotSynced,
        Self::BackupWithoutCut,
        Self::StandbyTrustsIndex,
        Self::MoveWithoutRoom,
        Self::EntryBeyondLog,
        Self::BrokenLinkIgnored,
        Self::StreamEndsAtOnce,
        Self::ReplacedClusterServes,
        Self::StandbyTakesAnyOrder,
        Self::DamageIgnored,
        Self::HungDiskLeads,
        Self::DescriptorsUnbounded,
        Self::CopyWithoutLog,
        Self::ConditionsWithheld,
        Self::LinkNotSynced,
        Self::LentSegmentReused,
        Self::SpareNotReserved,
        Self::SpareNotSynced,
        Self::ReplacementNotSynced,
        Self::StartTrustsNames,
        Self::RemovedFileAdopted,
        Self::RemovalNotSynced,
        Self::ElectionTimerFixed,
        Self::LateHeartbeatDropped,
        Self::InboxOutlivesSource,
        Self::ProducersUncounted,
    ];

    /// Its name. Only for tests: if product code used it, the binary would contain it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::AckBeforeFsync => "ack-before-fsync",
            Self::DedupNotInSnapshot => "dedup-not-in-snapshot",
            Self::LeaseByWallClock => "lease-by-wall-clock",
            Self::StaleReads => "stale-reads",
            Self::GroupOrderOnNack => "group-order-on-nack",
            Self::RottenAsTorn => "rotten-as-torn",
            Self::TokenReused => "token-reused",
            Self::EffectsTrusted => "effects-trusted",
            Self::UidConfusion => "uid-confusion",
            Self::FanOutSkips => "fan-out-skips",
            Self::InboxForgets => "inbox-forgets",
            Self::ValueNotSynced => "value-not-synced",
            Self::BackupWithoutCut => "backup-without-cut",
            Self::StandbyTrustsIndex => "standby-trusts-index",
            Self::MoveWithoutRoom => "move-without-room",
            Self::EntryBeyondLog => "entry-beyond-log",
            Self::BrokenLinkIgnored => "broken-link-ignored",
            Self::StreamEndsAtOnce => "stream-ends-at-once",
            Self::ReplacedClusterServes => "replaced-cluster-serves",
            Self::StandbyTakesAnyOrder => "standby-takes-any-order",
            Self::DamageIgnored => "damage-ignored",
            Self::HungDiskLeads => "hung-disk-leads",
            Self::DescriptorsUnbounded => "descriptors-unbounded",
            Self::CopyWithoutLog => "copy-without-log",
            Self::ConditionsWithheld => "conditions-withheld",
            Self::LinkNotSynced => "link-not-synced",
            Self::LentSegmentReused => "lent-segment-reused",
            Self::SpareNotReserved => "spare-not-reserved",
            Self::SpareNotSynced => "spare-not-synced",
            Self::ReplacementNotSynced => "replacement-not-synced",
            Self::StartTrustsNames => "start-trusts-names",
            Self::RemovedFileAdopted => "removed-file-adopted",
            Self::RemovalNotSynced => "removal-not-synced",
            Self::ElectionTimerFixed => "election-timer-fixed",
            Self::LateHeartbeatDropped => "late-heartbeat-dropped",
            Self::InboxOutlivesSource => "inbox-outlives-source",
            Self::ProducersUncounted => "producers-uncounted",
        }
    }

    /// Whether only a fault that the simulation does not have shows this bug. `jepsen canaries` looks for it.
    #[must_use]
    pub const fn needs_real_processes(self) -> bool {
        matches!(
            self,
            Self::DamageIgnored
                | Self::HungDiskLeads
                | Self::DescriptorsUnbounded
                | Self::CopyWithoutLog
                | Self::ConditionsWithheld
        )
    }

    /// Whether only a crash at one certain step shows this bug. The tests of `phalanx-storage` try each step.
    #[must_use]
    pub const fn needs_crash_at_each_step(self) -> bool {
        matches!(
            self,
            Self::LinkNotSynced
                | Self::LentSegmentReused
                | Self::SpareNotReserved
                | Self::SpareNotSynced
                | Self::ReplacementNotSynced
                | Self::StartTrustsNames
                | Self::RemovedFileAdopted
                | Self::RemovalNotSynced
        )
    }

    /// Whether only a cluster's age shows this bug. The test that lives through a year looks for it.
    #[must_use]
    pub const fn needs_age(self) -> bool {
        matches!(self, Self::InboxOutlivesSource | Self::ProducersUncounted)
    }

    /// Whether this bug is in force.
    #[cfg(phalanx_test)]
    #[must_use]
    pub fn is_planted(self) -> bool {
        PLANTED.load(Relaxed) == self as u8
    }

    /// Whether this bug is in force: never, in this build.
    #[cfg(not(phalanx_test))]
    #[inline(always)]
    #[must_use]
    pub const fn is_planted(self) -> bool {
        false
    }

    /// Puts this bug into force, for the whole process.
    #[cfg(phalanx_test)]
    pub fn plant(self) {
        PLANTED.store(self as u8, Relaxed);
    }
}

#[cfg(phalanx_test)]
const NONE: u8 = u8::MAX;
#[cfg(phalanx_test)]
static PLANTED: AtomicU8 = AtomicU8::new(NONE);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_canary_is_listed_under_a_name_of_its_own() {
        let names: BTreeSet<&str> = Canary::ALL.iter().map(|canary| canary.name()).collect();
        assert_eq!(names.len(), Canary::ALL.len());
        for (place, canary) in Canary::ALL.into_iter().enumerate() {
            assert_eq!(canary as usize, place, "the list is in the order of the declarations");
        }
    }

    #[cfg(not(phalanx_test))]
    #[test]
    fn no_canary_is_planted_in_a_normal_build() {
        assert!(Canary::ALL.into_iter().all(|canary| !canary.is_planted()));
    }
}
