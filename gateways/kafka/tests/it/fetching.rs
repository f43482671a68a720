use std::time::Duration;

use phalanx_client::{Message, TopicSettings};
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use tokio::time::Instant;

use crate::support::*;

#[tokio::test(start_paused = true)]
async fn ten_thousand_waiting_fetches_hold_no_memory_and_all_get_the_next_record() {
    let (fixture, mut producer) = Fixture::start(&[]).await;
    let mut consumers: Vec<TestClient> = (0..10_000).map(|_| fixture.gateway.connect()).collect();
    for consumer in &mut consumers {
        consumer.send(fetch(&[(0, 0)], 30_000)).await;
    }
    fixture.gateway.until_metric("phalanx_kafka_waiting_fetches", 10_000).await;
    fixture.gateway.until_metric("phalanx_kafka_memory_bytes{pool=\"responses\"}", 0).await;
    producer.produce(batch(&["a"])).await.unwrap();
    for consumer in &mut consumers {
        assert_eq!(values(&consumer.receive::<FetchRequest>().await.responses[0].partitions[0]), log(&["a"]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_waits_for_as_many_bytes_as_it_wants_but_no_longer_than_it_says() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    client.produce(batch(&["a"])).await.unwrap();
    let start = Instant::now();
    let response = client.call(FetchRequest { min_bytes: 1000, ..fetch(&[(0, 0)], 700) }).await;
    assert!(start.elapsed() >= Duration::from_millis(700));
    assert_eq!(values(&response.responses[0].partitions[0]), log(&["a"]));
}

#[tokio::test(start_paused = true)]
async fn the_first_batch_comes_whole_and_partitions_take_turns() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    for partition in [0, 1] {
        client.call(produce(partition, batch(&["large"]))).await;
    }
    let mut served = Vec::new();
    for _ in 0..2 {
        let response = client.call(FetchRequest { max_bytes: 1, ..fetch(&[(0, 0), (1, 0)], 0) }).await;
        let partitions = &response.responses[0].partitions;
        assert!(partitions.iter().all(|partition| partition.high_watermark == 1));
        served.extend(partitions.iter().filter(|one| !values(one).is_empty()).map(|one| one.partition_index));
    }
    assert!(served == [0, 1] || served == [1, 0], "{served:?}");
}

#[tokio::test(start_paused = true)]
async fn offsets_outside_of_the_log_are_refused_with_its_bounds() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    client.produce(batch(&["a", "b", "c"])).await.unwrap();
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 2 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    client.call(DeleteRecordsRequest { topics, timeout_ms: 0 }).await;
    for offset in [1, 4] {
        let partition = &client.call(fetch(&[(0, offset)], 500)).await.responses[0].partitions[0];
        assert_eq!(
            (partition.error_code, partition.log_start_offset, partition.high_watermark),
            (ErrorCode::OffsetOutOfRange, 2, 3)
        );
    }
    let unknown = client.call(fetch(&[(2, 0)], 500)).await;
    assert_eq!(unknown.responses[0].partitions[0].error_code, ErrorCode::UnknownTopicOrPartition);
}

#[tokio::test(start_paused = true)]
async fn a_time_finds_the_record_within_its_batch() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    client.produce(batch(&["at 1000", "at 1001", "at 1002"])).await.unwrap();
    let partitions = [-2, -1, -3, 1001, 1003]
        .map(|time_ms| ListOffsetsPartition { timestamp: time_ms, ..Default::default() });
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions: partitions.into() }];
    let response = client.call(ListOffsetsRequest { topics, ..Default::default() }).await;
    let found: Vec<_> = response.topics[0].partitions.iter().map(|one| (one.offset, one.timestamp)).collect();
    assert_eq!(found, [(0, -1), (3, -1), (2, 1002), (1, 1001), (-1, -1)]);
}

#[tokio::test(start_paused = true)]
async fn compaction_leaves_offsets_as_they_were() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    client.call(DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() }).await;
    let compacted = TopicSettings { compact: true, ..TopicSettings::default() };
    fixture.native.admin().create_topic("t", compacted).await.unwrap();
    client.produce(batch(&["a", "b", "a", "c"])).await.unwrap();
    fixture.native.send("t", [Message::default().group("c")]).await.unwrap();
    assert_eq!(client.read(0).await, [(1, "b".to_owned()), (2, "a".to_owned())]);
    let hole = &client.call(fetch(&[(0, 3)], 0)).await.responses[0].partitions[0];
    assert_eq!(
        (values(hole).len(), &hole.records.to_bytes()[23..27]),
        (0, &[0, 0, 0, 1][..]),
        "an empty batch for 3 and 4"
    );
}

#[tokio::test(start_paused = true)]
async fn an_idle_partition_beside_a_busy_one_is_followed_for_as_long_as_it_is_fetched() {
    const FOLLOWED: &str = "phalanx_kafka_followed_partitions";
    let (fixture, mut client) = Fixture::start(&[]).await;
    client.produce(batch(&["a"])).await.unwrap();
    let request = fetch(&[(0, 0), (1, 0)], 500);
    for _ in 0..10 {
        client.call(request.clone()).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(fixture.gateway.metric(FOLLOWED), 1);
    }
    client.call(produce(1, batch(&["b"]))).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(values(&client.call(request).await.responses[0].partitions[1]), log(&["b"]));
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(fixture.gateway.metric(FOLLOWED), 0);
}

#[tokio::test(start_paused = true)]
async fn shared_and_copied_batches_keep_their_order_and_offsets_in_one_response() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let large = "x".repeat(5000);
    let sent = [large.as_str(), "a", "b", "c", "d", &large, &large, "e"];
    for index in [0, 1] {
        for pair in sent.chunks(2) {
            produced(&client.call(produce(index, batch(pair))).await).unwrap();
        }
    }
    for version in [4, 12] {
        let response = client.call_in(version, fetch(&[(0, 0), (1, 0)], 0)).await;
        let received: Vec<_> = response.responses[0].partitions.iter().map(values).collect();
        assert_eq!(received, [log(&sent), log(&sent)]);
    }
}
