//! A gateway with a node in memory, and a client that sends exactly the requests that a test names.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::channel::mpsc;
use phalanx_client::Client;
use phalanx_gateway::metrics::Metrics;
use phalanx_gateway::{Accepted, Callers, Directory, OpenDirectory, Peer};
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_gateway_kafka::codec::{ErrorCode, Request, decode_response, encode_request};
use phalanx_gateway_kafka::{KafkaGateway, Settings};
use phalanx_kafka_records::{BatchBuilder, ProducerStamp, Record, RecordBatch};
use phalanx_memory::MemoryBroker;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Tests run with paused time, so this only passes when nothing else can happen.
pub const PATIENCE: Duration = Duration::from_secs(200);

pub struct Fixture {
    _broker: MemoryBroker,
    pub native: Client,
    pub gateway: TestGateway,
}

impl Fixture {
    /// Also connects a client, which creates the topic `t` with two partitions and these settings.
    pub async fn start(configs: &[(&str, &str)]) -> (Self, TestClient) {
        let broker = MemoryBroker::start().await.unwrap();
        let native = broker.client().await.unwrap();
        let gateway = TestGateway::start(&native, alone(), OpenDirectory);
        let mut client = gateway.connect();
        assert_eq!(client.create("t", 2, configs).await, ErrorCode::None);
        (Self { _broker: broker, native, gateway }, client)
    }

    /// Connects to another gateway, which takes itself for the coordinator as the first one does.
    pub fn successor(&self) -> TestClient {
        TestGateway::start(&self.native, alone(), OpenDirectory).connect()
    }
}

pub fn alone() -> Settings {
    let mut settings = Settings::default();
    (settings.is_alone, settings.initial_rebalance_delay) = (true, Duration::ZERO);
    // That of the node in memory.
    settings.request_bytes_max = 1536 * 1024;
    settings
}

#[derive(Clone)]
pub struct TestGateway {
    pub shutdown: CancellationToken,
    metrics: Metrics,
    incoming: mpsc::UnboundedSender<io::Result<Accepted>>,
}

impl TestGateway {
    pub fn start(native: &Client, settings: Settings, directory: impl Directory) -> Self {
        let (shutdown, metrics) = (CancellationToken::new(), Metrics::default());
        let gateway =
            KafkaGateway::new(settings, Callers::new(native.clone(), directory), &metrics, shutdown.clone());
        let (incoming, accepted) = mpsc::unbounded();
        tokio::spawn(gateway.serve(accepted.boxed()));
        Self { shutdown, metrics, incoming }
    }

    pub fn connect(&self) -> TestClient {
        let (socket, theirs) = tokio::io::duplex(64 * 1024);
        self.incoming
            .unbounded_send(Ok(Accepted { socket: Box::new(theirs), peer: Peer::default() }))
            .unwrap();
        TestClient { socket, _gateway: self.clone(), sent_count: 0, answered_count: 0 }
    }

    /// Waits until a metric, named with its labels, has this value.
    pub async fn until_metric(&self, name: &str, value: i64) {
        let (line, end) = (format!("{name} {value}"), Instant::now() + PATIENCE);
        while !self.metrics.text().lines().any(|shown| shown == line) {
            assert!(Instant::now() < end, "no {line} in {}", self.metrics.text());
            sleep(Duration::from_millis(100)).await;
        }
    }
}

pub struct TestClient {
    pub socket: DuplexStream,
    _gateway: TestGateway,
    sent_count: i32,
    answered_count: i32,
}

impl TestClient {
    /// Calls in the highest version.
    pub async fn call<R: Request>(&mut self, request: R) -> R::Response {
        self.send(request).await;
        self.receive::<R>().await
    }

    pub async fn send<R: Request>(&mut self, request: R) {
        self.sent_count += 1;
        let frame = encode_request(*R::KEY.versions().end(), self.sent_count, "test", &request);
        self.socket.write_all(&frame).await.unwrap();
    }

    pub async fn receive<R: Request>(&mut self) -> R::Response {
        let frame = self.frame().await.expect("the connection is open");
        let (correlation_id, response) = decode_response::<R>(*R::KEY.versions().end(), frame).unwrap();
        self.answered_count += 1;
        assert_eq!(correlation_id, self.answered_count, "responses keep the order of requests");
        response
    }

    /// `None`: the gateway has closed the connection.
    pub async fn frame(&mut self) -> Option<Bytes> {
        let mut frame = vec![0; timeout(PATIENCE, self.socket.read_u32()).await.unwrap().ok()? as usize];
        self.socket.read_exact(&mut frame).await.unwrap();
        Some(frame.into())
    }

