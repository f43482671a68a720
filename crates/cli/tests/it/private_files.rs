//! Files with bodies or secrets are private, whatever the umask.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;

use phalanx_local_cluster::{ClusterOptions, LocalCluster};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

/// `phalanx LINE` in a shell whose umask hides nothing.
fn careless(dir: &Path, line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("umask 0; exec \"$0\" {line}"), env!("CARGO_BIN_EXE_phalanx")]);
    command.current_dir(dir).env("PHALANX_CONTEXTS", dir.join("own/contexts.toml")).kill_on_drop(true);
    command
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").permissions().mode() & 0o7777
}

fn assert_private(path: &Path) {
    assert_eq!(mode(path) & 0o077, 0, "{}", path.display());
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_private(&entry.expect("an entry").path());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_and_the_commands_write_private_files_and_old_data_is_closed() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir.path());
    options.nodes = 1;
    options.shards = 1;
    let mut cluster = LocalCluster::start(&options).await.expect("it starts");
    let servers = cluster.addresses().join(",");
    for line in [
        "queue create orders",
        "send orders secret",
        "backup create named.phx",
        "backup create - > piped.phx",
        "queue export orders > orders.jsonl",
        "context add here",
    ] {
        let output =
            careless(dir.path(), &format!("{line} --servers {servers}")).output().await.expect("a shell");
        assert!(output.status.success(), "{line}: {output:?}");
    }
    for file in ["named.phx", "piped.phx", "orders.jsonl", "own"] {
        assert_private(&dir.path().join(file));
    }
    let node = cluster.node(1);
    node.kill().await.expect("it runs");
    let data = node.data_dir();
    assert_private(&data);

    // As an earlier release leaves it, and as Kubernetes prepares a volume for `fsGroup`.
    let modes = [("wal", 0o755, 0o700), ("checkpoint", 0o2775, 0o2770), (".", 0o2775, 0o2775)];
    for (name, before, _) in modes {
        fs::set_permissions(data.join(name), Permissions::from_mode(before)).expect("it is ours");
    }
    node.spawn().expect("it starts again");
    node.wait_ready(std::time::Duration::from_secs(60)).await.expect("it reads its data");
    for (name, _, after) in modes {
        assert_eq!(mode(&data.join(name)), after, "{name}");
    }
    cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_shares_only_its_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut command = careless(dir.path(), "dev --nodes 1 --port 0 --data kept --output json");
    let mut dev = command.stdout(Stdio::piped()).spawn().expect("a shell");
    let mut lines = BufReader::new(dev.stdout.take().expect("piped")).lines();
    lines.next_line().await.expect("text").expect("it says that it is ready");
    dev.kill().await.expect("it runs");
    assert_eq!(mode(&dir.path().join("kept")), 0o755);
    for entry in fs::read_dir(dir.path().join("kept")).expect("it is kept") {
        let path = entry.expect("an entry").path();
        if path.extension().is_some_and(|extension| extension == "pem") {
            assert_eq!(mode(&path), 0o644);
        } else {
            assert_private(&path);
        }
    }
}
