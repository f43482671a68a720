//! Gateways that come and go.

use std::time::Duration;

use phalanx_client::Client;
use phalanx_gateway::OpenDirectory;
use phalanx_gateway_kafka::Settings;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_gateway_testkit::start_node;
use tokio::time::sleep;

use crate::support::*;

const ELECTION: &str = "~gateway.kafka.brokers";

fn settings_of(id: i32) -> Settings {
    let mut settings = Settings::default();
    settings.broker_id = id;
    settings
}

async fn start(native: &Client, id: i32) -> TestGateway {
    let gateway = TestGateway::start(native, settings_of(id), OpenDirectory);
    sleep(Duration::from_secs(1)).await;
    gateway
}

async fn broker_count(client: &mut TestClient) -> usize {
    client.call(MetadataRequest::default()).await.brokers.len()
}

#[tokio::test(start_paused = true)]
async fn a_silent_broker_leads_nothing_but_stays_listed_and_then_librdkafka_is_made_to_ask() {
    let (mut broker, native) = start_node().await;
    let mut client = start(&native, 1).await.connect();
    client.call(ApiVersionsRequest { client_software_name: "librdkafka".into(), ..Default::default() }).await;
    client.create("t", 1, &[]).await;
    let other = native.consumer(ELECTION).name("2 other 9092").open().await.unwrap();
    broker.crash().await;
    drop(other);
    sleep(Duration::from_secs(1)).await;
    broker.restart().await.unwrap();
    sleep(Duration::from_secs(5)).await;
    assert_eq!(broker_count(&mut client).await, 2);
    assert_eq!(client.metadata("t", 0).await.partitions[0].leader_id, 1);
    assert_eq!(client.read(0).await, []);
    sleep(Duration::from_secs(10)).await;
    for error in [ErrorCode::NotLeaderOrFollower, ErrorCode::None] {
        assert_eq!(client.call(fetch(&[(0, 0)], 0)).await.responses[0].partitions[0].error_code, error);
    }
    assert_eq!(broker_count(&mut client).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_has_not_reached_the_cluster_does_not_claim_to_be_alone_at_first() {
    let (mut broker, native) = start_node().await;
    broker.crash().await;
    let gateway = start(&native, 1).await;
    let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
    let mut client = gateway.connect();
    client.send(request.clone()).await;
    assert_eq!(client.frame().await, None);
    sleep(Duration::from_secs(15)).await;
    assert_eq!(gateway.connect().call(request).await.brokers.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_has_not_noticed_its_successor_does_not_take_the_journal() {
    let (_broker, native) = start_node().await;
    let mut client = start(&native, 1).await.connect();
    let _successor = native.consumer(ELECTION).name("2 other 9092").priority(1).open().await.unwrap();
    assert!(client.committed().await.is_err());
    assert!(native.admin().topic_info("~gateway.kafka.coordinator").await.unwrap_err().is_queue_missing());
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_has_not_noticed_its_win_does_not_send_a_reader_of_offsets_away() {
    let (_broker, native) = start_node().await;
    let first = start(&native, 1).await;
    let mut client = start(&native, 2).await.connect();
    client.create("t", 1, &[]).await;
    first.shutdown.cancel();
    assert_eq!(client.committed().await, Ok(-1));
}

#[tokio::test(start_paused = true)]
async fn a_retiring_gateway_sends_its_clients_to_another_one_unless_it_is_the_last() {
    let (_broker, native) = start_node().await;
    let gateways = [start(&native, 1).await, start(&native, 2).await];
    gateways[0].connect().create("t", 1, &[]).await;
    for (gateway, error) in gateways.iter().zip([ErrorCode::NotLeaderOrFollower, ErrorCode::None]) {
        gateway.retire();
        sleep(Duration::from_secs(2)).await;
        let mut client = gateway.connect();
        assert_eq!(client.metadata("t", 0).await.partitions[0].leader_id, 2);
        assert_eq!(client.call(MetadataRequest::default()).await.controller_id, 2);
        assert_eq!(client.call(fetch(&[(0, 0)], 0)).await.responses[0].partitions[0].error_code, error);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_gateway_is_the_replica_and_another_broker_leads() {
    let (_broker, native) = start_node().await;
    let mut client = start(&native, 2).await.connect();
    client.create("t", 1, &[]).await;
    let partition = client.metadata("t", 0).await.partitions.remove(0);
    assert_eq!(partition.leader_id, 2);
    assert_eq!(partition.replica_nodes, [1]);
    assert_eq!(partition.isr_nodes, [1]);
    let oldest = client.call_in(0, MetadataRequest::default()).await;
    assert!(oldest.topics[0].partitions[0].replica_nodes.is_empty());
    assert!(client.call(DescribeLogDirsRequest::default()).await.results[0].topics.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_broker_serves_a_partition_that_another_leads() {
    let (_broker, native) = start_node().await;
    let _leader = start(&native, 1).await;
    let mut client = start(&native, 2).await.connect();
    client.create("t", 1, &[]).await;
    sleep(Duration::from_secs(15)).await;
    assert_eq!(client.metadata("t", 0).await.partitions[0].leader_id, 1);
    assert_eq!(client.produce(batch(&["a"])).await, Ok(0));
    assert_eq!(client.read(0).await, log(&["a"]));
}

/// librdkafka gives up the requests to a broker that a response lacks, and waits for their answers for ever.
#[tokio::test(start_paused = true)]
async fn once_a_new_broker_has_listed_itself_every_other_lists_it() {
    let (_broker, native) = start_node().await;
    let mut to_old = start(&native, 2).await.connect();
    let mut to_new = TestGateway::start(&native, settings_of(1), OpenDirectory).connect();
    assert_eq!(broker_count(&mut to_new).await, 2);
    assert_eq!(broker_count(&mut to_old).await, 2);
}
