//! The end of a partition, as a barrier against transactions.

use std::time::Duration;

use phalanx_gateway::OpenDirectory;
use phalanx_gateway_kafka::Settings;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use tokio::time::sleep;

use crate::support::*;
use crate::transactions::{TIMEOUT, TestProducer};

/// Two gateways of one cluster. The first one coordinates.
async fn two_gateways() -> (impl Sized, TestProducer, TestClient) {
    let (broker, native) = phalanx_gateway_testkit::start_node().await;
    let start = async |id| {
        let mut settings = Settings::default();
        settings.broker_id = id;
        let mut client = TestGateway::start(&native, settings, OpenDirectory).connect();
        client.call(FindCoordinatorRequest::default()).await;
        client
    };
    let producer = TestProducer::init(start(1).await).await;
    let mut other = start(2).await;
    other.create("t", 2, &[]).await;
    (broker, producer, other)
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_partition_waits_for_a_transaction_that_has_sent_its_offsets() {
    let (_broker, mut producer, mut other) = two_gateways().await;
    for (commits, end) in [(true, 1), (false, 1), (true, 2)] {
        producer.stage("state", 1).await;
        assert_eq!(other.end_of(1).await, Ok(0), "other partitions do not wait");
        let late = async {
            sleep(Duration::from_secs(1)).await;
            producer.end(commits).await
        };
        assert_eq!(tokio::join!(other.end_of(0), late), (Ok(end), ErrorCode::None));
    }
    producer.stage("state", 1).await;
    assert_eq!(other.end_of(0).await, Err(ErrorCode::LeaderNotAvailable));
    sleep(TIMEOUT).await;
    assert_eq!(other.end_of(0).await, Ok(2));
}

/// Kafka Streams does so when it assigns tasks.
#[tokio::test(start_paused = true)]
async fn a_program_can_ask_for_the_end_within_its_own_transaction() {
    let (_broker, mut producer, mut other) = two_gateways().await;
    producer.begin().await;
    producer.produce(0, "state").await.unwrap();
    assert_eq!(other.end_of(0).await, Ok(0));
}

async fn list(client: &mut TestClient, isolation_level: i8, time_ms: i64) -> Result<i64, ErrorCode> {
    let partitions = vec![ListOffsetsPartition { time_ms, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
    let response = client.call(ListOffsetsRequest { topics, isolation_level, ..Default::default() }).await;
    let partition = &response.topics[0].partitions[0];
    outcome(partition.error, partition.offset)
}

async fn end_soon(producer: &mut TestProducer, commits: bool) {
    sleep(Duration::from_secs(1)).await;
    assert_eq!(producer.end(commits).await, ErrorCode::None);
}

#[tokio::test(start_paused = true)]
async fn a_topic_can_have_its_end_wait_for_each_open_transaction_and_its_stable_offset_is_before_them() {
    let (_broker, mut producer, mut other) = two_gateways().await;
    assert_eq!(other.set("phalanx.await.transactions", "true").await, ErrorCode::None);
    for (commits, stable, end) in [(true, 0, 1), (false, 1, 1)] {
        producer.add(&[0]).await;
        producer.produce(0, "state").await.unwrap();
        assert_eq!(list(&mut other, 1, -1).await, Ok(stable));
        assert_eq!(other.end_of(1).await, Ok(0), "other partitions do not wait");
        assert_eq!(other.end_of(0).await, Err(ErrorCode::LeaderNotAvailable));
        assert_eq!(tokio::join!(other.end_of(0), end_soon(&mut producer, commits)).0, Ok(end));
    }
}

#[tokio::test(start_paused = true)]
async fn a_search_by_time_and_a_deletion_up_to_the_end_wait_for_an_open_transaction_if_the_topic_asks() {
    let (_broker, mut producer, mut other) = two_gateways().await;
    producer.stage("state", 1).await;
    assert_eq!(list(&mut other, 0, 0).await, Ok(-1));
    other.set("phalanx.await.transactions", "true").await;
    assert_eq!(tokio::join!(list(&mut other, 0, 0), end_soon(&mut producer, true)).0, Ok(0));
    producer.stage("state", 2).await;
    let partitions = vec![DeleteRecordsPartition { index: 0, offset: -1 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let deletion = other.call(DeleteRecordsRequest { topics, ..Default::default() });
    let (deleted, ()) = tokio::join!(deletion, end_soon(&mut producer, true));
    assert_eq!(deleted.topics[0].partitions[0].start_offset, 2);
}
