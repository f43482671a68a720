//! Makes mimalloc the allocator of a program that has `use phalanx_allocator as _`.
//!
//! The entry points of an allocator are compiled in the crate that names it, and every allocation goes
//! through them. So they are here, and not in the command line, which is hardly optimised (docs/adr/0026).

/// Each message costs a node about a dozen allocations, and many of them are freed by another thread
/// (docs/adr/0022).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
