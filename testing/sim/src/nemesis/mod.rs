//! Faults, and a schedule of them that follows from a seed.
//!
//! The nemesis knows only [`FaultTarget`], so it works on every kind of world.

mod fault;
mod log_rot;
mod membership;
mod plan;

pub use fault::{Fault, FaultTarget, PartitionShape, VictimCount};
pub use log_rot::log_rot_plan;
pub use membership::membership_plan;
pub use plan::{PlannedFault, fail_point_plan, hand_overs, lasting_fault, moves, plan};

use std::collections::BTreeMap;

use crate::random::Random;

/// Carries out a plan of faults.
pub struct Nemesis {
    random: Random,
    plan: Vec<PlannedFault>,
    next: usize,
    /// Faults in force: when they end, ms, and their position in the plan.
    active: Vec<(u64, usize)>,
    /// Nodes that a fault keeps down.
    down: BTreeMap<usize, Vec<u64>>,
    /// The one node whose stored files may be damaged: with a second one, a group could lose its majority.
    damaged: Option<u64>,
    /// The minority that was cut off last.
    minority: Vec<u64>,
}

/// A fault that has begun.
pub struct StartedFault {
    /// Its name.
    pub kind: &'static str,
    /// Which nodes it struck.
    pub detail: String,
}

impl Nemesis {
    /// Carries out `plan`. The seed decides which nodes are struck.
    pub fn new(seed: u64, mut plan: Vec<PlannedFault>) -> Self {
        plan.sort_by_key(|planned| planned.at_ms);
        let random = Random::new(seed, 4);
        Self {
            random,
            plan,
            next: 0,
            active: Vec::new(),
            down: BTreeMap::new(),
            damaged: None,
            minority: Vec::new(),
        }
    }

    /// Ends and begins the faults that are due at `now_ms`. Returns those that have begun.
    pub fn step(&mut self, now_ms: u64, world: &mut dyn FaultTarget) -> Vec<StartedFault> {
        let over: Vec<usize> =
            self.active.iter().filter(|(end, _)| *end <= now_ms).map(|(_, at)| *at).collect();
        self.active.retain(|(end, _)| *end > now_ms);
        for at in over {
            self.end(at, world);
        }
        let mut begun = Vec::new();
        while let Some(planned) = self.plan.get(self.next).copied().filter(|planned| planned.at_ms <= now_ms)
        {
            let at = self.next;
            self.next += 1;
            self.active.push((now_ms + planned.lasts_ms, at));
            let detail = self.begin(at, planned.fault, world);
            begun.push(StartedFault { kind: planned.fault.kind(), detail });
        }
        begun
    }

    /// Whether a fault is in force.
    pub fn is_active(&self) -> bool {
        !self.active.is_empty()
    }

    /// The nodes that a fault keeps down.
    pub fn down_nodes(&self) -> Vec<u64> {
        self.down.values().flatten().copied().collect()
    }

    /// Ends all faults, and starts all nodes.
    pub fn heal(&mut self, world: &mut dyn FaultTarget) {
        self.next = self.plan.len();
        for (_, at) in std::mem::take(&mut self.active) {
            self.end(at, world);
        }
        world.heal_network();
        for node in 1..=world.nodes() {
            world.limit_disk(node, None);
            world.set_clock(node, 0);
            world.start(node);
        }
    }

    fn some_node(&mut self, world: &dyn FaultTarget) -> u64 {
        let random = self.random.within(1..world.nodes() + 1);
        if self.random.chance(60) { world.leader().unwrap_or(random) } else { random }
    }

    fn choose_victims(&mut self, reach: VictimCount, world: &dyn FaultTarget) -> Vec<u64> {
        let first = self.some_node(world);
        let mut nodes: Vec<u64> = (1..=world.nodes()).filter(|node| *node != first).collect();
        self.random.shuffle(&mut nodes);
        nodes.insert(0, first);
        nodes.truncate(match reach {
            VictimCount::One => 1,
            VictimCount::Majority => world.nodes() as usize / 2 + 1,
            VictimCount::All => world.nodes() as usize,
        });
        nodes
    }

