//! The binary `phalanx-bench`.

use std::process::ExitCode;

/// All systems are measured with the same allocator, so that no client pays for another's choice.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    phalanx_peers::command::main()
}
