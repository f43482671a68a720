//! Looks into the nodes directly, in the same process and not through their API.

use std::collections::BTreeMap;

use phalanx_state_machine::command::QueueKind;
use phalanx_state_machine::machine::{Machine, QueueInfo};

use super::{SimMachine, World};
use crate::determinism;
use crate::history::{EventKind, Replica};
use crate::invariant::time_of_day::TOLERANCE_MS;
use crate::mix::Feature;

/// The actions of an operator, or of the balancer, that a catalog shows.
fn actions_in(machine: &Machine) -> Vec<Feature> {
    let Some(catalog) = machine.catalog_state() else { return Vec::new() };
    let moves = catalog.migrating().filter_map(|entry| entry.migration);
    let moves = moves.map(|moving| if moving.is_automatic { Feature::Balancer } else { Feature::Moves });
    let has_joined = catalog.nodes().any(|row| row.slots_above > 0);
    moves.chain(has_joined.then_some(Feature::Members)).collect()
}

impl World {
    /// The actions that the samples have shown.
    pub fn seen_actions(&self) -> impl Iterator<Item = Feature> {
        self.seen.iter().copied()
    }

    /// Records each replica whose state has changed.
    pub(super) fn sample_replicas(&mut self) {
        for (at, machine) in self.nodes[..self.member_count].iter().enumerate() {
            let id = at as u64 + 1;
            let Some(node) = machine.node().filter(|_| self.is_up[at]) else { continue };
            let start = machine.process.lock().starts;
            for shard in node.replicas() {
                let status = shard.group.status();
                let (now_ms, wall, opened) =
                    shard.group.read(|machine| (machine.now_ms(), machine.wall_clock(), machine.term()));
                let replica = Replica {
                    node: id,
                    process: start,
                    group: status.group,
                    replica: status.replica,
                    term: status.term,
                    is_leader: status.is_leader,
                    applied: status.applied,
                    digest: status.digest,
                    machine_time_ms: now_ms,
                    wall_offset_ms: wall.offset_ms(),
                    opened_term: opened,
                };
                if self.last_samples.get(&(id, status.group)).is_none_or(|last| last.process != start) {
                    self.indexed_starts += u64::from(shard.group.unread_bytes() > 0);
                    if shard.group.had_wrong_index() {
                        self.recorder.add(EventKind::WrongPageIndex { node: id, group: status.group });
                    }
                }
                if self.last_samples.get(&(id, status.group)) != Some(&replica) {
                    self.last_samples.insert((id, status.group), replica.clone());
                    self.recorder.add(EventKind::Replica(replica));
                    shard.group.read(|machine| self.record_unbalanced_books(id, machine));
                    if status.is_leader {
                        shard.group.read(|machine| self.record_failed_moves(machine));
                        self.seen.extend(shard.group.read(actions_in));
                    }
                }
            }
        }
    }

    fn record_unbalanced_books(&self, node: u64, machine: &Machine) {
        let mut all = machine.queue_uids().filter_map(|uid| machine.books(uid, 0));
        if let Some(books) = all.find(|books| books.unaccounted() != 0) {
            self.recorder.add(EventKind::UnbalancedBooks { node, books: format!("{books:?}") });
        }
    }

    fn record_failed_moves(&self, machine: &Machine) {
        let all = machine.catalog_state().into_iter().flat_map(|catalog| catalog.queues());
        for entry in all.filter(|entry| !entry.move_failure.is_empty()) {
            self.recorder.add(EventKind::MoveFailed { uid: entry.uid, why: entry.move_failure.clone() });
        }
    }

    /// Records a value that the ended process of node `id` has lost. Its peers would refill the replica, so
    /// clients would notice only if a majority lost one.
    pub(super) fn inspect_value_log(&self, id: u64) {
        let machine = &self.nodes[id as usize - 1];
        let find_lost = || machine.store.find_lost_value().expect("the power is back");
        if let Some(first) = find_lost() {
            let unexplained = match self.flipped_bits.get(&id) {
                Some(flips) => flips.while_undone(&machine.disk, find_lost),
                None => Some(first.clone()),
            };
            let is_damaged = unexplained.is_none();
            let place = unexplained.unwrap_or(first);
            self.recorder.add(EventKind::ValueLost { node: id, place, is_damaged });
        }
    }

