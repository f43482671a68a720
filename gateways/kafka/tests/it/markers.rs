//! Transactions in their partitions: offsets, the last stable offset, epochs, and what operators see.

use std::time::Duration;

use phalanx_client::{AppendBatch, Client, LogMarker, Message, ProducerSequence, SubscriptionSettings};
use phalanx_gateway::{Callers, Features, OpenDirectory};
use phalanx_gateway_kafka::Settings;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_kafka_records::Record;
use phalanx_levels::{Feature, LEVEL};
use tokio::time::sleep;

use crate::restoring::commit;
use crate::support::*;
use crate::transactions::{TIMEOUT, TestProducer};

impl TestProducer {
    /// Ends the transaction as KIP-890 does, and takes the next epoch.
    async fn end_epoch(&mut self, commits: bool) -> Result<i16, ErrorCode> {
        let ended = self.client.call_in(5, self.ending(commits)).await;
        self.epoch = outcome(ended.error_code, ended.producer_epoch)?;
        self.producer_id = ended.producer_id;
        self.sequences = [0; 2];
        Ok(self.epoch)
    }
}

/// Opens a transaction that the coordinator does not know.
async fn open_natively(native: &Client, log: &str, producer_id: i64, transaction: u64) {
    let mut batch = AppendBatch::new([Message::new("unknown")]);
    batch.producer = Some(ProducerSequence::new(producer_id as u64, 0, 0));
    batch.transaction = transaction;
    native.log(log).append(vec![batch]).await.unwrap().remove(0).unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_open_transaction_has_its_offsets_and_holds_up_only_readers_of_committed_records() {
    for has_subscription in [false, true] {
        let (fixture, mut client) = Fixture::start(&[]).await;
        let admin = fixture.native.admin();
        if has_subscription {
            admin.create_subscription("t~0", "s", SubscriptionSettings::default()).await.unwrap();
        }
        let mut producer = TestProducer::init(fixture.gateway.connect()).await;
        producer.stage("a", 1).await;
        assert_eq!(client.produce(batch(&["plain"])).await, Ok(1));
        assert_eq!(producer.produce(0, "b").await, Ok(2));
        assert_eq!([client.offset_at(0, -1).await, client.offset_at(1, -1).await], [Ok(3), Ok(0)]);
        assert_eq!([client.offset_at(0, 0).await, client.offset_at(1, 0).await], [Ok(0), Ok(-1)]);
        assert_eq!(client.read(0).await, log(&["a", "plain", "b"]));
        let native = fixture.native.log("t~0");
        assert_eq!(native.bounds().await.unwrap().end_offset, 0);

        client.send(FetchRequest { isolation_level: 1, ..fetch(&[(0, 0)], 10_000) }).await;
        sleep(Duration::from_secs(1)).await;
        producer.end(false).await;
        let waited = client.receive::<FetchRequest>().await;
        assert_eq!(values(&waited.responses[0].partitions[0]), [(1, "plain".into())]);
        producer.stage("c", 1).await;
        producer.end(true).await;
        assert_eq!(client.read_committed().await, ["plain", "c"]);
        assert_eq!(native.bounds().await.unwrap().hidden_from, Some(5), "the marker is no lag");
        let page = native.fetch(0, 0).await.unwrap();
        assert_eq!(page.messages.iter().map(|one| one.offset).collect::<Vec<_>>(), [1, 4]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_tombstone_or_offset_wins_over_an_earlier_write_that_commits_after_it() {
    let (fixture, mut client) = Fixture::start(&[("cleanup.policy", "compact")]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("k", 1).await;
    client.produce(batch_with(&Record { key: Some("k".into()), ..Record::default() })).await.unwrap();
    // Offsets are dated by the clock of the machine.
    std::thread::sleep(Duration::from_millis(2));
    commit(&mut client, 7).await;
    assert_eq!(producer.end(true).await, ErrorCode::None);
    assert_eq!(fixture.native.log("t~0").latest(vec!["k".into()]).await.unwrap(), [None]);
    assert_eq!(client.committed().await, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn an_aborted_record_stays_apart_from_a_committed_one_whose_marker_is_compacted_away() {
    let (fixture, mut client) = Fixture::start(&[("cleanup.policy", "compact"), ("segment.ms", "1")]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    for (value, commits) in [("a", true), ("aborted", false)] {
        sleep(Duration::from_secs(30)).await;
        producer.stage(value, 1).await;
        producer.end(commits).await;
    }
    assert_eq!(fixture.native.log("t~0").uncommitted().fetch(1, 0).await.unwrap().messages[0].offset, 2);
    assert_eq!(client.read_committed().await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_at_any_gateway_begins_a_transaction_and_its_producer_goes_on_after_a_timeout() {
    let (_broker, native) = phalanx_gateway_testkit::start_node().await;
    let start = async |id| {
        let mut settings = Settings::default();
        settings.broker_id = id;
        let mut client = TestGateway::start(&native, settings, OpenDirectory).connect();
        client.call(FindCoordinatorRequest::default()).await;
        client
    };
    let mut producer = TestProducer::init(start(1).await).await;
    let mut other = TestProducer { client: start(2).await, ..producer };
    other.client.create("t", 2, &[]).await;
    assert_eq!(other.produce_in(12, 0, "slow").await, Ok(0));
    sleep(2 * TIMEOUT).await;
    assert_eq!(other.produce_in(12, 0, "late").await, Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!(producer.end_epoch(true).await, Err(ErrorCode::InvalidTxnState));
    assert_eq!(producer.end_epoch(false).await, Ok(1));
    assert_eq!(producer.produce_in(12, 0, "a").await, Ok(2));
    assert_eq!(producer.end_epoch(true).await, Ok(2));
    producer.epoch = 1;
    assert_eq!(producer.end_epoch(true).await, Ok(2), "a retry gets the same answer");
    assert_eq!(producer.end_epoch(false).await, Ok(3), "an abort needs no transaction");
    assert_eq!(other.client.read_committed().await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_has_not_heard_of_the_upgrade_confirms_no_batch_that_the_commit_would_leave_out() {
    let (_broker, native) = phalanx_gateway_testkit::start_node().await;
    let start = async |id, features| {
        let mut settings = Settings::default();
        settings.broker_id = id;
        let callers = Callers::new(native.clone(), OpenDirectory, features);
        let mut client = TestGateway::start_with(settings, callers).connect();
        client.call(FindCoordinatorRequest::default()).await;
        client
    };
    let lagging = Features::at(Feature::Markers.level() - 1);
    let mut producer = TestProducer::init(start(1, Features::newest()).await).await;
    producer.client.create("t", 2, &[]).await;
    let mut other = TestProducer { client: start(2, lagging.clone()).await, ..producer };
    assert_eq!(other.produce_in(12, 0, "a").await, Err(ErrorCode::NotEnoughReplicas));
    lagging.raise(LEVEL);
    other.sequences = [0; 2];
    assert_eq!(other.produce_in(12, 0, "a").await, Ok(0));
    assert_eq!(producer.end_epoch(true).await, Ok(1));
    assert_eq!(other.client.read_committed().await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_knows_its_transaction_still_adds_partitions_and_is_fenced() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut old = TestProducer::init(fixture.gateway.connect()).await;
    for (partition, offset) in [(0, 0), (0, 1), (1, 0), (1, 1), (0, 2)] {
        assert_eq!(old.produce_in(12, partition, "zombie").await, Ok(offset));
    }
    TestProducer::init(fixture.gateway.connect()).await;
    assert_eq!(old.produce_in(12, 0, "late").await, Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!([client.offset_at(1, -1).await, client.end_of(1).await], [Ok(4), Ok(3)]);
    assert!(client.read_committed().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_batch_never_joins_an_ended_transaction_that_its_connection_remembers() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.produce_in(12, 0, "aborted").await.unwrap();
    // This version keeps the epoch, so the next batch looks like one of the same transaction.
    assert_eq!(producer.client.call_in(4, producer.ending(false)).await.error_code, ErrorCode::None);
    assert_eq!(producer.produce_in(12, 0, "a").await, Err(ErrorCode::NotEnoughReplicas));
    producer.sequences[0] -= 1;
    assert_eq!(producer.produce_in(12, 0, "a").await, Ok(2));
    assert_eq!(producer.end(true).await, ErrorCode::None);
    assert_eq!(client.read_committed().await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_producer_whose_epochs_are_used_up_gets_a_new_id_also_with_a_retry() {
    // The epoch 32,765 and the number 1.
    let (_fixture, mut producer) = crate::staged::with_row(b"\x18\xfd\xff\x01\x78\x01").await;
    producer.epoch = 32_765;
    producer.produce_in(12, 0, "a").await.unwrap();
    let retry = producer.ending(true);
    assert_eq!(producer.end_epoch(true).await, Ok(0));
    assert_ne!(producer.producer_id, retry.producer_id);
    assert_eq!(producer.client.call_in(5, retry).await.producer_id, producer.producer_id);
    producer.produce_in(12, 0, "b").await.unwrap();
    assert_eq!(producer.end_epoch(true).await, Ok(1));
    assert_eq!(producer.client.read_committed().await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn the_next_coordinator_finishes_a_commit_and_writes_no_marker_twice() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.begin().await;
    producer.stage("a", 1).await;
    // A later transaction of the producer makes the partition refuse the marker.
    open_natively(&fixture.native, "t~1", producer.producer_id, u64::MAX).await;
    assert_eq!(producer.end(true).await, ErrorCode::CoordinatorNotAvailable);
    assert_eq!(client.committed().await, Err(ErrorCode::UnstableOffsetCommit));
    fixture.gateway.shutdown.cancel();
    let marker = AppendBatch::marker(producer.producer_id as u64, 0, u64::MAX, LogMarker::Abort);
    fixture.native.log("t~1").append(vec![marker]).await.unwrap();
    producer.client = fixture.successor();
    assert_eq!(producer.end(true).await, ErrorCode::None);
    assert_eq!((producer.client.committed().await, producer.client.end_of(0).await), (Ok(1), Ok(2)));
}

#[tokio::test(start_paused = true)]
async fn a_new_coordinator_aborts_a_transaction_that_its_journal_lacks_and_no_other() {
    let (fixture, _client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    open_natively(&fixture.native, "t~0", 77, 1).await;
    producer.stage("a", 1).await;
    fixture.gateway.shutdown.cancel();
    producer.client = fixture.successor();
    sleep(TIMEOUT / 4).await;
    assert_eq!(producer.client.offset_at(1, -1).await, Ok(1));
    assert_eq!(producer.end(true).await, ErrorCode::None);
    assert_eq!(producer.client.read_committed().await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn an_operator_finds_a_hanging_transaction_and_aborts_it_in_all_its_partitions() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.begin().await;
    producer.produce(0, "a").await.unwrap();
    producer.produce(1, "b").await.unwrap();
    for (state, pattern, count) in [("Ongoing", "x|y", 1), ("Ongoing", "y", 0), ("Empty", "", 0)] {
        let list = ListTransactionsRequest {
            state_filters: vec![state.into()],
            transactional_id_pattern: Some(pattern.into()),
            ..Default::default()
        };
        assert_eq!(client.call(list).await.transaction_states.len(), count);
    }
    let described =
        client.call(DescribeTransactionsRequest { transactional_ids: vec!["x".into(), "y".into()] }).await;
    assert_eq!(described.transaction_states[0].topics[0].partitions, [0, 1]);
    assert_eq!(described.transaction_states[1].error_code, ErrorCode::TransactionalIdNotFound);
    let topics = vec![TopicPartitions { name: "t".into(), partitions: vec![1] }];
    let described = client.call(DescribeProducersRequest { topics: topics.clone() }).await;
    let active = &described.topics[0].partitions[0].active_producers[0];
    assert_eq!((active.last_sequence, active.current_txn_start_offset), (0, 0));

    let markers = vec![WritableTxnMarker { producer_id: active.producer_id, topics, ..Default::default() }];
    let aborted = client.call(WriteTxnMarkersRequest { markers }).await;
    assert_eq!(aborted.markers[0].topics[0].partitions[0].error_code, ErrorCode::None);
    assert_eq!(client.offset_at(1, -1).await, Ok(2));
    assert_eq!(producer.end(true).await, ErrorCode::ProducerFenced);
    assert!(client.read_committed().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_longest_timeout_is_a_setting() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let hour = InitProducerIdRequest {
        transactional_id: Some("x".into()),
        transaction_timeout_ms: 3_600_000,
        ..Default::default()
    };
    assert_eq!(client.call(hour.clone()).await.error_code, ErrorCode::InvalidTransactionTimeout);
    let mut client = fixture.configured(r#"{"transaction_max_timeout_ms": 3600000}"#).connect();
    assert_eq!(client.call(hour).await.error_code, ErrorCode::None);
}

#[tokio::test(start_paused = true)]
async fn a_commit_does_not_bring_back_a_deleted_group() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("a", 1).await;
    client.call(DeleteGroupsRequest { groups_names: vec!["g".into()] }).await;
    assert_eq!((producer.end(true).await, client.committed().await), (ErrorCode::None, Ok(-1)));
}
