//! A replaced message is in exactly one place: as it was, or as it was edited.

use std::time::Duration;

use phalanx_client::{Error, Message, Peek, QueueSettings, SubscriptionSettings, TopicSettings};
use phalanx_proto::v1;
use phalanx_proto::v1::messages_client::MessagesClient;
use phalanx_server::status::Reason;

use crate::message_calls::{assert_reason, id, move_leader};
use crate::support::TestCluster;
use crate::topics::{client, drain};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_message_is_replaced_once_across_shards_while_leaders_change_and_others_try_the_same() {
    const MESSAGES: u64 = 40;
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    let shard = admin.create_queue("failed", QueueSettings::default()).await.unwrap().shard;
    assert_ne!(admin.create_queue("far", QueueSettings::default()).await.unwrap().shard, shard);
    client.send("failed", (1..=MESSAGES).map(|_| Message::new("wrong").group("one"))).await.unwrap();
    // From the end, so that each message is behind others of its group.
    let replace_all = async || {
        let mut done = 0;
        for sequence in (1..=MESSAGES).rev() {
            match admin.replace_message("failed", sequence, "far", sequence.to_string().into()).await {
                Ok(()) => done += 1,
                Err(error) => assert!(error.to_string().contains("is not in the queue"), "{error}"),
            }
        }
        done
    };
    let (one, other, _) = tokio::join!(replace_all(), replace_all(), move_leader(&cluster, "failed"));
    assert_eq!(one + other, MESSAGES);
    let expected: Vec<String> = (1..=MESSAGES).rev().map(|sequence| sequence.to_string()).collect();
    assert_eq!(drain(&client, "far", expected.len()).await, expected);
    assert_eq!(admin.queue_info("failed").await.unwrap().ready, 0);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_cannot_be_replaced_stays_as_it_was() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    let uid = admin.create_queue("jobs", QueueSettings::default()).await.unwrap().uid;
    let small = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
    admin.create_queue_beside("full", "jobs", small).await.unwrap();
    client.send("full", ["fills"]).await.unwrap();
    let with_id = |body| Message::new(body).deduplication_id("order-7");
    client.send("jobs", ["held".into(), with_id("waits")]).await.unwrap();
    let held = client.receiver("jobs").receive(1, Duration::ZERO).await.unwrap();
    let second = async || admin.peek("jobs", Peek { from_sequence: 2, ..Peek::default() }).await.unwrap();
    let before = second().await.messages.remove(0);

    let replace =
        async |sequence, target| admin.replace_message("jobs", sequence, target, with_id("new")).await;
    assert!(replace(1, "jobs").await.unwrap_err().to_string().contains("message 1 is in flight"));
    assert!(matches!(replace(2, "nowhere").await, Err(Error::QueueNotFound { .. })));
    assert!(matches!(replace(2, "full").await, Err(Error::QueueFull { .. })));
    let take = v1::TransactSettle { queue: "jobs".into(), taken: vec![2], ..v1::TransactSettle::default() };
    for (take, reason) in [
        (v1::TransactSettle { uid: uid + 99, ..take.clone() }, Reason::QueueNotFound),
        (v1::TransactSettle { consumer_id: id(1), ..take }, Reason::Invalid),
    ] {
        let request = v1::TransactRequest { settles: vec![take], ..v1::TransactRequest::default() };
        assert_reason(MessagesClient::new(cluster.channel(1)).transact(request).await, reason);
    }
    let after = second().await.messages.remove(0);
    assert_eq!((after.sequence, after.state, after.attempts), (2, before.state, 0));

    replace(2, "jobs").await.unwrap();
    let left: Vec<_> = second().await.messages.into_iter().map(|one| one.message.body).collect();
    assert_eq!(left, ["new"], "although the queue remembers the deduplication id");
    drop(held);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_of_a_subscription_are_replaced_and_those_of_a_topic_are_not() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    admin.create_queue("fixed", QueueSettings::default()).await.unwrap();
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    admin.create_subscription("news", "all", SubscriptionSettings::default()).await.unwrap();
    client.send("news", ["parked", "waits"]).await.unwrap();
    let first = client.receiver("news/all").receive(1, Duration::ZERO).await.unwrap().remove(0);
    first.defer().await.unwrap();
    let refused = admin.replace_message("news", 2, "fixed", "new".into()).await.unwrap_err();
    assert!(refused.to_string().contains("from a queue or a subscription"), "{refused}");
    admin.replace_message("news/all", 1, "fixed", "new".into()).await.unwrap();
    assert_eq!(admin.queue_info("news/all").await.unwrap().parked, 0);
    assert_eq!(drain(&client, "fixed", 1).await, ["new"]);
    admin.create_subscription("news", "other", SubscriptionSettings::default()).await.unwrap();
    let edited = Message::new("edited").delay(Duration::from_secs(3_600));
    admin.move_edited("news/all", 2, "news/all", edited).await.unwrap();
    assert_eq!(drain(&client, "news/all", 1).await, ["edited"]);
    assert_eq!(admin.queue_info("news/other").await.unwrap().ready, 0);
    cluster.stop_all().await;
}
