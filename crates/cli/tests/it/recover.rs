//! A cluster has lost too many disks to serve again. The rest is restored into another cluster, and the old
//! nodes refuse to start.

use std::path::Path;
use std::process::Output;
use std::time::Duration;

use phalanx_client::{Client, Conditions, QueueSettings, TopicSettings};
use phalanx_local_cluster::{ClusterOptions, LocalCluster};

use crate::backup::{ok, phalanx};

const DEADLINE: Duration = Duration::from_secs(60);
const ORDERS: &str = "orders";
const COPIES: &str = "copies";
/// Messages that are confirmed before the disks are lost.
const MESSAGES: usize = 300;

async fn start(dir: &Path, nodes: usize) -> (LocalCluster, Client) {
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir);
    (options.nodes, options.shards) = (nodes, 2);
    let cluster = LocalCluster::start(&options).await.expect("free nodes become a cluster");
    let client = Client::connect(cluster.addresses()).await.expect("the cluster is there");
    (cluster, client)
}

#[track_caller]
fn refused(output: &Output, says: &str) {
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && error.contains(says), "{says:?} is not in {error}");
}

async fn fill(client: &Client) {
    let admin = client.admin();
    admin.create_queue(ORDERS, QueueSettings::default()).await.expect("a new queue");
    admin.create_topic("news", TopicSettings::default()).await.expect("a new topic");
    admin.create_queue(COPIES, QueueSettings::default()).await.expect("a new queue");
    admin.create_binding("news", "copy", COPIES, Conditions::default(), None).await.expect("a new one");
    client.send(ORDERS, (0..MESSAGES).map(|number| number.to_string())).await.expect("it is confirmed");
    client.send("news", ["a", "b"]).await.expect("it is confirmed");
    for one in client.receiver(ORDERS).receive(10, Duration::ZERO).await.expect("they are there") {
        one.ack().await.expect("it is in hand");
    }
    // A moved queue must be recovered, too.
    let shard = admin.queue_info(ORDERS).await.expect("it is there").queue.shard;
    admin.move_queue(ORDERS, 3 - shard).await.expect("the other shard takes it");
}

async fn bodies(client: &Client, queue: &str, count: usize) -> Vec<String> {
    let (mut bodies, receiver) = (Vec::new(), client.receiver(queue));
    while bodies.len() < count {
        let more = receiver.receive(1_000, Duration::from_secs(5)).await.expect("the queue is there");
        assert!(!more.is_empty(), "{} of {count} are there", bodies.len());
        bodies.extend(more.iter().map(|one| String::from_utf8(one.body().to_vec()).expect("text")));
    }
    bodies
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_left_of_a_cluster_is_served_by_another_one_and_never_again_by_the_old_nodes() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut old, client) = start(&dir.path().join("old"), 3).await;
    fill(&client).await;
    let dirs = [1, 2].map(|node| old.node(node).data_dir().display().to_string());
    let file = dir.path().join("left.phx").display().to_string();
    let recover =
        ["cluster", "recover", &dirs[0], &dirs[1], "--file", &file, "--force", "--i-accept-data-loss"];
    refused(&phalanx(&[], &recover), "lock");
    refused(&phalanx(&[], &recover[..7]), "--i-accept-data-loss");

    for node in 1..=3 {
        old.node(node).kill().await.expect("it was running");
    }
    old.node(3).wipe().expect("its files can be removed");
    let said = ok(&phalanx(&[], &recover));
    assert!(said.contains("2 shards"), "{said}");
    // A node of the old cluster must refuse to start.
    old.node(1).spawn().expect("it starts");
    old.node(1).wait_ready(DEADLINE).await.expect_err("it ends at once");
    let log = std::fs::read_to_string(old.node(1).log_path()).expect("it said why");
    assert!(log.contains("phalanx cluster recover"), "{log}");

    let (mut new, client) = start(&dir.path().join("new"), 1).await;
    ok(&phalanx(&new.addresses(), &["backup", "restore", &file]));
    let expected: Vec<String> = (10..MESSAGES).map(|number| number.to_string()).collect();
    assert_eq!(bodies(&client, ORDERS, expected.len()).await, expected);
    assert_eq!(bodies(&client, COPIES, 2).await, ["a", "b"]);
    new.stop().await.expect("a clean end");

    // With one disk of three, it is unknown whether it had every confirmed message.
    let one = ["cluster", "recover", &dirs[1], "--file", &file, "--force", "--i-accept-data-loss"];
    let output = phalanx(&[], &one);
    ok(&output);
    assert!(String::from_utf8_lossy(&output.stderr).contains("fewer than a majority"), "{output:?}");
    refused(
        &phalanx(&[], &["cluster", "recover", &file, "--file", "x", "--force", "--i-accept-data-loss"]),
        &file,
    );
}
