//! Cluster membership: the nodes, and the placement of each Raft group's replicas.
//!
//! The rows are the desired state. The actual members of a group follow one step at a time, and
//! `ConfirmGroup` reports when they match.
//!
//! Invariants: a replica slot is never reused; a disk has only replicas whose slots were assigned after it
//! joined, so an empty disk can never impersonate an earlier disk of the same node; a replica stays in
//! `leaving` until its group has confirmed that it is no longer a member.

use std::collections::BTreeSet;

use phalanx_levels::Feature;

use super::{Catalog, GROUPS_MAX, NODE_ID_MAX, NODES_MAX, REPLICAS_MAX, invalid};
use crate::command::{
    Balance, ConfirmGroup, GroupRow, JoinNode, NodeRow, NodeState, PlaceGroup, ReplicaRow, SetNode,
};
use crate::ids::{Id128, NodeId, replica_slot};
use crate::reply::{Rejection, Reply};

/// Longest address or zone, bytes.
const TEXT_BYTES_MAX: usize = 255;
/// Nodes that may take part at a time: each keeps a copy of the catalog.
pub const MEMBERS_MAX: usize = 64;
/// Replicas of a shard if there are enough nodes, unless the cluster was founded with another number.
const REPLICAS_DEFAULT: usize = 3;
/// The last slot: a higher one would not fit into a replica id.
const SLOT_MAX: u64 = u32::MAX as u64;
const _: () = assert!(MEMBERS_MAX <= NODES_MAX && MEMBERS_MAX * GROUPS_MAX < SLOT_MAX as usize);

impl Catalog {
    /// Whether a replica is on the current disk of its node, and the node is in the cluster.
    #[must_use]
    pub fn is_on_current_disk(&self, replica: &ReplicaRow) -> bool {
        self.nodes.get(&replica.node).is_some_and(|node| {
            !matches!(node.state(), NodeState::Lost | NodeState::Removed)
                && replica_slot(replica.replica) > node.slots_above
        })
    }

    /// The newest slot that was given. A replica with a slot up to there that is in no row is gone
    /// permanently.
    #[must_use]
    pub fn last_slot(&self) -> u64 {
        let rows = self.groups.values().flat_map(|group| group.replicas.iter().chain(&group.leaving));
        match self.last_slot {
            0 => rows.map(|replica| replica_slot(replica.replica)).max().unwrap_or(0),
            last => last,
        }
    }

    /// How many replicas a shard is to have if there are enough nodes: as many as at the bootstrap, if that
    /// had several nodes.
    #[must_use]
    pub fn replicas_per_shard(&self) -> usize {
        if self.replicas_per_shard != 0 {
            return self.replicas_per_shard as usize;
        }
        let most = self.shard_rows().map(|group| group.replicas.len()).max().unwrap_or(1);
        if self.nodes.len() < REPLICAS_DEFAULT { REPLICAS_DEFAULT.max(most) } else { most }
    }

    fn shard_rows(&self) -> impl Iterator<Item = &GroupRow> {
        self.groups.values().filter(|group| group.group != 0)
    }

    /// Called before anything is placed. Values that follow from the rows of the bootstrap are stored now,
    /// since these rows are about to change.
    pub(super) fn store_derived_layout(&mut self) {
        if self.last_slot == 0 || self.replicas_per_shard == 0 {
            let last_slot = self.last_slot();
            let replicas_per_shard = self.replicas_per_shard() as u32;
            self.replace_header(&super::rows::HeaderRow { last_slot, replicas_per_shard, ..self.header() });
        }
    }

    pub(super) fn assign_slot(&mut self) -> u64 {
        let header = self.header();
        let last_slot = header.last_slot + 1;
        self.replace_header(&super::rows::HeaderRow { last_slot, ..header });
        last_slot
    }

    /// Checks that so many more slots can be given.
    pub(super) fn check_free_slots(&self, count: usize) -> Result<(), Rejection> {
        if self.last_slot().saturating_add(count as u64) > SLOT_MAX {
            return Err(invalid("there is no number left for another replica"));
        }
        Ok(())
    }

    /// Stores the changed replicas of a group as a new epoch.
    fn put_next_epoch(&mut self, mut row: GroupRow) {
        row.epoch += 1;
        self.put_group(row);
    }

