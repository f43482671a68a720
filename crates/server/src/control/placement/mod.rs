//! Cluster membership and replica placement.
//!
//! The catalog's rows are the desired state. These modules bring the cluster to it:
//! - [`join`] admits disks to the cluster.
//! - [`plan`] is a pure function that chooses the nodes for a group's replicas.
//! - [`reconcile`] runs on the catalog's leader. It writes that choice to the rows, and asks each group's
//!   leader to apply it.
//! - [`shards`] adds rows for new shards, and opens them for queues.
//! - [`leaders`] runs on the catalog's leader, and balances leaderships.
//! - [`arrange`] runs on a group's leader, and changes the group's members one step at a time.
//! - [`catalog_watch`] runs on every node. It opens the replicas that the rows assign to the node, and
//!   deletes removed ones.
//!
//! Invariant: any step may be interrupted at any point, and retried by another node. The only state is in the
//! rows and in each group's own membership.

pub mod announce;
pub mod arrange;
mod catalog_votes;
pub mod catalog_watch;
pub mod domains;
pub mod join;
pub mod leaders;
pub mod plan;
pub mod reconcile;
pub mod shards;
