//! Health reporting with real processes: a cluster without a majority, and a node that its peers cannot
//! reach.

use std::fs;
use std::time::{Duration, Instant};

use phalanx_local_cluster::{Error, hold_free_port};
use tokio::net::TcpListener;

use crate::commands::start;
use crate::load::DEADLINE;
use crate::proxy::Proxy;

const POLL_PAUSE: Duration = Duration::from_millis(50);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_two_of_three_nodes_dead_every_command_says_that_nothing_is_served() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 3).await;
    cluster.node(1).kill().await.expect("it was running");
    cluster.node(2).kill().await.expect("it was running");
    let begin = Instant::now();
    // What node 3 leads keeps its quorum until the lease is over.
    let check = loop {
        let check = shell.run("check");
        if check.out.contains("groups_led=0") || begin.elapsed() > DEADLINE {
            break check;
        }
    };
    let stopped = "CRITICAL: the catalog and shards 1 and 2 have no leader: their queues are not served";
    assert!(check.status == 2 && check.out.contains(stopped), "{}", check.out);

    // Each waits some seconds for the dead nodes.
    let (status, top) = std::thread::scope(|scope| {
        let status = scope.spawn(|| shell.run("cluster status"));
        let top = shell.run("top --once --interval 200ms").ok();
        (status.join().expect("it runs"), top)
    });
    assert!(status.out.contains(stopped) && !status.out.contains("healthy"), "{}", status.out);
    status.fails(1, &["not served"]);
    assert!(top.contains(stopped) && top.contains("0 of 3 groups led"), "{top}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_is_ready_only_when_its_peers_reach_it_and_the_next_may_stop() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 3).await;
    shell.run("queue create orders").ok();

    // Like a new pod: it has a new address, and the others still get the old one, where nobody answers.
    cluster.node(3).stop(DEADLINE).await.expect("it stops");
    let old_port = cluster.node(3).ports().peer;
    let old_address = TcpListener::bind(("127.0.0.1", old_port)).await.expect("its port is free");
    let new_port = hold_free_port().and_then(|held| held.local_addr()).expect("a free port").port();
    let path = cluster.node(3).config_path();
    let listen = |port| format!("listen = \"127.0.0.1:{port}\"");
    let config = fs::read_to_string(&path).expect("it has a configuration");
    fs::write(&path, config.replace(&listen(old_port), &listen(new_port))).expect("it can be changed");
    cluster.node(3).spawn().expect("it starts");
    let begin = Instant::now();
    loop {
        match cluster.node(3).wait_ready(Duration::ZERO).await {
            Err(Error::NotReady { state, .. }) if state.contains("does not reach it yet") => break,
            Err(Error::NotReady { state, .. }) => assert!(begin.elapsed() < DEADLINE, "{state}"),
            other => panic!("no other node reaches it, but its readiness is {other:?}"),
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
    for node in [1, 2] {
        cluster.node(node).wait_ready(DEADLINE).await.expect("the others are ready without it");
    }
    shell.run("send orders missed").ok();

    let _resolved = Proxy::on(old_address, new_port);
    cluster.node(3).wait_ready(DEADLINE).await.expect("it is reached, and catches up");
    cluster.node(2).kill().await.expect("it was running");
    shell.run("send orders needs-node-3").ok();
    assert_eq!(shell.json("queue info orders")["ready"], 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_names_the_build_of_every_node_as_the_binary_does() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_cluster, shell) = start(dir.path(), 3).await;
    let printed = shell.run("--version").ok();
    let version = printed.trim().strip_prefix("phalanx ").expect("the name comes first");
    let build = version.strip_prefix(concat!(env!("CARGO_PKG_VERSION"), "+"));
    assert!(build.is_some_and(|build| !build.is_empty()), "{printed}");
    let status = shell.run("cluster status --wait -o json").ok();
    let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
    let nodes = status["nodes"].as_array().expect("a list");
    let versions: Vec<_> = nodes.iter().chain([&status]).map(|node| node["version"].as_str()).collect();
    assert_eq!(versions, [Some(version); 4]);
}
