//! Deterministic simulation of the real node: server, Raft, state machine and log on a simulated network,
//! disk and clock.
//!
//! One seed is one process and one run. See docs/internals/simulation.md.

mod command;
mod determinism;
mod endings;
mod history;
mod invariant;
mod mix;
mod nemesis;
mod net;
mod platform_test;
mod random;
mod report;
mod run;
mod script;
mod slow_run;
mod slowness;
mod standby;
mod trace;
mod workload;
mod world;

use std::process::ExitCode;

/// Runs the program. The arguments of this process name the command.
pub fn main() -> ExitCode {
    if let Some(failed) = command::run_as_rustc_wrapper() {
        return failed;
    }
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    command::dispatch(&words)
}
