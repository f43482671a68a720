//! The folders of the server use only those below them, as `docs/ARCHITECTURE.md` says.

use std::path::Path;

use crate::support::files;

/// From the top down.
const LAYERS: [&str; 17] = [
    "node",
    "api",
    "admin_http",
    "backup",
    "control",
    "leader_tasks",
    "routing",
    "health",
    "stats",
    "replica",
    "net",
    "auth",
    "identity",
    "convert",
    "platform",
    "status",
    "config",
];

#[test]
fn no_folder_uses_one_above_it() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let (mut checked, mut upward) = (0, Vec::new());
    for (path, bytes) in files(&source) {
        let path = path.strip_prefix(&source).unwrap_or(&path).with_extension("");
        let Some(layer) = LAYERS.iter().position(|name| path.starts_with(name)) else { continue };
        checked += 1;
        for line in String::from_utf8_lossy(&bytes).lines().filter(|line| !line.trim().starts_with("//")) {
            if LAYERS[..layer].iter().any(|above| line.contains(&format!("crate::{above}"))) {
                upward.push(format!("{}: {line}", path.display()));
            }
        }
    }
    assert!(checked > LAYERS.len() && upward.is_empty(), "{upward:#?}");
}
