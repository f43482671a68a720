//! The plan of a cluster: its nodes and groups, as they are exchanged during bootstrap and stored in the
//! identity file.

use phalanx_proto::raft::v1;
use phalanx_state_machine::ids::{Id128, NodeId, RaftGroupId, ReplicaId};

use super::read_id;

/// A cluster's groups as of the time this disk joined it, and its nodes as last seen.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterPlan {
    /// Id of the cluster.
    pub cluster: Id128,
    /// The cluster's nodes, sorted by id.
    pub nodes: Vec<PlanNode>,
    /// The cluster's groups, the catalog first.
    pub groups: Vec<PlanGroup>,
    /// The feature level that all nodes support. 0 means level 1.
    pub level: u32,
}

/// A node in a plan.
#[derive(Clone, Debug, PartialEq)]
pub struct PlanNode {
    /// Id of the node.
    pub node: NodeId,
    /// Id of the node's disk.
    pub store_id: Id128,
    /// Address for clients.
    pub client_address: String,
    /// Address for other nodes.
    pub peer_address: String,
    /// Failure domain.
    pub zone: String,
}

/// A group in a plan.
#[derive(Clone, Debug, PartialEq)]
pub struct PlanGroup {
    /// Id of the group; 0 is the catalog.
    pub group: RaftGroupId,
    /// The group's replicas, each with its node.
    pub replicas: Vec<(ReplicaId, NodeId)>,
}

impl ClusterPlan {
    /// The node's entry in the plan.
    #[must_use]
    pub fn node(&self, node: NodeId) -> Option<&PlanNode> {
        self.nodes.iter().find(|planned| planned.node == node)
    }

    /// Converts the plan for sending and storing.
    #[must_use]
    pub fn to_proto(&self) -> v1::ClusterPlan {
        v1::ClusterPlan {
            cluster_id: crate::convert::id_bytes(self.cluster),
            nodes: self
                .nodes
                .iter()
                .map(|node| v1::PlannedNode {
                    node: node.node,
                    store_id: crate::convert::id_bytes(node.store_id),
                    client_address: node.client_address.clone(),
                    peer_address: node.peer_address.clone(),
                    zone: node.zone.clone(),
                })
                .collect(),
            groups: self
                .groups
                .iter()
                .map(|group| v1::PlannedGroup {
                    group: group.group,
                    replicas: group
                        .replicas
                        .iter()
                        .map(|&(replica, node)| v1::PlannedReplica { replica, node })
                        .collect(),
                })
                .collect(),
            level: self.level,
        }
    }

    /// The reverse of [`Self::to_proto`]; `None` if an id is malformed.
    #[must_use]
    pub fn from_proto(plan: &v1::ClusterPlan) -> Option<Self> {
        let nodes = plan.nodes.iter().map(|node| {
            Some(PlanNode {
                node: node.node,
                store_id: read_id(&node.store_id)?,
                client_address: node.client_address.clone(),
                peer_address: node.peer_address.clone(),
                zone: node.zone.clone(),
            })
        });
        let groups = plan.groups.iter().map(|group| PlanGroup {
            group: group.group,
            replicas: group.replicas.iter().map(|replica| (replica.replica, replica.node)).collect(),
        });
        Some(Self {
            cluster: read_id(&plan.cluster_id)?,
            nodes: nodes.collect::<Option<Vec<_>>>()?,
            groups: groups.collect(),
            level: plan.level,
        })
    }
}
