//! Members of both protocols in one group.

mod classic_consumer;

use std::time::Duration;

use phalanx_client::{AppendBatch, Message};
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;

use self::classic_consumer::{ClassicConsumer, PARTITIONS};
use crate::consumers::{TestConsumer, grow};
use crate::support::*;

/// The members of the group `g`. Each step checks that no partition has two owners.
struct Fleet {
    fixture: Fixture,
    client: TestClient,
    classic: Vec<ClassicConsumer>,
    modern: Vec<TestConsumer>,
}

impl Fleet {
    async fn of_classic(count: usize, is_cooperative: bool) -> Self {
        let (fixture, mut client) = Fixture::start(&[]).await;
        grow(&mut client, PARTITIONS).await;
        let classic = (0..count).map(|_| ClassicConsumer::new(&fixture.gateway, is_cooperative)).collect();
        Self { fixture, client, classic, modern: Vec::new() }
    }

    fn owned(&self) -> Vec<Vec<i32>> {
        self.classic
            .iter()
            .map(|one| one.owned.clone())
            .chain(self.modern.iter().map(TestConsumer::owned))
            .collect()
    }

    async fn step(&mut self, position: usize) {
        if let Some(member) = self.classic.get_mut(position) {
            member.step().await;
        } else if let Some(member) = self.modern.get_mut(position - self.classic.len()) {
            let outcome = member.beat(&mut self.client).await;
            assert!(matches!(outcome, Ok(_) | Err(ErrorCode::CoordinatorLoadInProgress)), "{outcome:?}");
        }
        let mut all = self.owned().concat();
        all.sort_unstable();
        assert!(all.is_sorted_by(|one, next| one < next), "{:?}", self.owned());
    }

    async fn run(&mut self, rounds: usize, pause: Duration) {
        for _ in 0..rounds {
            for position in 0..self.owned().len() {
                self.step(position).await;
            }
            sleep(pause).await;
        }
    }

    /// Lets all members work, and checks the kind of the group and how many partitions each has.
    async fn expect(&mut self, kind: &str, counts: &[usize]) {
        self.run(40, Duration::from_millis(50)).await;
        let listed = self.client.call(ListGroupsRequest::default()).await.groups.remove(0);
        assert_eq!([listed.group_type, listed.group_state], [kind, "Stable"]);
        assert_eq!(self.owned().iter().map(Vec::len).collect::<Vec<_>>(), counts);
    }

    async fn fail_over(&mut self, keys: &str) {
        self.fixture.gateway = self.fixture.configured(keys);
        self.client = self.fixture.gateway.connect();
        self.classic.iter_mut().for_each(|member| member.reconnect(&self.fixture.gateway));
        assert_eq!(self.client.call(ListGroupsRequest::default()).await.error_code, ErrorCode::None);
    }

    async fn stop_modern(&mut self, epoch: i32) {
        let member = self.modern.remove(0);
        self.client.call(ConsumerGroupHeartbeatRequest { member_epoch: epoch, ..member.0 }).await;
    }

