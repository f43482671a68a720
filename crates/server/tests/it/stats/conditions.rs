//! Queue conditions that appear only after some time.

use std::time::Duration;

use phalanx_client::{Client, Message, QueueCondition, QueueFilter, QueueSettings};

use super::{client_of, create_with_messages, names_with, next_round, sampling};
use crate::support::{SOON, TestCluster};

const HOUR: Duration = Duration::from_secs(3_600);

async fn condition(client: &Client, queue: &str) -> QueueCondition {
    client.admin().queue_stats_of(queue).await.unwrap().condition
}

async fn ack_one(client: &Client, queue: &str) {
    client.receiver(queue).receive(1, SOON).await.unwrap().pop().unwrap().ack().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn minutes_tell_missing_stalled_and_slow_consumers_from_those_that_keep_up() {
    let mut cluster = sampling(TestCluster::new(1), 1).await;
    let client = client_of(&cluster, 1).await;
    let admin = client.admin();
    for queue in ["abandoned", "polled", "slow", "stalled"] {
        create_with_messages(&client, queue, QueueSettings { lease: Some(HOUR), ..Default::default() }, 10)
            .await;
    }
    let mut leaving = client.consumer("abandoned").window(1).open().await.unwrap();
    let mut stuck = client.consumer("stalled").window(1).open().await.unwrap();
    let _held = stuck.next().await.unwrap().unwrap();
    drop(leaving.next().await);
    assert_eq!(admin.queue_stats_of("abandoned").await.unwrap().consumers, 1);
    leaving.close().await.unwrap();
    assert_eq!(admin.queue_stats_of("abandoned").await.unwrap().consumers, 0);
    assert_eq!(names_with(&admin, QueueFilter::InTrouble).await, "");

    for _ in 0..5 {
        ack_one(&client, "polled").await;
        ack_one(&client, "slow").await;
        client.send("slow", ["one", "two"]).await.unwrap();
        next_round(&cluster, 1).await;
    }
    assert_eq!(condition(&client, "polled").await, QueueCondition::Well);
    assert_eq!(condition(&client, "stalled").await, QueueCondition::Stalled);
    let slow = admin.queue_stats_of("slow").await.unwrap();
    assert_eq!((slow.condition, slow.growing_since.is_some()), (QueueCondition::FallingBehind, true));
    let abandoned = admin.queue_stats_of("abandoned").await.unwrap();
    assert_eq!(abandoned.condition, QueueCondition::NoConsumer);
    let missed = abandoned.read_at.unwrap().duration_since(abandoned.no_consumer_since.unwrap()).unwrap();
    assert!(missed >= Duration::from_secs(149), "{missed:?}");
    assert_eq!(names_with(&admin, QueueFilter::NoConsumer).await, "abandoned");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_delayed_message_does_not_make_a_new_one_miss_its_consumer() {
    let mut cluster = TestCluster::started(1).await;
    let client = client_of(&cluster, 1).await;
    create_with_messages(&client, "jobs", QueueSettings { length_max: Some(5), ..Default::default() }, 0)
        .await;
    client.send("jobs", [Message::new("later").delay(2 * HOUR)]).await.unwrap();
    cluster.clock(1).sleep_ms(3_600_000);
    client.send("jobs", ["now"]).await.unwrap();
    assert_eq!(condition(&client, "jobs").await, QueueCondition::Well);
    cluster.clock(1).sleep_ms(10_000);
    assert_eq!(condition(&client, "jobs").await, QueueCondition::NoConsumer);

    client.send("jobs", ["more", "and more"]).await.unwrap();
    assert_eq!(condition(&client, "jobs").await, QueueCondition::NearlyFull);
    assert_eq!(names_with(&client.admin(), QueueFilter::NoConsumer).await, "jobs", "that is still true");
    cluster.stop_all().await;
}
