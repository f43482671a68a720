//! The runs that begin at a released feature level, and raise it while clients work and faults strike.

use std::time::Duration;

use phalanx_levels::{LEVEL, RELEASED_LEVELS};

use super::{DRAIN_MAX, Run, RunKind};
use crate::invariant::Violation;
use crate::random::Random;
use crate::trace;
use crate::world::World;

/// The purposes of the random numbers for the founding level, and for the time of the upgrade.
const LEVEL_PURPOSE: u64 = 90;
const TIME_PURPOSE: u64 = 91;
/// The pause before the operator tries again. An upgrade is refused while a node does not answer.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(super) fn founding_level(seed: u64) -> u32 {
    *Random::new(seed, LEVEL_PURPOSE).pick(RELEASED_LEVELS)
}

impl Run {
    /// A cluster that began at the newest level would pass, and test no upgrade.
    pub(super) fn check_founding_level(&self) -> Result<(), Violation> {
        let wanted = founding_level(self.config.seed);
        let found = self.world.feature_level();
        if self.config.kind != RunKind::Upgrade || found == Some(wanted) {
            return Ok(());
        }
        let evidence = format!("the cluster has the feature level {found:?} instead of {wanted}");
        Err(Violation { invariant: "founding level".to_owned(), evidence })
    }

    /// Has an operator upgrade the cluster, from some time within the next `within_ms` on.
    pub(super) fn begin_upgrade(&mut self, within_ms: u64) {
        if self.config.kind != RunKind::Upgrade {
            return;
        }
        let wait = Duration::from_millis(Random::new(self.config.seed, TIME_PURPOSE).within(0..within_ms));
        self.world.spawn(&self.world.member_ids(), async move |client| {
            tokio::time::sleep(wait).await;
            while let Err(error) = client.admin().upgrade().await {
                trace::record(&format!("upgrade: {error}"));
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Ok(())
        });
    }

    /// Once the faults are over, the upgrade must succeed.
    pub(super) fn finish_upgrade(&mut self) -> Result<(), Violation> {
        if self.config.kind != RunKind::Upgrade {
            return Ok(());
        }
        let is_raised = |world: &World| world.feature_level() == Some(LEVEL);
        self.wait_until("the feature level is raised", DRAIN_MAX, is_raised)
    }
}
