//! A few long-lived messages do not pin the disk space of their neighbours, on any replica.

use bytes::Bytes;
use phalanx_client::{Client, Message, QueueSettings, SubscriptionSettings, TopicSettings};
use phalanx_state_machine::rows;

use crate::support::{TestCluster, eventually};
use crate::topics::{client, drain, settings_for};

const MESSAGES: usize = 900;
const BODY_BYTES: usize = 400;
/// One message in so many stays.
const STAYING: usize = 30;

fn body(number: usize) -> String {
    format!("{number:0>BODY_BYTES$}")
}

fn staying_bodies() -> Vec<String> {
    (0..MESSAGES).step_by(STAYING).map(body).collect()
}

/// The size of the page rows in the checkpoints of a node.
async fn page_bytes(cluster: &TestCluster, node: u64) -> usize {
    let mut bytes = 0;
    for replica in cluster.node(node).state().replicas() {
        replica.group.checkpoint_now().await.unwrap();
        let mut from = Bytes::new();
        while let found @ [.., (last, _)] = &replica.group.rows_from(from, 1 << 20).await.unwrap()[..] {
            let pages = found.iter().filter(|(key, _)| rows::parse_page_key(key).is_some());
            bytes += pages.map(|(_, row)| row.len()).sum::<usize>();
            from = [&last[..], &[0]].concat().into();
        }
    }
    bytes
}

async fn wait_for_page_bytes(cluster: &TestCluster, what: &str, is_right: impl Fn(usize) -> bool) {
    for node in 1..=3 {
        eventually(what, async || is_right(page_bytes(cluster, node).await).then_some(())).await;
    }
}

/// Fills a queue, a compacted topic, and a topic with a subscription for the messages that are to stay.
async fn fill(client: &Client) {
    let admin = client.admin();
    admin.create_queue("queue", QueueSettings::default()).await.unwrap();
    admin.create_topic("latest", TopicSettings { compact: true, ..Default::default() }).await.unwrap();
    admin.create_topic("events", TopicSettings::default()).await.unwrap();
    admin.create_subscription("events", "all", SubscriptionSettings::default()).await.unwrap();
    admin.create_subscription("events", "few", settings_for("stays", "")).await.unwrap();
    let message = |number: usize| {
        let key = if number.is_multiple_of(STAYING) { "stays" } else { "goes" };
        Message::new(body(number)).routing_key(key)
    };
    for first in (0..MESSAGES).step_by(100) {
        let numbers = || first..first + 100;
        client.send("queue", numbers().map(body)).await.unwrap();
        client.send("events", numbers().map(message)).await.unwrap();
        client
            .send("latest", numbers().map(|number| message(number).group(number.to_string())))
            .await
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_take_at_most_twice_the_messages_that_stay_in_queues_topics_and_subscriptions() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    fill(&client).await;
    wait_for_page_bytes(&cluster, "all messages are in pages", |bytes| bytes > 3 * MESSAGES * BODY_BYTES)
        .await;

    let going = || (0..MESSAGES).filter(|number| !number.is_multiple_of(STAYING));
    let sequences: Vec<u64> = going().map(|number| number as u64 + 1).collect();
    client.admin().delete_messages("queue", &sequences).await.unwrap();
    client.send("latest", going().map(|number| Message::new("1").group(number.to_string()))).await.unwrap();
    client.admin().delete_subscription("events", "all").await.unwrap();
    // The newer messages of the compacted topic are small, but each has a key and a time.
    let live_bytes = 3 * MESSAGES / STAYING * BODY_BYTES + sequences.len() * 20;
    wait_for_page_bytes(&cluster, "the pages have shrunk", |bytes| bytes <= 2 * live_bytes).await;

    cluster.stop_all().await;
    cluster.start_all().await;
    for queue in ["queue", "events/few"] {
        assert_eq!(drain(&client, queue, MESSAGES / STAYING).await, staying_bodies());
    }
    let keys = (0..MESSAGES).step_by(STAYING).map(|number| number.to_string().into()).collect();
    let latest = client.log("latest").latest(keys).await.unwrap();
    let bodies: Vec<Bytes> = latest.into_iter().flatten().map(|fetched| fetched.message.body).collect();
    assert_eq!(bodies, staying_bodies());
    assert_eq!(cluster.fatal_errors(), Vec::<String>::new());
    cluster.stop_all().await;
}
