//! Replica placement: a pure function from the catalog's rows and the reachable nodes to the next change of
//! one group.
//!
//! A shard has as many voters as the cluster's replication factor, if there are enough nodes. Voters are
//! spread over [failure domains](super::domains) first, and over nodes second. Voters on nodes that are
//! draining, were removed, or have been unreachable for too long are replaced on other nodes.
//!
//! Invariant: a shard's voter is removed only in a change that adds another one.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use phalanx_state_machine::command::{GroupRow, NodeState, PlaceGroup, ReplicaRow};
use phalanx_state_machine::ids::{NodeId, RaftGroupId, replica_slot};

use crate::replica::CATALOG;

/// A replica is moved when the replica counts of two nodes differ by more than this.
const IMBALANCE_MAX: usize = 1;

/// The number of shard voters on each node.
type Loads = BTreeMap<NodeId, usize>;

/// A node that may get replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementTarget {
    /// The node's zone. May be empty.
    pub zone: String,
    /// The node's machine. May be empty.
    pub machine: String,
    /// State of the node in the catalog.
    pub state: NodeState,
    /// The node is reachable.
    pub is_reachable: bool,
    /// The node has been unreachable for so long that its replicas are replaced on other nodes.
    pub is_lost: bool,
    /// The node is starting, stopping or catching up.
    pub is_unready: bool,
    /// The node's disk has no space for more messages.
    pub is_disk_low: bool,
    /// The size of the largest replica that fits on the node's disk, in bytes, if known.
    pub room_bytes: Option<u64>,
    /// A replica that is leaving this node may be kept instead if its slot is above this. `None` if none may.
    pub keeps_slots_above: Option<u64>,
}

/// Everything that the decision depends on.
#[derive(Clone, Debug, Default)]
pub struct PlacementInput {
    /// All nodes.
    pub targets: BTreeMap<NodeId, PlacementTarget>,
    /// All groups.
    pub groups: BTreeMap<RaftGroupId, GroupRow>,
    /// The size of one replica of each group, in bytes, where known.
    pub group_bytes: BTreeMap<RaftGroupId, u64>,
    /// Number of voters that a shard should have.
    pub replica_count: usize,
    /// Whether replicas are to be spread evenly.
    pub is_balancing: bool,
}

impl PlacementInput {
    /// The next change, if there is one. A group whose members are still changing is skipped, unless a node
    /// that was to get a replica is no longer available.
    #[must_use]
    pub fn next_change(&self) -> Option<PlaceGroup> {
        let free = self.groups.values().filter(|row| row.is_settled() || self.cannot_complete(row));
        let mut rows: Vec<&GroupRow> = free.collect();
        // Nodes that drain at the same time may run out of time, so first handle the groups that would then
        // lose most voters.
        rows.sort_by_cached_key(|row| {
            let vacated = voters(&row.replicas).filter(|node| self.must_be_vacated(*node)).count();
            (row.group != CATALOG, Reverse(vacated))
        });
        let loads = self.loads();
        let needed = rows.iter().find_map(|row| {
            let replicas =
                if row.group == CATALOG { self.place_catalog(row) } else { self.place_shard(row, &loads) }?;
            Some(PlaceGroup { group: row.group, epoch: row.epoch, replicas })
        });
        needed.or_else(|| self.balance(&loads))
    }

    /// Chooses the voters of `count` new shards. The first node of each list is the initial leader. A list is
    /// shorter than the replication factor if too few nodes are available.
    #[must_use]
    pub fn nodes_for_new_shards(&self, count: usize) -> Vec<Vec<NodeId>> {
        let mut loads = self.loads();
        let mut led = Loads::new();
        let wanted = self.voter_count();
        let place = |_| {
            let mut nodes = Vec::new();
            for _ in 0..wanted {
                nodes.extend(self.best_node(
                    &GroupRow::default(),
                    &nodes,
                    wanted,
                    &loads,
                    Self::accepts_replicas,
                ));
            }
            nodes.sort_by_key(|node| load(&led, *node));
            nodes.iter().for_each(|node| *loads.entry(*node).or_default() += 1);
            if let Some(leader) = nodes.first() {
                *led.entry(*leader).or_default() += 1;
            }
            nodes
        };
        (0..count).map(place).collect()
    }

