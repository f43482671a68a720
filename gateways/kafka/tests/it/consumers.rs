//! Groups of the consumer protocol (KIP-848).

use std::time::Duration;

use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;

use crate::support::*;
use crate::transactions::TestProducer;

/// A member of the group `g`, as its next heartbeat.
#[derive(Clone)]
pub struct TestConsumer(pub ConsumerGroupHeartbeatRequest);

impl TestConsumer {
    pub fn new(id: &str) -> Self {
        Self(ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: id.into(),
            rebalance_timeout_ms: 10_000,
            subscribed_topic_names: Some(vec!["t".into()]),
            ..Default::default()
        })
    }

    /// Takes its assignment at once, and returns how many partitions that has.
    pub async fn beat(&mut self, client: &mut TestClient) -> Result<usize, ErrorCode> {
        let response = client.call(self.0.clone()).await;
        self.0.member_epoch = outcome(response.error_code, response.member_epoch)?;
        self.0.topic_partitions = response.assignment.map(|assignment| assignment.topic_partitions);
        Ok(self.owned().len())
    }

    pub fn owned(&self) -> Vec<i32> {
        self.0.topic_partitions.iter().flatten().flat_map(|topic| topic.partitions.clone()).collect()
    }

    pub async fn commit(&self, client: &mut TestClient) -> ErrorCode {
        self.commit_to(client, 0).await
    }

    async fn commit_to(&self, client: &mut TestClient, index: i32) -> ErrorCode {
        let topics = vec![OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![OffsetCommitRequestPartition { partition_index: index, ..Default::default() }],
        }];
        let (member, generation) = (self.0.member_id.clone(), self.0.member_epoch);
        let request = OffsetCommitRequest {
            group_id: "g".into(),
            member_id: member,
            generation_id_or_member_epoch: generation,
            topics,
            ..Default::default()
        };
        client.call(request).await.topics[0].partitions[0].error_code
    }
}

pub async fn grow(client: &mut TestClient, count: i32) {
    let topics = vec![CreatePartitionsTopic { name: "t".into(), count, assignments: None }];
    client.call(CreatePartitionsRequest { topics, ..Default::default() }).await;
}

#[tokio::test(start_paused = true)]
async fn a_partition_moves_only_after_its_owner_has_given_it_up_also_at_the_next_coordinator() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let [mut first, mut second] = ["a", "b"].map(TestConsumer::new);
    assert_eq!(first.beat(&mut client).await, Ok(2));
    let short = ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..first.0.clone() };
    assert_eq!(client.call(short).await.assignment, None, "what has not changed is not repeated");
    let mut stale = first.clone();
    assert_eq!(second.beat(&mut client).await, Ok(0));
    assert_eq!(first.beat(&mut client).await, Ok(1));
    let client = &mut fixture.configured(NO_DELAYS).connect();
    assert_eq!(second.beat(client).await, Ok(0));
    assert_eq!(first.commit(client).await, ErrorCode::None);
    assert_eq!([first.beat(client).await, second.beat(client).await], [Ok(1); 2]);
    assert_eq!(stale.commit_to(client, first.owned()[0]).await, ErrorCode::None);
    let moved = second.owned()[0];
    assert_eq!(stale.commit_to(client, moved).await, ErrorCode::StaleMemberEpoch);
    assert_eq!(stale.beat(client).await, Err(ErrorCode::FencedMemberEpoch));
    client.call(ConsumerGroupHeartbeatRequest { member_epoch: -1, ..second.0 }).await;
    assert_eq!(first.beat(client).await, Ok(2));
    assert_eq!(
        stale.commit_to(client, moved).await,
        ErrorCode::StaleMemberEpoch,
        "another member has had it"
    );
}

#[tokio::test(start_paused = true)]
async fn a_transaction_takes_offsets_with_any_epoch_since_the_member_got_the_partition() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut member = TestConsumer::new("a");
    member.beat(&mut client).await.unwrap();
    grow(&mut client, 3).await;
    member.beat(&mut client).await.unwrap();
    let successor = fixture.configured(NO_DELAYS);
    let mut client = successor.connect();
    let mut producer = TestProducer::init(successor.connect()).await;
    producer.begin().await;
    for (generation, index, error) in [
        (member.0.member_epoch - 1, 0, ErrorCode::None),
        (member.0.member_epoch - 1, 2, ErrorCode::IllegalGeneration),
        (member.0.member_epoch + 1, 0, ErrorCode::IllegalGeneration),
        (member.0.member_epoch, 2, ErrorCode::None),
    ] {
        let topics = vec![TxnOffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![TxnOffsetCommitRequestPartition {
                partition_index: index,
                ..Default::default()
            }],
        }];
        let request = TxnOffsetCommitRequest {
            transactional_id: "x".into(),
            producer_id: producer.producer_id,
            group_id: "g".into(),
            member_id: "a".into(),
            generation_id_or_member_epoch: generation,
            topics,
            ..Default::default()
        };
        assert_eq!(client.call(request).await.topics[0].partitions[0].error_code, error);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_keeps_a_partition_too_long_or_is_silent_is_removed() {
    let (_fixture, ref mut client) = Fixture::start(&[]).await;
    let [mut slow, mut other] = ["a", "b"].map(TestConsumer::new);
    slow.beat(client).await.unwrap();
    for _ in 0..2 {
        assert_eq!(other.beat(client).await, Ok(0));
        assert_eq!(slow.clone().beat(client).await, Ok(1));
        sleep(Duration::from_secs(6)).await;
    }
    assert_eq!([slow.beat(client).await, other.beat(client).await], [Err(ErrorCode::UnknownMemberId), Ok(2)]);
    sleep(Duration::from_secs(46)).await;
    assert_eq!(other.beat(client).await, Err(ErrorCode::UnknownMemberId));
}

