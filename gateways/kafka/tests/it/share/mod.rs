//! Share groups. The group is `g`, and reads `t` from its start.

mod access;
mod dead_letters;
mod delivery;
mod groups;
mod sessions;

use std::time::Duration;

use bytes::Bytes;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;

use crate::group_configs::set_for_group;
use crate::support::*;

const ACCEPT: u8 = 1;
const RELEASE: u8 = 2;
pub const REJECT: u8 = 3;
const RENEW: u8 = 4;

/// The first offset, the last one, and the delivery count.
type Acquired = (i64, i64, i16);

/// A member with a connection of its own.
pub struct Worker {
    client: TestClient,
    /// Its next fetch, from partition 0.
    request: ShareFetchRequest,
}

impl Worker {
    pub async fn new(mut client: TestClient, member: &str) -> Self {
        let id = client.metadata("t", 0).await.id;
        let request = ShareFetchRequest {
            group: "g".into(),
            member: member.into(),
            wait_ms: 1000,
            bytes_min: 1,
            bytes_max: 1 << 20,
            records_max: 500,
            batch_size: 500,
            topics: vec![TopicAcks { id, partitions: vec![PartitionAcks::default()] }],
            ..Default::default()
        };
        Self { client, request }
    }

    fn limit_records(&mut self, count: i32) {
        self.request.records_max = count;
        self.request.acquire_mode = 1;
    }

    fn next_request(&mut self) -> ShareFetchRequest {
        let request = self.request.clone();
        self.request.session_epoch += 1;
        request
    }

    async fn call(&mut self) -> ShareFetchResponse {
        let request = self.next_request();
        self.client.call(request).await
    }

    pub async fn fetch(&mut self) -> Vec<Acquired> {
        acquired(&self.call().await)
    }

    pub async fn ack(&mut self, first_offset: i64, last_offset: i64, types: &[u8]) -> ErrorCode {
        let ShareFetchRequest { group, member, session_epoch, mut topics, .. } = self.next_request();
        let batch = AckBatch { first_offset, last_offset, types: Bytes::copy_from_slice(types) };
        topics[0].partitions[0].batches = vec![batch];
        let request = ShareAckRequest { group, member, session_epoch, topics, is_renew_ack: true };
        let response = self.client.call(request).await;
        response.topics.first().map_or(response.error, |topic| topic.partitions[0].error)
    }
}

/// Also checks that the response has each record that it locks.
fn acquired(response: &ShareFetchResponse) -> Vec<Acquired> {
    assert_eq!(response.error, ErrorCode::None);
    let mut all = Vec::new();
    for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
        assert_eq!(partition.error, ErrorCode::None, "{:?}", partition.message);
        let records =
            values(&FetchedPartition { records: partition.records.clone().into(), ..Default::default() });
        for one in &partition.acquired {
            let has = |offset| records.binary_search_by_key(&offset, |(offset, _)| *offset).is_ok();
            assert!((one.first_offset..=one.last_offset).all(has));
            all.push((one.first_offset, one.last_offset, one.delivery_count));
        }
    }
    all
}

/// Partition 0 has one batch of so many records, and the member `a` has joined.
pub async fn start(record_count: usize) -> (Fixture, TestClient, Worker) {
    start_with(record_count, &[]).await
}

async fn start_with(record_count: usize, configs: &[(&str, &str)]) -> (Fixture, TestClient, Worker) {
    let (fixture, mut client) = Fixture::start(configs).await;
    configure(&mut client, "share.auto.offset.reset", "earliest").await;
    configure(&mut client, "share.assignment.interval.ms", "0").await;
    if record_count > 0 {
        client.produce(batch(&vec!["r"; record_count])).await.unwrap();
    }
    assert_eq!(beat(&mut client, "a", 0).await.unwrap().1, [0, 1]);
    let worker = Worker::new(fixture.gateway.connect(), "a").await;
    (fixture, client, worker)
}

async fn configure(client: &mut TestClient, name: &str, value: &str) {
    assert_eq!(set_for_group(client, name, value).await, ErrorCode::None);
}

fn heartbeat(member: &str, epoch: i32) -> ShareHeartbeatRequest {
    let topics = Some(vec!["t".into()]);
    ShareHeartbeatRequest { group: "g".into(), member: member.into(), epoch, rack: None, topics }
}

/// The member's epoch and partitions.
pub async fn beat(client: &mut TestClient, member: &str, epoch: i32) -> Result<(i32, Vec<i32>), ErrorCode> {
    let response = client.call(heartbeat(member, epoch)).await;
    let topics = response.assignment.unwrap_or_default().topics;
    outcome(response.error, (response.epoch, topics.into_iter().flat_map(|one| one.partitions).collect()))
}

/// The start offset and the lag in partition 0.
async fn progress(client: &mut TestClient) -> Result<(i64, i64), ErrorCode> {
    let topics = Some(vec![TopicPartitions { name: "t".into(), partitions: vec![0] }]);
    let groups = vec![ShareOffsetsQuery { group: "g".into(), topics }];
    let group = client.call(ShareOffsetsRequest { groups }).await.groups.remove(0);
    outcome(group.error, ())?;
    let partition = &group.topics[0].partitions[0];
    outcome(partition.error, (partition.start_offset, partition.lag))
}

async fn alter(client: &mut TestClient, start_offset: i64) -> ErrorCode {
    let topics = vec![NewStartOffsets {
        name: "t".into(),
        partitions: vec![NewStartOffset { index: 0, start_offset }],
    }];
    let response = client.call(AlterShareOffsetsRequest { group: "g".into(), topics }).await;
    response.topics.first().map_or(response.error, |topic| topic.partitions[0].error)
}

async fn delete_offsets(client: &mut TestClient) -> ErrorCode {
    let topics = vec![ShareTopicName { name: "t".into() }];
    let response = client.call(DeleteShareOffsetsRequest { group: "g".into(), topics }).await;
    response.topics.first().map_or(response.error, |topic| topic.error)
}

async fn delete_group(client: &mut TestClient) -> ErrorCode {
    client.call(DeleteGroupsRequest { groups: vec!["g".into()] }).await.groups[0].error
}

async fn describe(client: &mut TestClient) -> DescribedShareGroup {
    client
        .call(DescribeSharesRequest { groups: vec!["g".into()], with_operations: false })
        .await
        .groups
        .remove(0)
}

async fn stores(fixture: &Fixture) -> Vec<String> {
    let names = fixture.native.admin().list_topics().await.unwrap().into_iter().map(|topic| topic.name);
    names.filter(|name| name.starts_with("~gateway.kafka.share.")).collect()
}

async fn pass_seconds(count: u64) {
    tokio::time::sleep(Duration::from_secs(count)).await;
}