    pub async fn create(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> ErrorCode {
        let configs = configs
            .iter()
            .map(|(name, value)| ConfigValue { name: (*name).into(), value: Some((*value).into()) });
        let topic =
            NewTopic { name: name.into(), partitions, configs: configs.collect(), ..Default::default() };
        self.call(CreateTopicsRequest { topics: vec![topic], ..Default::default() }).await.topics[0].error
    }

    /// Deletes `t`, and creates it again.
    pub async fn recreate(&mut self) {
        let deleted = self.call(DeleteTopicsRequest { names: vec!["t".into()], ..Default::default() }).await;
        assert_eq!([deleted.topics[0].error, self.create("t", 2, &[]).await], [ErrorCode::None; 2]);
    }

    /// Produces to partition 0 of `t`, and returns the offset.
    pub async fn produce(&mut self, batch: Bytes) -> Result<i64, ErrorCode> {
        produced(&self.call(produce(0, batch)).await)
    }

    /// The offsets and values in partition 0 of `t`, from the batch with this offset on.
    pub async fn read(&mut self, offset: i64) -> Vec<(i64, String)> {
        values(&self.call(fetch(&[(0, offset)], 0)).await.topics[0].partitions[0])
    }

    /// The offset that the group `g` has committed for partition 0 of `t`.
    pub async fn committed(&mut self) -> Result<i64, ErrorCode> {
        let topics = Some(vec![TopicPartitions { name: "t".into(), partitions: vec![0] }]);
        let groups = vec![OffsetFetchGroup { group: "g".into(), topics }];
        let response =
            self.call(OffsetFetchRequest { groups, requires_stable: true, ..Default::default() }).await;
        outcome(response.groups[0].error, ())?;
        let partition = &response.groups[0].topics[0].partitions[0];
        outcome(partition.error, partition.offset)
    }
}

pub fn outcome<T>(error: ErrorCode, value: T) -> Result<T, ErrorCode> {
    if error == ErrorCode::None { Ok(value) } else { Err(error) }
}

/// Each record has its value as its key, too.
pub fn batch_of(values: &[&str], producer: Option<ProducerStamp>) -> Bytes {
    let (mut builder, mut bytes) = (BatchBuilder::new(0), Vec::new());
    for (offset, value) in (0..).zip(values) {
        let value = Some(Bytes::copy_from_slice(value.as_bytes()));
        builder.push(
            offset,
            &Record { time_ms: 1000 + offset as i64, key: value.clone(), value, headers: Vec::new() },
        );
    }
    builder.finish(producer, &mut bytes);
    bytes.into()
}

pub fn batch(values: &[&str]) -> Bytes {
    batch_of(values, None)
}

pub fn produce(index: i32, records: Bytes) -> ProduceRequest {
    let topic = ProduceTopic { name: "t".into(), partitions: vec![ProducePartition { index, records }] };
    ProduceRequest { acks: -1, topics: vec![topic], ..Default::default() }
}

pub fn produced(response: &ProduceResponse) -> Result<i64, ErrorCode> {
    let partition = &response.topics[0].partitions[0];
    outcome(partition.error, partition.base_offset)
}

/// Fetches these partitions of `t` from these offsets.
pub fn fetch(positions: &[(i32, i64)], wait_ms: i32) -> FetchRequest {
    let partitions = positions.iter().map(|&(index, offset)| FetchPartition {
        index,
        offset,
        bytes_max: 1 << 20,
        ..Default::default()
    });
    let topics = vec![FetchTopic { name: "t".into(), partitions: partitions.collect() }];
    FetchRequest { wait_ms, bytes_min: 1, bytes_max: 50 << 20, topics, ..Default::default() }
}

pub fn values(partition: &FetchedPartition) -> Vec<(i64, String)> {
    assert_eq!(partition.error, ErrorCode::None);
    let (mut rest, mut values) = (partition.records.clone(), Vec::new());
    while !rest.is_empty() {
        let batch = RecordBatch::split_from(&mut rest).unwrap();
        for (delta, record) in batch.records().unwrap() {
            values.push((
                batch.base_offset() + delta,
                String::from_utf8(record.value.unwrap().into()).unwrap(),
            ));
        }
    }
    values
}

/// These values at the offsets from 0 on.
pub fn log(values: &[&str]) -> Vec<(i64, String)> {
    (0..).zip(values.iter().map(|value| (*value).to_owned())).collect()
}
