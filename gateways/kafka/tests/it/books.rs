//! What the books say of records that a group has not read.

use std::time::Duration;

use phalanx_client::{BooksQuery, EndReason};
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use tokio::time::sleep;

use crate::share;
use crate::support::*;

/// Longer than the time between two samples of the lag.
const SAMPLE_WAIT: Duration = Duration::from_secs(25);

async fn commit(client: &mut TestClient, group: &str, offset: i64) {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "t".into(), partitions }];
    let request = OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics,
        ..Default::default()
    };
    assert_eq!(client.call(request).await.topics[0].partitions[0].error_code, ErrorCode::None);
}

/// Of ten records, one group has read two, and another five.
async fn start() -> (Fixture, TestClient) {
    let (fixture, mut client) = Fixture::start(&[]).await;
    client.produce(batch(&["r"; 10])).await.unwrap();
    commit(&mut client, "fast", 5).await;
    commit(&mut client, "slow", 2).await;
    (fixture, client)
}

/// As retention does, this tells no gateway.
async fn remove_before(fixture: &Fixture, offset: u64) {
    fixture.native.log("t~0").trim(offset).await.unwrap();
}

async fn total(fixture: &Fixture, reason: EndReason) -> u64 {
    fixture.native.admin().list_books(&BooksQuery::default()).await.unwrap().totals.count(reason)
}

#[tokio::test(start_paused = true)]
async fn records_that_groups_have_missed_count_once_whoever_coordinates() {
    let (fixture, _client) = start().await;
    remove_before(&fixture, 10).await;
    sleep(SAMPLE_WAIT).await;
    assert_eq!(total(&fixture, EndReason::Retention).await, 8);
    let _successor = fixture.configured("{}");
    sleep(SAMPLE_WAIT).await;
    assert_eq!(total(&fixture, EndReason::Retention).await, 8);
}

#[tokio::test(start_paused = true)]
async fn deleting_a_topic_discards_only_what_its_slowest_group_has_not_read() {
    let (fixture, mut client) = start().await;
    client.call(DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() }).await;
    sleep(SAMPLE_WAIT).await;
    assert_eq!(total(&fixture, EndReason::QueueDeleted).await, 8);
}

#[tokio::test(start_paused = true)]
async fn a_gap_is_booked_before_a_consumer_can_jump_over_it() {
    let (fixture, mut client) = start().await;
    remove_before(&fixture, 10).await;
    let response = client.call(fetch(&[(0, 2)], 0)).await;
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::OffsetOutOfRange);
    assert_eq!(total(&fixture, EndReason::Retention).await, 8);
}

#[tokio::test(start_paused = true)]
async fn records_that_all_groups_have_read_are_not_missed_although_somebody_asks_for_them() {
    let (fixture, mut client) = start().await;
    commit(&mut client, "fast", 10).await;
    commit(&mut client, "slow", 10).await;
    remove_before(&fixture, 10).await;
    client.call(fetch(&[(0, 0)], 0)).await;
    sleep(SAMPLE_WAIT).await;
    assert_eq!(total(&fixture, EndReason::Retention).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_share_group_books_what_it_rejects_and_what_it_has_missed() {
    let (fixture, mut client, mut worker) = share::start(2).await;
    assert_eq!(worker.fetch().await, [(0, 1, 1)]);
    assert_eq!(worker.ack(0, 1, &[share::REJECT]).await, ErrorCode::None);
    client.produce(batch(&["r"; 3])).await.unwrap();
    remove_before(&fixture, 5).await;
    sleep(SAMPLE_WAIT).await;
    assert_eq!(total(&fixture, EndReason::Rejected).await, 2);
    assert_eq!(total(&fixture, EndReason::Retention).await, 3);
}
