//! Queues and topics move to other shards while clients go on. Clients notice only a pause.

use std::time::{Duration, Instant};

use phalanx_client::{
    Client, Conditions, Error, Message, QueueSettings, SubscriptionSettings, TopicSettings,
};

use crate::message_calls::move_leader;
use crate::support::{SOON, TestCluster, eventually};
use crate::topics::{client, drain};

/// Number of messages that are sent while the queue moves.
const MESSAGES: usize = 600;
/// Shards of a test's cluster.
const SHARDS: u64 = 3;

async fn shard_of(client: &Client, queue: &str) -> u64 {
    client.admin().queue_info(queue).await.unwrap().queue.shard
}

async fn consume(client: &Client) -> Vec<usize> {
    let mut consumer = client.consumer("orders").open().await.unwrap();
    let mut bodies = Vec::new();
    while bodies.len() < MESSAGES {
        let next = tokio::time::timeout(SOON, consumer.next()).await.expect("it goes on");
        let delivery = next.expect("nobody closed it").unwrap();
        bodies.push(std::str::from_utf8(delivery.body()).unwrap().parse().unwrap());
        delivery.ack().await.unwrap();
    }
    consumer.close().await.unwrap();
    bodies
}

async fn produce(client: &Client) {
    let producer = client.producer("orders").open().await.unwrap();
    for number in 0..MESSAGES {
        producer.send(Message::new(number.to_string())).await.unwrap();
    }
    producer.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_keep_their_order_while_their_queue_moves_and_leaders_change() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    admin.create_queue("orders", QueueSettings::default()).await.unwrap();
    let moves = async {
        for round in 0..5 {
            let next = shard_of(&client, "orders").await % SHARDS + 1;
            admin.move_queue("orders", next).await.unwrap();
            assert_eq!(shard_of(&client, "orders").await, next);
            if round % 2 == 0 {
                move_leader(&cluster, "orders").await;
            }
        }
    };
    let ((), bodies, ()) = tokio::join!(produce(&client), consume(&client), moves);
    assert_eq!(bodies, (0..MESSAGES).collect::<Vec<_>>());
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_in_hand_and_what_is_remembered_goes_with_the_queue() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    admin.create_queue("orders", QueueSettings::default()).await.unwrap();
    let id = client.random_id();
    let sent = client.send_with_id("orders", ["one", "two", "three"], id).await.unwrap();
    let receiver = client.receiver("orders");
    let first = receiver.receive(1, Duration::ZERO).await.unwrap().remove(0);
    let before = admin.queue_info("orders").await.unwrap();
    admin.move_queue("orders", before.queue.shard % SHARDS + 1).await.unwrap();
    let after = admin.queue_info("orders").await.unwrap();
    assert_eq!((after.queue.uid, after.ready, after.leased), (before.queue.uid, 2, 1));

    first.ack().await.expect("its token is as good as before");
    let again = client.send_with_id("orders", ["one", "two", "three"], id).await.unwrap();
    assert_eq!(again[0].sequence, sent[0].sequence, "it was sent before");
    assert_eq!(drain(&client, "orders", 2).await, ["two", "three"]);
    admin.delete_queue("orders").await.expect("it is deleted where it is");
    eventually("its name is free", async || {
        admin.create_queue("orders", QueueSettings::default()).await.ok()
    })
    .await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_takes_its_subscriptions_and_bindings_along() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    admin.create_queue("copies", QueueSettings::default()).await.unwrap();
    admin.create_subscription("news", "all", SubscriptionSettings::default()).await.unwrap();
    admin.create_binding("news", "copy", "copies", Conditions::default(), None).await.unwrap();
    client.send("news", ["1", "2"]).await.unwrap();
    let shard = admin.create_queue_beside("beside", "news", QueueSettings::default()).await.unwrap().shard;
    // First the topic moves to its target's shard, then away from it, and then the target follows.
    let copies = shard_of(&client, "copies").await;
    for (name, to) in [("news", copies), ("news", copies % SHARDS + 1), ("copies", copies % SHARDS + 1)] {
        admin.move_queue(name, to).await.unwrap();
        client.send("news", [format!("after {name} went to {to}")]).await.unwrap();
    }
    let (all, copied) = (drain(&client, "news/all", 5).await, drain(&client, "copies", 5).await);
    assert_eq!(all, copied);
    assert_eq!(all[..2], ["1", "2"]);

    let refused = admin.move_queue("news/all", shard).await;
    assert!(
        matches!(&refused, Err(Error::Invalid { message }) if message.contains("move the topic")),
        "{refused:?}"
    );
    let refusal = admin.move_queue("copies", 0).await.unwrap_err();
    assert!(refusal.to_string().contains("there is no shard 0"), "{refusal}");
    let nowhere = admin.move_queue("copies", 99).await;
    assert!(
        matches!(&nowhere, Err(Error::Invalid { message }) if message.contains("no shard 99")),
        "{nowhere:?}"
    );
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queues_that_a_transaction_uses_together_are_pinned_and_the_balancer_can_be_switched_off() {
    let mut cluster = TestCluster::started(1).await;
    let client = Client::connect([cluster.client_address(1)]).await.unwrap();
    let admin = client.admin();
    let names = ["in", "far", "unused", "out"];
    for name in names {
        admin.create_queue(name, QueueSettings::default()).await.unwrap();
    }
    assert_eq!(shard_of(&client, "in").await, shard_of(&client, "out").await, "by chance");
    client.transaction().send("in", ["1"]).send("far", ["2"]).send("out", ["3"]).commit().await.unwrap();
    let catalog = cluster.node(1).state().catalog().group.clone();
    let is_balanced = |name| {
        catalog.read(|machine| machine.catalog_state().unwrap().lookup("default", name).unwrap().is_balanced)
    };
    eventually("both are pinned", async || {
        (names.map(is_balanced) == [false, true, true, false]).then_some(())
    })
    .await;
    admin.balance_queues(Some("in"), true).await.unwrap();
    assert!(is_balanced("in"));
    for enabled in [false, true] {
        admin.balance_queues(None, enabled).await.unwrap();
        let status = cluster.cluster(1).status(phalanx_proto::v1::StatusRequest::default()).await.unwrap();
        assert_eq!(status.into_inner().queue_balance.unwrap().enabled, enabled);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_that_is_larger_than_a_segment_of_the_log_moves_and_stops_no_node() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    client.admin().create_queue("orders", QueueSettings::default()).await.unwrap();
    for _ in 0..50 {
        client.send("orders", vec![vec![7_u8; 4_096]; 24]).await.unwrap();
    }
    client.admin().move_queue("orders", shard_of(&client, "orders").await % SHARDS + 1).await.unwrap();
    assert_eq!(client.admin().queue_info("orders").await.unwrap().ready, 1_200);
    assert_eq!(cluster.fatal_errors(), [""; 0]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_transaction_to_another_shard_wastes_no_outboxes_while_its_queue_moves() {
    const ROUNDS: u32 = 16;
    let mut cluster = TestCluster::started(3).await;
    let root = client(&cluster).await;
    for round in 0..ROUNDS {
        let client = root.in_namespace(format!("round-{round}"));
        let admin = client.admin();
        let mut move_time = Duration::ZERO;
        for (queue, shard) in [("in", 1), ("out", 3)] {
            admin.create_queue(queue, QueueSettings::default()).await.unwrap();
            let began = Instant::now();
            admin.move_queue(queue, shard).await.unwrap();
            move_time = move_time.max(began.elapsed());
        }
        client.send("in", ["m"]).await.unwrap();
        let receiver = client.receiver("in");
        let delivery = receiver.receive(1, SOON).await.unwrap().remove(0);
        let commit = async {
            // Each round meets another phase of the move.
            tokio::time::sleep(move_time * round / ROUNDS).await;
            client.transaction().ack(delivery).send("out", ["m"]).commit().await.unwrap();
        };
        tokio::join!(admin.move_queue("in", 2), commit).0.unwrap();
        let queues = admin.list_queues().await.unwrap();
        let outbox_count = queues.iter().filter(|queue| queue.name.starts_with("~outbox.")).count();
        assert!((1..=2).contains(&outbox_count), "{outbox_count} outboxes in round {round}");
    }
    cluster.stop_all().await;
}
