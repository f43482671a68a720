//! The gateway on a node in memory.
#![allow(clippy::unwrap_used)]

mod client_ids;
mod connections;
mod default_targets;
mod delays;
mod failover;
mod groups;
mod memory;
mod nodes;
mod presence;
mod priorities;
mod receiving;
mod sending;
mod stored;
mod support;
mod transactions;
mod unknown_outcome;
