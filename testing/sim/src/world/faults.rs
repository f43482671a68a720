//! How the world carries faults out.

use std::path::Path;
use std::time::Duration;

use phalanx_storage::disk::Disk as _;
use phalanx_storage::wal::find_batches;

use phalanx_state_machine::command::{NodeState as Life, QueueKind};
use phalanx_state_machine::limits::OUTBOX_PREFIX;

use super::host::{AdminCommand, VALUES, WAL};
use super::{ProcessEnd, World};
use crate::history::EventKind;
use crate::nemesis::FaultTarget;
use crate::net::LATENCY_MAX;
use crate::random::Random;

/// A machine that writes nothing loses its power after this time.
const POWER_CUT_DELAY_MAX: Duration = Duration::from_millis(100);
/// Rot strikes one of this many batches before the newest one.
const ROT_BATCHES: usize = 12;
/// Length of the header of a batch in the log, bytes.
const BATCH_HEADER_BYTES: u64 = 48;
/// Bits flipped at once, at most.
const FLIPS_MAX: u64 = 3;

impl World {
    fn host(&self, node: u64) -> String {
        self.nodes[node as usize - 1].name()
    }

    /// Hosts other than `node`'s.
    fn others(&self, node: u64) -> Vec<String> {
        let nodes = (1..=self.nodes.len() as u64).filter(|other| *other != node);
        nodes.map(|other| self.host(other)).chain(self.clients.iter().cloned()).collect()
    }

    /// Cuts `node` off from all other hosts.
    pub(super) fn cut_off(&mut self, node: u64) {
        let host = self.host(node);
        for other in self.others(node) {
            self.network.cut(&self.sim, &host, &other);
            self.network.cut(&self.sim, &other, &host);
        }
    }

    /// Undoes [`World::cut_off`], but keeps the partitions of the plan.
    pub(super) fn reconnect(&mut self, node: u64) {
        self.mend_links(node);
        for (from, to) in &self.cuts {
            self.network.cut(&self.sim, from, to);
        }
    }

    /// Mends all links of `node`.
    fn mend_links(&mut self, node: u64) {
        let host = self.host(node);
        for other in self.others(node) {
            self.network.mend(&self.sim, &host, &other);
        }
    }

    /// Flips a bit in a file of the value log, if there is one. Returns where.
    fn flip_value_bit(&mut self, node: u64, random: &mut Random) -> Option<String> {
        let disk = &self.nodes[node as usize - 1].disk;
        let names = disk.list(Path::new(VALUES)).ok().filter(|names| !names.is_empty())?;
        let path = Path::new(VALUES).join(random.pick(&names));
        // The gaps between appends hold nothing to damage.
        let bytes = (0..).zip(disk.contents(&path)?);
        let written: Vec<u64> = bytes.filter(|(_, byte)| *byte != 0).map(|(offset, _)| offset).collect();
        if written.is_empty() {
            return None;
        }
        let offset = *random.pick(&written);
        self.flipped_bits.entry(node).or_default().flip(disk, &path, offset, random.within(0..8) as u8);
        Some(format!("{} at {offset}", path.display()))
    }

    fn excuse_stop(&mut self, node: u64, why: &'static str) {
        self.excused_stops.insert(node, why);
    }
}

impl FaultTarget for World {
    fn nodes(&self) -> u64 {
        self.member_count as u64
    }

    fn leader(&self) -> Option<u64> {
        // Leaders of shards only, since messages are there.
        let leads = |at: usize, catalog: bool| {
            let node = self.nodes[at].node();
            node.is_some_and(|node| {
                node.replicas().iter().any(|shard| (shard.id() == 0) == catalog && shard.is_leader())
            })
        };
        let mut nodes = (0..self.member_count).filter(|at| leads(*at, false));
        nodes.next().map(|at| at as u64 + 1)
    }

    fn cut(&mut self, from: u64, to: u64) {
        let (from, to) = (self.host(from), self.host(to));
        self.network.cut(&self.sim, &from, &to);
        self.cuts.push((from, to));
    }

    fn cut_clients(&mut self, node: u64) {
        let node = self.host(node);
        for client in self.clients.clone() {
            for (from, to) in [(node.clone(), client.clone()), (client, node.clone())] {
                self.network.cut(&self.sim, &from, &to);
                self.cuts.push((from, to));
            }
        }
    }

    fn reset(&mut self, node: u64) {
        let host = self.host(node);
        self.network.reset(&host);
    }

    fn delay(&mut self, ms: u64) {
        self.network.delay(&self.sim, Duration::from_millis(ms));
    }

    fn heal_network(&mut self) {
        self.cuts.clear();
        self.network.delay(&self.sim, LATENCY_MAX);
        for node in 1..=self.nodes.len() as u64 {
            if self.is_up[node as usize - 1] {
                self.mend_links(node);
            }
        }
        // Machines that are down stay cut off.
        for node in 1..=self.nodes.len() as u64 {
            if !self.is_up[node as usize - 1] {
                self.cut_off(node);
            }
        }
        self.cut_regions();
    }

    fn kill(&mut self, node: u64) {
        self.is_kept_down[node as usize - 1] = true;
        self.restarts.remove(&node);
        self.end(node, ProcessEnd::Kill);
    }

    fn cut_power(&mut self, node: u64, writes: u64) {
        let at = node as usize - 1;
        self.is_kept_down[at] = true;
        self.restarts.remove(&node);
        if self.is_up[at] {
            self.nodes[at].disk.cut_power_at(writes);
            self.failing_power.insert(node, self.now() + POWER_CUT_DELAY_MAX);
        }
    }

