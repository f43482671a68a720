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
    assert_eq!(committed(&mut client).await, 2);
    let [(0, first), (offset, second)] = &client.read(0).await[..] else { panic!("not two records") };
    assert_eq!((first.as_str(), second.as_str()), ("a", "b"));
    assert!(*offset > 1 << 30, "the lost history may have given the offset {offset}");
}

/// A node with this backup, and its gateway.
async fn restored(backup: Vec<Bytes>) -> (MemoryBroker, Client, TestGateway) {
    let (broker, native) = phalanx_gateway_testkit::start_node().await;
    restore(&native, backup).await;
    let gateway = TestGateway::start(&native, alone(), OpenDirectory);
    (broker, native, gateway)
}

#[tokio::test(start_paused = true)]
async fn no_epoch_from_before_a_restore_writes_commits_or_resumes() {
    for is_open in [false, true] {
        let (fixture, _client) = Fixture::start(&[]).await;
        let mut old = TestProducer::init(fixture.gateway.connect()).await;
        old.stage("a", 1).await;
        assert_eq!(old.end(true).await, ErrorCode::None);
        if is_open {
            old.stage("aborted", 2).await;
        }
        let (_broker, native, first) = restored(back_up(&fixture.native).await).await;
        // The second gateway takes over from one that has revoked the id, and perhaps stored nothing.
        for is_second in [false, true] {
            let second = is_second.then(|| TestGateway::start(&native, alone(), OpenDirectory));
            let gateway = second.as_ref().unwrap_or(&first);
            old.client = gateway.connect();
            // The lost history may have given any later epoch.
            for epoch in 0..4 {
                old.epoch = epoch;
                assert_eq!(old.end(true).await, ErrorCode::ProducerFenced, "epoch {epoch}");
                assert_eq!(old.produce(0, "late").await, Err(ErrorCode::InvalidProducerEpoch));
                let resume = InitProducerIdRequest {
                    transactional_id: Some("x".into()),
                    transaction_timeout_ms: 1_000,
                    producer_id: old.producer_id,
                    producer_epoch: epoch,
                };
                assert_eq!(old.client.call(resume).await.error_code, ErrorCode::ProducerFenced);
            }
            let mut client = gateway.connect();
            assert_eq!((client.read_committed().await, committed(&mut client).await), (vec!["a".into()], 1));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_from_after_a_restore_outlasts_the_next_coordinator() {
    let (fixture, _client) = Fixture::start(&[]).await;
    TestProducer::init(fixture.gateway.connect()).await.stage("aborted", 1).await;
    let (_broker, native, first) = restored(back_up(&fixture.native).await).await;
    let mut producer = TestProducer::init(first.connect()).await;
    producer.stage("a", 2).await;
    let second = TestGateway::start(&native, alone(), OpenDirectory);
    producer.client = second.connect();
    assert_eq!(producer.end(true).await, ErrorCode::None);
    assert_eq!(second.connect().read_committed().await, ["a"]);
}
