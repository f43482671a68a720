//! The replicated state machine of the queues.
//!
//! It is deterministic: `Machine::apply` takes a committed log entry and returns replies and effects. The
//! same entries give the same state, replies and digest on every replica. This crate does not know Raft,
//! disks, networks, clocks, randomness, threads or async. Time is an argument.
//!
//! Start with the `machine` module. These terms are used throughout:
//!
//! - *Machine time* is the monotonic clock that each entry carries. *Wall-clock time* can be set forwards or
//!   backwards, and is kept as an offset from machine time.
//! - The *digest* is a hash of the replicated state. Replicas compare it to detect divergence.
//! - A *checkpoint* stores the state as key-value *rows*. A *page* is a row that holds messages. A payload is
//!   *resident* while it is in memory, and *spilled* when only the checkpoint has it.
//! - The *sweep* is the timer work at the start of each entry.
//! - The *feature level* says which behaviour all nodes of the cluster support. Below a feature's level, the
//!   machine must behave exactly like the older versions that apply the same entries.
//! - A message's *sequence* is its position in its queue. A delivery's *token* identifies its lease.
#![deny(missing_docs)]

pub mod books;
pub mod catalog;
pub mod command;
pub mod digest;
mod effects;
pub mod history_gap;
pub mod ids;
pub mod invariants;
pub mod limits;
pub mod machine;
pub mod memory_share;
pub mod parts;
pub mod promotion;
mod queue;
pub mod recogniser;
pub mod reply;
pub mod restore;
pub mod rows;
pub mod wall_clock;
