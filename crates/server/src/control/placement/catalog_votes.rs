//! Chooses the voters of the catalog. Every node has a replica of the catalog, and an odd number of these are
//! voters.

use phalanx_state_machine::command::{GroupRow, NodeState, ReplicaRow};
use phalanx_state_machine::ids::NodeId;

use super::plan::{PlacementInput, other_voters, round_down_to_odd, voters};

/// Maximum number of voters of the catalog.
const VOTERS_MAX: usize = 5;
/// The smallest number of voters that tolerates the loss of one.
const TOLERANT_VOTERS_MIN: usize = 3;

impl PlacementInput {
    /// The catalog's desired replicas and their roles, or `None` if nothing needs to change.
    pub(super) fn place_catalog(&self, row: &GroupRow) -> Option<Vec<ReplicaRow>> {
        let current: Vec<NodeId> = voters(&row.replicas).collect();
        if let Some(next) = current.iter().find_map(|node| self.pass_vote(row, *node)) {
            return Some(with_votes(row, &next));
        }
        let mut replicas = row.replicas.clone();
        replicas.retain(|replica| !(replica.learner && self.is_removed(replica.node)));
        if replicas.len() < row.replicas.len() {
            return Some(replicas);
        }
        let best = self.best_voters(row);
        let is_safer = self.is_balancing
            && best.len() >= TOLERANT_VOTERS_MIN
            && best.iter().all(|node| self.is_healthy(*node))
            && self.exposure(&best) < self.exposure(&current);
        (best.len() > current.len() || is_safer).then(|| with_votes(row, &best))
    }

    fn is_removed(&self, node: NodeId) -> bool {
        self.targets.get(&node).is_none_or(|target| target.state == NodeState::Removed)
    }

    /// Chooses as many voters as possible, unless a smaller set survives the loss of a zone or machine that
    /// the larger set would not.
    fn best_voters(&self, row: &GroupRow) -> Vec<NodeId> {
        let may_vote = |replica: &&ReplicaRow| {
            if replica.learner {
                self.accepts_replicas(replica.node)
            } else {
                !self.must_be_vacated(replica.node)
            }
        };
        let candidates: Vec<&ReplicaRow> = row.replicas.iter().filter(may_vote).collect();
        let choose = |count_max: usize| {
            let count = round_down_to_odd(candidates.len().min(count_max));
            let mut chosen = Vec::new();
            for _ in 0..count {
                let free = candidates.iter().filter(|one| !chosen.contains(&one.node));
                let best = free.min_by_key(|one| (self.crowding(one.node, &chosen, count), one.learner));
                chosen.extend(best.map(|one| one.node));
            }
            chosen
        };
        let few = choose(TOLERANT_VOTERS_MIN);
        let many = choose(VOTERS_MAX);
        if self.exposure(&few) < self.exposure(&many) { few } else { many }
    }

    /// The voters after a departing `node` has passed its vote to a learner. If no learner can take the vote,
    /// the node keeps it (`None`), unless the remaining voters are as safe without it. Two voters would not
    /// survive the loss of one.
    fn pass_vote(&self, row: &GroupRow, node: NodeId) -> Option<Vec<NodeId>> {
        if !self.must_be_vacated(node) {
            return None;
        }
        let mut others = other_voters(row, node);
        let learners = row.replicas.iter().filter(|one| one.learner && self.accepts_replicas(one.node));
        if let Some(heir) = learners.min_by_key(|one| self.crowding(one.node, &others, others.len() + 1)) {
            others.push(heir.node);
            return Some(others);
        }
        if others.is_empty() || self.targets.get(&node).is_some_and(|target| target.is_lost) {
            return None;
        }
        if !self.is_removed(node) && others.len().is_multiple_of(2) {
            if others.len() < TOLERANT_VOTERS_MIN {
                return None;
            }
            // An even number of voters tolerates no more failures than the next lower odd number.
            let cost =
                |one: &NodeId| (!self.accepts_replicas(*one), self.crowding(*one, &others, others.len()));
            let worst = others.iter().copied().max_by_key(cost)?;
            others.retain(|one| *one != worst);
        }
        Some(others)
    }
}

fn with_votes(row: &GroupRow, nodes: &[NodeId]) -> Vec<ReplicaRow> {
    row.replicas
        .iter()
        .map(|replica| ReplicaRow { learner: !nodes.contains(&replica.node), ..*replica })
        .collect()
}
