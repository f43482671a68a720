//! A node with a wrong wall clock hands over its leaderships. After the clocks of all nodes were set,
//! messages that wait for a time of day follow the new time.

use std::time::{Duration, SystemTime};

use phalanx_client::{Client, Message, Peek, PeekState, QueueSettings};
use phalanx_state_machine::ids::NodeId;

use crate::support::{SOON, TestCluster, eventually};
use crate::topics::client;

/// A larger difference than any network delay explains, ms.
const WRONG_MS: i64 = 600_000;

fn led(cluster: &TestCluster, node: NodeId) -> usize {
    cluster.node(node).state().replicas().iter().filter(|replica| replica.is_leader()).count()
}

/// Waits until the node leads no group, and others lead all four.
async fn wait_handed_over(cluster: &TestCluster, node: NodeId) {
    let handed_over = async {
        while led(cluster, node) > 0 || (1..=3).map(|node| led(cluster, node)).sum::<usize>() < 4 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(SOON, handed_over).await.expect("a node with a wrong clock hands over");
}

async fn assert_serves(client: &Client, queue: &str) {
    client.admin().create_queue(queue, QueueSettings::default()).await.unwrap();
    client.send(queue, ["body"]).await.unwrap();
    client.receiver(queue).receive(1, SOON).await.unwrap().pop().expect("it was sent").ack().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_wall_clock_is_wrong_hands_over() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    assert_serves(&client, "before").await;
    for (round, ahead_ms) in (0..).zip([WRONG_MS, -WRONG_MS]) {
        let node = (1..=3).max_by_key(|node| led(&cluster, *node)).expect("three nodes");
        cluster.clock(node).set_ahead_ms(ahead_ms);
        wait_handed_over(&cluster, node).await;
        assert_serves(&client, &format!("without-{round}")).await;
        cluster.clock(node).set_ahead_ms(0);
    }
    cluster.stop_all().await;
}

/// Tests set the clocks by this much.
const HOUR: Duration = Duration::from_secs(3_600);
const HOUR_MS: i64 = 3_600_000;

fn set_all(cluster: &TestCluster, nodes: u64, ahead_ms: i64) {
    (1..=nodes).for_each(|node| cluster.clock(node).set_ahead_ms(ahead_ms));
}

/// The remaining delay of a queue's first message; `None` if it is not delayed.
async fn remaining_delay(client: &Client, queue: &str) -> Option<Duration> {
    let page = client.admin().peek(queue, Peek::default()).await.ok()?;
    match page.messages.first()?.state {
        PeekState::Delayed { left } => Some(left),
        _ => None,
    }
}

async fn follows_its_clocks(nodes: u64) {
    let mut cluster = TestCluster::new(nodes);
    set_all(&cluster, nodes, -HOUR_MS);
    cluster.start_all().await;
    let addresses = (1..=nodes).map(|node| cluster.client_address(node));
    let client = Client::connect(addresses).await.unwrap();
    for queue in ["dates", "later", "delays"] {
        client.admin().create_queue(queue, QueueSettings::default()).await.unwrap();
    }
    let soon = SystemTime::now() + Duration::from_secs(1);
    client.send("dates", [Message::new("by the clock").deliver_at(soon)]).await.unwrap();
    client.send("delays", [Message::new("in an hour").delay(HOUR)]).await.unwrap();
    assert!(remaining_delay(&client, "dates").await.expect("it waits") > HOUR / 2, "the clocks are slow");
    set_all(&cluster, nodes, 0);
    let delivery = client.receiver("dates").receive(1, SOON).await.unwrap().pop().expect("it is due");
    assert!(SystemTime::now() >= soon, "no earlier than it says");
    let sent = delivery.enqueued().duration_since(soon - HOUR / 2).expect("it is told by the right clock");
    assert!(sent < HOUR, "{sent:?}");

    set_all(&cluster, nodes, HOUR_MS);
    let in_ten_minutes = SystemTime::now() + HOUR + Duration::from_secs(600);
    client.send("later", [Message::new("in ten minutes").deliver_at(in_ten_minutes)]).await.unwrap();
    let left = async |is_right: fn(Duration) -> bool| {
        remaining_delay(&client, "later").await.filter(|left| is_right(*left))
    };
    eventually("it is due in ten minutes", async || left(|left| left < HOUR / 2).await).await;
    set_all(&cluster, nodes, 0);
    eventually("it is due in seventy minutes", async || left(|left| left > HOUR).await).await;
    let left = remaining_delay(&client, "delays").await.expect("a delay does not hear of clocks");
    assert!((HOUR / 2..=HOUR).contains(&left), "{left:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deliver_at_follows_the_clock_of_a_single_node() {
    follows_its_clocks(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deliver_at_follows_the_clocks_of_three_nodes() {
    follows_its_clocks(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_became_due_while_the_machine_slept_comes_when_it_wakes_up() {
    let mut cluster = TestCluster::started(1).await;
    let client = Client::connect([cluster.client_address(1)]).await.unwrap();
    client.admin().create_queue("jobs", QueueSettings::default()).await.unwrap();
    let date = Message::new("at that time").deliver_at(SystemTime::now() + HOUR);
    client.send("jobs", [Message::new("in an hour").delay(HOUR), date]).await.unwrap();
    cluster.clock(1).sleep_ms(2 * HOUR.as_millis() as u64);
    for _ in 0..2 {
        client
            .receiver("jobs")
            .receive(1, SOON)
            .await
            .unwrap()
            .pop()
            .expect("it is due")
            .ack()
            .await
            .unwrap();
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_time_to_live_keeps_its_length_on_a_shard_whose_leader_has_seen_the_clocks_set_first() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    admin.create_topic("source", Default::default()).await.unwrap();
    for queue in ["moved", "bound"] {
        admin.create_queue(queue, QueueSettings::default()).await.unwrap();
    }
    for (name, shard) in [("source", 1), ("moved", 1), ("bound", 2)] {
        admin.move_queue(name, shard).await.unwrap();
    }
    admin.create_binding("source", "all", "bound", Default::default(), None).await.unwrap();
    for shard in [1, 2] {
        admin.transfer_leader(shard, shard).await.unwrap();
    }
    let message = || [Message::new("for half an hour").ttl(HOUR / 2)];
    client.send("moved", message()).await.unwrap();

    // This lasts until the node compares its clock with the others again.
    let clock = cluster.node(2).state().catalog().clock.clone();
    clock.time_of_day().update(clock.wall_ms(), clock.monotonic(), -HOUR_MS, 0);
    client.send("source", message()).await.unwrap();
    admin.move_queue("moved", 2).await.unwrap();
    for queue in ["moved", "bound"] {
        assert_eq!(client.receiver(queue).receive(1, SOON).await.unwrap().len(), 1, "{queue}");
    }
    cluster.stop_all().await;
}
