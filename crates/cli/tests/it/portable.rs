//! Real nodes and the command line, on the portable code path that macOS uses.

use std::path::Path;
use std::time::Duration;

use phalanx_local_cluster::{ClusterOptions, LocalCluster};

use crate::commands::Shell;

const DEADLINE: Duration = Duration::from_secs(60);
const PORTABLE: &str = "PHALANX_TEST_PORTABLE=1";

fn portable_nodes(dir: &Path) -> (ClusterOptions, Shell) {
    let shell = Shell { servers: String::new(), contexts: dir.join("contexts.toml") };
    let launcher = dir.join("portable");
    let text = format!("#!/bin/sh\nexec env {PORTABLE} \"{}\" \"$@\"", env!("CARGO_BIN_EXE_phalanx"));
    // Written by a shell: a file cannot be run while another test's fork still has it open for writing.
    shell.script(&format!("echo '{text}' > '{0}' && chmod +x '{0}'", launcher.display())).ok();
    let mut options = ClusterOptions::new(launcher, dir);
    options.shards = 1;
    (options, shell)
}

#[tokio::test]
async fn a_cluster_uses_redb_and_keeps_its_messages_when_all_nodes_are_killed() {
    let dir = tempfile::tempdir().expect("a directory");
    let (options, mut shell) = portable_nodes(dir.path());
    let mut cluster = LocalCluster::start(&options).await.expect("a cluster");
    shell.servers = cluster.addresses().join(",");
    let lines: String = (0..100).map(|number| format!("{number:04000}\n")).collect();
    shell.run("queue create orders").ok();
    shell.run_with_input("send orders --lines", &lines).ok();
    for node in cluster.nodes() {
        node.kill().await.expect("it ends");
        assert!(node.data_dir().join("checkpoint/redb").exists());
    }
    cluster.nodes().iter_mut().for_each(|node| node.spawn().expect("it starts"));
    cluster.wait_ready(DEADLINE).await.expect("it recovers");

    // A reader that reads nothing takes no message.
    shell.script(&format!("{PORTABLE} phalanx consume orders | true")).ok();
    assert!(shell.script(&format!("{PORTABLE} phalanx consume orders -o raw | cat")).ok() == lines);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test]
async fn sled_is_refused_whether_it_is_configured_or_found() {
    for is_configured in [true, false] {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut options, _) = portable_nodes(dir.path());
        if is_configured {
            options.config.push_str("[checkpoint]\nengine = 'sled'\n");
        }
        let mut cluster = LocalCluster::prepare(&options).expect("its files");
        let node = cluster.node(1);
        let stores = node.data_dir().join("checkpoint");
        if !is_configured {
            std::fs::create_dir_all(stores.join("sled")).expect("a directory");
        }
        node.spawn().expect("it starts");
        let refusal = node.wait_ready(DEADLINE).await.expect_err("it ends").to_string();
        assert!(refusal.contains("sled is safe only on Linux"), "{refusal}");
        assert_eq!(stores.join("sled").exists(), !is_configured, "nothing is created or set aside");
        assert!(!stores.join("redb").exists());
    }
}
