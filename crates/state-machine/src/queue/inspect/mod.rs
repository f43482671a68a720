//! Reads a queue without changing it: peeks, statistics, and the check of all invariants.

mod activity;
mod candidates;
pub mod check;
mod group_keys;
mod groups;
pub mod info;
pub mod peek;
