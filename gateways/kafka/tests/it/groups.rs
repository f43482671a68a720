use std::time::Duration;

use phalanx_gateway::OpenDirectory;
use phalanx_gateway_kafka::Settings;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use tokio::time::{Instant, sleep};

use crate::support::*;

const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// A member of the group `g`.
pub struct TestMember {
    client: TestClient,
    instance: Option<String>,
    joined: JoinGroupResponse,
}

impl TestMember {
    pub fn new(client: TestClient, instance: Option<&str>) -> Self {
        Self { client, instance: instance.map(str::to_owned), joined: JoinGroupResponse::default() }
    }

    /// Joins, and assigns to each member its own id if it leads. Returns the generation.
    pub async fn rebalance(&mut self) -> i32 {
        while {
            let request = JoinGroupRequest {
                group_id: "g".into(),
                session_timeout_ms: SESSION_TIMEOUT.as_millis() as i32,
                rebalance_timeout_ms: 60_000,
                member_id: self.joined.member_id.clone(),
                group_instance_id: self.instance.clone(),
                protocol_type: "consumer".into(),
                protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata: "topics".into() }],
                reason: None,
            };
            self.joined = self.client.call(request).await;
            self.joined.error_code == ErrorCode::MemberIdRequired
        } {}
        let JoinGroupResponse {
            error_code: error,
            generation_id: generation,
            member_id: member,
            members,
            ..
        } = self.joined.clone();
        assert_eq!(error, ErrorCode::None);
        let assign = |one: JoinGroupResponseMember| SyncGroupRequestAssignment {
            assignment: one.member_id.clone().into(),
            member_id: one.member_id,
        };
        let (assignments, instance) = (members.into_iter().map(assign).collect(), self.instance.clone());
        let synced = self
            .client
            .call(SyncGroupRequest {
                group_id: "g".into(),
                generation_id: generation,
                member_id: member,
                group_instance_id: instance,
                assignments,
                ..Default::default()
            })
            .await;
        assert!(synced.error_code == ErrorCode::None && !synced.assignment.is_empty(), "{synced:?}");
        generation
    }

    async fn heartbeat(&mut self) -> ErrorCode {
        let (generation, member, instance) =
            (self.joined.generation_id, self.joined.member_id.clone(), self.instance.clone());
        self.client
            .call(HeartbeatRequest {
                group_id: "g".into(),
                generation_id: generation,
                member_id: member,
                group_instance_id: instance,
            })
            .await
            .error_code
    }

    /// Sends heartbeats until it is told to join again, and does.
    async fn follow(&mut self) -> i32 {
        let end = Instant::now() + PATIENCE;
        while self.heartbeat().await != ErrorCode::RebalanceInProgress {
            assert!(Instant::now() < end, "no rebalance began");
            sleep(Duration::from_secs(1)).await;
        }
        self.rebalance().await
    }

    pub async fn commit(&mut self, offset: i64) -> ErrorCode {
        let partitions =
            vec![OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() }];
        let request = OffsetCommitRequest {
            group_id: "g".into(),
            generation_id_or_member_epoch: self.joined.generation_id,
            member_id: self.joined.member_id.clone(),
            topics: vec![OffsetCommitRequestTopic { name: "t".into(), partitions }],
            ..Default::default()
        };
        self.client.call(request).await.topics[0].partitions[0].error_code
    }
}

async fn pair(fixture: &Fixture, second_instance: Option<&str>) -> (TestMember, TestMember) {
    let mut first = TestMember::new(fixture.gateway.connect(), None);
    let mut second = TestMember::new(fixture.gateway.connect(), second_instance);
    assert_eq!(first.rebalance().await, 1);
    assert_eq!(tokio::join!(first.follow(), second.rebalance()), (2, 2));
    (first, second)
}

#[tokio::test(start_paused = true)]
async fn a_silent_member_is_removed_after_its_session_and_can_commit_no_more() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let (mut first, mut silent) = pair(&fixture, None).await;
    let start = Instant::now();
    assert_eq!(silent.commit(5).await, ErrorCode::None);
    assert_eq!(first.follow().await, 3);
    assert!(start.elapsed() >= SESSION_TIMEOUT);
    assert_eq!(silent.commit(6).await, ErrorCode::UnknownMemberId);
    first.joined.generation_id = 2;
    assert_eq!(first.commit(7).await, ErrorCode::IllegalGeneration);
    assert_eq!(TestMember::new(fixture.gateway.connect(), None).commit(8).await, ErrorCode::UnknownMemberId);
    assert_eq!(client.committed().await, Ok(5));
}