    /// Whether all nodes that should get replicas are ready. A node that has just joined or is restarting is
    /// waited for, and a lost one is not.
    #[must_use]
    pub fn is_every_node_present(&self) -> bool {
        let mut awaited = self.targets.values().filter(|one| one.state == NodeState::Up);
        awaited.all(|target| target.is_reachable && !target.is_unready || target.is_lost)
    }

    /// Whether the node's replicas have to go to other nodes.
    pub(super) fn must_be_vacated(&self, node: NodeId) -> bool {
        let is_leaving = |state| matches!(state, NodeState::Draining | NodeState::Removed);
        self.targets.get(&node).is_none_or(|target| is_leaving(target.state) || target.is_lost)
    }

    /// Whether the node may get a voter.
    pub(super) fn accepts_replicas(&self, node: NodeId) -> bool {
        self.targets.get(&node).is_some_and(|one| one.state == NodeState::Up && one.is_reachable)
    }

    /// Whether the node may take part in a change that is not urgent.
    pub(super) fn is_healthy(&self, node: NodeId) -> bool {
        self.accepts_replicas(node) && !self.targets[&node].is_unready
    }

    fn takes_share(&self, node: NodeId) -> bool {
        self.is_healthy(node) && !self.targets[&node].is_disk_low
    }

    /// Whether a replica of the group fits on the node, in addition to those that are being copied there.
    fn has_room(&self, node: NodeId, row: &GroupRow) -> bool {
        let Some(room_bytes) = self.targets.get(&node).and_then(|target| target.room_bytes) else {
            return true;
        };
        let is_coming = |other: &&GroupRow| {
            let newest = || other.replicas.iter().max_by_key(|replica| replica_slot(replica.replica));
            !other.is_settled() && newest().is_some_and(|replica| replica.node == node)
        };
        let copies = self.groups.values().filter(is_coming).chain([row]);
        copies.filter_map(|copy| self.group_bytes.get(&copy.group)).sum::<u64>() <= room_bytes
    }

    /// Whether the group's current change can never complete, because a node that takes part in it is gone.
    fn cannot_complete(&self, row: &GroupRow) -> bool {
        let is_silent = |node| self.targets.get(&node).is_none_or(|target| !target.is_reachable);
        voters(&row.replicas)
            .any(|node| self.must_be_vacated(node) && (row.group != CATALOG || is_silent(node)))
    }

    /// The best node for a voter in addition to `others`, among the eligible nodes without a replica of the
    /// group.
    fn best_node(
        &self,
        row: &GroupRow,
        others: &[NodeId],
        voter_count: usize,
        loads: &Loads,
        is_eligible: fn(&Self, NodeId) -> bool,
    ) -> Option<NodeId> {
        let nodes = self.targets.keys().copied();
        let free = nodes
            .filter(|node| !has_replica(row, *node) && !others.contains(node) && is_eligible(self, *node));
        // A required replica goes to a node without disk space only if there is no other node.
        free.min_by_key(|node| {
            (!self.has_room(*node, row), self.crowding(*node, others, voter_count), load(loads, *node))
        })
    }

    fn loads(&self) -> Loads {
        let mut loads = Loads::new();
        let shards = self.groups.values().filter(|row| row.group != CATALOG);
        shards.flat_map(|row| voters(&row.replicas)).for_each(|node| *loads.entry(node).or_default() += 1);
        loads
    }

    /// How many voters a shard can have now.
    fn voter_count(&self) -> usize {
        let available = self.targets.keys().filter(|node| self.accepts_replicas(**node)).count();
        round_down_to_odd(self.replica_count.min(available))
    }

    /// The shard's desired replicas, or `None` if nothing needs to change.
    fn place_shard(&self, row: &GroupRow, loads: &Loads) -> Option<Vec<ReplicaRow>> {
        if let Some(from) = voters(&row.replicas).find(|node| self.must_be_vacated(*node)) {
            let mut others = other_voters(row, from);
            let count = others.len() + 1;
            others.retain(|node| !self.must_be_vacated(*node));
            let new = || self.best_node(row, &others, count, loads, Self::accepts_replicas).map(new_voter);
            return Some(exchange(row, from, self.replica_to_keep(row).or_else(new)?).replicas);
        }
        if voters(&row.replicas).count() >= self.replica_count {
            return None; // there may be many shards, and many nodes
        }
        let mut replicas = row.replicas.clone();
        let wanted = self.voter_count();
        for _ in voters(&row.replicas).count()..wanted {
            let others: Vec<NodeId> = voters(&replicas).collect();
            replicas.push(new_voter(self.best_node(row, &others, wanted, loads, Self::accepts_replicas)?));
        }
        (replicas.len() > row.replicas.len()).then_some(replicas)
    }

