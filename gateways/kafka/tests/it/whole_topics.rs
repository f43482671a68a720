//! Bindings and subscriptions of a whole topic, when it grows or is created again.

use std::time::{Duration, SystemTime};

use phalanx_client::{Annotations, Conditions, Peek, Place, QueueSettings, SubscriptionSettings};
use phalanx_gateway::objects::ObjectId;
use phalanx_gateway::{Caller, Protocol, Protocols};
use phalanx_gateway_kafka::KafkaGateway;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_operator::replay_check::ReplayCheck;
use phalanx_operator::whole_topics::{Coverage, KeptBinding};
use tokio::time::sleep;

use crate::support::*;

const KIND: &str = "~gateway.kafka.topic";
pub static PROTOCOLS: Protocols = Protocols(&[Protocol::of::<KafkaGateway>()]);

fn marked(coverage: Option<Coverage>) -> Annotations {
    coverage.map(|one| one.added_to(Annotations::new())).unwrap_or_default()
}

/// Binds these topics to the queue `q`, under this name.
async fn bind(fixture: &Fixture, name: &str, logs: &[&str], coverage: Option<Coverage>) {
    let admin = fixture.native.admin();
    admin.create_queue("q", QueueSettings::default()).await.unwrap();
    for log in logs {
        admin
            .create_binding_with(log, name, "q", Conditions::default(), None, marked(coverage))
            .await
            .unwrap();
    }
}

async fn bindings(fixture: &Fixture, log: &str) -> Vec<String> {
    fixture.native.admin().list_bindings(log).await.unwrap().into_iter().map(|one| one.name).collect()
}

/// Produces two records in one batch to a partition of `t`, and returns all bodies in a queue.
async fn carried(fixture: &Fixture, client: &mut TestClient, partition: i32, queue: &str) -> Vec<String> {
    produced(&client.call(produce(partition, batch(&["a", "b"]))).await).unwrap();
    sleep(Duration::from_secs(2)).await;
    let page =
        fixture.native.admin().peek(queue, Peek { max_messages: 10, ..Peek::default() }).await.unwrap();
    page.messages.iter().map(|one| String::from_utf8_lossy(&one.message.body).into_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn an_added_partition_has_the_bindings_and_subscriptions_of_the_whole_from_its_first_record() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let admin = fixture.native.admin();
    // The command that made it was interrupted.
    bind(&fixture, "b", &["t~1"], Some(Coverage::WholeTopic)).await;
    let settings = SubscriptionSettings { max_deliveries: Some(3), ..SubscriptionSettings::default() };
    let whole = marked(Some(Coverage::WholeTopic));
    let original = admin.create_subscription_with("t~0", "s", settings, None, whole).await.unwrap();
    assert_eq!(fixture.successor().grow(4).await, ErrorCode::None);
    assert_eq!(client.metadata("t", 0).await.partitions.len(), 4);
    assert_eq!(carried(&fixture, &mut client, 2, "q").await, ["a", "b"]);
    assert_eq!(carried(&fixture, &mut client, 3, "t~3/s").await, ["a", "b"]);
    assert_eq!(admin.list_subscriptions("t~3").await.unwrap()[0].settings, original.settings);
}

#[tokio::test(start_paused = true)]
async fn what_all_partitions_have_alike_counts_as_made_for_the_whole() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let admin = fixture.native.admin();
    bind(&fixture, "all", &["t~0", "t~1"], None).await;
    bind(&fixture, "first", &["t~0"], None).await;
    bind(&fixture, "filtered", &["t~0", "t~1"], None).await;
    let conditions = Conditions { filter: "a = 1".into(), ..Conditions::default() };
    admin.update_binding("t~1", "filtered", conditions, None).await.unwrap();
    for log in ["t~0", "t~1"] {
        admin.create_subscription(log, "lasting", SubscriptionSettings::default()).await.unwrap();
        admin.create_ephemeral_subscription(log, SubscriptionSettings::default(), None).await.unwrap();
    }
    assert_eq!(client.grow(3).await, ErrorCode::None);
    assert_eq!(bindings(&fixture, "t~2").await, ["all"]);
    let subscriptions = admin.list_subscriptions("t~2").await.unwrap();
    assert_eq!(subscriptions.iter().map(|one| &one.name).collect::<Vec<_>>(), ["lasting"]);
}