    async fn stop_classic(&mut self) {
        let members =
            vec![MemberIdentity { member_id: self.classic.remove(0).joined.member_id, ..Default::default() }];
        self.client.call(LeaveGroupRequest { group_id: "g".into(), members, ..Default::default() }).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_changes_its_protocol_both_ways_over_failovers_and_fences_nobody() {
    for is_cooperative in [false, true] {
        let mut fleet = Fleet::of_classic(2, is_cooperative).await;
        fleet.expect("classic", &[3, 3]).await;
        fleet.modern.push(TestConsumer::new("a"));
        fleet.step(2).await;
        fleet.fail_over(NO_DELAYS).await;
        fleet.expect("consumer", &[2, 2, 2]).await;
        assert_eq!(fleet.modern[0].commit(&mut fleet.client).await, ErrorCode::None);
        fleet.stop_modern(-1).await;
        fleet.fail_over(NO_DELAYS).await;
        fleet.expect("classic", &[3, 3]).await;
        assert!(fleet.classic.iter().all(|member| member.fenced_count == 0));
        assert_eq!(fleet.client.committed().await, Ok(0));
    }
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_at_any_point_of_a_cooperative_rebalance_takes_nothing_from_its_reader() {
    for rounds in 0..16 {
        let mut fleet = Fleet::of_classic(1, true).await;
        fleet.expect("classic", &[6]).await;
        fleet.classic.push(ClassicConsumer::new(&fleet.fixture.gateway, true));
        fleet.run(rounds, Duration::from_millis(1)).await;
        fleet.modern.push(TestConsumer::new("a"));
        fleet.step(2).await;
        fleet.expect("consumer", &[2, 2, 2]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_static_member_keeps_its_partitions_when_it_restarts_with_the_other_protocol() {
    let mut fleet = Fleet::of_classic(2, false).await;
    fleet.classic[1].instance = Some("i".into());
    fleet.expect("classic", &[3, 3]).await;
    let before = fleet.owned();
    let earlier = fleet.classic.remove(1);
    fleet.modern.push(TestConsumer::new("a"));
    fleet.modern[0].0.instance_id = Some("i".into());
    fleet.expect("consumer", &[3, 3]).await;
    assert_eq!(
        (fleet.owned(), fleet.classic[0].joined.generation_id),
        (before, earlier.joined.generation_id)
    );
    assert_eq!(fleet.client.call(earlier.heartbeat()).await.error_code, ErrorCode::FencedInstanceId);
    fleet.stop_modern(-2).await;
    fleet.classic.push(ClassicConsumer::new(&fleet.fixture.gateway, false));
    fleet.classic[1].instance = Some("i".into());
    fleet.expect("classic", &[3, 3]).await;
    assert!(fleet.classic[0].joined.generation_id > earlier.joined.generation_id, "the group has rebalanced");
}

#[tokio::test(start_paused = true)]
async fn a_static_member_that_a_classic_one_has_replaced_is_not_told_to_join_again() {
    let mut fleet = Fleet::of_classic(1, false).await;
    let mut replaced = TestConsumer::new("a");
    replaced.0.instance_id = Some("i".into());
    assert_eq!(replaced.beat(&mut fleet.client).await, Ok(6));
    fleet.classic[0].instance = Some("i".into());
    fleet.run(2, Duration::from_millis(50)).await;
    assert_eq!(replaced.beat(&mut fleet.client).await, Err(ErrorCode::GroupIdNotFound));
    fleet.expect("classic", &[6]).await;
    assert_eq!(replaced.beat(&mut fleet.client).await, Err(ErrorCode::GroupIdNotFound));
}

#[tokio::test(start_paused = true)]
async fn a_classic_member_gets_new_partitions_without_a_leader_and_is_removed_if_it_does_not_join() {
    let mut fleet = Fleet::of_classic(1, true).await;
    fleet.modern.push(TestConsumer::new("a"));
    fleet.modern[0].0.subscribed_topic_names = Some(vec!["other".into()]);
    fleet.expect("consumer", &[6, 0]).await;
    grow(&mut fleet.client, 8).await;
    fleet.expect("consumer", &[8, 0]).await;
    grow(&mut fleet.client, 9).await;
    for error in [ErrorCode::RebalanceInProgress, ErrorCode::RebalanceInProgress, ErrorCode::UnknownMemberId]
    {
        assert_eq!(fleet.client.call(fleet.classic[0].heartbeat()).await.error_code, error);
        sleep(Duration::from_secs(11)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_assignor_sends_user_data_stays_classic() {
    let mut fleet = Fleet::of_classic(1, false).await;
    fleet.classic[0].user_data = b"\0\0\0\x01x";
    fleet.expect("classic", &[6]).await;
    assert_eq!(TestConsumer::new("a").beat(&mut fleet.client).await, Err(ErrorCode::GroupIdNotFound));
    fleet.expect("classic", &[6]).await;
}

#[tokio::test(start_paused = true)]
async fn the_policy_decides_in_which_direction_a_group_changes() {
    let mut fleet = Fleet::of_classic(1, false).await;
    fleet.expect("classic", &[6]).await;
    fleet.fail_over(r#"{"consumer_migration_policy": "downgrade"}"#).await;
    assert_eq!(TestConsumer::new("a").beat(&mut fleet.client).await, Err(ErrorCode::GroupIdNotFound));
    fleet.fail_over(r#"{"consumer_migration_policy": "upgrade"}"#).await;
    fleet.modern.push(TestConsumer::new("a"));
    fleet.expect("consumer", &[3, 3]).await;
    fleet.stop_modern(-1).await;
    fleet.expect("consumer", &[6]).await;
    fleet.fail_over(r#"{"consumer_migration_policy": "disabled"}"#).await;
    let mut late = ClassicConsumer::new(&fleet.fixture.gateway, false);
    assert_eq!([late.step().await, late.step().await], [None, Some(ErrorCode::InconsistentGroupProtocol)]);
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_whose_last_row_was_not_stored_has_not_happened() {
    let mut fleet = Fleet::of_classic(2, true).await;
    fleet.expect("classic", &[3, 3]).await;
    let journal = fleet.fixture.native.log("~gateway.kafka.coordinator");
    let classic_row = journal.latest(vec!["group/g".into()]).await.unwrap().remove(0).unwrap().message.body;
    TestConsumer::new("lost").beat(&mut fleet.client).await.unwrap();
    journal.append(vec![AppendBatch::new(vec![Message::new(classic_row).group("group/g")])]).await.unwrap();
    fleet.fail_over(NO_DELAYS).await;
    fleet.expect("classic", &[3, 3]).await;
    fleet.modern.push(TestConsumer::new("a"));
    fleet.step(2).await;
    fleet.fail_over(NO_DELAYS).await;
    fleet.expect("consumer", &[2, 2, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn no_partition_has_two_owners_while_members_change_their_protocol_and_coordinators_fail() {
    for seed in 0..4 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut fleet = Fleet::of_classic(3, seed % 2 == 0).await;
        for step in 0..1000 {
            match random.random_range(0..120) {
                0 => fleet.fail_over(NO_DELAYS).await,
                1..3 if !fleet.classic.is_empty() => {
                    fleet.stop_classic().await;
                    fleet.modern.push(TestConsumer::new(&step.to_string()));
                }
                3..7 if !fleet.modern.is_empty() => {
                    fleet.stop_modern(-1).await;
                    fleet.classic.push(ClassicConsumer::new(&fleet.fixture.gateway, seed % 2 == 0));
                }
                7 if !fleet.classic.is_empty() => fleet.classic[0].reconnect(&fleet.fixture.gateway),
                number => fleet.step(number % 3).await,
            }
        }
        // A member that has left during a rebalance is back after a failover, until its session is over.
        fleet.run(40, Duration::from_secs(1)).await;
        fleet.expect(if fleet.modern.is_empty() { "classic" } else { "consumer" }, &[2, 2, 2]).await;
    }
}