#[tokio::test(start_paused = true)]
async fn a_static_member_gets_the_partitions_of_its_earlier_life_once_that_has_left() {
    let (_fixture, ref mut client) = Fixture::start(&[]).await;
    let [mut old, mut new, mut other] = ["a", "c", "b"].map(TestConsumer::new);
    (old.0.instance_id, new.0.instance_id) = (Some("i".into()), Some("i".into()));
    for _ in 0..3 {
        old.beat(client).await.unwrap();
        other.beat(client).await.unwrap();
    }
    assert_eq!(new.beat(client).await, Err(ErrorCode::UnreleasedInstanceId));
    client.call(ConsumerGroupHeartbeatRequest { member_epoch: -2, ..old.0.clone() }).await;
    assert_eq!([other.beat(client).await, new.beat(client).await], [Ok(1); 2]);
    assert_eq!((new.owned(), new.0.member_epoch), (old.owned(), old.0.member_epoch));
    assert_eq!(old.beat(client).await, Err(ErrorCode::FencedInstanceId));

    let members = vec![MemberIdentity { group_instance_id: Some("i".into()), ..Default::default() }];
    client.call(LeaveGroupRequest { group_id: "g".into(), members, ..Default::default() }).await;
    assert_eq!(other.beat(client).await, Ok(2), "a tool can remove a static member");
}

#[tokio::test(start_paused = true)]
async fn a_pattern_follows_the_topics_whose_whole_names_match() {
    let (_fixture, ref mut client) = Fixture::start(&[]).await;
    let mut member = TestConsumer::new("a");
    (member.0.subscribed_topic_names, member.0.subscribed_topic_regex) = (None, Some("[".into()));
    assert_eq!(member.beat(client).await, Err(ErrorCode::InvalidRegularExpression));
    member.0.subscribed_topic_regex = Some(r"t|u\d".into());
    assert_eq!(member.beat(client).await, Ok(2));
    member.0.subscribed_topic_regex = None;
    for name in ["u1", "u12", "tt"] {
        client.create(name, 1, &[]).await;
    }
    grow(client, 4).await;
    assert_eq!(member.beat(client).await, Ok(5));
    client.recreate().await;
    assert_eq!([member.beat(client).await, member.beat(client).await], [Ok(1), Ok(3)]);
}

#[tokio::test(start_paused = true)]
async fn no_partition_has_two_owners_whatever_is_lost_and_in_the_end_each_has_one() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    grow(&mut client, 8).await;
    let (mut random, mut gateway) = (StdRng::seed_from_u64(1), fixture.gateway.clone());
    let mut members = ["a", "b", "c", "d"].map(TestConsumer::new);
    for step in 0..600 {
        let is_calm = step >= 580;
        let member = &mut members[if is_calm { step % 4 } else { random.random_range(0..4) }];
        match random.random_range(if is_calm { 19..20 } else { 0..20 }) {
            0 => {
                gateway.shutdown.cancel();
                gateway = fixture.configured(NO_DELAYS);
                client = gateway.connect();
            }
            1..3 => {
                client.call(ConsumerGroupHeartbeatRequest { member_epoch: -1, ..member.0.clone() }).await;
                *member = TestConsumer::new(&member.0.member_id);
            }
            3..7 => drop(member.clone().beat(&mut client).await),
            _ if member.beat(&mut client).await.is_err() => *member = TestConsumer::new(&member.0.member_id),
            _ => {}
        }
        let mut owned: Vec<i32> = members.iter().flat_map(TestConsumer::owned).collect();
        owned.sort_unstable();
        assert!(owned.is_sorted_by(|one, next| one < next), "step {step}: {owned:?}");
    }
    assert_eq!(members.map(|member| member.owned().len()), [2; 4]);
}
