//! Failure domains: how a group's voters are distributed over zones and machines.
//!
//! A node without a zone or machine counts as having one of its own. Machines are nested in zones, and each
//! additional voter in a domain costs at least as much as the previous one. So a greedy search, which chooses
//! or exchanges one voter at a time, finds the optimal distribution.

use std::collections::BTreeMap;

use phalanx_state_machine::ids::{NodeId, RaftGroupId};

use super::plan::{PlacementInput, voters};

/// A kind of failure domain: something that nodes share, and whose failure takes them all down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DomainKind {
    /// `node.machine`.
    Machine,
    /// `node.zone`.
    Zone,
}

/// The cost of one more voter on a node. Less is better, and earlier fields weigh more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Crowding {
    overfills_machine: bool,
    overfills_zone: bool,
    on_machine: usize,
    in_zone: usize,
}

impl Crowding {
    pub(super) fn is_alone(self) -> bool {
        self.on_machine == 0 && self.in_zone == 0
    }
}

impl PlacementInput {
    /// The zones and machines whose loss would stop groups that survive the loss of a node.
    #[must_use]
    pub fn critical_domains(&self) -> BTreeMap<(DomainKind, &str), Vec<RaftGroupId>> {
        let mut domains: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for row in self.groups.values() {
            let nodes: Vec<NodeId> = voters(&row.replicas).collect();
            for kind in [DomainKind::Machine, DomainKind::Zone] {
                if let Some(name) = self.critical_domain(kind, &nodes) {
                    domains.entry((kind, name)).or_default().push(row.group);
                }
            }
        }
        domains
    }

    /// Whether the loss of one machine, and that of one zone, would cost these voters their quorum.
    pub(super) fn exposure(&self, nodes: &[NodeId]) -> [bool; 2] {
        [DomainKind::Machine, DomainKind::Zone].map(|kind| self.critical_domain(kind, nodes).is_some())
    }

    /// The cost of adding `node` to the voters `others`, in a group that will have `voter_count` voters.
    pub(super) fn crowding(&self, node: NodeId, others: &[NodeId], voter_count: usize) -> Crowding {
        let on_machine = self.count_beside(DomainKind::Machine, node, others);
        let in_zone = self.count_beside(DomainKind::Zone, node, others);
        Crowding {
            overfills_machine: on_machine >= losses_max(voter_count),
            overfills_zone: in_zone >= losses_max(voter_count),
            on_machine,
            in_zone,
        }
    }

    fn critical_domain(&self, kind: DomainKind, nodes: &[NodeId]) -> Option<&str> {
        let most = Some(losses_max(nodes.len())).filter(|most| *most > 0)?;
        let crowded = nodes.iter().find(|node| self.count_beside(kind, **node, nodes) > most)?;
        Some(self.domain(kind, *crowded))
    }

    fn count_beside(&self, kind: DomainKind, node: NodeId, others: &[NodeId]) -> usize {
        match self.domain(kind, node) {
            "" => 0,
            name => others.iter().filter(|other| self.domain(kind, **other) == name).count(),
        }
    }

    fn domain(&self, kind: DomainKind, node: NodeId) -> &str {
        self.targets.get(&node).map_or("", |target| match kind {
            DomainKind::Machine => &target.machine,
            DomainKind::Zone => &target.zone,
        })
    }
}

/// How many voters a group can lose.
fn losses_max(voter_count: usize) -> usize {
    voter_count.saturating_sub(1) / 2
}
