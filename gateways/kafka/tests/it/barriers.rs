//! The end of a partition, as a barrier against transactions.

use std::time::Duration;

use phalanx_gateway::OpenDirectory;
use phalanx_gateway_kafka::Settings;
use phalanx_gateway_kafka::codec::ErrorCode;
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
        client.call(phalanx_gateway_kafka::codec::messages::FindCoordinatorRequest::default()).await;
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