    /// What the value logs of all machines have done, by kind.
    pub fn value_log_counts(&self) -> BTreeMap<String, u64> {
        let all = || self.nodes.iter().map(|machine| machine.store.counts());
        BTreeMap::from([
            ("adopted, small disks".to_owned(), self.adopted_before_shrinking),
            ("segments adopted".to_owned(), all().map(|counts| counts.segments_adopted).sum()),
            ("starts from indexes".to_owned(), self.indexed_starts),
            ("value files created".to_owned(), all().map(|counts| counts.files_created).sum()),
            ("value files removed".to_owned(), all().map(|counts| counts.files_removed).sum()),
            ("values swept".to_owned(), all().map(|counts| counts.values_swept).sum()),
        ])
    }

    /// Messages in all queues, waiting or leased, as their leaders see them; `None` while a group has no
    /// leader.
    pub fn depth(&self) -> Option<u64> {
        let mut depths: BTreeMap<u64, Option<u64>> = BTreeMap::new();
        for node in self.serving().iter().filter_map(SimMachine::node) {
            for shard in node.replicas() {
                let depth = depths.entry(shard.id()).or_default();
                if shard.is_leader() {
                    *depth = Some(shard.group.read(|machine| {
                        // Messages that a topic keeps are for nobody to consume.
                        let all = machine.queue_uids().filter_map(|uid| machine.queue_info(uid));
                        let queues = all.filter(|info| info.kind != QueueKind::Topic);
                        let left = |info: QueueInfo| {
                            let here = info.ready_count + info.leased_count + info.parked_count;
                            here + info.leaving_count + info.unseen_count
                        };
                        queues.map(left).sum()
                    }));
                }
            }
        }
        depths.into_values().sum()
    }

    /// Whether every node runs, and all replicas of each group have applied the same entries.
    pub fn replicas_are_level(&self) -> bool {
        let nodes: Vec<_> = self.serving().iter().filter_map(SimMachine::node).collect();
        let mut applied: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
        let mut hosted = 0;
        for shard in nodes.iter().flat_map(|node| node.replicas()) {
            hosted += 1;
            let index = shard.group.status().applied;
            let range = applied.entry(shard.id()).or_insert((index, index));
            *range = (range.0.min(index), range.1.max(index));
        }
        let planned: usize = nodes
            .first()
            .and_then(|node| {
                node.catalog().group.read(|machine| {
                    let groups = machine.catalog_state()?.groups();
                    Some(groups.map(|group| group.replicas.len()).sum())
                })
            })
            .unwrap_or(0);
        nodes.len() == self.serving.len()
            && hosted == planned
            && applied.values().all(|(least, most)| least == most)
    }

    /// Whether every leader has the right time of day.
    pub fn time_of_day_is_right(&self) -> bool {
        let shards = self.serving().iter().filter_map(SimMachine::node).flat_map(|node| node.replicas());
        shards.filter(|shard| shard.is_leader()).all(|shard| {
            let (now_ms, wall) = shard.clock.now();
            wall.wall_ms(now_ms).abs_diff(determinism::wall_ms()) <= TOLERANCE_MS.unsigned_abs()
        })
    }

    /// The highest feature level that a running member knows its cluster to have.
    pub fn feature_level(&self) -> Option<u32> {
        let nodes = self.members().iter().filter_map(SimMachine::node);
        nodes
            .filter_map(|node| node.catalog().group.read(|machine| Some(machine.catalog_state()?.level())))
            .max()
    }

    /// Describes all replicas, for the report of a run that does not come to rest.
    pub fn describe(&self) -> String {
        let mut lines = Vec::new();
        for (at, machine) in self.nodes.iter().enumerate() {
            let Some(node) = machine.node() else {
                lines.push(format!("node {}: up {}, takes no part", at + 1, self.is_up[at]));
                continue;
            };
            for shard in node.replicas() {
                let status = shard.group.status();
                let depth: Vec<String> = shard.group.read(|machine| {
                    let queues = machine.queue_uids().filter_map(|uid| machine.queue_info(uid));
                    queues.map(|info| format!("{}+{}", info.ready_count, info.leased_count)).collect()
                });
                lines.push(format!(
                    "node {} group {}: term {}, leader {:?}, leads {}, log {}, committed {}, applied {}, ready+leased {depth:?}",
                    at + 1,
                    status.group,
                    status.term,
                    status.leader,
                    status.is_leader,
                    status.last_index,
                    status.committed,
                    status.applied
                ));
            }
        }
        lines.join("\n  ")
    }
}
