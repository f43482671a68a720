//! The machines beside the members of a cluster: a standby region, and an empty cluster for a restore. And
//! cold copies of the members' disks.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use phalanx_client::Connector;
use phalanx_storage::checkpoint::Engine as _;
use phalanx_storage::disk::Disk as _;

use super::host::{DATA, VALUES, WAL};
use super::{SimMachine, World};
use crate::nemesis::FaultTarget as _;

/// All that a stopped machine has stored.
pub struct ColdCopy {
    files: Vec<(PathBuf, Vec<u8>)>,
    rows: Vec<(Vec<u8>, Option<Bytes>)>,
}

impl World {
    pub fn member_ids(&self) -> Vec<u64> {
        (1..=self.member_count as u64).collect()
    }

    pub fn standby_ids(&self) -> Vec<u64> {
        (self.member_count as u64 + 1..).take(self.standby_count).collect()
    }

    /// Starts the machine that is a cluster of its own, and returns it.
    pub fn start_empty_cluster(&mut self) -> u64 {
        let node = self.nodes.len() as u64;
        self.start(node);
        node
    }

    /// The connector of a host whose clients follow a fail-over.
    pub fn routed_connector(&mut self, host: &str) -> Arc<dyn Connector> {
        self.routes.connector(self.network.host_network(host))
    }

    /// From now on, those clients hear nothing more of the members.
    pub fn withdraw_addresses(&mut self) {
        self.members().iter().for_each(|member| self.routes.point(member.name(), None));
        self.clients.iter().for_each(|client| self.network.reset(client));
    }

    /// Points the addresses of the members to these consecutive nodes.
    pub fn point_addresses_to(&mut self, nodes: &[u64]) {
        for (member, node) in self.members().iter().zip(nodes.iter().cycle()) {
            self.routes.point(member.name(), Some(self.address_of(*node)));
        }
        let first = nodes[0] as usize - 1;
        self.serving = first..first + nodes.len();
    }

    /// The machines of the cluster that the clients use.
    pub(super) fn serving(&self) -> &[SimMachine] {
        &self.nodes[self.serving.clone()]
    }

    /// Starts a node with an empty disk.
    pub fn restart_empty(&mut self, node: u64) {
        self.kill(node);
        self.nodes[node as usize - 1].erase();
        self.start(node);
    }

    /// Cuts the standbys off from the members, whatever else is healed, until [`Self::reunite_regions`].
    pub fn part_regions(&mut self) {
        self.are_regions_parted = true;
        self.cut_regions();
    }

    pub(super) fn cut_regions(&mut self) {
        if self.are_regions_parted {
            self.member_ids().into_iter().for_each(|member| self.cut_standbys_from(member));
        }
    }

    pub fn cut_standbys_from(&mut self, member: u64) {
        for standby in self.standby_ids() {
            self.cut(member, standby);
            self.cut(standby, member);
        }
    }

    /// Starts all members, and lets them reach the promoted standbys. A member that stops now stays down.
    pub fn reunite_regions(&mut self) {
        self.are_regions_parted = false;
        for member in self.member_ids() {
            self.start(member);
            self.excused_stops.insert(member, "its standby region was promoted");
            self.is_kept_down[member as usize - 1] = true;
        }
        self.heal_network();
    }

    pub fn have_members_stopped(&self) -> bool {
        !self.is_up[..self.member_count].contains(&true)
    }

    pub fn stop_members(&mut self) {
        self.member_ids().into_iter().for_each(|member| self.kill(member));
    }

    /// The members must be down.
    pub fn copy_disks(&self) -> Vec<ColdCopy> {
        let copy = |machine: &SimMachine| {
            let dirs = [DATA, WAL, VALUES].map(Path::new).into_iter();
            let paths =
                dirs.flat_map(|dir| machine.disk.list(dir).into_iter().flatten().map(|name| dir.join(name)));
            let rows = machine.store.tree().scan(&[], &[u8::MAX; 64], usize::MAX, usize::MAX);
            ColdCopy {
                files: paths.filter_map(|path| Some((path.clone(), machine.disk.contents(&path)?))).collect(),
                rows: rows
                    .expect("it has power")
                    .into_iter()
                    .map(|(key, value)| (key, Some(value)))
                    .collect(),
            }
        };
        self.members().iter().map(copy).collect()
    }

    /// The members must be down.
    pub fn put_disks_back(&self, copies: &[ColdCopy]) {
        for (machine, copy) in self.members().iter().zip(copies) {
            machine.erase();
            copy.files.iter().for_each(|(path, bytes)| machine.disk.write_durably(path, 0, bytes));
            let tree = machine.store.tree();
            tree.write(copy.rows.clone()).and_then(|()| tree.flush()).expect("it has power");
        }
    }

    /// Whether these nodes are members of a cluster, and have the same replicas in the same state.
    pub fn are_identical(&self, nodes: &[u64]) -> bool {
        let state_of = |node: &u64| {
            let replicas = self.nodes[*node as usize - 1].node()?.replicas();
            let statuses = replicas.iter().map(|replica| replica.group.status());
            Some(statuses.map(|one| (one.group, one.applied, one.digest)).collect::<Vec<_>>())
        };
        let first = state_of(&nodes[0]);
        first.is_some() && nodes.iter().all(|node| state_of(node) == first)
    }
}
