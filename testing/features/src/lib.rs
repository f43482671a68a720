//! No code: every crate has this one as a dev-dependency, for the features in its `Cargo.toml`.
//!
//! Cargo turns on the features that the selected packages ask for. So `cargo test -p X` would get another
//! `tokio` or `libc` than `cargo test --workspace`, and build the engine again on top of it. No build of the
//! product has this crate. `.ci/run one-crate` fails when a line is missing (docs/adr/0026).
