//! The delivery path: from leasing a message until the client settles it.
//!
//! A gateway opens a [`Feed`] for each consumer, takes deliveries from it as fast as the client reads, and
//! encodes them. The feed guarantees:
//!
//! - Memory is reserved before the leader reads or sends a body ([`FeedMemory`]). An idle feed holds none.
//! - The stream from the cluster is always read, because it shares an inter-node connection with other calls.
//! - Deliveries that the client does not take are released in order, without counting an attempt.
//! - The feed survives outages, and its settlements are retried until they are applied.
//!
//! If a client waits for the outcome of its settlements, they go through a [`Settler`].

mod consumer_id;
mod demand;
mod feed;
mod memory;
mod prefetch;
mod settler;
mod stall;
mod state;
mod task;
#[cfg(test)]
mod tests;

pub use consumer_id::process_consumer_id;
pub use feed::{Feed, Flow, Tenure};
pub use memory::FeedMemory;
pub use settler::{Settler, Urgency, outlast_outage};
pub use stall::{STALL_MAX, Stall};