    fn start(&mut self, node: u64) {
        let at = node as usize - 1;
        self.nodes[at].disk.heal();
        self.excused_stops.remove(&node);
        if self.wanted_states.get(&node) == Some(&Life::Lost) {
            return; // it starts when its old disk has been declared lost
        }
        if self.failing_power.remove(&node).is_some() {
            self.end(node, ProcessEnd::PowerCut);
        }
        self.start_node(node);
    }

    fn set_clock(&mut self, node: u64, ms: i64) {
        self.nodes[node as usize - 1].wall.set(ms);
        self.recorder.add(EventKind::Clock { node, ahead_ms: ms });
    }

    fn fail_sync(&mut self, node: u64, syncs: u64) {
        if self.is_up[node as usize - 1] {
            self.excuse_stop(node, "failing sync");
            self.nodes[node as usize - 1].disk.fail_sync_at(syncs);
        }
    }

    fn limit_disk(&mut self, node: u64, bytes: Option<u64>) {
        self.nodes[node as usize - 1].disk.set_free_bytes(bytes);
        self.limited_disks.retain(|limited| *limited != node);
        self.limited_disks.extend(bytes.map(|_| node));
    }

    fn flip_bits(&mut self, node: u64, random: &mut Random) -> String {
        let flips = self.flipped_bits.entry(node).or_default();
        let machine = &self.nodes[node as usize - 1];
        let mut done = Vec::new();
        if random.chance(30) {
            let (row, bit) = (random.next() as usize, random.next() as usize);
            machine.store.tree().flip_bit(row, bit);
            done.push("a checkpoint row".to_owned());
        }
        let segments = machine.disk.list(Path::new(WAL)).unwrap_or_default();
        for _ in 0..random.within(1..FLIPS_MAX + 1) {
            let mut written = Vec::new();
            for name in segments.iter().filter(|name| name.ends_with(".seg")) {
                let path = Path::new(WAL).join(name);
                let used = machine.disk.contents(&path).unwrap_or_default();
                // Bytes that were never written hold nothing to damage.
                let end = used.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
                if end > 0 {
                    written.push((path, end as u64));
                }
            }
            if written.is_empty() {
                break;
            }
            let (path, end) = random.pick(&written).clone();
            let offset = random.within(0..end);
            flips.flip(&machine.disk, &path, offset, random.within(0..8) as u8);
            done.push(format!("{} at {offset}", path.display()));
        }
        if random.chance(30) {
            done.extend(self.flip_value_bit(node, random));
        }
        format!("node {node}: {}", done.join(", "))
    }

    fn damage_log_end(&mut self, node: u64, random: &mut Random) -> String {
        let flips = self.flipped_bits.entry(node).or_default();
        let machine = &self.nodes[node as usize - 1];
        let mut newest = None;
        for name in machine.disk.list(Path::new(WAL)).unwrap_or_default() {
            let path = Path::new(WAL).join(name);
            let batches = find_batches(&machine.disk.contents(&path).unwrap_or_default());
            newest = newest.max(batches.last().copied().map(|last| (last.0, path, batches)));
        }
        let Some((incarnation, path, mut batches)) = newest else { return format!("node {node}: no log") };
        // Only batches of the newest use of the file. The last one might be torn, and the head is a copy.
        batches.retain(|batch| batch.0 == incarnation && batch.2 > 0);
        batches.pop();
        let from = batches.len().saturating_sub(ROT_BATCHES);
        let full: Vec<_> = batches.split_off(from).into_iter().filter(|batch| batch.3 > 0).collect();
        if full.is_empty() {
            return format!("node {node}: nothing to damage");
        }
        let (_, number, offset, content_bytes) = *random.pick(&full);
        let at = offset + BATCH_HEADER_BYTES + random.within(0..u64::from(content_bytes));
        flips.flip(&machine.disk, &path, at, random.within(0..8) as u8);
        format!("node {node}: {} at {at}, batch {number}", path.display())
    }

    fn transfer(&mut self, node: u64) {
        for machine in self.members() {
            let Some(state) = machine.node() else { continue };
            for shard in state.replicas().iter().filter(|shard| shard.is_leader()) {
                machine.send_command(AdminCommand::Transfer(shard.id(), node));
            }
        }
    }

    fn replace_disk(&mut self, node: u64) {
        self.kill(node);
        self.nodes[node as usize - 1].erase();
        self.wanted_states.insert(node, Life::Lost);
    }

    fn drain(&mut self, node: u64) {
        self.wanted_states.insert(node, Life::Draining);
    }

    fn move_queue(&mut self, name: Option<&str>, choice: u64) -> String {
        let Some((machine, node)) =
            self.members().iter().find_map(|machine| Some((machine, machine.node()?)))
        else {
            return "nobody is there".to_owned();
        };
        let (queues, shards) = node.catalog().group.read(|machine| {
            let catalog = machine.catalog_state();
            let all = catalog.into_iter().flat_map(|catalog| catalog.queues());
            let movable = all.filter(|entry| {
                matches!(entry.kind(), QueueKind::Queue | QueueKind::Topic)
                    && !entry.name.starts_with(OUTBOX_PREFIX)
                    && name.is_none_or(|name| entry.name == name)
            });
            let shards = catalog.map_or(0, |catalog| catalog.groups().count().saturating_sub(1));
            (movable.map(|entry| (entry.uid, entry.group)).collect::<Vec<_>>(), shards as u64)
        });
        if queues.is_empty() || shards == 0 {
            return "there is no queue".to_owned();
        }
        let (uid, from) = queues[(choice >> 8) as usize % queues.len()];
        // The present shard cancels a move, which is not what a named queue is named for.
        let shard = 1 + if name.is_some() { from + choice % (shards - 1).max(1) } else { choice } % shards;
        machine.send_command(AdminCommand::Move(uid, shard));
        format!("queue {uid} to shard {shard}")
    }
}
