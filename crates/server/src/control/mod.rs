//! The control plane: how the catalog's leader manages queues, nodes and replicas, and how every node applies
//! the catalog's decisions.

pub mod catalog_reconciler;
mod copy_room;
pub mod live_move;
pub mod placement;
pub mod queue_balancer;
pub(crate) mod queue_drop;
pub mod queue_migration;
pub mod replace_replica;
pub mod replica_manager;
pub mod replica_tasks;
