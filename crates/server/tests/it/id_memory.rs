//! The memory of a shard's smallest node bounds the ids and producers that its queues remember, and so do the
//! configured times.

use phalanx_client::{
    AppendBatch, BooksQuery, Error, Message, ProducerSequence, QueueSettings, TopicSettings,
};
use phalanx_state_machine::limits::{APPEND_BATCHES_MAX, ID_BYTES, PRODUCER_BYTES, PRODUCER_SPARE_MS};

use crate::support::{TestCluster, eventually, http_get};
use crate::topics::{client, drain};

const MIB: u64 = 1024 * 1024;
const BATCH: u64 = 2_048;

async fn wait_until_entries_name(cluster: &TestCluster, nodes: &[u64], bytes: u64) {
    eventually("the nodes know the bound", async || {
        let mut replicas = nodes.iter().flat_map(|node| cluster.node(*node).state().replicas());
        replicas.all(|replica| replica.clock.batch(Vec::new()).memory_bytes_max == bytes).then_some(())
    })
    .await;
}

fn message(number: u64) -> Message {
    Message::new("a body").deduplication_id(format!("order-{number:012}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_small_node_stops_only_new_ids_of_the_largest_queue_and_only_while_it_is_there() {
    let mut cluster = TestCluster::new(3);
    cluster.config_mut(3).limits.memory_bytes = 128 * MIB;
    let room_of = |cluster: &TestCluster, node| cluster.config(node).limits.id_memory_bytes() / 4 * 3;
    cluster.start_all().await;
    let client = client(&cluster).await;
    for queue in ["large", "small"] {
        client.admin().create_queue(queue, QueueSettings::default()).await.unwrap();
    }
    wait_until_entries_name(&cluster, &[1, 2, 3], room_of(&cluster, 3)).await;

    // The request ids take a little of what is free, so the last batch would fit only by luck.
    let count = room_of(&cluster, 3) / ID_BYTES - BATCH;
    for start in (0..count).step_by(BATCH as usize) {
        client.send("large", (start..start + BATCH).map(message)).await.unwrap();
    }
    let too_many = || (count..=count + BATCH).map(message);
    let error = client.send("large", too_many()).await.unwrap_err();
    assert!(matches!(&error, Error::DedupFull { message, .. } if message.contains("limits.memory_bytes")));
    assert!(client.send("large", [message(0)]).await.unwrap()[0].duplicate);
    client.send("small", [message(0)]).await.unwrap();
    assert_eq!(drain(&client, "small", 1).await, ["a body"]);

    cluster.stop(3).await;
    wait_until_entries_name(&cluster, &[1, 2], room_of(&cluster, 1)).await;
    assert!(client.send("large", too_many()).await.unwrap().iter().all(|sent| !sent.duplicate));
    cluster.stop_all().await;
}

/// `phalanx_id_memory_bytes` of a node.
async fn counted_bytes(cluster: &TestCluster, node: u64) -> u64 {
    let (_, page) = http_get(&cluster.node(node).addresses().admin, "/metrics").await;
    let value = page.lines().find_map(|line| line.strip_prefix("phalanx_id_memory_bytes "));
    value.unwrap().parse().unwrap()
}

async fn wait_until_counted(cluster: &TestCluster, bytes: std::ops::RangeInclusive<u64>) {
    for node in 1..=3 {
        let is_counted = async || bytes.contains(&counted_bytes(cluster, node).await).then_some(());
        eventually("the node counts what it has", is_counted).await;
    }
}

fn batch(producer: u64, first: u32) -> AppendBatch {
    let mut batch = AppendBatch::new([Message::new("a record")]);
    batch.producer = Some(ProducerSequence::new(producer, 0, first));
    batch
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn past_producers_give_way_when_the_smallest_node_is_short_of_memory_and_a_live_one_stays() {
    const LIVE: u64 = 0;
    let mut cluster = TestCluster::new(3);
    cluster.config_mut(3).limits.memory_bytes = 128 * MIB;
    let half_share = cluster.config(3).limits.id_memory_bytes() / 2;
    cluster.start_all().await;
    let client = client(&cluster).await;
    client.admin().create_topic("clicks", TopicSettings::default()).await.unwrap();
    let log = client.log("clicks");
    let append = async |batch| log.append(vec![batch]).await.unwrap().remove(0);
    let producers: Vec<u64> = (LIVE..half_share / PRODUCER_BYTES).collect();
    for some in producers.chunks(APPEND_BATCHES_MAX) {
        let results = log.append(some.iter().map(|producer| batch(*producer, 0)).collect()).await.unwrap();
        assert!(results.iter().all(Result::is_ok));
    }
    wait_until_counted(&cluster, half_share..=2 * half_share).await;

    // The live producer sends more often than the others have to be idle.
    let steps = 4;
    for first in 1..=steps {
        (1..=3).for_each(|node| cluster.clock(node).sleep_ms(PRODUCER_SPARE_MS / u64::from(steps)));
        append(batch(LIVE, first)).await.unwrap();
    }
    wait_until_counted(&cluster, 1..=half_share).await;
    assert!(append(batch(LIVE, steps)).await.unwrap().repeated);
    assert!(matches!(append(batch(1, 1)).await, Err(Error::ProducerForgotten { .. })));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_and_books_go_after_their_configured_times_and_a_forgotten_producer_goes_on() {
    const KEPT_SECONDS: u64 = 600;
    let mut cluster = TestCluster::new(3);
    (1..=3).for_each(|node| cluster.config_mut(node).limits.deleted_books_seconds = KEPT_SECONDS);
    cluster.start_all().await;
    let client = client(&cluster).await;
    let admin = client.admin();
    for queue in ["orders", "deleted"] {
        admin.create_queue(queue, QueueSettings::default()).await.unwrap();
    }
    client.send("deleted", ["a body"]).await.unwrap();
    admin.delete_queue("deleted").await.unwrap();
    // Only a follower has the short time for producers, so the leader must learn it.
    let shard = admin.queue_stats_of("orders").await.unwrap().shard;
    let follows = |node: &u64| !cluster.node(*node).state().replica(shard).unwrap().is_leader();
    let follower = (1..=3).find(follows).unwrap();
    cluster.stop(follower).await;
    cluster.config_mut(follower).limits.producer_idle_seconds = KEPT_SECONDS;
    cluster.start_some(&[follower]).await;
    let producer = client.producer("orders").open().await.unwrap();
    producer.send("first").await.unwrap();
    let mut by_name = BooksQuery::default();
    by_name.names.push("deleted".into());
    let has_books = async |count| {
        let page = admin.list_books(&by_name).await.ok()?;
        (page.missing_shards.is_empty() && page.books.len() == count).then_some(())
    };
    eventually("the books are there", async || has_books(1).await).await;
    wait_until_counted(&cluster, PRODUCER_BYTES..=2 * PRODUCER_BYTES).await;

    (1..=3).for_each(|node| cluster.clock(node).sleep_ms(KEPT_SECONDS * 1000));
    wait_until_counted(&cluster, 0..=0).await;
    eventually("the books are gone", async || has_books(0).await).await;
    producer.send("second").await.unwrap();
    assert_eq!(drain(&client, "orders", 2).await, ["first", "second"]);
    cluster.stop_all().await;
}
