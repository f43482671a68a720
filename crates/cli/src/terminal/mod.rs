//! Standard input and output of the commands: messages, results, progress and failures.
//!
//! Results go to standard output and everything else to standard error. What reaches a terminal is escaped.

pub mod messages;
pub mod output;
pub mod worker;
