//! The build with planted bugs.
//!
//! Cargo runs a wrapper in place of the compiler for the workspace's own crates only, and keeps their
//! artifacts apart from the normal ones. So the dependencies are shared with the normal build. This program
//! is the wrapper when [`WRAPPER_VARIABLE`] is set.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// Environment variable that makes this program act as the compiler wrapper.
const WRAPPER_VARIABLE: &str = "PHALANX_SIM_WRAPS_RUSTC";
/// Arguments that the wrapper adds for the compiler.
const CFG: [&str; 2] = ["--cfg", "phalanx_test"];
/// The binary of this build, and the cargo feature that enables it.
const BINARY: &str = "phalanx-sim-canaries";
const FEATURE: &str = "canaries";

/// As the wrapper, replaces this process by the compiler that the arguments name. Returns `None` if this
/// process is no wrapper, and an exit code if the compiler cannot be run.
#[must_use]
pub fn run_as_rustc_wrapper() -> Option<ExitCode> {
    std::env::var_os(WRAPPER_VARIABLE)?;
    let mut words = std::env::args_os().skip(1);
    let Some(compiler) = words.next() else {
        eprintln!("phalanx-sim: {WRAPPER_VARIABLE} is set, and no compiler is named");
        return Some(ExitCode::FAILURE);
    };
    let error = Command::new(&compiler).args(words).args(CFG).exec();
    eprintln!("phalanx-sim: {}: {error}", compiler.display());
    Some(ExitCode::FAILURE)
}

/// Makes the build beside this program, with the same profile, and returns the path of its binary.
pub(super) fn build() -> Result<PathBuf, String> {
    let program = std::env::current_exe().map_err(|error| error.to_string())?;
    let place = program.parent().ok_or("this program is in no directory")?;
    let target = place.parent().ok_or("this program is in no target directory")?;
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../Cargo.toml");
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["build", "--locked", "--package", env!("CARGO_PKG_NAME")]);
    command.args(["--bin", BINARY, "--features", FEATURE]);
    if !cfg!(debug_assertions) {
        command.arg("--release");
    }
    command.arg("--manifest-path").arg(manifest).arg("--target-dir").arg(target);
    command.env("RUSTC_WORKSPACE_WRAPPER", &program).env(WRAPPER_VARIABLE, "1");
    let status = command.status().map_err(|error| format!("cargo: {error}"))?;
    if status.success() { Ok(place.join(BINARY)) } else { Err(format!("the build with canaries: {status}")) }
}

/// Plants the bug of that name in this process.
#[cfg(phalanx_test)]
pub(super) fn plant(name: &str) -> Result<(), String> {
    super::canaries::find(name)?.plant();
    Ok(())
}

/// This build has no canaries: returns an error that says how to make one that has.
#[cfg(not(phalanx_test))]
pub(super) fn plant(name: &str) -> Result<(), String> {
    super::canaries::find(name)?;
    Err(format!("this build has no canaries: `phalanx-sim canaries` builds {BINARY}, which has them"))
}
