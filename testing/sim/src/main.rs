//! The binary `phalanx-sim`. See the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    phalanx_sim::main()
}
