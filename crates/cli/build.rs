//! Sets `PHALANX_VERSION`: the version of the workspace, then a `+` and a suffix that identifies the build.
//!
//! | Build | Version |
//! |---|---|
//! | of a commit | `0.3.0+1a2b3c4d` |
//! | with changes that are not committed | `0.3.0+1a2b3c4d.dirty` |
//! | with `PHALANX_BUILD=name`, for sources without their history | `0.3.0+name` |
//! | without optimisation | `0.3.0+debug` |
//!
//! It also sets `PHALANX_OPT_LEVEL`, the optimisation level of this crate.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Environment variable that names the build, in place of its commit.
const BUILD_VARIABLE: &str = "PHALANX_BUILD";
/// Folders of the workspace whose crates make up the binary.
const PRODUCT_FOLDERS: [&str; 2] = ["crates", "gateways"];

fn main() {
    println!("cargo::rerun-if-env-changed={BUILD_VARIABLE}");
    let build = match env::var(BUILD_VARIABLE) {
        Ok(name) if !name.is_empty() => Some(name),
        // If a test build contained its commit, every commit would force a rebuild.
        _ if env::var("PROFILE").as_deref() == Ok("debug") => Some("debug".to_owned()),
        _ => commit(),
    };
    let suffix = build.map(|build| format!("+{build}")).unwrap_or_default();
    println!("cargo::rustc-env=PHALANX_VERSION={}{suffix}", env!("CARGO_PKG_VERSION"));
    let opt_level = env::var("OPT_LEVEL").expect("cargo sets it for each build script");
    println!("cargo::rustc-env=PHALANX_OPT_LEVEL={opt_level}");
}

/// The commit being built. `None`: the sources are not a git checkout, or git is not installed.
fn commit() -> Option<String> {
    // Build scripts run in the folder of their crate.
    let root = Path::new("../..");
    // Sources that were unpacked inside another project's checkout must not get its commit.
    if !git(root, &["rev-parse", "--show-prefix"])?.is_empty() {
        return None;
    }
    let sources = sources(root);
    // The log of `HEAD` changes with each commit, and the file itself only with the branch.
    let heads = ["HEAD", "logs/HEAD"].map(|name| git(root, &["rev-parse", "--git-path", name]));
    for watched in heads.iter().flatten().chain(&sources) {
        let path = root.join(watched);
        // Cargo would run this script in every build if it had to watch a missing file.
        if path.exists() {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    let commit = git(root, &["rev-parse", "--short=8", "HEAD"])?;
    let mut status = vec!["--no-optional-locks", "status", "--porcelain", "--"];
    status.extend(sources.iter().map(String::as_str));
    let is_dirty = !git(root, &status)?.is_empty();
    Some(if is_dirty { format!("{commit}.dirty") } else { commit })
}

/// What the binary is made from, relative to the root.
fn sources(root: &Path) -> Vec<String> {
    let mut sources = ["Cargo.toml", "Cargo.lock", "proto"].map(PathBuf::from).to_vec();
    for folder in PRODUCT_FOLDERS {
        for member in root.join(folder).read_dir().into_iter().flatten().flatten() {
            let member = Path::new(folder).join(member.file_name());
            sources.extend(["src", "assets", "Cargo.toml", "build.rs"].map(|part| member.join(part)));
        }
    }
    sources.iter().map(|path| path.display().to_string()).collect()
}

fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(root).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
