//! The rule `slowness-is-named`: a node whose disk or link is clearly slow says so, and no other node does.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use phalanx_proto::health::ConditionKind;

use crate::slowness::Slowness;
use crate::world::World;

/// Every sync or round trip that takes this long must be reported.
const CLEARLY_SLOW: Duration = Duration::from_millis(250);
/// No sync or round trip below this may be reported. A write can wait for the sync before its own.
const CLEARLY_FAST: Duration = Duration::from_millis(60);
/// How often the conditions are read, as a monitor would.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The conditions that nodes have reported so far, with the node.
#[derive(Default)]
pub(super) struct SeenConditions {
    seen: RefCell<BTreeSet<(u64, ConditionKind)>>,
    next_look: Cell<Duration>,
}

impl SeenConditions {
    pub(super) fn look(&self, world: &World) {
        if world.now() >= self.next_look.get() {
            self.next_look.set(world.now() + LOOK_INTERVAL);
            self.seen.borrow_mut().extend(world.conditions_of_members());
        }
    }

    pub(super) fn check(&self, slowness: &Slowness, nodes: u64) -> Result<(), String> {
        for node in 1..=nodes {
            let links = (1..=nodes).filter(|other| *other != node).map(|other| slowness.one_way(node, other));
            let one_way = links.max_by_key(|delay| delay.usual).unwrap_or_default();
            let sync = slowness.sync_of(node);
            let times = [
                (ConditionKind::SlowDisk, sync.shortest(), sync.longest()),
                (ConditionKind::SlowLink, one_way.shortest() * 2, one_way.longest() * 2),
            ];
            for (kind, shortest, longest) in times {
                let is_reported = self.seen.borrow().contains(&(node, kind));
                if is_reported && longest < CLEARLY_FAST {
                    return Err(format!("node {node} has reported {} without a reason", kind.name()));
                }
                if !is_reported && shortest >= CLEARLY_SLOW {
                    return Err(format!("node {node} has never reported {}", kind.name()));
                }
            }
        }
        Ok(())
    }
}
