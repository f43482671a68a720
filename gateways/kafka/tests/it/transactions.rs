use std::time::Duration;

use phalanx_client::TopicSettings;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_kafka_records::ProducerStamp;
use tokio::time::sleep;

use crate::support::*;

const TIMEOUT: Duration = Duration::from_secs(20);

/// A producer with the transactional id `x`.
pub struct TestProducer {
    client: TestClient,
    pub producer_id: i64,
    epoch: i16,
    sequences: [i32; 2],
}

impl TestProducer {
    pub async fn init(mut client: TestClient) -> Self {
        let timeout_ms = TIMEOUT.as_millis() as i32;
        let request =
            InitProducerIdRequest { transactional_id: Some("x".into()), timeout_ms, ..Default::default() };
        let InitProducerIdResponse { error, producer_id, epoch, .. } = client.call(request).await;
        assert_eq!(error, ErrorCode::None);
        Self { client, producer_id, epoch, sequences: [0; 2] }
    }

    async fn begin(&mut self) {
        let (transactional_id, producer_id, epoch) = ("x".to_owned(), self.producer_id, self.epoch);
        let topics = vec![TopicPartitions { name: "t".into(), partitions: vec![0, 1] }];
        let added = self
            .client
            .call(AddPartitionsToTxnRequest { transactional_id, producer_id, epoch, topics })
            .await;
        assert_eq!(added.topics[0].partitions[0].error, ErrorCode::None);
    }

    async fn produce(&mut self, partition: usize, value: &str) -> Result<i64, ErrorCode> {
        let sequence = self.sequences[partition];
        self.sequences[partition] += 1;
        let stamp =
            ProducerStamp { id: self.producer_id, epoch: self.epoch, sequence, is_transactional: true };
        let request = produce(partition as i32, batch_of(&[value], Some(stamp)));
        produced(&self.client.call(ProduceRequest { transactional_id: Some("x".into()), ..request }).await)
    }

    /// Begins a transaction with a record for partition 0 and an offset for the group `g`.
    pub async fn stage(&mut self, value: &str, offset: i64) {
        self.begin().await;
        assert_eq!(self.produce(0, value).await, Ok(-1));
        let partitions = vec![TxnCommitPartition { offset, ..Default::default() }];
        let request = TxnOffsetCommitRequest {
            transactional_id: "x".into(),
            group: "g".into(),
            producer_id: self.producer_id,
            epoch: self.epoch,
            topics: vec![TxnCommitTopic { name: "t".into(), partitions }],
            ..Default::default()
        };
        assert_eq!(self.client.call(request).await.topics[0].partitions[0].error, ErrorCode::None);
    }

    fn ending(&self, commits: bool) -> EndTxnRequest {
        EndTxnRequest {
            transactional_id: "x".into(),
            producer_id: self.producer_id,
            epoch: self.epoch,
            commits,
        }
    }

    pub async fn end(&mut self, commits: bool) -> ErrorCode {
        self.client.call(self.ending(commits)).await.error
    }
}

#[tokio::test(start_paused = true)]
async fn records_and_offsets_appear_with_the_commit_and_never_after_an_abort() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("a", 1).await;
    assert_eq!(
        (client.read(0).await, client.committed().await),
        (log(&[]), Err(ErrorCode::UnstableOffsetCommit))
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
    assert_eq!((client.read(0).await, client.committed().await), (log(&["a", "b"]), Ok(3)));
}

#[tokio::test(start_paused = true)]
async fn a_new_producer_fences_the_old_one_and_aborts_its_transaction() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut old = TestProducer::init(fixture.gateway.connect()).await;
    old.stage("zombie", 1).await;
    let mut new = TestProducer::init(fixture.gateway.connect()).await;
    assert_eq!(old.produce(0, "late").await, Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!((old.end(true).await, client.committed().await), (ErrorCode::InvalidProducerEpoch, Ok(-1)));
    new.stage("a", 2).await;
    new.end(true).await;
    assert_eq!(client.read(0).await, log(&["a"]));
    let topics = fixture.native.admin().list_topics().await.unwrap();
    assert_eq!(topics.iter().filter(|topic| topic.name.contains(".stage.")).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_stays_open_is_aborted() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("a", 1).await;
    while client.committed().await != Ok(-1) {
        sleep(TIMEOUT / 4).await;
    }
    assert_eq!((producer.end(true).await, client.read(0).await), (ErrorCode::InvalidProducerEpoch, log(&[])));
}

#[tokio::test(start_paused = true)]
async fn the_next_coordinator_finishes_a_commit_that_was_half_carried_out() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let admin = fixture.native.admin();
    let settings = admin.topic_info("t~1").await.unwrap().topic.settings;
    admin
        .update_topic("t~1", TopicSettings { body_bytes_max: Some(1), ..settings.clone() }, None)
        .await
        .unwrap();
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    // More batches than a partition remembers the results of.
    for offset in 1..=20 {
        producer.stage("a", offset).await;
    }
    producer.produce(1, "b").await.unwrap();
    assert_eq!(producer.end(true).await, ErrorCode::CoordinatorNotAvailable);
    assert_eq!(
        (client.read(0).await.len(), client.committed().await),
        (20, Err(ErrorCode::UnstableOffsetCommit))
    );
    fixture.gateway.shutdown.cancel();
    admin.update_topic("t~1", settings, None).await.unwrap();
    producer.client = fixture.successor();
    assert_eq!((producer.end(true).await, producer.client.committed().await), (ErrorCode::None, Ok(20)));
    let response = producer.client.call(fetch(&[(0, 0), (1, 0)], 0)).await;
    assert_eq!(
        response.topics[0].partitions.iter().map(|one| one.high_watermark).collect::<Vec<_>>(),
        [20, 1]
    );
}

#[tokio::test(start_paused = true)]
async fn a_late_commit_on_an_old_connection_does_not_end_the_next_transaction() {
    let (fixture, mut old) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("a", 1).await;
    old.send(producer.ending(true)).await;
    assert_eq!(old.frame().await, None);
    assert_eq!((producer.end(false).await, producer.client.read(0).await), (ErrorCode::None, log(&[])));
}

#[tokio::test(start_paused = true)]
async fn a_replaced_coordinator_neither_begins_a_transaction_nor_fences_a_producer() {
    let (fixture, _client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("a", 1).await;
    let mut replaced = std::mem::replace(&mut producer.client, fixture.successor());
    assert_eq!(producer.end(true).await, ErrorCode::None);
    let (transactional_id, producer_id, epoch) = ("x".to_owned(), producer.producer_id, producer.epoch);
    let begin = AddOffsetsToTxnRequest { transactional_id, producer_id, epoch, group: "g".into() };
    assert_eq!(replaced.call(begin).await.error, ErrorCode::NotCoordinator);

    let newer = TestProducer::init(fixture.successor()).await;
    assert_eq!(producer.client.call(newer.ending(false)).await.error, ErrorCode::NotCoordinator);
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_arrives_after_the_abort_is_not_part_of_the_next_transaction() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.begin().await;
    producer.end(false).await;
    producer.produce(0, "late").await.unwrap();
    producer.stage("a", 1).await;
    assert_eq!((producer.end(true).await, client.read(0).await), (ErrorCode::None, log(&["a"])));
}

#[tokio::test(start_paused = true)]
async fn records_for_a_deleted_topic_do_not_go_to_a_later_one_of_its_name() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("old", 1).await;
    client.recreate().await;
    producer.produce(0, "new").await.unwrap();
    assert_eq!((producer.end(true).await, client.read(0).await), (ErrorCode::None, log(&["new"])));
}
