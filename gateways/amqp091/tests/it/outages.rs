//! Deliveries and exclusive queues of a node that is cut off from the others.

use std::time::Duration;

use phalanx_client::QueueSettings;
use phalanx_gateway::OpenDirectory;
use phalanx_gateway_amqp091::Settings;
use phalanx_gateway_amqp091::codec::method::{ChannelClose, QueueDeclare, TxCommit, TxSelect};
use phalanx_gateway_testkit::MemoryCluster;
use tokio::time::sleep;

use crate::support::{TestClient, TestGateway, expect_method};

/// A client at `node` holds the first of two messages. Node 2 leads.
async fn holding_at(node: u64) -> (MemoryCluster, TestGateway, TestClient) {
    let cluster = MemoryCluster::start().await;
    let native = cluster.client(node);
    native.admin().create_queue("q", QueueSettings::default()).await.unwrap();
    native.send("q", ["a", "b"]).await.unwrap();
    let gateway = TestGateway::at(&cluster, node);
    let mut client = gateway.connect().await;
    client.qos(1, false).await;
    client.consume("q").await;
    client.deliveries(1).await;
    // The nodes need a moment to begin watching each other.
    sleep(Duration::from_secs(3)).await;
    (cluster, gateway, client)
}

#[tokio::test(start_paused = true)]
async fn an_ack_counts_after_its_node_was_silent_for_most_of_a_minute() {
    for node in [1, 2] {
        let (mut cluster, _gateway, mut client) = holding_at(node).await;
        cluster.silence(node);
        client.ack(1, false).await;
        sleep(Duration::from_secs(45)).await;
        cluster.heal().await;
        assert_eq!(client.deliveries(1).await, ["b"], "node {node}");
    }
}

#[tokio::test(start_paused = true)]
async fn deliveries_return_after_the_grace_from_a_dead_node_and_after_a_minute_from_a_silent_one() {
    for is_dead in [true, false] {
        let (mut cluster, _gateway, _client) = holding_at(2).await;
        if is_dead {
            cluster.crash(2).await;
        } else {
            cluster.silence(2);
        }
        sleep(Duration::from_secs(if is_dead { 15 } else { 70 })).await;
        assert_eq!(cluster.client(3).admin().queue_info("q").await.unwrap().ready, 2, "dead: {is_dead}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_delivery_outlasts_a_short_grace_and_an_ack_counts_within_a_long_one() {
    for (grace_secs, outage_secs) in [(1, 5), (60, 40)] {
        let mut cluster = MemoryCluster::start().await;
        let native = cluster.client(2);
        let settings = QueueSettings { resume: Some(Duration::from_secs(grace_secs)), ..Default::default() };
        native.admin().create_queue("q", settings).await.unwrap();
        native.send("q", ["a", "b"]).await.unwrap();
        let gateway = TestGateway::start(&cluster.client(1), Settings::default(), OpenDirectory);
        let mut client = gateway.connect().await;
        client.qos(1, false).await;
        client.consume("q").await;
        client.deliveries(1).await;

        cluster.isolate(1);
        client.ack(1, false).await;
        sleep(Duration::from_secs(outage_secs)).await;
        cluster.heal().await;
        assert_eq!(client.deliveries(1).await, ["b"], "a grace of {grace_secs} s");
    }
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_queue_outlasts_a_silence_and_a_new_declaration_waits_for_its_end() {
    let declare = || QueueDeclare { queue: "mine".into(), exclusive: true, ..Default::default() };
    for comes_back in [true, false] {
        let (mut cluster, _gateway, mut client) = holding_at(2).await;
        expect_method!(QueueDeclareOk, client.call(declare()).await);
        client.publish("mine", "kept").await;
        assert_eq!(client.ready_count("mine").await, 1);
        cluster.silence(2);
        sleep(Duration::from_secs(30)).await;
        if comes_back {
            cluster.heal().await;
            sleep(Duration::from_secs(20)).await;
            assert_eq!(client.drain("mine").await, ["kept"]);
        } else {
            let other = TestGateway::start(&cluster.client(3), Settings::default(), OpenDirectory);
            let mut moved = other.connect().await;
            moved.send(declare()).await;
            sleep(Duration::from_secs(45)).await;
            assert_eq!(expect_method!(QueueDeclareOk, moved.method().await).message_count, 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_fails_over_gets_what_it_held_first_and_a_live_holder_keeps_it() {
    for (holder, killed, first) in [(1, 1, "a*"), (2, 2, "a*"), (1, 2, "b")] {
        let (mut cluster, _gateway, _client) = holding_at(holder).await;
        let other = TestGateway::at(&cluster, 3);
        let mut moved = other.connect().await;
        moved.qos(1, false).await;
        cluster.crash(killed).await;
        moved.consume("q").await;
        assert_eq!(moved.deliveries(1).await, [first], "held at node {holder}, node {killed} killed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_closing_channel_keeps_the_order_of_many_messages_and_through_an_outage() {
    for (count, has_outage) in [(8_200_u16, false), (4, true)] {
        let mut cluster = MemoryCluster::start().await;
        let native = cluster.client(2);
        native.admin().create_queue("q", QueueSettings::default()).await.unwrap();
        let gateways = [TestGateway::at(&cluster, 1), TestGateway::at(&cluster, 3)];
        let mut client = gateways[0].connect().await;
        client.qos(count / 2, false).await;
        client.consume("q").await;
        client.consume("q").await;
        let bodies: Vec<String> = (0..count).map(|number| number.to_string()).collect();
        for batch in bodies.chunks(500) {
            native.send("q", batch.to_vec()).await.unwrap();
            client.deliveries(batch.len()).await;
        }
        let mut other = gateways[1].connect().await;
        other.consume("q").await;
        sleep(Duration::from_secs(3)).await;
        if has_outage {
            cluster.silence(1);
        }
        client.send(ChannelClose::default()).await;
        if has_outage {
            sleep(Duration::from_secs(40)).await;
            cluster.heal().await;
        }
        for body in bodies {
            assert_eq!(other.deliveries(1).await, [body + "*"], "outage: {has_outage}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_consumer_does_not_wait_for_what_a_silent_node_holds() {
    let (cluster, _gateway, _client) = holding_at(1).await;
    let other = TestGateway::at(&cluster, 3);
    let mut moved = other.connect().await;
    cluster.silence(1);
    sleep(Duration::from_secs(5)).await;
    moved.consume("q").await;
    assert_eq!(moved.deliveries(1).await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_succeeds_if_a_response_is_lost_and_the_queue_of_its_ack_was_deleted() {
    let cluster = MemoryCluster::start().await;
    let native = cluster.client(1);
    native.admin().create_queue("q", QueueSettings::default()).await.unwrap();
    native.send("q", ["a"]).await.unwrap();
    let gateway = TestGateway::at(&cluster, 1);
    let mut client = gateway.connect().await;
    client.call(TxSelect {}).await;
    client.get("q", false).await.unwrap();
    client.ack(1, false).await;
    native.admin().delete_queue("q").await.unwrap();
    cluster.lose_responses(true);
    client.send(TxCommit {}).await;
    sleep(Duration::from_millis(100)).await;
    cluster.lose_responses(false);
    expect_method!(TxCommitOk, client.method().await);
}
