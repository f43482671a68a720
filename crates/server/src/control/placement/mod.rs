//! The members of the cluster, and the nodes that have the replicas of each group.
//!
//! The catalog's rows are the desired state. The steps that lead there:
//! - [`join`] admits disks to the cluster.
//! - [`plan`], a pure function, chooses the nodes of a group's replicas.
//! - [`reconcile`], on the catalog's leader, writes the choice into the rows and asks the groups' leaders to
//!   follow.
//! - [`shards`] adds rows for new shards, and opens them for queues.
//! - [`leaders`], also there, spreads the leaderships.
//! - [`arrange`], on a group's leader, changes the group's members, one step at a time.
//! - [`catalog_watch`], on every node, opens the replicas that the rows assign to it and deletes removed
//!   ones.
//!
//! Invariant: each step may stop at any point and be repeated by another node. The only state is in the rows
//! and in the groups' own members.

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
