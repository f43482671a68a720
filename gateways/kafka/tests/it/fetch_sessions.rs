//! Fetch sessions. The limits of their cache are tested beside it.

use std::time::Duration;

use phalanx_client::AccessAction;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use tokio::time::Instant;

use crate::rules::Rules;
use crate::support::*;

const SESSIONS: &str = "phalanx_kafka_fetch_sessions";

/// Opens a session at the start of both partitions of `t`.
async fn open(client: &mut TestClient) -> i32 {
    let response = client.call(in_session(0, 0, &[(0, 0), (1, 0)])).await;
    assert_eq!(named(&response), [0, 1]);
    assert!(response.session_id > 0);
    response.session_id
}

fn in_session(session_id: i32, session_epoch: i32, positions: &[(i32, i64)]) -> FetchRequest {
    FetchRequest { session_id, session_epoch, ..fetch(positions, 0) }
}

fn forgetting(index: i32, request: FetchRequest) -> FetchRequest {
    let forgotten = vec![ForgottenTopic { topic: "t".into(), topic_id: 0, partitions: vec![index] }];
    FetchRequest { forgotten_topics_data: forgotten, ..request }
}

fn named(response: &FetchResponse) -> Vec<i32> {
    assert_eq!(response.error_code, ErrorCode::None);
    response.responses.iter().flat_map(|topic| &topic.partitions).map(|one| one.partition_index).collect()
}

#[tokio::test(start_paused = true)]
async fn a_response_names_only_partitions_with_records_or_new_bounds() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let id = open(&mut client).await;
    let unchanged = client.call(in_session(id, 1, &[])).await;
    assert_eq!((unchanged.session_id, unchanged.responses.len()), (id, 0));
    client.produce(batch(&["a"])).await.unwrap();
    // Only the client moves its position.
    for epoch in [2, 3] {
        let response = client.call(in_session(id, epoch, &[])).await;
        assert_eq!(named(&response), [0]);
        assert_eq!(values(&response.responses[0].partitions[0]), log(&["a"]));
    }
    assert!(named(&client.call(in_session(id, 4, &[(0, 1)])).await).is_empty());
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 1 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    client.call(DeleteRecordsRequest { topics, timeout_ms: 0 }).await;
    assert_eq!(client.call(in_session(id, 5, &[])).await.responses[0].partitions[0].log_start_offset, 1);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_id_epoch_or_version_is_rejected_and_leaves_the_session_as_it_was() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let id = open(&mut client).await;
    for (version, session_id, epoch, error) in [
        (12, id ^ 1, 1, ErrorCode::FetchSessionIdNotFound),
        (12, 0, 1, ErrorCode::FetchSessionIdNotFound),
        (12, id, 2, ErrorCode::InvalidFetchSessionEpoch),
        (12, id, -2, ErrorCode::InvalidFetchSessionEpoch),
        (13, id, 1, ErrorCode::FetchSessionTopicIdError),
    ] {
        let response = client.call_in(version, in_session(session_id, epoch, &[(0, 9)])).await;
        assert_eq!((response.error_code, response.session_id, response.responses.len()), (error, 0, 0));
    }
    assert!(named(&fixture.gateway.connect().call_in(7, in_session(id, 1, &[])).await).is_empty());
    assert_eq!(client.call(in_session(id, 1, &[])).await.error_code, ErrorCode::InvalidFetchSessionEpoch);
}

