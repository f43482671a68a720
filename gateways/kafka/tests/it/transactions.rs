use std::time::Duration;

use phalanx_client::{SubscriptionSettings, TopicSettings};
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_kafka_records::ProducerStamp;
use tokio::time::sleep;

use crate::support::*;

pub const TIMEOUT: Duration = Duration::from_secs(20);

/// A producer with the transactional id `x`.
pub struct TestProducer {
    pub client: TestClient,
    pub producer_id: i64,
    pub epoch: i16,
    pub sequences: [i32; 2],
}

impl TestProducer {
    pub async fn init(mut client: TestClient) -> Self {
        let timeout_ms = TIMEOUT.as_millis() as i32;
        let request = InitProducerIdRequest {
            transactional_id: Some("x".into()),
            transaction_timeout_ms: timeout_ms,
            ..Default::default()
        };
        let InitProducerIdResponse { error_code: error, producer_id, producer_epoch: epoch, .. } =
            client.call(request).await;
        assert_eq!(error, ErrorCode::None);
        Self { client, producer_id, epoch, sequences: [0; 2] }
    }

    pub async fn begin(&mut self) {
        self.add(&[0, 1]).await;
    }

    pub async fn add(&mut self, partitions: &[i32]) {
        let (transactional_id, producer_id, epoch) = ("x".to_owned(), self.producer_id, self.epoch);
        let topics = vec![TopicPartitions { name: "t".into(), partitions: partitions.into() }];
        let added = self
            .client
            .call(AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: transactional_id,
                v3_and_below_producer_id: producer_id,
                v3_and_below_producer_epoch: epoch,
                v3_and_below_topics: topics,
                ..Default::default()
            })
            .await;
        assert_eq!(added.results_by_topic_v3_and_below[0].partitions[0].error_code, ErrorCode::None);
    }

    pub async fn produce(&mut self, partition: usize, value: &str) -> Result<i64, ErrorCode> {
        self.produce_in(11, partition, value).await
    }

    pub async fn produce_in(
        &mut self,
        version: i16,
        partition: usize,
        value: &str,
    ) -> Result<i64, ErrorCode> {
        let sequence = self.sequences[partition];
        self.sequences[partition] += 1;
        let stamp =
            ProducerStamp { id: self.producer_id, epoch: self.epoch, sequence, is_transactional: true };
        let request = produce(partition as i32, batch_of(&[value], Some(stamp)));
        produced(
            &self
                .client
                .call_in(version, ProduceRequest { transactional_id: Some("x".into()), ..request })
                .await,
        )
    }

    /// Begins a transaction with a record for partition 0 and an offset for the group `g`.
    pub async fn stage(&mut self, value: &str, offset: i64) {
        self.add(&[0]).await;
        self.produce(0, value).await.unwrap();
        let partitions =
            vec![TxnOffsetCommitRequestPartition { committed_offset: offset, ..Default::default() }];
        let request = TxnOffsetCommitRequest {
            transactional_id: "x".into(),
            group_id: "g".into(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            topics: vec![TxnOffsetCommitRequestTopic { name: "t".into(), partitions }],
            ..Default::default()
        };
        assert_eq!(self.client.call(request).await.topics[0].partitions[0].error_code, ErrorCode::None);
    }

    pub fn ending(&self, commits: bool) -> EndTxnRequest {
        EndTxnRequest {
            transactional_id: "x".into(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            committed: commits,
        }
    }

    pub async fn end(&mut self, commits: bool) -> ErrorCode {
        self.client.call(self.ending(commits)).await.error_code
    }
}

fn texts(values: &[&str]) -> Vec<String> {
    values.iter().map(|value| (*value).to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn records_and_offsets_appear_with_the_commit_and_never_after_an_abort() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("a", 1).await;
    assert_eq!(
        (client.read_committed().await, client.committed().await),
        (texts(&[]), Err(ErrorCode::UnstableOffsetCommit))
    );
    assert_eq!([producer.end(true).await, producer.end(true).await], [ErrorCode::None; 2]);
    producer.stage("aborted", 2).await;
    assert_eq!(
        [producer.end(false).await, producer.end(true).await],
        [ErrorCode::None, ErrorCode::InvalidTxnState]
    );
    assert_eq!(client.committed().await, Ok(1));
    producer.begin().await;
    assert_eq!(producer.end(true).await, ErrorCode::None, "a transaction may be empty");
    producer.stage("b", 3).await;
    producer.end(true).await;
    assert_eq!((client.read_committed().await, client.committed().await), (texts(&["a", "b"]), Ok(3)));
}

#[tokio::test(start_paused = true)]
async fn a_new_producer_fences_the_old_one_and_aborts_its_transaction() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut old = TestProducer::init(fixture.gateway.connect()).await;
    old.stage("zombie", 1).await;
    let mut new = TestProducer::init(fixture.gateway.connect()).await;
    assert_eq!(old.produce(0, "late").await, Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!((old.end(true).await, client.committed().await), (ErrorCode::ProducerFenced, Ok(-1)));
    new.stage("a", 2).await;
    new.end(true).await;
    assert_eq!(client.read_committed().await, texts(&["a"]));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_stays_open_is_aborted() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("a", 1).await;
    while client.committed().await != Ok(-1) {
        sleep(TIMEOUT / 4).await;
    }
    assert_eq!(
        (producer.end(true).await, client.read_committed().await),
        (ErrorCode::ProducerFenced, texts(&[]))
    );
}

#[tokio::test(start_paused = true)]
async fn a_late_commit_on_an_old_connection_does_not_end_the_next_transaction() {
    let (fixture, mut old) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("a", 1).await;
    old.send(producer.ending(true)).await;
    assert_eq!(old.frame().await, None);
    assert_eq!(
        (producer.end(false).await, producer.client.read_committed().await),
        (ErrorCode::None, texts(&[]))
    );
}

#[tokio::test(start_paused = true)]
async fn a_replaced_coordinator_neither_begins_a_transaction_nor_fences_a_producer() {
    let (fixture, _client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("a", 1).await;
    let mut replaced = std::mem::replace(&mut producer.client, fixture.successor());
    assert_eq!(producer.end(true).await, ErrorCode::None);
    let (transactional_id, producer_id, epoch) = ("x".to_owned(), producer.producer_id, producer.epoch);
    let begin =
        AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch: epoch, group_id: "g".into() };
    assert_eq!(replaced.call(begin).await.error_code, ErrorCode::NotCoordinator);

    let newer = TestProducer::init(fixture.successor()).await;
    assert_eq!(producer.client.call(newer.ending(false)).await.error_code, ErrorCode::NotCoordinator);
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_arrives_after_the_abort_is_not_part_of_the_next_transaction() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.begin().await;
    producer.end(false).await;
    assert_eq!(producer.produce_in(10, 0, "late").await, Err(ErrorCode::InvalidTxnState));
    producer.sequences[0] = 0;
    producer.stage("a", 1).await;
    assert_eq!(producer.produce(1, "late").await, Err(ErrorCode::TransactionAbortable));
    assert_eq!((producer.end(true).await, client.read_committed().await), (ErrorCode::None, texts(&["a"])));
}

#[tokio::test(start_paused = true)]
async fn records_for_a_deleted_topic_do_not_go_to_a_later_one_of_its_name() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("old", 1).await;
    client.recreate().await;
    assert_eq!(
        producer.produce(0, "new").await,
        Err(ErrorCode::NotEnoughReplicas),
        "the producer is unknown"
    );
    producer.sequences[0] -= 1;
    producer.produce(0, "new").await.unwrap();
    assert_eq!((producer.end(true).await, client.read_committed().await), (ErrorCode::None, texts(&["new"])));
}

#[tokio::test(start_paused = true)]
async fn a_commit_is_whole_whatever_limit_a_partition_has_by_then() {
    let unlimited = TopicSettings::default;
    for limited in [
        TopicSettings { length_max: Some(2), ..unlimited() },
        TopicSettings { bytes_max: Some(10), body_bytes_max: Some(10), ..unlimited() },
    ] {
        let (fixture, mut client) = Fixture::start(&[]).await;
        let mut producer = TestProducer::init(fixture.gateway.connect()).await;
        let admin = fixture.native.admin();
        admin.create_subscription("t~0", "s", SubscriptionSettings::default()).await.unwrap();
        producer.begin().await;
        for (partition, value) in [(1, "debit"), (0, "credit"), (0, "credit"), (0, "credit")] {
            producer.produce(partition, value).await.unwrap();
        }
        admin.update_topic("t~0", limited, None).await.unwrap();
        assert_eq!(producer.end(true).await, ErrorCode::None);
        assert_eq!((client.offset_at(1, -1).await, client.end_of(1).await), (Ok(4), Ok(2)));

        producer.begin().await;
        assert_eq!(producer.produce(0, "more").await, Err(ErrorCode::NotEnoughReplicas), "it is full");
        assert_eq!(producer.end(false).await, ErrorCode::None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_with_the_numbers_of_an_aborted_one_is_not_taken_for_its_repetition() {
    // The aborted batch arrives before the abort, or within the next transaction.
    for (arrival, value) in [(0, "new"), (0, "aborted"), (2, "new")] {
        let (fixture, _client) = Fixture::start(&[]).await;
        let mut producer = TestProducer::init(fixture.gateway.connect()).await;
        for step in 0..3 {
            if step == 1 {
                producer.end(false).await;
            } else {
                producer.begin().await;
            }
            if step == arrival {
                producer.produce(0, "aborted").await.unwrap();
            }
        }
        producer.sequences[0] = 0;
        assert_eq!(producer.produce(0, value).await, Err(ErrorCode::UnknownProducerId), "{arrival}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_batch_is_committed_once_although_it_gets_another_append_time() {
    for policy in ["delete", "compact"] {
        let (fixture, mut client) =
            Fixture::start(&[("message.timestamp.type", "LogAppendTime"), ("cleanup.policy", policy)]).await;
        let mut producer = TestProducer::init(fixture.gateway.connect()).await;
        producer.stage("a", 1).await;
        producer.sequences[0] = 0;
        producer.produce(0, "a").await.unwrap();
        assert_eq!(
            (producer.end(true).await, client.read_committed().await),
            (ErrorCode::None, texts(&["a"]))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_transactional_id_makes_room_for_a_new_one_and_a_busy_one_does_not() {
    let (fixture, _client) = Fixture::start(&[]).await;
    let gateway = fixture.configured(r#"{"transactional_ids": 2}"#);
    let init = async |id: &str| {
        let request = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: 1000,
            ..Default::default()
        };
        gateway.connect().call(request).await.error_code
    };
    let mut busy = TestProducer::init(gateway.connect()).await;
    busy.stage("a", 1).await;
    for checkpoint in ["1", "2", "3"] {
        assert_eq!(init(checkpoint).await, ErrorCode::None);
        sleep(Duration::from_secs(2)).await;
    }
    let lasting = |id: &str| InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 900_000,
        ..Default::default()
    };
    for (id, error) in [("4", ErrorCode::None), ("5", ErrorCode::PolicyViolation)] {
        assert_eq!(gateway.connect().call(lasting(id)).await.error_code, error);
    }
    assert_eq!(busy.end(true).await, ErrorCode::None);
}

#[tokio::test(start_paused = true)]
async fn a_partition_can_be_verified_without_being_added() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let TestProducer { producer_id, epoch, .. } = TestProducer::init(fixture.gateway.connect()).await;
    let step = |only_verifies| AddPartitionsToTxnTransaction {
        transactional_id: "x".into(),
        producer_id,
        producer_epoch: epoch,
        verify_only: only_verifies,
        topics: vec![TopicPartitions { name: "t".into(), partitions: vec![1] }],
    };
    let transactions = [true, true, false, true].map(step).into();
    let response = client.call_in(5, AddPartitionsToTxnRequest { transactions, ..Default::default() }).await;
    let errors: Vec<_> = response
        .results_by_transaction
        .iter()
        .map(|one| one.topic_results[0].partitions[0].error_code)
        .collect();
    assert_eq!(errors, [[ErrorCode::TransactionAbortable; 2], [ErrorCode::None; 2]].concat());
}

#[tokio::test(start_paused = true)]
async fn a_fenced_producer_is_told_so_even_if_its_batch_is_invalid() {
    let (fixture, client) = Fixture::start(&[("max.message.bytes", "200")]).await;
    let mut fenced = TestProducer::init(client).await;
    let mut current = TestProducer::init(fixture.gateway.connect()).await;
    let large = "x".repeat(300);
    assert_eq!(fenced.produce_in(12, 0, &large).await, Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!(current.produce_in(12, 0, &large).await, Err(ErrorCode::MessageTooLarge));
}

#[tokio::test(start_paused = true)]
async fn librdkafka_is_made_to_reconnect_if_the_offsets_that_it_has_announced_do_not_come() {
    for (software, has_offsets, sends_offsets, is_closed) in [
        ("librdkafka", false, false, true),
        ("librdkafka", false, true, false),
        ("librdkafka", true, false, true),
        ("librdkafka", true, true, false),
        ("apache-kafka-java", false, false, false),
    ] {
        let (fixture, mut client) = Fixture::start(&[]).await;
        client.call(ApiVersionsRequest { client_software_name: software.into(), ..Default::default() }).await;
        let mut producer = TestProducer::init(client).await;
        let (producer_id, epoch) = (producer.producer_id, producer.epoch);
        let mut other =
            TestProducer { client: fixture.gateway.connect(), producer_id, epoch, sequences: [0; 2] };
        if has_offsets {
            other.stage("earlier", 0).await;
            sleep(Duration::from_millis(10)).await;
        }
        let (transactional_id, group_id) = ("x".to_owned(), "g".to_owned());
        let request =
            AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch: epoch, group_id };
        assert_eq!(producer.client.call(request).await.error_code, ErrorCode::None);
        producer.add(&[0]).await;
        if sends_offsets {
            other.stage("a", 1).await;
        }
        let frame = tokio::time::timeout(TIMEOUT / 2, producer.client.frame()).await;
        assert_eq!(frame.ok(), is_closed.then_some(None), "{software}");
        assert_eq!(other.end(true).await, ErrorCode::None);
    }
}
