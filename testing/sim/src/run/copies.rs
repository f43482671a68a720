//! What a run does with the copies of its cluster.
//!
//! A copy that was made under load lacks some of what the clients were told, so it is drained by itself. In a
//! *fail-over*, the clients lose their cluster before the copy is made. They go on with the copy, and all
//! rules judge their history as if it were that of one cluster.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::{GROWN_SHARDS, Run};
use crate::history::{CopyKind, EventKind};
use crate::mix::Feature;
use crate::nemesis::FaultTarget as _;
use crate::random::Random;
use crate::script::{self, Outcome};
use crate::world::World;
use crate::{determinism, endings};

/// How long the clients send and misbehave on the copy, before they drain it.
const WORK_ON_COPY: Duration = Duration::from_millis(1_200);

impl Run {
    /// Takes the cluster away from the clients in the middle of their work, and gives them a copy.
    pub(super) fn fail_over(&mut self, copy: CopyKind) -> Outcome {
        self.recorder.add(EventKind::FailOver(copy));
        self.world.withdraw_addresses();
        // If the clocks of the original were ahead, a delay would last that much longer on the copy.
        let is_on_time = |world: &World| world.depth().is_some() && world.time_of_day_is_right();
        self.world.run_until("all groups have leaders with the right time", is_on_time)?;
        if self.world.has_open_shards(GROWN_SHARDS) {
            self.note(Feature::Shards);
        }
        let members = self.world.member_ids();
        let nodes = match copy {
            CopyKind::Backup => {
                let backup = self.world.call("a backup is made", &members, script::back_up)?;
                self.end_original()?;
                self.note(Feature::Backup);
                self.shared.is_restored.store(true, Relaxed);
                vec![endings::start_restored_cluster(&mut self.world, backup)?]
            }
            CopyKind::Standby => {
                self.wait_for_standbys()?;
                self.end_original()?;
                self.note(Feature::Standby);
                let standbys = self.world.standby_ids();
                self.world.call("the standbys are promoted", &standbys, script::promote)?;
                standbys
            }
        };
        self.world.point_addresses_to(&nodes);
        self.note(Feature::FailOver);
        let until = self.world.now() + WORK_ON_COPY;
        self.world.run_until("the clients have worked on the copy", |world| world.now() >= until)
    }

    pub(super) fn wait_for_standbys(&mut self) -> Outcome {
        let count = self.world.standby_ids().len();
        if count == 0 {
            return Ok(());
        }
        let waiting = async move |client| script::wait_for_standbys(client, count).await;
        self.world.call("the standbys are current", &self.world.member_ids(), waiting)
    }

    /// Stops the members. Before that, drains the standbys if they are not for the clients.
    pub(super) fn end_original(&mut self) -> Outcome {
        self.world.stop_sampling();
        self.world.heal_network();
        if self.mix.has(Feature::ColdCopy) {
            let random = Random::new(self.config.seed, 33);
            endings::go_back(&mut self.world, &self.recorder, &self.shared, random)?;
            self.part_regions();
            self.note(Feature::ColdCopy);
        }
        if let Some(parted_us) = self.parted_us {
            endings::promote(&mut self.world, &self.recorder, parted_us)?;
            self.note(Feature::Standby);
        }
        self.world.stop_members();
        Ok(())
    }

    /// Drains the last backup from the time of the faults, unless the clients have the machine for it.
    pub(super) fn end_on_backup(&mut self) -> Outcome {
        let backup = self.shared.backup.lock().take();
        if let Some(backup) = backup.filter(|_| self.mix.successor != Some(CopyKind::Backup)) {
            endings::restore(&mut self.world, &self.recorder, backup)?;
            self.note(Feature::Backup);
        }
        Ok(())
    }

    pub(super) fn part_regions(&mut self) {
        self.world.part_regions();
        self.parted_us = Some(determinism::now_ns() / 1_000);
    }
}