#[tokio::test(start_paused = true)]
async fn a_static_member_comes_back_without_a_rebalance_and_fences_its_earlier_life() {
    let (fixture, _client) = Fixture::start(&[]).await;
    let (mut first, mut earlier) = pair(&fixture, Some("pod-1")).await;
    assert_eq!(TestMember::new(fixture.gateway.connect(), Some("pod-1")).rebalance().await, 2);
    assert_eq!(
        (first.heartbeat().await, earlier.heartbeat().await),
        (ErrorCode::None, ErrorCode::FencedInstanceId)
    );
}

#[tokio::test(start_paused = true)]
async fn the_next_coordinator_has_members_and_offsets_and_the_earlier_one_stores_nothing() {
    let (fixture, _client) = Fixture::start(&[]).await;
    let (mut moved, mut left_behind) = pair(&fixture, None).await;
    assert_eq!(moved.commit(5).await, ErrorCode::None);
    moved.client = fixture.successor();
    assert_eq!(moved.heartbeat().await, ErrorCode::None);
    assert_eq!(left_behind.commit(1).await, ErrorCode::NotCoordinator);
    assert_eq!(moved.client.committed().await, Ok(5));
}

#[tokio::test(start_paused = true)]
async fn gateways_find_each_other_and_another_coordinates_when_one_is_gone() {
    let (fixture, _client) = Fixture::start(&[]).await;
    let start = |id| {
        let mut settings = Settings::default();
        settings.broker_id = id;
        TestGateway::start(&fixture.native, settings, OpenDirectory)
    };
    let brokers = async |client: &mut TestClient, wanted: (usize, i32)| {
        let end = Instant::now() + PATIENCE;
        loop {
            let metadata = client.call(MetadataRequest::default()).await;
            if (metadata.brokers.len(), metadata.controller_id) == wanted {
                break;
            }
            assert!(Instant::now() < end, "{metadata:?}, instead of {wanted:?}");
            sleep(Duration::from_millis(100)).await;
        }
    };
    let first = start(1);
    // Like any client, this one asks for the coordinator first, which waits until there is one.
    first.connect().call(FindCoordinatorRequest::default()).await;
    assert_eq!(TestMember::new(first.connect(), None).commit(5).await, ErrorCode::None);
    let mut client = start(2).connect();
    brokers(&mut client, (2, 1)).await;
    assert_eq!(client.committed().await, Err(ErrorCode::NotCoordinator));
    first.shutdown.cancel();
    brokers(&mut client, (1, 2)).await;
    assert_eq!(client.committed().await, Ok(5));
}

#[tokio::test(start_paused = true)]
async fn the_few_attempts_of_a_commit_last_until_the_gateways_agree_on_the_coordinator() {
    /// Those of librdkafka.
    const ATTEMPTS_MAX: usize = 6;
    let (fixture, _client) = Fixture::start(&[]).await;
    fixture.gateway.shutdown.cancel();
    let start = async |id| {
        let mut settings = Settings::default();
        settings.broker_id = id;
        let gateway = TestGateway::start(&fixture.native, settings, OpenDirectory);
        assert_eq!(gateway.connect().call(MetadataRequest::default()).await.controller_id, 1);
        gateway
    };
    let (first, second) = (start(1).await, start(2).await);
    let mut member = TestMember::new(second.connect(), None);
    assert_eq!(member.commit(1).await, ErrorCode::NotCoordinator);
    first.shutdown.cancel();
    for _ in 0..ATTEMPTS_MAX {
        if member.commit(5).await == ErrorCode::None {
            break;
        }
    }
    assert_eq!(member.client.committed().await, Ok(5));
}

#[tokio::test(start_paused = true)]
async fn lag_is_reported_and_offsets_end_with_their_topic() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    client.produce(batch(&["a", "b", "c"])).await.unwrap();
    assert_eq!(TestMember::new(fixture.gateway.connect(), None).commit(1).await, ErrorCode::None);
    fixture
        .gateway
        .until_metric(r#"kafka_consumergroup_lag{consumergroup="g",partition="0",topic="t"}"#, 2)
        .await;
    client.call(DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() }).await;
    client.create("t", 1, &[]).await;
    assert_eq!(client.committed().await, Ok(-1));
}

#[tokio::test(start_paused = true)]
async fn a_deleted_group_stays_deleted() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut member = TestMember::new(fixture.gateway.connect(), None);
    member.rebalance().await;
    member.commit(5).await;
    let delete = DeleteGroupsRequest { groups_names: vec!["g".into()] };
    assert_eq!(client.call(delete.clone()).await.results[0].error_code, ErrorCode::NonEmptyGroup);
    let members = vec![MemberIdentity { member_id: member.joined.member_id, ..Default::default() }];
    client.call(LeaveGroupRequest { group_id: "g".into(), members, ..Default::default() }).await;
    assert_eq!(client.call(delete).await.results[0].error_code, ErrorCode::None);
    assert_eq!(fixture.successor().call(ListGroupsRequest::default()).await.groups, []);
}
