//! Reads a queue without changing it: peeks, figures, and the check of all invariants.

mod activity;
pub mod check;
pub mod info;
pub mod peek;
