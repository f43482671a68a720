//! Idle shards sleep, without any effect that clients can see.

use std::sync::Arc;

use phalanx_client::{Message, QueueSettings};
use phalanx_raft::{Group, RaftOptions};
use phalanx_state_machine::command::{Command, CommandKind, Tick};

use crate::message_calls::move_leader;
use crate::support::{SOON, TestCluster, eventually};
use crate::topics::client;

fn group(cluster: &TestCluster, node: u64, shard: u64) -> Arc<Group> {
    Arc::clone(&cluster.node(node).state().replica(shard).unwrap().group)
}

/// Waits until the shard has slept for longer than Raft's own lease. Returns the node that leads it.
async fn deep_sleep(cluster: &TestCluster, shard: u64) -> u64 {
    let mut since = tokio::time::Instant::now();
    eventually("all replicas sleep", async || {
        if !(1..=3).all(|node| group(cluster, node, shard).is_asleep()) {
            since = tokio::time::Instant::now();
        }
        let leader = (1..=3).find(|node| group(cluster, *node, shard).status().is_leader);
        leader.filter(|_| since.elapsed() > RaftOptions::default().election_max)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_with_a_waiting_consumer_sleeps_in_good_health_and_wakes_for_a_send_and_a_transfer() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    client.admin().create_queue("orders", QueueSettings::default()).await.unwrap();
    let shard = client.admin().queue_info("orders").await.unwrap().queue.shard;
    let mut consumer = client.consumer("orders").open().await.unwrap();
    let leader = deep_sleep(&cluster, shard).await;
    for node in 1..=3 {
        assert!(cluster.node(node).state().conditions().iter().all(|one| one.group != Some(shard)));
    }
    eventually("the status says so", async || {
        client.admin().report().await.unwrap().sleeping_groups.contains(&shard).then_some(())
    })
    .await;
    // Without a client, whose retry would hide a refusal.
    let tick = Command::from(CommandKind::Tick(Tick {}));
    cluster.node(leader).state().replica(shard).unwrap().batcher.submit(tick).await.unwrap();
    client.send("orders", [Message::new("awake")]).await.unwrap();
    let delivery = tokio::time::timeout(SOON, consumer.next()).await.unwrap().unwrap().unwrap();
    delivery.ack().await.unwrap();
    deep_sleep(&cluster, shard).await;
    move_leader(&cluster, "orders").await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sleeping_shard_gets_a_new_leader_although_the_node_of_the_old_one_still_answers() {
    let mut cluster = TestCluster::started(3).await;
    let old = deep_sleep(&cluster, 1).await;
    cluster.node(old).state().groups.close(1).await;
    eventually("another replica leads", async || {
        (1..=3).find(|node| *node != old && group(&cluster, *node, 1).status().is_leader)
    })
    .await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sleeping_leader_without_followers_serves_no_read_and_says_so() {
    let mut cluster = TestCluster::started(3).await;
    let leader = deep_sleep(&cluster, 1).await;
    for follower in (1..=3).filter(|node| *node != leader) {
        cluster.node(follower).state().groups.close(1).await;
    }
    eventually("it has no quorum", async || (!group(&cluster, leader, 1).status().is_leader).then_some(()))
        .await;
    assert!(group(&cluster, leader, 1).read_barrier(RaftOptions::default().heartbeat).await.is_err());
    cluster.stop_all().await;
}