#[tokio::test(start_paused = true)]
async fn a_full_fetch_replaces_or_closes_its_session_without_waiting() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let first = open(&mut client).await;
    let second = client.call(in_session(first, 0, &[(0, 0)])).await.session_id;
    assert_eq!(fixture.gateway.metric(SESSIONS), 1);
    let start = Instant::now();
    let closed = client.call(FetchRequest { max_wait_ms: 5000, ..in_session(second, -1, &[]) }).await;
    assert!(start.elapsed() < Duration::from_secs(5));
    assert_eq!((closed.session_id, fixture.gateway.metric(SESSIONS)), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_partition_is_not_read_and_the_last_one_ends_the_session() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let id = open(&mut client).await;
    client.produce(batch(&["a"])).await.unwrap();
    assert!(named(&client.call(forgetting(0, in_session(id, 1, &[]))).await).is_empty());
    assert_eq!(named(&client.call(forgetting(1, in_session(id, 2, &[(0, 1)]))).await), [0]);
    let last = client.call(forgetting(0, in_session(id, 3, &[]))).await;
    assert_eq!((last.error_code, last.session_id, fixture.gateway.metric(SESSIONS)), (ErrorCode::None, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn the_partition_that_has_waited_longest_is_read_first() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let id = open(&mut client).await;
    for partition in [0, 1] {
        client.call(produce(partition, batch(&["large"]))).await;
    }
    let mut served = Vec::new();
    for epoch in 1..=4 {
        let response = client.call(FetchRequest { max_bytes: 1, ..in_session(id, epoch, &[]) }).await;
        let partitions = &response.responses[0].partitions;
        served.extend(partitions.iter().filter(|one| !values(one).is_empty()).map(|one| one.partition_index));
    }
    assert_eq!(served, [0, 1, 0, 1]);
}

#[tokio::test(start_paused = true)]
async fn only_the_latest_fetch_of_a_session_waits_for_its_partitions() {
    let (fixture, mut first) = Fixture::start(&[]).await;
    let id = open(&mut first).await;
    first.send(FetchRequest { max_wait_ms: 30_000, ..in_session(id, 1, &[]) }).await;
    fixture.gateway.until_metric("phalanx_kafka_waiting_fetches", 1).await;
    let mut second = fixture.gateway.connect();
    second.send(FetchRequest { max_wait_ms: 30_000, ..in_session(id, 2, &[]) }).await;
    assert_eq!(first.receive::<FetchRequest>().await.error_code, ErrorCode::InvalidFetchSessionEpoch);
    first.produce(batch(&["a"])).await.unwrap();
    assert_eq!(values(&second.receive::<FetchRequest>().await.responses[0].partitions[0]), log(&["a"]));
}

#[tokio::test(start_paused = true)]
async fn a_session_with_topic_ids_never_reads_a_later_topic_of_the_same_name() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let old_id = client.metadata("t", 0).await.topic_id;
    let mut request = in_session(0, 0, &[(0, 0)]);
    request.topics[0].topic_id = old_id;
    let id = client.call_in(13, request).await.session_id;
    client.recreate().await;
    client.produce(batch(&["new"])).await.unwrap();
    let stale = client.call_in(13, in_session(id, 1, &[])).await;
    assert_eq!(stale.responses[0].partitions[0].error_code, ErrorCode::UnknownTopicId);
    let mut request = forgetting(0, in_session(id, 2, &[(0, 0)]));
    request.forgotten_topics_data[0].topic_id = old_id;
    request.topics[0].topic_id = client.metadata("t", 0).await.topic_id;
    let response = client.call_in(13, request).await;
    assert_eq!(named(&response), [0]);
    assert_eq!(values(&response.responses[0].partitions[0]), log(&["new"]));
}

#[tokio::test(start_paused = true)]
async fn each_fetch_checks_the_permission_for_partitions_that_it_does_not_name() {
    let (fixture, _client) = Fixture::start(&[]).await;
    fixture.gateway.shutdown.cancel();
    let rules = Rules::default();
    let mut settings = alone();
    settings.allows_anonymous = true;
    let mut client = TestGateway::start(&fixture.native, settings, rules.clone()).connect();
    let id = open(&mut client).await;
    for (epoch, denied, error) in [
        (1, "t~1", ErrorCode::TopicAuthorizationFailed),
        (2, "t~1", ErrorCode::TopicAuthorizationFailed),
        (3, "other", ErrorCode::None),
    ] {
        rules.deny(AccessAction::Browse, denied);
        let response = client.call(in_session(id, epoch, &[])).await;
        assert_eq!(named(&response), [1]);
        assert_eq!(response.responses[0].partitions[0].error_code, error);
    }
}
