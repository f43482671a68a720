//! A backup is restored while the gateway runs.

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use phalanx_client::Client;
use phalanx_gateway::OpenDirectory;
use phalanx_gateway_kafka::Settings;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_memory::MemoryBroker;

use crate::support::*;
use crate::transactions::TestProducer;

const JOURNAL: &str = "~gateway.kafka.coordinator";

async fn back_up(native: &Client) -> Vec<Bytes> {
    native.admin().create_backup().await.unwrap().try_collect().await.unwrap()
}

async fn restore(native: &Client, backup: Vec<Bytes>) {
    native.admin().restore_backup(stream::iter(backup.into_iter().map(Ok))).await.unwrap();
}

pub async fn commit(client: &mut TestClient, offset: i64) {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "t".into(), partitions }];
    let request = OffsetCommitRequest {
        group_id: "g".into(),
        generation_id_or_member_epoch: -1,
        topics,
        ..Default::default()
    };
    assert_eq!(client.call(request).await.topics[0].partitions[0].error_code, ErrorCode::None);
}

/// Asks again after the errors that make a client of Kafka ask again.
async fn committed(client: &mut TestClient) -> i64 {
    let answer = async {
        loop {
            match client.committed().await {
                Err(ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress) => {
                    tokio::time::sleep(PATIENCE / 1000).await;
                }
                outcome => return outcome.unwrap(),
            }
        }
    };
    tokio::time::timeout(PATIENCE, answer).await.unwrap()
}

/// A gateway that registers with the others, as that of a node does.
async fn registered_gateway(native: &Client) -> TestGateway {
    let mut settings: Settings = alone();
    settings.is_alone = false;
    let gateway = TestGateway::start(native, settings, OpenDirectory);
    gateway.connect().call(MetadataRequest::default()).await;
    native.admin().queue_info("~gateway.kafka.brokers").await.unwrap();
    gateway
}

#[tokio::test(start_paused = true)]
async fn a_running_gateway_serves_the_records_and_offsets_of_a_backup() {
    let old = MemoryBroker::start().await.unwrap();
    let native = old.client().await.unwrap();
    let mut client = registered_gateway(&native).await.connect();
    assert_eq!(client.create("t", 1, &[]).await, ErrorCode::None);
    client.produce(batch(&["a", "b"])).await.unwrap();
    commit(&mut client, 1).await;
    let backup = back_up(&native).await;

    // A client that comes too early makes the gateway begin a journal of its own.
    for is_client_early in [false, true] {
        let new = MemoryBroker::start().await.unwrap();
        let native = new.client().await.unwrap();
        let gateway = registered_gateway(&native).await;
        let mut client = gateway.connect();
        if is_client_early {
            client.call(ListGroupsRequest::default()).await;
        }
        assert_eq!(native.admin().topic_info(JOURNAL).await.is_ok(), is_client_early);
        restore(&native, backup.clone()).await;
        if !is_client_early {
            gateway.until_metric("phalanx_kafka_coordinator", 1).await;
        }
        assert_eq!((committed(&mut client).await, client.read(0).await), (1, log(&["a", "b"])));
    }
}

#[tokio::test(start_paused = true)]
async fn the_coordinator_that_wrote_a_backup_goes_back_to_it_and_producers_get_new_ids() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut before = TestProducer::init(fixture.gateway.connect()).await;
    before.stage("a", 1).await;
    assert_eq!(before.end(true).await, ErrorCode::None);
    let backup = back_up(&fixture.native).await;
    commit(&mut client, 7).await;
    // It leaves the record of the topic with another id, and no partitions.
    client.recreate().await;
    for partition in ["t~0", "t~1"] {
        fixture.native.admin().delete_topic(partition).await.unwrap();
    }
    restore(&fixture.native, backup).await;
    assert_eq!(committed(&mut client).await, 1);
    let mut after = TestProducer::init(fixture.gateway.connect()).await;
    assert_ne!(after.producer_id, before.producer_id);
    after.stage("b", 2).await;
    assert_eq!(after.end(true).await, ErrorCode::None);
    assert_eq!(
        (committed(&mut client).await, client.read(0).await),
        (2, vec![(0, "a".into()), (2, "b".into())])
    );
}
