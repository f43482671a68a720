//! Kills the leader, and then all nodes, with `kill -9` under load. No message is lost.

use std::path::Path;
use std::time::{Duration, Instant};

use phalanx_client::Client;
use phalanx_local_cluster::{ClusterOptions, LocalCluster};

use crate::load::{DEADLINE, Load, QUEUE, number_from};

/// Kills of the leader, unless `PHALANX_KILLS` says otherwise.
const KILLS: u64 = 5;
/// Longest time after a kill until sends are confirmed again, on a machine that runs other tests too.
/// `PHALANX_KILL_GAP_MS` sets another limit; on an idle machine, 1 s holds.
const GAP_MAX: Duration = Duration::from_secs(8);

async fn start(dir: &Path) -> LocalCluster {
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir);
    options.shards = 2;
    // Small segments, so that the load of the test makes the node recycle them.
    options.config = String::from(
        "[wal]\nsegment_bytes = 16777216\nbudget_bytes = 134217728\n[limits]\nrequest_bytes = 4194304\n",
    );
    LocalCluster::start(&options).await.expect("three nodes on an empty machine become a cluster")
}

async fn leader(client: &Client) -> u64 {
    let begin = Instant::now();
    loop {
        match client.admin().topology(QUEUE).await {
            Ok(topology) if topology.leader_node.is_some() => {
                return topology.leader_node.unwrap_or_default();
            }
            other => assert!(begin.elapsed() < DEADLINE, "no leader: {other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn gap_max() -> Duration {
    number_from("PHALANX_KILL_GAP_MS").map_or(GAP_MAX, Duration::from_millis)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_9_of_the_leader_under_load_and_then_of_all_loses_nothing() {
    let _alone = crate::MACHINE_LOCK.write().await;
    let dir = tempfile::tempdir().expect("a directory for the test");
    let mut cluster = start(dir.path()).await;
    let addresses = cluster.addresses();
    let client = Client::connect(&addresses).await.expect("the cluster is there");
    let load = Load::start(&addresses).await;
    load.wait_for_confirmation(Instant::now()).await;

    let mut gaps = Vec::new();
    for _ in 0..number_from("PHALANX_KILLS").unwrap_or(KILLS) {
        let node = leader(&client).await;
        cluster.node(node).kill().await.expect("it was running");
        // Measured from the moment when the process has ended. Sends that began earlier may have been
        // confirmed by it just before.
        gaps.push(load.wait_for_confirmation(Instant::now()).await);
        cluster.node(node).spawn().expect("it starts again");
        cluster.node(node).wait_ready(DEADLINE).await.expect("it comes back");
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    let before = load.ledger.counts();
    for node in cluster.nodes() {
        node.kill().await.expect("it was running");
    }
    let all = Instant::now();
    for node in cluster.nodes() {
        node.spawn().expect("it starts again");
    }
    cluster.wait_ready(DEADLINE).await.expect("all come back");
    let all_gap = load.wait_for_confirmation(all).await;
    let ledger = load.finish().await;

    let (confirmed, delivered, acked) = ledger.counts();
    println!("gaps after each kill of the leader: {gaps:?}; after the kill of all: {all_gap:?}");
    println!(
        "{confirmed} confirmed ({} before the kill of all), {delivered} delivered, {acked} acked",
        before.0
    );
    let broken = ledger.broken_guarantees();
    assert!(
        broken.is_empty(),
        "{} promises broken, first: {:#?}",
        broken.len(),
        &broken[..broken.len().min(5)]
    );
    assert!(before.0 > 1_000 && confirmed > before.0, "the load ran through it all: {before:?}, {confirmed}");
    assert!(gaps.iter().all(|gap| *gap <= gap_max()), "{gaps:?}, at most {:?}", gap_max());
    let info = client.admin().queue_info(QUEUE).await.expect("the queue is there");
    assert_eq!((info.ready, info.leased), (0, 0), "everything was acknowledged");
    cluster.stop().await.expect("they stop");
}
