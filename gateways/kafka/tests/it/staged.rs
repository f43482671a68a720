//! A staged transaction, as feature level 9 has stored it, is open at the upgrade.

use std::time::{Duration, SystemTime};

use phalanx_client::{AppendBatch, Message, TopicSettings, unix_ms};
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use tokio::time::sleep;

use crate::support::*;
use crate::transactions::{TIMEOUT, TestProducer};

/// That of the transactional id `x` with the producer id 5 in epoch 0.
const STAGE: &str = "~gateway.kafka.stage.2d711642b726b044.5.0";

/// The journal has a row for `x` with the producer id 5, a timeout of 20 s, and these further fields.
pub async fn with_row(fields: &[u8]) -> (Fixture, TestProducer) {
    let (fixture, mut client) = Fixture::start(&[]).await;
    client.committed().await.unwrap();
    fixture.gateway.shutdown.cancel();
    let mut row = [b"\x0a\x01x\x10\x05\x20\xa0\x9c\x01", fields, b"\x30"].concat();
    prost::encoding::encode_varint(unix_ms(SystemTime::now()), &mut row);
    let row = Message::new([&[0x1a, row.len() as u8], &row[..]].concat()).group("transaction/x");
    fixture.native.log("~gateway.kafka.coordinator").append(vec![AppendBatch::new([row])]).await.unwrap();
    let producer = TestProducer { client: fixture.successor(), producer_id: 5, epoch: 0, sequences: [0; 2] };
    (fixture, producer)
}

async fn with_staged_record() -> (Fixture, TestProducer) {
    // It is open, and has no partitions yet.
    let (fixture, mut producer) = with_row(b"\x28\x01\x72\x00").await;
    let kept = TopicSettings { retain_bytes: Some(1 << 20), ..TopicSettings::default() };
    fixture.native.admin().create_topic(STAGE, kept).await.unwrap();
    producer.stage("staged", 1).await;
    (fixture, producer)
}

async fn has_stage(fixture: &Fixture) -> bool {
    fixture.native.admin().list_topics().await.unwrap().iter().any(|topic| topic.name.contains(".stage."))
}

#[tokio::test(start_paused = true)]
async fn it_ends_whole_or_not_at_all_and_its_producer_goes_on_without_a_stage() {
    for (commits, expected) in [(true, &["staged", "too", "next"][..]), (false, &["next"])] {
        let (fixture, mut producer) = with_staged_record().await;
        let offset = producer.produce(0, "too").await.unwrap();
        assert!(offset + i64::from(i32::MAX) < 0, "no client can count from it up to a real offset");
        assert_eq!(
            producer.client.end_of(0).await,
            Err(ErrorCode::LeaderNotAvailable),
            "the end waits for it"
        );
        assert_eq!(producer.client.end_of(1).await, Ok(0));
        assert_eq!([producer.end(commits).await, producer.end(commits).await], [ErrorCode::None; 2]);
        assert_eq!(producer.client.committed().await, Ok(if commits { 1 } else { -1 }));
        assert!(!has_stage(&fixture).await);

        producer.begin().await;
        assert_eq!(producer.produce(0, "next").await, Err(ErrorCode::NotEnoughReplicas), "it is new here");
        producer.sequences[0] -= 1;
        assert_eq!(producer.produce(0, "next").await, Ok(expected.len() as i64 - 1));
        assert_eq!(producer.end(true).await, ErrorCode::None);
        assert_eq!(producer.client.read_committed().await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_retried_commit_succeeds_in_the_version_that_would_raise_the_epoch() {
    let (_fixture, mut producer) = with_staged_record().await;
    for _ in 0..2 {
        assert_eq!(producer.client.call_in(5, producer.ending(true)).await, EndTxnResponse::default());
    }
}

#[tokio::test(start_paused = true)]
async fn it_goes_with_its_stage_after_a_timeout_or_for_a_new_producer() {
    for pause in [Duration::ZERO, 2 * TIMEOUT] {
        let (fixture, old) = with_staged_record().await;
        sleep(pause).await;
        assert_eq!(has_stage(&fixture).await, pause.is_zero());
        let mut new = TestProducer::init(old.client).await;
        new.stage("a", 2).await;
        assert_eq!(new.end(true).await, ErrorCode::None);
        assert_eq!(new.client.read(0).await, log(&["a"]));
        assert!(!has_stage(&fixture).await);
    }
}