    /// Admits a disk. It gets a replica of each group of which its node had one on a lost disk, and in any
    /// case one of the catalog.
    pub(super) fn join_node(&mut self, command: &JoinNode) -> Result<Reply, Rejection> {
        self.check_join(command)?;
        let before =
            self.nodes.get(&command.node).filter(|before| before.disk_id == command.disk_id).cloned();
        let mut row = NodeRow {
            node: command.node,
            disk_id: command.disk_id,
            client_address: command.client_address.clone(),
            peer_address: command.peer_address.clone(),
            zone: command.zone.clone(),
            ..NodeRow::default()
        };
        if Feature::AutoBalance.is_in(self.level()) {
            row.machine.clone_from(&command.machine);
        }
        if let Some(before) = before {
            // The command is retried, or the node has other addresses now.
            row.state = before.state;
            row.slots_above = before.slots_above;
            if before.peer_address != row.peer_address {
                self.announce_address(row.node);
            }
            if before != row {
                self.put_node(row);
            }
            return Ok(Reply::Done);
        }
        self.check_free_slots(self.groups.len())?;
        self.store_derived_layout();
        row.slots_above = self.last_slot;
        row.set_state(NodeState::Joining);
        self.put_node(row);
        if self.nodes.len() > NODES_MAX
            && let Some(oldest) = self.forgettable_node()
        {
            self.remove_node(oldest);
        }
        let node = command.node;
        for group in self.groups.values().cloned().collect::<Vec<_>>() {
            self.replace_replica(group, node);
        }
        Ok(Reply::Done)
    }

    /// Begins a new epoch for all groups with a replica on this node, so that their members learn its new
    /// address.
    fn announce_address(&mut self, node: NodeId) {
        let has = |row: &&GroupRow| row.replicas.iter().any(|replica| replica.node == node);
        for row in self.groups.values().filter(has).cloned().collect::<Vec<_>>() {
            self.put_next_epoch(row);
        }
    }

    /// Gives the new disk of a node a replica of a group if the old one had one, and in any case one of the
    /// catalog.
    fn replace_replica(&mut self, mut group: GroupRow, node: NodeId) {
        let had = group.replicas.iter().position(|replica| replica.node == node);
        let learner = match had {
            Some(at) => {
                let old = group.replicas.remove(at);
                group.leaving.push(old);
                old.learner
            }
            None if group.group == 0 => true,
            None => return,
        };
        let replica = self.assign_slot();
        group.replicas.push(ReplicaRow { replica, node, learner });
        self.put_next_epoch(group);
    }

    fn check_join(&self, command: &JoinNode) -> Result<(), Rejection> {
        let node = command.node;
        if self.cluster.is_none() {
            return Err(invalid("the cluster is being founded"));
        }
        if node == 0 || node > NODE_ID_MAX || command.disk_id == Id128::default() {
            return Err(invalid(format!(
                "node {node}: numbers are 1 to {NODE_ID_MAX}, and a disk has an id"
            )));
        }
        let texts = [&command.client_address, &command.peer_address, &command.zone];
        if texts.into_iter().any(|text| text.len() > TEXT_BYTES_MAX) {
            return Err(invalid(format!("an address or zone has more than {TEXT_BYTES_MAX} bytes")));
        }
        if Feature::AutoBalance.is_in(self.level()) && command.machine.len() > TEXT_BYTES_MAX {
            return Err(invalid(format!("the name of a machine has more than {TEXT_BYTES_MAX} bytes")));
        }
        let Some(row) = self.nodes.get(&node) else {
            let members = self.nodes.values().filter(|row| row.state() != NodeState::Removed).count();
            let has_row = self.nodes.len() < NODES_MAX || self.forgettable_node().is_some();
            return match (command.is_new, members < MEMBERS_MAX && has_row) {
                (false, _) => Err(invalid(format!("the cluster does not know node {node}"))),
                (true, false) => Err(invalid(format!("a cluster has at most {MEMBERS_MAX} nodes"))),
                (true, true) => Ok(()),
            };
        };
        match (row.state(), row.disk_id == command.disk_id) {
            (NodeState::Lost | NodeState::Removed, true) => Err(invalid(format!(
                "this disk of node {node} was given up: wipe its data directory before the node joins again"
            ))),
            (NodeState::Removed, false) if !command.is_new => {
                Err(invalid(format!("node {node} was removed from the cluster")))
            }
            (_, true) | (NodeState::Lost | NodeState::Removed, false) => Ok(()),
            (_, false) => Err(invalid(format!(
                "node {node} is a member with another disk: if that one is gone for good, run `phalanx cluster replace {node}`"
            ))),
        }
    }

