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
                group: "g".into(),
                session_timeout_ms: SESSION_TIMEOUT.as_millis() as i32,
                rebalance_timeout_ms: 60_000,
                member: self.joined.member.clone(),
                instance: self.instance.clone(),
                protocol_type: "consumer".into(),
                protocols: vec![GroupProtocol { name: "range".into(), metadata: "topics".into() }],
                reason: None,
            };
            self.joined = self.client.call(request).await;
            self.joined.error == ErrorCode::MemberIdRequired
        } {}
        let JoinGroupResponse { error, generation, member, members, .. } = self.joined.clone();
        assert_eq!(error, ErrorCode::None);
        let assign = |one: JoinedMember| MemberAssignment {
            assignment: one.member.clone().into(),
            member: one.member,
        };
        let (assignments, instance) = (members.into_iter().map(assign).collect(), self.instance.clone());
        let synced = self
            .client
            .call(SyncGroupRequest {
                group: "g".into(),
                generation,
                member,
                instance,
                assignments,
                ..Default::default()
            })
            .await;
        assert!(synced.error == ErrorCode::None && !synced.assignment.is_empty(), "{synced:?}");
        generation
    }

    async fn heartbeat(&mut self) -> ErrorCode {
        let (generation, member, instance) =
            (self.joined.generation, self.joined.member.clone(), self.instance.clone());
        self.client.call(HeartbeatRequest { group: "g".into(), generation, member, instance }).await.error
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
        let partitions = vec![CommitPartition { offset, ..Default::default() }];
        let request = OffsetCommitRequest {
            group: "g".into(),
            generation: self.joined.generation,
            member: self.joined.member.clone(),
            topics: vec![CommitTopic { name: "t".into(), partitions }],
            ..Default::default()
        };
        self.client.call(request).await.topics[0].partitions[0].error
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
    first.joined.generation = 2;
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
            if (metadata.brokers.len(), metadata.controller) == wanted {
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
        assert_eq!(gateway.connect().call(MetadataRequest::default()).await.controller, 1);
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
    client.call(DeleteTopicsRequest { names: vec!["t".into()], ..Default::default() }).await;
    client.create("t", 1, &[]).await;
    assert_eq!(client.committed().await, Ok(-1));
}

#[tokio::test(start_paused = true)]
async fn a_deleted_group_stays_deleted() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut member = TestMember::new(fixture.gateway.connect(), None);
    member.rebalance().await;
    member.commit(5).await;
    let delete = DeleteGroupsRequest { groups: vec!["g".into()] };
    assert_eq!(client.call(delete.clone()).await.groups[0].error, ErrorCode::NonEmptyGroup);
    let members = vec![LeavingMember { member: member.joined.member, ..Default::default() }];
    client.call(LeaveGroupRequest { group: "g".into(), members, ..Default::default() }).await;
    assert_eq!(client.call(delete).await.groups[0].error, ErrorCode::None);
    assert_eq!(fixture.successor().call(ListGroupsRequest::default()).await.groups, []);
}
