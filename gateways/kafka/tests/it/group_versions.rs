//! What single versions of the calls about groups have added, and the limits of groups.

use std::time::Duration;

use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use tokio::time::sleep;

use crate::consumers::TestConsumer;
use crate::support::*;

pub fn join(instance: &str, assignors: &[&str]) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 5_000,
        group_instance_id: Some(instance.into()),
        protocol_type: "connect".into(),
        protocols: assignors
            .iter()
            .map(|name| JoinGroupRequestProtocol { name: (*name).into(), ..Default::default() })
            .collect(),
        ..Default::default()
    }
}

pub async fn sync(client: &mut TestClient, joined: &JoinGroupResponse) -> ErrorCode {
    let request = SyncGroupRequest {
        group_id: "g".into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        ..Default::default()
    };
    client.call(request).await.error_code
}

pub fn commit(group: &str, metadata: &str) -> OffsetCommitRequest {
    let partitions = vec![OffsetCommitRequestPartition {
        committed_offset: 5,
        committed_metadata: metadata.into(),
        ..Default::default()
    }];
    OffsetCommitRequest {
        group_id: group.into(),
        topics: vec![OffsetCommitRequestTopic { name: "t".into(), partitions }],
        ..Default::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_static_leader_learns_that_it_leads_if_it_can_skip_the_assignment() {
    let (_fixture, ref mut client) = Fixture::start(&[]).await;
    let first = client.call(join("i", &["range"])).await;
    sync(client, &first).await;
    let second = client.call_in(9, join("i", &["range"])).await;
    assert!(second.skip_assignment && !first.skip_assignment);
    assert_eq!((&second.leader, second.members.len(), second.generation_id), (&second.member_id, 1, 1));
    let third = client.call_in(8, join("i", &["range"])).await;
    assert_eq!((&third.leader, third.members.len(), third.generation_id), (&second.member_id, 0, 1));

    let changed = client.call(join("i", &["sticky", "range"])).await;
    assert_eq!(
        (changed.protocol_name.as_deref(), changed.generation_id, changed.skip_assignment),
        (Some("sticky"), 2, false)
    );
}

#[tokio::test(start_paused = true)]
async fn a_member_that_never_asks_for_its_assignment_is_removed() {
    let (fixture, ref mut client) = Fixture::start(&[]).await;
    client.call(join("leader", &["range"])).await;
    let mut other = fixture.gateway.connect();
    other.send(join("idle", &["range"])).await;
    sleep(Duration::from_secs(1)).await;
    let leader = client.call(join("leader", &["range"])).await;
    assert_eq!(sync(client, &leader).await, ErrorCode::None);
    let idle = other.receive::<JoinGroupRequest>().await;
    sleep(Duration::from_secs(6)).await;
    assert_eq!(sync(client, &idle).await, ErrorCode::UnknownMemberId);
}

#[tokio::test(start_paused = true)]
async fn only_newer_versions_say_that_a_group_is_missing_or_of_another_kind() {
    let (_fixture, ref mut client) = Fixture::start(&[]).await;
    TestConsumer::new("a").beat(client).await.unwrap();
    for (version, error) in [(5, ErrorCode::None), (6, ErrorCode::GroupIdNotFound)] {
        let request = DescribeGroupsRequest { groups: vec!["g".into(), "none".into()], ..Default::default() };
        let groups = client.call_in(version, request).await.groups;
        assert_eq!([groups[0].error_code, groups[1].error_code], [error; 2]);
    }
    for (version, error) in [(8, ErrorCode::IllegalGeneration), (9, ErrorCode::GroupIdNotFound)] {
        let request = OffsetCommitRequest { generation_id_or_member_epoch: 1, ..commit("none", "") };
        assert_eq!(client.call_in(version, request).await.topics[0].partitions[0].error_code, error);
    }
    assert_eq!(client.call(HeartbeatRequest::default()).await.error_code, ErrorCode::InvalidGroupId);
}

#[tokio::test(start_paused = true)]
async fn offsets_by_id_do_not_reach_a_later_topic_of_the_same_name() {
    let (_fixture, ref mut client) = Fixture::start(&[]).await;
    let id = client.metadata("t", 0).await.topic_id;
    for (error, offset) in [(ErrorCode::None, 5), (ErrorCode::UnknownTopicId, -1)] {
        let mut request = commit("g", "");
        request.topics_by_id = vec![OffsetCommitRequestTopicById {
            topic_id: id,
            partitions: request.topics.remove(0).partitions,
        }];
        let topic = client.call_in(10, request).await.topics_by_id.remove(0);
        assert_eq!((topic.topic_id, topic.partitions[0].error_code), (id, error));
        let topics_by_id = Some(vec![TopicIdPartitions { topic_id: id, partitions: vec![0] }]);
        let groups =
            vec![OffsetFetchRequestGroup { group_id: "g".into(), topics_by_id, ..Default::default() }];
        let response = client.call_in(10, OffsetFetchRequest { groups, ..Default::default() }).await;
        let topic = &response.groups[0].topics[0];
        assert_eq!(
            (topic.topic_id, topic.partitions[0].error_code, topic.partitions[0].committed_offset),
            (id, error, offset)
        );
        assert_eq!(client.committed().await, Ok(offset));
        client.recreate().await;
    }
}

#[tokio::test(start_paused = true)]
async fn deleting_offsets_checks_the_group_and_each_partition() {
    let (_fixture, ref mut client) = Fixture::start(&[]).await;
    let topics = vec![TopicPartitions { name: "t".into(), partitions: vec![0, 2] }];
    let request = OffsetDeleteRequest { group_id: "g".into(), topics };
    assert_eq!(client.call(request.clone()).await.error_code, ErrorCode::GroupIdNotFound);
    client.call(commit("g", "")).await;
    let partitions = client.call(request.clone()).await.topics.remove(0).partitions;
    assert_eq!(
        [partitions[0].error_code, partitions[1].error_code],
        [ErrorCode::None, ErrorCode::UnknownTopicOrPartition]
    );
    assert_eq!(client.committed().await, Ok(-1));
    client.call(join("i", &["range"])).await;
    assert_eq!(client.call(request).await.error_code, ErrorCode::NonEmptyGroup);
}

#[tokio::test(start_paused = true)]
async fn the_longest_ids_stay_apart_and_outlast_the_coordinator() {
    let (fixture, ref mut client) = Fixture::start(&[]).await;
    let ids = ["a", "b"].map(|last| "x".repeat(32_766) + last);
    let mut member = TestConsumer::new(&ids[0]);
    member.0.group_id = ids[1].clone();
    for id in &ids {
        client.call(commit(id, &id[32_766..])).await;
    }
    member.beat(client).await.unwrap();
    let joined = client.call(join(&ids[0], &["range"])).await;
    sync(client, &joined).await;
    let init = InitProducerIdRequest {
        transactional_id: Some(ids[0].clone()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    let producer = client.call(init.clone()).await;

    let client = &mut fixture.configured(NO_DELAYS).connect();
    assert_eq!(member.beat(client).await, Ok(2));
    assert_eq!(sync(client, &joined).await, ErrorCode::None);
    let next = client.call(init).await;
    assert_eq!((next.producer_id, next.producer_epoch), (producer.producer_id, producer.producer_epoch + 1));
    for id in ids {
        let fetched =
            client.call_in(7, OffsetFetchRequest { group_id: id.clone(), ..Default::default() }).await;
        assert_eq!(fetched.topics[0].partitions[0].metadata, id[32_766..]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_operator_sets_the_limits_of_groups() {
    let (fixture, _client) = Fixture::start(&[]).await;
    let keys = r#"{"classic_session_timeout_ms_min": 20000, "classic_session_timeout_ms_max": 30000,
        "classic_members": 1, "consumer_members": 1, "offset_metadata_bytes": 2,
        "consumer_assignors": "range"}"#;
    let client = &mut fixture.configured(keys).connect();
    for (metadata, error) in [("éé", ErrorCode::None), ("abc", ErrorCode::OffsetMetadataTooLarge)] {
        assert_eq!(client.call(commit("g", metadata)).await.topics[0].partitions[0].error_code, error);
    }
    for (instance, session_timeout_ms, error) in [
        ("a", 19_999, ErrorCode::InvalidSessionTimeout),
        ("a", 30_001, ErrorCode::InvalidSessionTimeout),
        ("a", 30_000, ErrorCode::None),
        ("b", 30_000, ErrorCode::GroupMaxSizeReached),
    ] {
        let request =
            JoinGroupRequest { group_id: "classic".into(), session_timeout_ms, ..join(instance, &["range"]) };
        assert_eq!(client.call(request).await.error_code, error);
    }
    let [mut first, mut second] = ["a", "b"].map(TestConsumer::new);
    first.0.rack_id = Some("r".into());
    assert_eq!(
        [first.beat(client).await, second.beat(client).await],
        [Ok(2), Err(ErrorCode::GroupMaxSizeReached)]
    );
    first.0.server_assignor = Some("uniform".into());
    assert_eq!(first.beat(client).await, Err(ErrorCode::UnsupportedAssignor));
    assert_eq!(
        client.call(first.0.clone()).await.error_message.unwrap(),
        "ServerAssignor uniform is not supported. Supported assignors: range."
    );
    let request = ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let group = client.call(request).await.groups.remove(0);
    assert_eq!((group.assignor_name.as_str(), &group.members[0].rack_id), ("range", &first.0.rack_id));
}

#[tokio::test(start_paused = true)]
async fn each_rebalance_but_the_first_waits_for_a_member_that_was_offered_an_id() {
    let (fixture, ref mut client) = Fixture::start(&[]).await;
    let mut other = fixture.gateway.connect();
    let dynamic = JoinGroupRequest { group_instance_id: None, ..join("", &["range"]) };
    let offer = other.call(dynamic.clone()).await;
    assert_eq!(offer.error_code, ErrorCode::MemberIdRequired);
    // If this waited, the offer would expire first.
    let patient = JoinGroupRequest { rebalance_timeout_ms: 60_000, ..join("leader", &["range"]) };
    let first = client.call(patient.clone()).await;
    assert_eq!(sync(client, &first).await, ErrorCode::None);
    client.send(JoinGroupRequest { member_id: first.member_id, ..patient }).await;
    sleep(Duration::from_secs(1)).await;
    other.send(JoinGroupRequest { member_id: offer.member_id, ..dynamic }).await;
    let second = client.receive::<JoinGroupRequest>().await;
    assert_eq!((second.generation_id, second.members.len()), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn a_group_that_never_had_members_outlasts_its_last_offset() {
    let (_fixture, ref mut client) = Fixture::start(&[]).await;
    client.call(commit("g", "")).await;
    let topics = vec![TopicPartitions { name: "t".into(), partitions: vec![0] }];
    client.call(OffsetDeleteRequest { group_id: "g".into(), topics }).await;
    sleep(Duration::from_secs(70)).await;
    assert_eq!(client.committed().await, Ok(-1));
    assert_eq!(client.call(ListGroupsRequest::default()).await.groups.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_commit_with_too_much_metadata_creates_its_group() {
    let (_fixture, ref mut client) = Fixture::start(&[]).await;
    let response = client.call(commit("g", &"x".repeat(4097))).await;
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::OffsetMetadataTooLarge);
    assert_eq!(client.call(ListGroupsRequest::default()).await.groups.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_commit_gets_the_whole_retention_that_it_asks_for() {
    let (fixture, ref mut client) = Fixture::start(&[]).await;
    client.call_in(2, OffsetCommitRequest { retention_time_ms: 1 << 35, ..commit("g", "") }).await;
    // Offsets expire by the clock of the machine, so this looks for the 397 days in the stored row.
    let field: &[u8] = b"\x48\x80\x80\x80\x80\x80\x01";
    let rows = fixture.native.log("~gateway.kafka.coordinator").fetch(0, 0).await.unwrap().messages;
    assert!(rows.iter().any(|row| row.message.body.windows(field.len()).any(|bytes| bytes == field)));
}