    /// The removed node whose row makes way when the catalog has [`NODES_MAX`]: of those that no group lists,
    /// the one that joined first. Its disk is still turned away afterwards, as that of an unknown node.
    fn forgettable_node(&self) -> Option<NodeId> {
        if !Feature::Forgetting.is_in(self.level()) {
            return None;
        }
        let replicas = self.groups.values().flat_map(|group| group.replicas.iter().chain(&group.leaving));
        let listed: BTreeSet<NodeId> = replicas.map(|replica| replica.node).collect();
        let removed = self.nodes.values().filter(|row| row.state() == NodeState::Removed);
        let unlisted = removed.filter(|row| !listed.contains(&row.node));
        unlisted.min_by_key(|row| row.slots_above).map(|row| row.node)
    }

    /// Drains or removes a node, gives up its disk, or ends a drain.
    pub(super) fn set_node(&mut self, command: SetNode) -> Result<Reply, Rejection> {
        let node = command.node;
        let row = self.nodes.get(&node).ok_or_else(|| invalid(format!("there is no node {node}")))?;
        let state = NodeState::try_from(command.state).map_err(|_| invalid("unknown state of a node"))?;
        let now = row.state();
        if now == state || command.disk_id.is_some_and(|store| store != row.disk_id) {
            return Ok(Reply::Done);
        }
        match (now, state) {
            (NodeState::Removed, _) => {
                return Err(invalid(format!("node {node} was removed from the cluster")));
            }
            (_, NodeState::Joining) => return Err(invalid("a node joins by itself")),
            (NodeState::Joining, NodeState::Up) => return Err(invalid(format!("node {node} still joins"))),
            (NodeState::Lost, NodeState::Draining | NodeState::Up) => {
                return Err(invalid(format!(
                    "the disk of node {node} was given up: start the node with an empty one, or remove it"
                )));
            }
            (_, NodeState::Draining | NodeState::Removed) => {
                self.check_can_leave(node, state, command.is_dead)?
            }
            (_, NodeState::Up | NodeState::Lost) => {}
        }
        let mut row = row.clone();
        row.set_state(state);
        self.store_derived_layout();
        self.put_node(row);
        Ok(Reply::Done)
    }

    /// Checks that the other nodes can hold all replicas.
    fn check_can_leave(&self, node: NodeId, state: NodeState, is_dead: bool) -> Result<(), Rejection> {
        let replicas = self.shard_rows().flat_map(|group| group.replicas.iter().chain(&group.leaving));
        let replica_count =
            replicas.filter(|replica| replica.node == node && self.is_on_current_disk(replica)).count();
        if state == NodeState::Removed && replica_count > 0 && !is_dead {
            return Err(invalid(format!(
                "node {node} still holds {replica_count} replicas: run `phalanx cluster drain {node}` first, and wait until it is done"
            )));
        }
        let others = self.nodes.values().filter(|other| {
            other.node != node && matches!(other.state(), NodeState::Up | NodeState::Joining)
        });
        let others = others.count();
        let needed = self.shard_rows().map(|group| group.replicas.len()).max().unwrap_or(1);
        if others < needed {
            return Err(invalid(format!(
                "without node {node} there are {others} nodes for {needed} replicas of each shard: let another node join first"
            )));
        }
        Ok(())
    }

    /// Sets the replicas that a group is to have.
    pub(super) fn place_group(&mut self, command: &PlaceGroup) -> Result<Reply, Rejection> {
        let row = self.groups.get(&command.group).ok_or(Rejection::NotFound)?;
        if row.epoch != command.epoch {
            return Err(Rejection::VersionMismatch { actual: row.epoch });
        }
        self.check_replicas(row, &command.replicas).map_err(Rejection::Invalid)?;
        self.check_free_slots(command.replicas.len())?;
        let mut row = row.clone();
        self.store_derived_layout();
        let is_kept = |old: &ReplicaRow| command.replicas.iter().any(|wanted| wanted.replica == old.replica);
        let leaving: Vec<ReplicaRow> = row.replicas.iter().filter(|old| !is_kept(old)).copied().collect();
        row.leaving.retain(|old| !is_kept(old));
        row.leaving.extend(leaving);
        row.replicas = command.replicas.clone();
        for replica in row.replicas.iter_mut().filter(|replica| replica.replica == 0) {
            replica.replica = self.assign_slot();
        }
        self.put_next_epoch(row);
        Ok(Reply::Done)
    }

