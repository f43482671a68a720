//! Cargo ignores `[build-dependencies]` without a build script, and they set the features of macros.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
