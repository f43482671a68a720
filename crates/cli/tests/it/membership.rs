//! Changes the members of a cluster through the command line, under load: it grows from one node to five, a
//! node loses its disk, and two nodes are removed.

use std::path::Path;
use std::time::{Duration, Instant};

use phalanx_client::{Client, ClusterStatus};
use phalanx_local_cluster::{ClusterOptions, LocalCluster};
use tokio::process::Command;

use crate::load::{DEADLINE, Load};

/// Pause between two checks.
const POLL_PAUSE: Duration = Duration::from_millis(100);
/// Time limit for moving replicas to or from a node, on a machine that runs other tests too.
const MOVE_DEADLINE: Duration = Duration::from_secs(90);

fn options(dir: &Path, nodes: usize) -> ClusterOptions {
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir);
    (options.nodes, options.shards) = (nodes, 3);
    options.config = String::from(
        "[wal]\nsegment_bytes = 4194304\nbudget_bytes = 33554432\n[limits]\nrequest_bytes = 1572864\n",
    );
    options
}

/// Runs `phalanx cluster ...`. Returns its output, or its error output if it failed.
async fn run_cluster_command(servers: &[String], args: &[&str]) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_phalanx"));
    command.arg("cluster").args(args).args(["--servers", &servers.join(",")]);
    let output = command.kill_on_drop(true).output().await.expect("the binary runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Waits until the status of the cluster satisfies `holds`.
async fn wait_until(client: &Client, what: &str, holds: impl Fn(&ClusterStatus) -> bool) -> ClusterStatus {
    let begin = Instant::now();
    loop {
        let status = client.admin().status().await;
        match status {
            Ok(status) if holds(&status) => return status,
            status => assert!(begin.elapsed() < MOVE_DEADLINE, "not in time: {what}: {status:#?}"),
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

/// Whether every shard has three replicas on these nodes, and no change is under way.
fn is_settled(status: &ClusterStatus, nodes: &[u64]) -> bool {
    let settled = |placement: &phalanx_client::Placement| {
        placement.doing.is_empty()
            && placement.missing == 0
            && placement.leader_node.is_some()
            && placement.leaving_nodes.is_empty()
            && placement.nodes.iter().all(|node| nodes.contains(node))
            && (placement.group == 0 || placement.nodes.len() == 3)
    };
    let known: Vec<u64> = status.nodes.iter().map(|node| node.node).collect();
    // The configuration names three shards, so nodes that join add none.
    known == nodes && status.placements.len() == 4 && status.placements.iter().all(settled)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_grows_from_one_to_five_replaces_a_wiped_node_and_shrinks_to_three_under_load() {
    let _alone = crate::MACHINE_LOCK.write().await;
    let dir = tempfile::tempdir().expect("a directory for the test");
    let options = options(dir.path(), 1);
    let mut nodes = LocalCluster::start(&options).await.expect("a cluster of one");
    let load = Load::start(&nodes.addresses()).await;
    load.wait_for_confirmation(Instant::now()).await;

    for grown in [3, 5] {
        while nodes.nodes().len() < grown {
            let id = nodes.add(&options).expect("free ports");
            nodes.node(id).spawn().expect("it starts");
            nodes.node(id).wait_ready(DEADLINE).await.expect("it joins");
        }
        let client = Client::connect(nodes.addresses()).await.expect("the cluster is there");
        let all: Vec<u64> = (1..=grown as u64).collect();
        wait_until(&client, "three replicas of each shard", |status| is_settled(status, &all)).await;
        load.wait_for_confirmation(Instant::now()).await;
    }
    let servers = nodes.addresses();
    let client = Client::connect(&servers).await.expect("the cluster is there");
    run_cluster_command(&servers, &["rebalance"]).await.expect("it begins");
    let is_even = |status: &ClusterStatus| status.nodes.iter().all(|node| (1..=2).contains(&node.replicas));
    wait_until(&client, "even", |status| is_even(status) && is_settled(status, &[1, 2, 3, 4, 5])).await;

    // A node loses its disk.
    nodes.node(2).kill().await.expect("it was running");
    nodes.node(2).wipe().expect("its files can be removed");
    load.wait_for_confirmation(Instant::now()).await;
    run_cluster_command(&servers, &["replace", "2"]).await.expect("it does not answer");
    nodes.node(2).spawn().expect("it starts");
    nodes.node(2).wait_ready(DEADLINE).await.expect("it takes its place");
    wait_until(&client, "node 2 filled up", |status| is_settled(status, &[1, 2, 3, 4, 5])).await;
    load.wait_for_confirmation(Instant::now()).await;

    for leaver in ["4", "5"] {
        let early = run_cluster_command(&servers, &["remove", leaver]).await.expect_err("it holds replicas");
        assert!(early.contains("drain"), "{early}");
        run_cluster_command(&servers, &["drain", leaver]).await.expect("the others can hold everything");
        let id = leaver.parse().expect("a number");
        nodes.node(id).stop(DEADLINE).await.expect("it stops");
        run_cluster_command(&servers[..3], &["remove", leaver]).await.expect("it is drained");
    }
    let client = Client::connect(&servers[..3]).await.expect("the cluster is there");
    wait_until(&client, "three nodes", |status| is_settled(status, &[1, 2, 3])).await;
    let grown =
        run_cluster_command(&servers[..3], &["add-shards", "--total", "6"]).await.expect("all answer");
    assert_eq!(grown.trim(), "the cluster has 6 shards");
    let refused = run_cluster_command(&servers[..3], &["drain", "3"])
        .await
        .expect_err("three replicas need three nodes");
    assert!(refused.contains("let another node join first"), "{refused}");

    load.wait_for_confirmation(Instant::now()).await;
    let ledger = load.finish().await;
    let (confirmed, ..) = ledger.counts();
    let broken = ledger.broken_guarantees();
    assert!(
        broken.is_empty(),
        "{} promises broken, first: {:#?}",
        broken.len(),
        &broken[..broken.len().min(5)]
    );
    assert!(confirmed > 1_000, "the load ran through it all: {confirmed}");
    nodes.stop().await.expect("they stop");
}