    fn check_replicas(&self, row: &GroupRow, replicas: &[ReplicaRow]) -> Result<(), String> {
        let most = if row.group == 0 { MEMBERS_MAX } else { REPLICAS_MAX };
        if replicas.len() > most || !replicas.iter().any(|replica| !replica.learner) {
            return Err(format!("{} replicas: 1 to {most} are allowed, one with a vote", replicas.len()));
        }
        for (at, replica) in replicas.iter().enumerate() {
            let node = replica.node;
            if replicas[..at].iter().any(|other| other.node == node) {
                return Err(format!("two replicas on node {node}"));
            }
            let is_old = |old: &ReplicaRow| old.replica == replica.replica && old.node == node;
            if replica.replica != 0 {
                // Its node keeps a leaving replica until the group has confirmed, so it can still stay.
                let stays = Feature::AutoBalance.is_in(self.level())
                    && self.is_on_current_disk(replica)
                    && row.leaving.iter().any(is_old);
                if !stays && !row.replicas.iter().any(is_old) {
                    return Err(format!("replica {} is not one of the group's", replica.replica));
                }
                continue;
            }
            let can_take = |row: &NodeRow| matches!(row.state(), NodeState::Up | NodeState::Joining);
            if !self.nodes.get(&node).is_some_and(can_take) {
                return Err(format!("node {node} takes no replicas"));
            }
            let mut here = row.replicas.iter().chain(&row.leaving);
            if here.any(|old| old.node == node && self.is_on_current_disk(old)) {
                return Err(format!(
                    "node {node} has a replica of the group, or one that is still being removed"
                ));
            }
        }
        Ok(())
    }

    /// Notes that the members of a group are those of its row. Nodes may now delete the replicas that left.
    pub(super) fn confirm_group(&mut self, command: ConfirmGroup) -> Result<Reply, Rejection> {
        let row = self.groups.get(&command.group).ok_or(Rejection::NotFound)?;
        if row.epoch != command.epoch {
            return Err(Rejection::VersionMismatch { actual: row.epoch });
        }
        if row.is_settled() && row.leaving.is_empty() {
            return Ok(Reply::Done);
        }
        let row = GroupRow { confirmed_epoch: row.epoch, leaving: Vec::new(), ..row.clone() };
        if row.group == 0 {
            for replica in &row.replicas {
                let joined = self.nodes.get(&replica.node).filter(|node| node.state() == NodeState::Joining);
                if let Some(mut node) = joined.cloned() {
                    node.set_state(NodeState::Up);
                    self.put_node(node);
                }
            }
        }
        self.put_group(row);
        Ok(Reply::Done)
    }

    /// Begins or ends spreading replicas and leaders evenly.
    pub(super) fn balance(&mut self, command: Balance) -> Result<Reply, Rejection> {
        if self.cluster.is_none() {
            return Err(invalid("the cluster is being founded"));
        }
        if self.balancing != command.begin {
            self.replace_header(&super::rows::HeaderRow { balancing: command.begin, ..self.header() });
        }
        Ok(Reply::Done)
    }

    /// Checks the invariants of nodes and groups.
    pub(super) fn check_members(&self) -> Result<(), String> {
        let last = self.last_slot();
        for group in self.groups.values() {
            let id = group.group;
            if group.confirmed_epoch > group.epoch {
                return Err(format!("group {id} has followed an epoch that never was"));
            }
            if group.is_settled() && !group.leaving.is_empty() {
                return Err(format!("group {id} is settled, and replicas still leave it"));
            }
            let mut all: Vec<ReplicaRow> = group.replicas.iter().chain(&group.leaving).copied().collect();
            if all.iter().any(|replica| replica_slot(replica.replica) > last) {
                return Err(format!("group {id} has a replica in a place that was never given"));
            }
            let count = all.len();
            all.sort_by_key(|replica| replica.replica);
            all.dedup_by_key(|replica| replica.replica);
            if all.len() != count {
                return Err(format!("group {id} has a replica twice"));
            }
            let mut replica_nodes: Vec<NodeId> = all
                .iter()
                .filter(|replica| self.is_on_current_disk(replica))
                .map(|replica| replica.node)
                .collect();
            let alive = replica_nodes.len();
            replica_nodes.sort_unstable();
            replica_nodes.dedup();
            if replica_nodes.len() != alive {
                return Err(format!("group {id} has two replicas on a disk"));
            }
        }
        Ok(())
    }
}
