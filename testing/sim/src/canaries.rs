//! The simulation, built with the planted bugs of `phalanx-canary`. Only `phalanx-sim canaries` builds this
//! binary, beside the normal one and with the same dependencies.

use std::process::ExitCode;

fn main() -> ExitCode {
    phalanx_sim::main()
}
