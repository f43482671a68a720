//! No code: every crate has this one as a dev-dependency, for the features in its `Cargo.toml`.
//!
//! Cargo turns on the features that the selected packages ask for. So `cargo test -p X` would get another
//! `tokio` or `libc` than `cargo test --workspace`, and build the engine again on top of it. The same goes
//! for `cargo run`, which gets this crate through the feature `test-build`. No release build has it.
//! `.ci/run shared-build` names the lines that `cargo run` lacks; nothing checks `-p X` (docs/adr/0026).
