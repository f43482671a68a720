//! How the world makes disks and links steadily slow.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_proto::health::ConditionKind;
use phalanx_raft::Executor;
use phalanx_server::platform::threads::{TaskExecutor, TaskLogDriver};

use super::{SimMachine, World};
use crate::random::Random;
use crate::slowness::{Delay, Slowness};

/// Simulated time that one write with its sync takes on a fast disk.
const SYNC_TIME: Duration = Duration::from_micros(500);
/// Simulated time that a blocking job takes on a fast disk.
const JOB_TIME: Duration = Duration::from_millis(1);

/// How much longer the syncs of one machine take. Clones are of the same disk.
#[derive(Clone)]
pub(super) struct DiskSpeed(Arc<Mutex<(Delay, Random)>>);

impl DiskSpeed {
    pub(super) fn new(random: Random) -> Self {
        Self(Arc::new(Mutex::new((Delay::default(), random))))
    }

    pub(super) fn log_driver(&self) -> TaskLogDriver {
        let speed = self.clone();
        TaskLogDriver { sync_time: Arc::new(move || SYNC_TIME + speed.draw()) }
    }

    fn draw(&self) -> Duration {
        let (delay, random) = &mut *self.0.lock();
        delay.draw(random)
    }
}

impl Executor for DiskSpeed {
    /// Every job counts as one sync, also one that only reads.
    fn blocking(&self, job: Box<dyn FnOnce() + Send>) {
        TaskExecutor { job_time: JOB_TIME + self.draw() }.blocking(job);
    }
}

impl World {
    /// Makes the members as slow as this, from now on. Clients stay close to every node.
    pub fn slow_down(&mut self, slowness: &Slowness) {
        let before = std::mem::replace(&mut self.slowness, *slowness);
        for node in self.member_ids() {
            let machine = &self.nodes[node as usize - 1];
            machine.speed.0.lock().0 = slowness.sync_of(node);
            // A link of turmoil that has had a latency of its own ignores the delays of faults.
            for other in
                (1..node).filter(|other| before.one_way(node, *other) != slowness.one_way(node, *other))
            {
                let other_name = self.nodes[other as usize - 1].name();
                self.network.slow_link(
                    &self.sim,
                    &machine.name(),
                    &other_name,
                    slowness.one_way(node, other),
                );
            }
        }
    }

    /// What the running members say is wrong with them, by node.
    pub fn conditions_of_members(&self) -> impl Iterator<Item = (u64, ConditionKind)> {
        let nodes = self.members().iter().filter_map(SimMachine::node);
        nodes.flat_map(|node| node.conditions().into_iter().map(move |one| (node.node(), one.kind)))
    }

    /// Whether every member runs, is ready, and has a leader for each of its groups.
    pub fn are_members_ready(&self) -> bool {
        let is_ready = |machine: &SimMachine| {
            let Some(node) = machine.node() else { return false };
            node.conditions().iter().all(|one| !one.kind.ends_readiness() && !one.kind.waits_for_group())
        };
        self.members().iter().all(is_ready)
    }
}
