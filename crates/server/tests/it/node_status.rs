//! One node's status and statistics through another node, and the status of an unresponsive node.

use std::time::{Duration, SystemTime};

use phalanx_client::{Admin, Client, Error, NodeStatus, QueueSettings};

use crate::support::{SOON, TestCluster, eventually};

/// A client that only ever calls node 1.
async fn through_first(cluster: &TestCluster) -> Client {
    // So a call that was retried until its deadline would fail the test.
    let builder = Client::builder().request_deadline(10 * SOON).go_to_leader(false);
    builder.addresses([cluster.client_address(1)]).connect().await.unwrap()
}

async fn once_silent(admin: &Admin, node: u64) -> NodeStatus {
    eventually("the node is silent", async || {
        admin.status().await.ok()?.nodes.into_iter().find(|one| one.node == node && !one.reachable)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reports_its_own_numbers_through_any_other() {
    let before_start = SystemTime::now() - Duration::from_secs(1);
    let mut cluster = TestCluster::new(3);
    cluster.config_mut(3).wal.budget_bytes *= 2;
    cluster.start_all().await;
    let client = through_first(&cluster).await;
    let admin = client.admin();
    admin.create_queue("q", QueueSettings::default()).await.unwrap();
    client.send("q", ["one"]).await.unwrap();
    let leader = admin.topology("q").await.unwrap().leader_node.unwrap();

    for node in 1..=3 {
        let status = admin.status_of(node).await.unwrap();
        let numbers = status.resources.unwrap();
        assert_eq!((status.node, numbers.log_bytes_max), (node, cluster.config(node).wal.budget_bytes));
        assert_eq!(numbers.connections > 0, node == 1, "{numbers:?}");
        assert!(
            numbers.disk_free_bytes.unwrap() <= numbers.disk_bytes.unwrap() && !numbers.is_disk_nearly_full
        );
        assert!(numbers.log_bytes > 0 && numbers.fsync_p99.is_some(), "{numbers:?}");
        assert!(numbers.commit_p99.is_some() || node != leader, "{numbers:?}");
        assert_eq!(numbers.memory_bytes > 0, cfg!(target_os = "linux"));
        assert!((before_start..=SystemTime::now()).contains(&numbers.started.unwrap()));
    }
    let unknown = admin.status_of(9).await;
    assert!(matches!(unknown, Err(Error::Invalid { .. })), "{unknown:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_node_is_reported_without_retries_and_is_not_repaired_without_a_spare() {
    let mut cluster = TestCluster::started(3).await;
    let admin = through_first(&cluster).await.admin();
    cluster.crash(3).await;
    let refusal =
        tokio::time::timeout(SOON, admin.status_of(3)).await.expect("it is not repeated").unwrap_err();
    assert!(matches!(&refusal, Error::Unavailable { message } if message.contains("node 3")), "{refusal}");
    let silent = once_silent(&admin, 3).await;
    assert!(silent.silent_since.unwrap() <= SystemTime::now());
    assert_eq!(silent.repair_at, None);

    cluster.start_some(&[3]).await;
    eventually("it answers again", async || admin.status_of(3).await.ok()).await;
    eventually("it is no longer silent", async || {
        admin.status().await.ok()?.nodes.iter().all(|node| node.silent_since.is_none()).then_some(())
    })
    .await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_a_spare_node_the_status_says_when_a_silent_one_is_repaired() {
    let mut cluster = TestCluster::new(4);
    cluster.config_mut(2).cluster.repair_after_seconds = 0;
    cluster.start_all().await;
    let admin = through_first(&cluster).await.admin();
    cluster.crash(4).await;
    let silent = eventually("the others are reached, and node 4 is not", async || {
        Some(once_silent(&admin, 4).await).filter(|silent| silent.repair_at.is_some())
    });
    let silent = silent.await;
    let repair_after = Duration::from_secs(cluster.config(1).cluster.repair_after_seconds);
    assert_eq!(silent.repair_at, silent.silent_since.map(|since| since + repair_after));
    let switched_off = eventually("node 2 reaches all others", async || {
        let nodes = admin.status_of(2).await.ok()?.nodes;
        nodes.iter().all(|one| one.reachable == (one.node != 4)).then_some(nodes)
    });
    assert!(switched_off.await.iter().all(|node| node.repair_at.is_none()));
    cluster.stop_all().await;
}