#[tokio::test(start_paused = true)]
async fn of_a_single_partition_only_an_unmarked_binding_counts_as_made_for_the_whole() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    client.call(DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() }).await;
    client.create("t", 1, &[]).await;
    bind(&fixture, "unmarked", &["t~0"], None).await;
    bind(&fixture, "own", &["t~0"], Some(Coverage::OnePartition)).await;
    let admin = fixture.native.admin();
    admin.create_subscription("t~0", "s", SubscriptionSettings::default()).await.unwrap();
    assert_eq!(client.grow(2).await, ErrorCode::None);
    assert_eq!(bindings(&fixture, "t~1").await, ["unmarked"]);
    assert!(admin.list_subscriptions("t~1").await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_growth_takes_no_record_before_it_has_the_bindings() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    bind(&fixture, "b", &["t~0", "t~1"], Some(Coverage::WholeTopic)).await;
    let (admin, records) = (fixture.native.admin(), fixture.native.records());
    let first = admin.topic_info("t~0").await.unwrap().topic;
    admin.create_topic_with("t~2", first.settings, first.annotations).await.unwrap();
    let row = String::from_utf8(records.get(KIND, "t").await.unwrap().unwrap().value.into()).unwrap();
    let row = row
        .replace(r#""partitions":2"#, r#""partitions":3"#)
        .replace(r#""changing":false"#, r#""changing":true"#);
    records.put(KIND, "t", row, None).await.unwrap();
    let early = produced(&client.call(produce(2, batch(&["early"]))).await);
    assert_eq!(early, Err(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(client.metadata("t", 0).await.partitions.len(), 3);
    assert_eq!(carried(&fixture, &mut client, 2, "q").await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_topic_does_not_grow_if_the_new_partition_cannot_get_a_binding() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    bind(&fixture, "b", &["t~0", "t~1"], Some(Coverage::WholeTopic)).await;
    let admin = fixture.native.admin();
    admin.create_queue("t~2/b", QueueSettings::default()).await.unwrap();
    assert_eq!(client.grow(3).await, ErrorCode::PolicyViolation);
    assert_eq!(client.metadata("t", 0).await.partitions.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_is_made_again_gets_the_bindings_of_the_whole() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    bind(&fixture, "b", &["t~0", "t~1"], Some(Coverage::WholeTopic)).await;
    fixture.native.admin().delete_topic("t~1").await.unwrap();
    assert_eq!(client.set("flush.ms", "1").await, ErrorCode::None);
    assert_eq!(carried(&fixture, &mut client, 1, "q").await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_binding_waits_for_the_next_topic_unless_an_operator_has_deleted_the_topic() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    bind(&fixture, "b", &["t~0", "t~1"], Some(Coverage::WholeTopic)).await;
    bind(&fixture, "first", &["t~0"], None).await;
    client.call(DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() }).await;
    let (source, caller) = (fixture.gateway.source(), Caller::default());
    assert!(source.export(&caller, "default").await.unwrap().left_out[0].contains("t/b"));
    assert_eq!(client.create("t", 3, &[]).await, ErrorCode::None);
    assert_eq!(bindings(&fixture, "t~0").await, ["b"]);
    assert_eq!(carried(&fixture, &mut client, 2, "q").await, ["a", "b"]);
    assert_eq!(KeptBinding::list(&fixture.native, None).await.unwrap(), []);

    source.remove(&caller, &ObjectId::new("kafka", "topic", "default", "t")).await.unwrap();
    assert_eq!(client.create("t", 1, &[]).await, ErrorCode::None);
    assert!(bindings(&fixture, "t~0").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_binding_whose_target_was_deleted_keeps_no_topic_from_growing_or_returning() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let admin = fixture.native.admin();
    bind(&fixture, "b", &["t~0", "t~1"], Some(Coverage::WholeTopic)).await;
    client.call(DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() }).await;
    admin.delete_queue("q").await.unwrap();
    assert_eq!(client.create("t", 2, &[]).await, ErrorCode::None);
    bind(&fixture, "b", &["t~0", "t~1"], Some(Coverage::WholeTopic)).await;
    admin.delete_queue("q").await.unwrap();
    assert_eq!(client.grow(3).await, ErrorCode::None);
}

#[tokio::test(start_paused = true)]
async fn a_replay_gets_a_warning_from_any_place_before_the_last_packed_batch() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    for values in [&["a", "b"][..], &["c"]] {
        client.produce(batch(values)).await.unwrap();
    }
    bind(&fixture, "b", &["t~0"], None).await;
    client.produce(batch(&["d", "e"])).await.unwrap();
    for (place, is_warned) in [
        (Place::Earliest, true),
        (Place::Time(SystemTime::UNIX_EPOCH), true),
        (Place::Sequence(2), true),
        (Place::Sequence(3), false),
        (Place::Latest, false),
    ] {
        let warning = ReplayCheck::new(&fixture.native, PROTOCOLS, Some(&place)).warning("t~0").await;
        assert_eq!(warning.is_some_and(|text| text.contains("packed Kafka batch")), is_warned, "{place:?}");
    }
}
