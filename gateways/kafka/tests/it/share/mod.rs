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
        let id = client.metadata("t", 0).await.topic_id;
        let request = ShareFetchRequest {
            group_id: "g".into(),
            member_id: member.into(),
            max_wait_ms: 1000,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 500,
            batch_size: 500,
            topics: vec![AcknowledgeTopic {
                topic_id: id,
                partitions: vec![AcknowledgePartition::default()],
            }],
            ..Default::default()
        };
        Self { client, request }
    }

    fn limit_records(&mut self, count: i32) {
        self.request.max_records = count;
        self.request.share_acquire_mode = 1;
    }

    fn next_request(&mut self) -> ShareFetchRequest {
        let request = self.request.clone();
        self.request.share_session_epoch += 1;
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
        let ShareFetchRequest {
            group_id: group,
            member_id: member,
            share_session_epoch: session_epoch,
            mut topics,
            ..
        } = self.next_request();
        let batch = AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: Bytes::copy_from_slice(types),
        };
        topics[0].partitions[0].acknowledgement_batches = vec![batch];
        let request = ShareAcknowledgeRequest {
            group_id: group,
            member_id: member,
            share_session_epoch: session_epoch,
            topics,
            is_renew_ack: true,
        };
        let response = self.client.call(request).await;
        response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code)
    }
}

/// Also checks that the response has each record that it locks.
fn acquired(response: &ShareFetchResponse) -> Vec<Acquired> {
    assert_eq!(response.error_code, ErrorCode::None);
    let mut all = Vec::new();
    for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
        assert_eq!(partition.error_code, ErrorCode::None, "{:?}", partition.error_message);
        let records =
            values(&FetchPartitionData { records: partition.records.clone().into(), ..Default::default() });
        for one in &partition.acquired_records {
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

fn heartbeat(member: &str, epoch: i32) -> ShareGroupHeartbeatRequest {
    let topics = Some(vec!["t".into()]);
    ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch: epoch,
        rack_id: None,
        subscribed_topic_names: topics,
    }
}

/// The member's epoch and partitions.
pub async fn beat(client: &mut TestClient, member: &str, epoch: i32) -> Result<(i32, Vec<i32>), ErrorCode> {
    let response = client.call(heartbeat(member, epoch)).await;
    let topics = response.assignment.unwrap_or_default().topic_partitions;
    outcome(
        response.error_code,
        (response.member_epoch, topics.into_iter().flat_map(|one| one.partitions).collect()),
    )
}

/// The start offset and the lag in partition 0.
async fn progress(client: &mut TestClient) -> Result<(i64, i64), ErrorCode> {
    let topics = Some(vec![TopicPartitions { name: "t".into(), partitions: vec![0] }]);
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: "g".into(), topics }];
    let group = client.call(DescribeShareGroupOffsetsRequest { groups }).await.groups.remove(0);
    outcome(group.error_code, ())?;
    let partition = &group.topics[0].partitions[0];
    outcome(partition.error_code, (partition.start_offset, partition.lag))
}

async fn alter(client: &mut TestClient, start_offset: i64) -> ErrorCode {
    let topics = vec![AlterShareGroupOffsetsRequestTopic {
        topic_name: "t".into(),
        partitions: vec![AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset }],
    }];
    let response = client.call(AlterShareGroupOffsetsRequest { group_id: "g".into(), topics }).await;
    response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code)
}

async fn delete_offsets(client: &mut TestClient) -> ErrorCode {
    let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: "t".into() }];
    let response = client.call(DeleteShareGroupOffsetsRequest { group_id: "g".into(), topics }).await;
    response.responses.first().map_or(response.error_code, |topic| topic.error_code)
}

async fn delete_group(client: &mut TestClient) -> ErrorCode {
    client.call(DeleteGroupsRequest { groups_names: vec!["g".into()] }).await.results[0].error_code
}

async fn describe(client: &mut TestClient) -> DescribedShareGroup {
    client
        .call(ShareGroupDescribeRequest { group_ids: vec!["g".into()], include_authorized_operations: false })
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
