//! Tests of the machine from outside: its promises, a comparison with a naive model, random bytes, and its
//! stored bytes.
#![allow(clippy::unwrap_used)]

mod access;
mod age;
mod annotations;
mod bindings;
mod books;
mod boundaries;
mod bounded;
mod catalog;
mod commitment;
mod draining;
mod failover;
mod forwarding;
mod garbage;
mod golden;
mod holds;
mod internal_queues;
mod large;
mod letters;
mod live_moves;
mod logs;
mod many_queues;
mod members;
mod memory;
mod model;
mod moves;
mod owners;
mod page_indexes;
mod parts;
mod policies;
mod promotion;
mod queue;
mod records;
mod restore;
mod room;
mod rotten;
mod runs;
mod shards;
mod standalone;
mod support;
mod targets;
mod topics;
mod transactions;
mod upgrades;
mod wild;
