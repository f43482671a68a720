//! Measures what one message costs in a node, in instructions.
//!
//! Times depend on the machine and its load; instructions counted by callgrind do not. The count of each
//! [`Operation`] is compared with a baseline in the repository, so that a change which makes messages more
//! expensive is noticed at once, not in a benchmark months later.
//!
//! An operation is prepared, and then runs in rounds of [`ROUND_MESSAGES`] messages. Counting a run of few
//! and one of many rounds and taking the difference excludes the cost of preparation, start and end.
#![deny(missing_docs)]

pub mod baseline;
pub mod count;
mod machine;
mod operation;
mod storage;
mod wire;

pub use operation::{OPERATIONS, Operation, Round};

/// Messages of one round.
pub const ROUND_MESSAGES: usize = 64;
/// Size of a message body, bytes.
pub const BODY_BYTES: usize = 256;
/// Rounds of the short run. It also includes everything that happens only the first time.
pub const ROUNDS_MIN: usize = 8;
/// Rounds of the long run. Each operation is prepared for this many.
pub const ROUNDS_MAX: usize = 40;

/// Why the budgets could not be checked.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// valgrind is not installed, or does not work here.
    #[error("cannot count instructions: {0}")]
    CannotCount(String),
    /// The baseline cannot be read.
    #[error("{0}")]
    Baseline(String),
}
