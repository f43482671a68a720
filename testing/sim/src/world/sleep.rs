//! Shards that are added while faults strike, and shards that sleep.
//!
//! The rule `no-lost-wake-up`: no follower sleeps for longer than an election timeout without its leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use phalanx_raft::RaftOptions;

use super::host::AdminCommand;
use super::{SimMachine, World};

/// Longest time that a claim is on its way. Delays add up over the frames of a connection.
const TRANSIT_MAX: Duration = Duration::from_secs(1);
/// Time between two requests for more shards.
const REQUEST_INTERVAL: Duration = Duration::from_millis(700);

/// See the module.
pub(super) struct SleepWatch {
    orphan_max: Duration,
    /// Since when a replica, by node and group, sleeps although nobody leads its term.
    orphans: BTreeMap<(u64, u64), Duration>,
    /// The total of shards that an operator wants, and when it is asked for next.
    wanted: Option<(u64, Duration)>,
}

impl SleepWatch {
    pub(super) fn new(raft: &RaftOptions) -> Self {
        let orphan_max = raft.election_max * 2 + raft.heartbeat + TRANSIT_MAX;
        Self { orphan_max, orphans: BTreeMap::new(), wanted: None }
    }

    /// Without samples, nobody would see them wake up.
    pub(super) fn forget_orphans(&mut self) {
        self.orphans.clear();
    }
}

impl World {
    /// After `wait`, all nodes are asked at once for this total of shards, until they know of them.
    pub fn add_shards(&mut self, total: u64, wait: Duration) {
        self.sleep.wanted = Some((total, self.now() + wait));
    }

    /// The evidence against `no-lost-wake-up`, if there is any.
    pub fn lost_wake_up(&self) -> Option<String> {
        let mut orphans = self.sleep.orphans.iter();
        let ((node, group), since) =
            orphans.find(|(_, since)| self.now() > **since + self.sleep.orphan_max)?;
        Some(format!("group {group} sleeps on node {node}, without a leader since {since:?}"))
    }

    /// Whether all nodes know that this many shards take queues.
    pub fn has_open_shards(&self, total: u64) -> bool {
        self.members().iter().filter_map(SimMachine::node).all(|node| {
            let open = node.catalog().group.read(|machine| Some(machine.catalog_state()?.open_shards()));
            open.is_some_and(|open| open.len() as u64 >= total)
        })
    }

    /// A shard that sleeps, and the node that leads it.
    pub fn sleeping_leader(&self) -> Option<(u64, u64)> {
        self.members().iter().filter_map(SimMachine::node).find_map(|node| {
            let shard = node.replicas().into_iter().find(|one| one.is_leader() && one.group.is_asleep())?;
            Some((shard.id(), node.node()))
        })
    }

    /// The nodes that say that they lead a group with a quorum.
    pub fn leaders_of(&self, group: u64) -> Vec<u64> {
        let nodes = self.members().iter().filter_map(SimMachine::node);
        let leading = nodes.filter(|node| node.replica(group).is_some_and(|one| one.is_leader()));
        leading.map(|node| node.node()).collect()
    }

    pub(super) fn sample_sleepers(&mut self) {
        let (mut led, mut sleepers) = (BTreeSet::new(), Vec::new());
        let running = self.members().iter().zip(&self.is_up).filter(|(_, is_up)| **is_up);
        for node in running.filter_map(|(machine, _)| machine.node()) {
            for replica in node.replicas() {
                let term = replica.group.leadership().borrow().term;
                if replica.is_leader() {
                    led.insert((replica.id(), term));
                } else if replica.group.is_asleep() {
                    sleepers.push((node.node(), replica.id(), term));
                }
            }
        }
        let (now, before) = (self.now(), std::mem::take(&mut self.sleep.orphans));
        for (node, group, term) in sleepers {
            if !led.contains(&(group, term)) {
                self.sleep.orphans.insert((node, group), before.get(&(node, group)).copied().unwrap_or(now));
            }
        }
    }

    pub(super) fn request_shards(&mut self) {
        let Some((total, _)) = self.sleep.wanted.filter(|(_, at)| *at <= self.now()) else { return };
        self.add_shards(total, REQUEST_INTERVAL);
        for machine in self.members() {
            if machine.node().is_some_and(|node| node.peers.nodes_of_group(total).is_empty()) {
                machine.send_command(AdminCommand::AddShards(total));
            }
        }
    }
}
