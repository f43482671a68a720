//! `AddShards` and `OpenShard`: add shards to a running cluster (ADR 0006).
//!
//! Invariants: shards are numbered without gaps; the founders (first members) of a shard are named once, by
//! replica ids, which a new disk never inherits; no queue is on a shard that is not open.

use phalanx_levels::Feature;

use super::{Catalog, GROUPS_MAX, REPLICAS_MAX, invalid};
use crate::command::{AddShards, Founder, GroupRow, NewShard, NodeState, OpenShard, ReplicaRow};
use crate::ids::{CATALOG, NodeId, RaftGroupId};
use crate::reply::{Rejection, Reply};

impl Catalog {
    /// The shards that take queues, in order.
    #[must_use]
    pub fn open_shards(&self) -> Vec<RaftGroupId> {
        self.groups().filter(|row| row.group != CATALOG && row.is_open()).map(|row| row.group).collect()
    }

    /// The highest number of a shard, open or not.
    #[must_use]
    pub fn last_shard(&self) -> RaftGroupId {
        self.groups.keys().next_back().copied().unwrap_or(CATALOG)
    }

    /// Adds all the shards that do not exist yet, or none.
    pub(super) fn add_shards(&mut self, command: &AddShards) -> Result<Reply, Rejection> {
        if !Feature::AddedShards.is_in(self.level()) {
            return Err(Rejection::Unsupported);
        }
        let last = self.last_shard();
        let new: Vec<&NewShard> = command.shards.iter().filter(|shard| shard.group > last).collect();
        if self.groups.len() + new.len() > GROUPS_MAX {
            return Err(invalid(format!("a cluster has at most {GROUPS_MAX} groups")));
        }
        let voters_min = self.new_shard_voters_min();
        for (distance, shard) in (1..).zip(&new) {
            if shard.group - last != distance {
                return Err(invalid(format!("shard {} is not the next one", shard.group)));
            }
            self.check_founders(&shard.nodes, voters_min).map_err(Rejection::Invalid)?;
        }
        self.check_free_slots(new.len() * REPLICAS_MAX)?;
        for shard in new {
            self.store_derived_layout();
            let mut row = GroupRow { group: shard.group, ..GroupRow::default() };
            for &node in &shard.nodes {
                let replica = self.assign_slot();
                let peer_address = self.node(node).map(|row| row.peer_address.clone()).unwrap_or_default();
                row.replicas.push(ReplicaRow { replica, node, learner: false });
                row.founders.push(Founder { replica, node, peer_address });
            }
            self.put_group(row);
        }
        Ok(Reply::Done)
    }

    /// The minimum number of voters of a new shard, which must survive as many failures as the others.
    fn new_shard_voters_min(&self) -> usize {
        let voters = |row: &GroupRow| row.replicas.iter().filter(|replica| !replica.learner).count();
        let most = self.groups().filter(|row| row.group != CATALOG).map(voters).max().unwrap_or(1);
        let failures = most.min(self.replicas_per_shard()).saturating_sub(1) / 2;
        2 * failures + 1
    }

    fn check_founders(&self, nodes: &[NodeId], voters_min: usize) -> Result<(), String> {
        if nodes.len() < voters_min {
            return Err(format!("a new shard needs {voters_min} nodes that are up and answer"));
        }
        if nodes.len() > REPLICAS_MAX {
            return Err(format!("a shard has at most {REPLICAS_MAX} replicas"));
        }
        for (at, node) in nodes.iter().enumerate() {
            if nodes[..at].contains(node) {
                return Err(format!("two replicas on node {node}"));
            }
            if self.node(*node).is_none_or(|row| row.state() != NodeState::Up) {
                return Err(format!("node {node} takes no replicas"));
            }
        }
        Ok(())
    }

    /// Offers a shard to queues, unless its replicas have changed since they were found complete.
    pub(super) fn open_shard(&mut self, command: OpenShard) -> Result<Reply, Rejection> {
        let row = self.groups.get(&command.group).ok_or(Rejection::NotFound)?;
        if row.is_open() {
            return Ok(Reply::Done);
        }
        let has_disks = row.replicas.iter().all(|one| one.learner || self.is_on_current_disk(one));
        if row.epoch != command.epoch || !row.is_settled() || !has_disks {
            return Err(Rejection::VersionMismatch { actual: row.epoch });
        }
        self.put_group(GroupRow { founders: Vec::new(), ..row.clone() });
        Ok(Reply::Done)
    }
}
