//! Standard input and output of the commands of `phalanx`: messages, results, progress and failures.
//!
//! Parsing, formatting and streaming of messages belong here, behind functions that are neither generic nor
//! `async`: release builds optimise this crate, but not the command line (docs/adr/0026).

pub mod messages;
pub mod output;
pub mod worker;