    /// A leaving voter that can be kept instead. It needs no snapshot, and its node may be the only one left.
    fn replica_to_keep(&self, row: &GroupRow) -> Option<ReplicaRow> {
        row.leaving.iter().copied().find(|old| {
            let is_kept = |above| replica_slot(old.replica) > above;
            !old.learner
                && self.accepts_replicas(old.node)
                && self.targets[&old.node].keeps_slots_above.is_some_and(is_kept)
        })
    }

    /// Moves a voter out of a crowded failure domain, or else to a node with fewer voters. Only shards whose
    /// voters are all healthy are changed.
    fn balance(&self, loads: &Loads) -> Option<PlaceGroup> {
        if !self.is_balancing {
            return None;
        }
        let shards =
            self.groups.values().filter(|row| row.group != CATALOG && row.is_settled() && row.is_open());
        let rows: Vec<_> =
            shards.filter(|row| voters(&row.replicas).all(|node| self.is_healthy(node))).collect();
        rows.iter().find_map(|row| self.spread_domains(row, loads)).or_else(|| {
            let most = loads.values().copied().max()?;
            let mut takers: Vec<NodeId> = self.targets.keys().copied().collect();
            takers.retain(|node| self.takes_share(*node) && load(loads, *node) + IMBALANCE_MAX < most);
            takers.sort_by_key(|node| load(loads, *node));
            takers.into_iter().find_map(|to| self.fill(to, &rows, loads))
        })
    }

    fn spread_domains(&self, row: &GroupRow, loads: &Loads) -> Option<PlaceGroup> {
        let moves = voters(&row.replicas).filter_map(|from| {
            let others = other_voters(row, from);
            let count = others.len() + 1;
            let now = Some(self.crowding(from, &others, count)).filter(|now| !now.is_alone())?;
            let to = self.best_node(row, &others, count, loads, Self::takes_share)?;
            (self.has_room(to, row) && self.crowding(to, &others, count) < now).then_some((
                now,
                load(loads, from),
                from,
                to,
            ))
        });
        moves.max().map(|(_, _, from, to)| exchange(row, from, new_voter(to)))
    }

    /// Gives `to` a voter of the fullest node that can spare one without crowding a domain.
    fn fill(&self, to: NodeId, rows: &[&GroupRow], loads: &Loads) -> Option<PlaceGroup> {
        let mut best = None;
        let mut load_to_beat = load(loads, to) + IMBALANCE_MAX;
        for row in rows.iter().filter(|row| !has_replica(row, to)) {
            for from in voters(&row.replicas) {
                if load(loads, from) <= load_to_beat {
                    continue;
                }
                let others = other_voters(row, from);
                let crowding = |node| self.crowding(node, &others, others.len() + 1);
                if crowding(to) <= crowding(from) && self.has_room(to, row) {
                    best = Some((row, from));
                    load_to_beat = load(loads, from);
                }
            }
        }
        best.map(|(row, from)| exchange(row, from, new_voter(to)))
    }
}

/// The nodes of the replicas that are voters.
pub(super) fn voters(replicas: &[ReplicaRow]) -> impl Iterator<Item = NodeId> {
    replicas.iter().filter(|replica| !replica.learner).map(|replica| replica.node)
}

pub(super) fn other_voters(row: &GroupRow, node: NodeId) -> Vec<NodeId> {
    voters(&row.replicas).filter(|other| *other != node).collect()
}

/// The largest odd number up to `count`; 0 for 0.
pub(super) fn round_down_to_odd(count: usize) -> usize {
    if count.is_multiple_of(2) { count.saturating_sub(1) } else { count }
}

fn has_replica(row: &GroupRow, node: NodeId) -> bool {
    row.replicas.iter().chain(&row.leaving).any(|replica| replica.node == node)
}

fn new_voter(node: NodeId) -> ReplicaRow {
    ReplicaRow { node, ..ReplicaRow::default() }
}

fn exchange(row: &GroupRow, from: NodeId, successor: ReplicaRow) -> PlaceGroup {
    let staying = row.replicas.iter().copied().filter(|replica| replica.node != from);
    PlaceGroup { group: row.group, epoch: row.epoch, replicas: staying.chain([successor]).collect() }
}

fn load(loads: &Loads, node: NodeId) -> usize {
    loads.get(&node).copied().unwrap_or(0)
}

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;
