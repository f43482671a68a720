//! Retries: back-off, and what becomes of messages that nobody can settle.

use phalanx_levels::Feature;
use phalanx_state_machine::command::{
    Backoff, CommandKind, Growth, QueueSettings, Redrive, Settle, SettleAction, SettleItem, TokenRange,
};
use phalanx_state_machine::ids::Sequence;
use phalanx_state_machine::machine::{MessageState, PeekQuery};
use phalanx_state_machine::reply::{ParkReason, Reply, ReturnReason, SettleResult};

use super::scenario::{Scenario, UID};

fn at_most(max_deliveries: u32, exhausted_block: bool) -> Scenario {
    Scenario::with(QueueSettings { max_deliveries, exhausted_block, ..QueueSettings::default() })
}

impl Scenario {
    fn redrive(&mut self, now_ms: u64, sequences: &[Sequence]) -> (u64, u64) {
        let redrive = Redrive { uid: UID, sequences: sequences.to_vec() };
        match self.at(now_ms).apply(CommandKind::Redrive(redrive)) {
            Reply::Redriven { count, parked_count: left } => (count, left),
            other => panic!("a redrive was answered {other:?}"),
        }
    }

    fn parked(&self) -> Vec<Sequence> {
        let at = PeekQuery { from: 0, group: None, count_max: 9, bytes_max: u64::MAX };
        let page = self.machine.parked_page(UID, &at).unwrap();
        assert!(page.messages.iter().all(|seen| seen.state == MessageState::Parked));
        page.messages.iter().map(|seen| seen.sequence).collect()
    }
}

#[test]
fn a_nack_that_names_no_delay_has_the_queues_back_off() {
    let backoff =
        Backoff { delay_ms: 10, growth: Growth::Exponential.into(), delay_max_ms: 30, jitter_percent: 0 };
    let mut queue = Scenario::with(QueueSettings { backoff: Some(backoff), ..QueueSettings::default() });
    queue.at(0).send(&["m1"]);
    let mut now_ms = 0;
    for (token, delay_ms) in [(1, 10), (2, 20), (3, 30), (4, 30)] {
        queue.at(now_ms).receive("ann", 1).expect(&["m1"]);
        queue.at(now_ms).nack("ann", &[token], 0);
        now_ms += delay_ms;
        assert_eq!(queue.machine.next_due_ms(), Some(now_ms));
    }
    queue.at(now_ms).receive("ann", 1).expect(&["m1"]);
    queue.at(now_ms).nack("ann", &[5], 1);
    assert_eq!(queue.machine.next_due_ms(), Some(now_ms + 1), "a consumer that names one has its own");
}

#[test]
fn a_message_that_has_had_all_its_attempts_is_parked_and_its_group_goes_on() {
    let mut queue = at_most(2, false);
    queue.at(0).send(&["a:a1", "a:a2", "loose"]);
    let tokens = queue.at(0).receive("ann", 1).expect(&["a1"]);
    queue.at(1).nack("ann", &tokens, 0);
    let tokens = queue.at(2).receive("ann", 2).expect(&["a1", "a2"]);
    assert_eq!(queue.at(3).nack("ann", &tokens[..1], 500), [SettleResult::Nacked]);
    assert_eq!(queue.ended(), [], "a2 stays where it is");
    queue.restart();
    assert_eq!((queue.parked(), queue.info().parked_count, queue.info().ready_count), (vec![1], 1, 1));
    queue.at(4).ack("ann", &tokens[1..]);
    queue.at(5).receive("ann", 9).expect(&["loose"]);
    assert_eq!(queue.redrive(6, &[2, 3]), (0, 1));
    assert_eq!(queue.redrive(7, &[]), (1, 0));
    queue.restart();
    let again = queue.at(8).receive("ann", 9).only("a1");
    assert_eq!((again.attempt, again.redelivery), (1, Some(ReturnReason::Nacked)));
}

#[test]
fn a_message_that_was_not_worked_on_is_back_at_once_and_never_parked_for_it() {
    let backoff = Some(Backoff { delay_ms: 500, ..Backoff::default() });
    let mut queue = Scenario::with(QueueSettings { max_deliveries: 1, backoff, ..QueueSettings::default() });
    queue.at(0).send(&["m1"]);
    for now_ms in 1..30 {
        let delivery = queue.at(now_ms).receive("ann", 1).only("m1");
        assert_eq!(delivery.attempt, 1);
        let released = queue.at(now_ms).settle("ann", SettleAction::Release, &[delivery.token]);
        assert_eq!(released, [SettleResult::Nacked]);
    }
    assert!(queue.parked().is_empty());
}