    fn begin(&mut self, at: usize, fault: Fault, world: &mut dyn FaultTarget) -> String {
        match fault {
            Fault::Partition(cut) => self.partition(cut, world),
            Fault::Reset => {
                let node = self.some_node(world);
                world.reset(node);
                format!("node {node}")
            }
            Fault::Delay(ms) => {
                world.delay(ms);
                format!("up to {ms} ms")
            }
            Fault::Kill(reach) => {
                let nodes = self.choose_victims(reach, world);
                nodes.iter().for_each(|node| world.kill(*node));
                self.keep_down(at, nodes)
            }
            Fault::PowerCut(reach) => {
                let nodes = self.choose_victims(reach, world);
                for node in &nodes {
                    let writes = self.random.within(0..6);
                    world.cut_power(*node, writes);
                }
                self.keep_down(at, nodes)
            }
            Fault::Clock(ms) => {
                let node = self.some_node(world);
                // One jump in four is that of all clocks, as on a host that was suspended.
                let nodes = if ms % 4 == 0 { 1..=world.nodes() } else { node..=node };
                nodes.clone().for_each(|node| world.set_clock(node, ms));
                format!("nodes {nodes:?} by {ms} ms")
            }
            Fault::FailingSync => {
                let node = self.some_node(world);
                let syncs = self.random.within(0..4);
                world.fail_sync(node, syncs);
                self.keep_down(at, vec![node])
            }
            Fault::FullDisk => {
                let (node, bytes) = (self.some_node(world), self.random.within(0..65_536));
                world.limit_disk(node, Some(bytes));
                format!("node {node}, {bytes} bytes left")
            }
            Fault::BitFlips => {
                let random = self.random.within(1..world.nodes() + 1);
                let node = *self.damaged.get_or_insert(random);
                world.kill(node);
                let detail = world.flip_bits(node, &mut self.random);
                self.keep_down(at, vec![node]);
                detail
            }
            Fault::Transfer => {
                let node = self.random.within(1..world.nodes() + 1);
                world.transfer(node);
                format!("to node {node}")
            }
            Fault::Replace | Fault::Join | Fault::Drain => self.change_members(fault, world),
            Fault::Move(choice) => world.move_queue(None, choice),
            Fault::MoveOf(name, choice) => world.move_queue(Some(name), choice),
            Fault::MinorityCutOff => self.cut_off_minority(world),
            Fault::LogRot => self.rot(at, world),
        }
    }

    fn keep_down(&mut self, at: usize, nodes: Vec<u64>) -> String {
        let text = format!("nodes {nodes:?}");
        self.down.insert(at, nodes);
        text
    }

    fn partition(&mut self, cut: PartitionShape, world: &mut dyn FaultTarget) -> String {
        let first = self.some_node(world);
        let mut others: Vec<u64> = (1..=world.nodes()).filter(|node| *node != first).collect();
        self.random.shuffle(&mut others);
        let minority = world.nodes() as usize / 2;
        let (left, right): (Vec<u64>, Vec<u64>) = match cut {
            PartitionShape::Halves => {
                ([&[first], &others[..minority - 1]].concat(), others[minority - 1..].to_vec())
            }
            PartitionShape::Bridge => (others[..minority].to_vec(), others[minority..].to_vec()),
            PartitionShape::Link => (vec![first], others[..1].to_vec()),
            PartitionShape::Leader | PartitionShape::OneWay => (vec![first], others),
            PartitionShape::Clients => {
                world.cut_clients(first);
                return format!("node {first}");
            }
        };
        for a in &left {
            for b in &right {
                world.cut(*a, *b);
                if cut != PartitionShape::OneWay {
                    world.cut(*b, *a);
                }
            }
        }
        format!("{left:?} | {right:?}")
    }

    fn end(&mut self, at: usize, world: &mut dyn FaultTarget) {
        match self.plan[at].fault {
            Fault::Partition(_) | Fault::Delay(_) | Fault::MinorityCutOff => {
                let is_network = |fault: Fault| {
                    matches!(fault, Fault::Partition(_) | Fault::Delay(_) | Fault::MinorityCutOff)
                };
                let others =
                    self.active.iter().any(|(_, other)| *other != at && is_network(self.plan[*other].fault));
                // Healing affects the whole network, so the last network fault does it.
                if !others {
                    world.heal_network();
                }
            }
            Fault::Kill(_) | Fault::PowerCut(_) | Fault::FailingSync | Fault::BitFlips | Fault::LogRot => {
                for node in self.down.remove(&at).unwrap_or_default() {
                    if !self.down.values().any(|nodes| nodes.contains(&node)) {
                        world.start(node);
                    }
                }
            }
            Fault::Clock(_) => {
                // Clocks are corrected at the very end: a machine may run with a wrong one for long.
            }
            Fault::FullDisk => (1..=world.nodes()).for_each(|node| world.limit_disk(node, None)),
            // These are over at once, or go on by themselves.
            Fault::Reset | Fault::Transfer | Fault::Replace | Fault::Join | Fault::Drain => {}
            Fault::Move(_) | Fault::MoveOf(..) => {}
        }
    }
}
