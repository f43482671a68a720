//! Standard input and output of the commands of `phalanx`: messages, results, progress and failures.
//!
//! All that a command does once for each message belongs here, behind a function that is neither generic nor
//! `async`: release builds optimise this crate, but not the command line (docs/adr/0026).

pub mod messages;
pub mod output;
pub mod worker;
