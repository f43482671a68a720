//! Routing: finds the replica that serves a call, which is a replica on this node, the leader of a shard, or
//! the catalog's leader. This module also has the node's shared state, and the requests that leaders make to
//! each other.

pub(crate) mod attached_gateways;
pub(crate) mod balancer_inputs;
pub mod catalog_reader;
pub(crate) mod clock_shift;
pub(crate) mod departures;
pub(crate) mod dependencies;
pub mod node_state;
pub(crate) mod outbox_order;
pub mod remote_command;
pub mod resources;
pub mod router;
pub mod standbys;
pub(crate) mod succession;
pub(crate) mod target_room;
