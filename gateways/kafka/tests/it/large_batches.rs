//! Batches that Kafka takes, and that do not fit one call or whose records do not fit a message.

use bytes::Bytes;
use phalanx_gateway::OpenDirectory;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_kafka_records::{BatchBuilder, ProducerStamp, Record, RecordBatch};

use crate::support::*;
use crate::transactions::TestProducer;

#[tokio::test(start_paused = true)]
async fn the_parts_of_a_batch_stay_together_and_a_retry_stores_nothing() {
    const COUNT: i64 = 17_000;
    let (fixture, mut first) = Fixture::start(&[("cleanup.policy", "compact")]).await;
    let mut second = fixture.gateway.connect();
    let stamp = ProducerStamp { id: 7, epoch: 0, sequence: 0, is_transactional: false };
    let numbered = batch_of(&vec!["a"; COUNT as usize], Some(stamp));
    let (a, b) =
        tokio::join!(first.produce(numbered.clone()), second.produce(batch(&vec!["b"; COUNT as usize])));
    assert_eq!(a.unwrap() + b.unwrap(), COUNT);
    let last = a.unwrap() + COUNT - 1;
    assert_eq!(first.read(last).await[0], (last, "a".into()));
    assert_eq!((first.produce(numbered).await, first.end_of(0).await), (a, Ok(2 * COUNT)));
}

#[tokio::test(start_paused = true)]
async fn a_retry_with_more_parts_than_a_partition_remembers_gets_its_offset() {
    // With such small calls, these are about 16 parts.
    const COUNT: usize = 2000;
    let mut settings = alone();
    settings.request_bytes_max = 32 * 1024;
    let (fixture, _) = Fixture::start(&[("cleanup.policy", "compact")]).await;
    fixture.gateway.shutdown.cancel();
    let gateway = TestGateway::start(&fixture.native, settings, OpenDirectory);
    let mut client = gateway.connect();
    let mut producer = TestProducer::init(gateway.connect()).await;
    let plain = ProducerStamp { id: 7, epoch: 0, sequence: 0, is_transactional: false };
    let transactional =
        ProducerStamp { id: producer.producer_id, epoch: producer.epoch, is_transactional: true, ..plain };
    let mut send = async |stamp: ProducerStamp, value| {
        let request = produce(0, batch_of(&[value; COUNT], Some(stamp)));
        let transactional_id = stamp.is_transactional.then(|| "x".into());
        produced(&client.call_in(11, ProduceRequest { transactional_id, ..request }).await)
    };
    producer.begin().await;
    for _ in 0..2 {
        assert_eq!(send(plain, "a").await, Ok(0));
        assert_eq!(send(transactional, "b").await, Ok(COUNT as i64));
    }
    assert_eq!(send(transactional, "c").await, Err(ErrorCode::UnknownProducerId), "it is another batch");
    assert_eq!(producer.client.end_of(0).await, Ok(2 * COUNT as i64));

    assert_eq!(producer.end(false).await, ErrorCode::None);
    producer.begin().await;
    assert_eq!(send(transactional, "b").await, Err(ErrorCode::UnknownProducerId), "its twin is aborted");
}

#[tokio::test(start_paused = true)]
async fn a_record_with_a_large_key_or_large_headers_is_kept_and_compacted() {
    let (fixture, mut client) = Fixture::start(&[("cleanup.policy", "compact")]).await;
    let large = Some(Bytes::from(vec![b'x'; 70_000]));
    let traced = Record {
        time_ms: 5,
        key: Some("k".into()),
        value: Some("v".into()),
        headers: vec![("trace".into(), large.clone())],
    };
    let keyed = Record { key: large, headers: Vec::new(), ..traced.clone() };
    let tombstone = Record { value: None, ..traced.clone() };
    for record in [traced, keyed, tombstone] {
        let offset = client.produce(batch_with(&record)).await.unwrap();
        let fetched = client.call(fetch(&[(0, offset)], 0)).await;
        let batch =
            RecordBatch::split_from(&mut fetched.responses[0].partitions[0].records.to_bytes()).unwrap();
        let latest = fixture.native.log("t~0").latest(vec!["k".into()]).await.unwrap();
        assert_eq!(latest[0].is_some(), record.value.is_some());
        assert_eq!(batch.records().unwrap(), [(0, record)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_search_by_time_passes_over_the_deleted_part_of_a_batch() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    for times in [&[990, 100][..], &[200], &[950]] {
        let mut builder = BatchBuilder::new(0);
        (0..)
            .zip(times)
            .for_each(|(offset, &time_ms)| builder.push(offset, &Record { time_ms, ..Record::default() }));
        let mut bytes = Vec::new();
        builder.finish(None, &mut bytes);
        client.produce(bytes.into()).await.unwrap();
    }
    let topics = vec![DeleteRecordsTopic {
        name: "t".into(),
        partitions: vec![DeleteRecordsPartition { partition_index: 0, offset: 1 }],
    }];
    client.call(DeleteRecordsRequest { topics, ..Default::default() }).await;
    for (time_ms, offset) in [(50, 1), (800, 3), (960, -1), (-3, 3)] {
        assert_eq!(client.offset_at(0, time_ms).await, Ok(offset), "at {time_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_stored_however_many_subscriptions_it_matches() {
    let (fixture, mut client) = Fixture::start(&[("cleanup.policy", "compact")]).await;
    for number in 0..70 {
        fixture
            .native
            .admin()
            .create_subscription("t~0", &format!("s{number}"), Default::default())
            .await
            .unwrap();
    }
    assert_eq!(client.produce(batch(&vec!["a"; 15_000])).await, Ok(0));
}