#[test]
fn a_message_that_outlives_its_consumers_is_parked_too() {
    let mut queue = at_most(1, false).lease_ms(100);
    queue.at(0).send(&["a:a1", "a:a2"]);
    queue.at(0).receive("ann", 1).expect(&["a1"]);
    queue.at(100).receive("ann", 1).expect(&["a2"]);
    queue.at(200).tick();
    assert_eq!(queue.parked(), [1, 2], "both ran out");
    queue.redrive(201, &[]);
    let tokens = queue.at(202).receive("ann", 2).expect(&["a1"]);
    queue.at(204).ack("ann", &tokens);
    let tokens = queue.at(205).receive("ann", 2).expect(&["a2"]);
    queue.at(206).ack("ann", &tokens);
    assert_eq!(queue.info().group_count, 0);
}

#[test]
fn a_queue_may_stop_the_group_instead_until_somebody_sends_the_message_again() {
    let mut queue = at_most(1, true);
    queue.at(0).send(&["a:a1", "a:a2", "b:b1", "loose"]);
    let tokens = queue.at(0).receive("ann", 4).expect(&["a1", "a2", "b1", "loose"]);
    queue.at(1).nack("ann", &[tokens[0], tokens[3]], 0);
    assert_eq!(queue.ended(), [(tokens[1], ReturnReason::GroupReturned)]);
    queue.restart();
    queue.at(2).receive("bob", 9).expect_empty();
    assert_eq!((queue.parked(), queue.info().ready_count), (vec![1, 4], 1));
    assert_eq!(queue.redrive(3, &[1]), (1, 1));
    queue.at(4).receive("bob", 9).expect(&["a1", "a2"]);
}

#[test]
fn a_message_that_comes_back_is_next_in_its_group_and_worked_on_alone() {
    let mut queue = at_most(1, false);
    queue.at(0).send(&["a:a1", "a:a2", "a:a3"]);
    let tokens = queue.at(0).receive("ann", 2).expect(&["a1", "a2"]);
    queue.at(1).nack("ann", &tokens[..1], 0);
    queue.redrive(2, &[1]);
    queue.at(3).receive("ann", 9).expect_empty();
    queue.at(4).ack("ann", &tokens[1..]);
    let alone = queue.at(5).receive("ann", 9).expect(&["a1"]);
    queue.at(6).ack("ann", &alone);
    queue.at(7).receive("ann", 9).expect(&["a3"]);
}

#[test]
fn an_expired_lease_backs_off_only_if_the_queue_says_so() {
    for (backoff_on_expiry, due_ms) in [(false, 100), (true, 110)] {
        let backoff = Some(Backoff { delay_ms: 10, ..Backoff::default() });
        let settings =
            QueueSettings { lease_ms: 100, backoff, backoff_on_expiry, ..QueueSettings::default() };
        let mut queue = Scenario::with(settings);
        queue.at(0).send(&["m1"]);
        queue.at(0).receive("ann", 1).expect(&["m1"]);
        for now_ms in 99..due_ms {
            queue.at(now_ms).receive("bob", 1).expect(&[]);
        }
        queue.at(due_ms).receive("bob", 1).expect(&["m1"]);
    }
}

#[test]
fn a_failed_message_differs_from_a_deferred_one_from_its_feature_level_on() {
    for (level, why) in [
        (Feature::FailedParks.level() - 1, ParkReason::Deferred),
        (Feature::FailedParks.level(), ParkReason::Failed),
    ] {
        let mut queue = Scenario::at_level(level, QueueSettings::default());
        queue.at(0).send(&["m1"]);
        let token = queue.at(1).receive("ann", 1).expect(&["m1"])[0];
        let item = SettleItem {
            action: SettleAction::Defer.into(),
            tokens: vec![TokenRange { first: token, last: token }],
            failed: true,
            ..SettleItem::default()
        };
        let settle = Settle { uid: UID, consumer: super::scenario::id("ann"), items: vec![item] };
        queue.at(2).apply(CommandKind::Settle(settle));
        queue.restart();
        let all = PeekQuery { from: 0, group: None, count_max: 1, bytes_max: u64::MAX };
        assert_eq!(queue.machine.parked_page(UID, &all).unwrap().messages[0].park_reason, why);
        let deferred_count = queue.machine.queue_activity(UID).next().unwrap().deferred_count;
        assert_eq!(deferred_count, u64::from(why == ParkReason::Deferred));
    }
}

#[test]
fn a_stored_deferral_tells_whether_it_may_be_a_failure_of_an_older_level() {
    for (level, old_count) in [(Feature::FailedParks.level() - 1, 1), (Feature::FailedParks.level(), 0)] {
        let mut queue = Scenario::at_level(level, QueueSettings::default());
        queue.at(0).send(&["m1"]);
        let tokens = queue.at(1).receive("ann", 1).expect(&["m1"]);
        queue.at(2).settle("ann", SettleAction::Defer, &tokens);
        queue.restart();
        let activity = queue.machine.queue_activity(UID).next().unwrap();
        assert_eq!((activity.deferred_count, activity.old_deferral_count), (1, old_count));
    }
}
