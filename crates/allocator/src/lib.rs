//! Makes mimalloc the allocator of each program that has `use phalanx_allocator as _`.
//!
//! Each message costs a node about a dozen allocations, and many of them are freed by another thread
//! (docs/adr/0022). This is a crate of its own, so that it is optimised even where the program is not.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
