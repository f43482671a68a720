//! A consumer whose stream the cluster has ended is present until it is back, or the wait for it is over.

use std::collections::BTreeSet;

use phalanx_levels::Feature;
use phalanx_state_machine::command::{
    AssignSelected, Attach, CommandKind, Credit, DeliveryOptions, Detach, DetachWait, GroupMode, HandOver,
    HandOverStep, NewMessage, Overflow, QueueSettings, SelectedMessages, Send, SetCredit, SettleAction,
    SettleItem, TokenRange,
};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::limits::{CATCH_UP_MS, LATE_SENDS_MS, OVERDUE_KEPT_MS, PRESENCE_WAIT_MS};
use phalanx_state_machine::machine::{MatchSet, NodeProcess};
use phalanx_state_machine::reply::{Reply, SettleResult};

use super::scenario::{Received, Scenario, UID, id, message};

/// The settings under which a queue drops what no consumer has room for.
fn lossy_settings() -> [QueueSettings; 3] {
    let evicting = QueueSettings { overflow: Overflow::DropOldest.into(), ..QueueSettings::default() };
    [
        QueueSettings { ttl_ms: 1, ..QueueSettings::default() },
        QueueSettings { ready_max: 1, ..evicting.clone() },
        QueueSettings { length_max: 1, ..evicting },
    ]
}

fn stream(consumer: Id128, incarnation: u64) -> Attach {
    Attach { consumer, incarnation, window_messages: 8, window_bytes: 1 << 20, ..Attach::default() }
}

fn hand_over(step: HandOverStep) -> CommandKind {
    CommandKind::HandOver(HandOver { uid: UID, migration_id: 100, step: step.into(), ..HandOver::default() })
}

fn selective(who: &str, incarnation: u64) -> Attach {
    Attach { selective: true, ..stream(id(who), incarnation) }
}

/// Names messages for the second stream of a consumer with a selector, as the leader does.
fn select(queue: &mut Scenario, now_ms: u64, who: &str, sequences: &[u64]) -> Received {
    let streams = vec![SelectedMessages { consumer: id(who), incarnation: 2, sequences: sequences.to_vec() }];
    queue.at(now_ms).apply(CommandKind::AssignSelected(AssignSelected { uid: UID, streams, unseen_from: 0 }));
    queue.delivered(who)
}

fn send_with(body: &str, options: DeliveryOptions) -> Send {
    Send {
        messages: vec![NewMessage { options: Some(Box::new(options)), ..message(body) }],
        ..Send::default()
    }
}

/// The id of a consumer that names a process of this node.
fn of_node(node: u128) -> Id128 {
    Id128::from_bytes(((0xf9c0_6e5d << 96) | (node << 80) | 1).to_be_bytes())
}

/// A queue with a consumer whose stream a new term has ended at 10, and with two messages from after that.
fn interrupted(settings: QueueSettings) -> Scenario {
    let mut queue = Scenario::with(settings);
    queue.at(0).attach("ann", 1, 8);
    queue.at(10).term(2);
    queue.at(20).send(&["a", "b"]);
    queue
}

#[test]
fn nothing_expires_or_is_evicted_until_the_consumer_is_back() {
    for settings in lossy_settings() {
        let mut queue = interrupted(settings);
        queue.restart();
        let (_, got) = queue.at(9 + PRESENCE_WAIT_MS).attach_as(stream(id("ann"), 2));
        assert!(got.0.iter().all(|delivery| delivery.attempt == 1 && delivery.redelivery.is_none()));
        got.expect(&["a", "b"]);
    }
}

#[test]
fn the_rules_apply_again_when_the_wait_is_over() {
    for (settings, kept) in lossy_settings().into_iter().zip([0, 1, 1]) {
        let mut queue = interrupted(settings);
        assert_eq!(queue.machine.next_due_ms(), Some(10 + PRESENCE_WAIT_MS));
        queue.at(10 + PRESENCE_WAIT_MS).tick();
        assert_eq!(queue.info().ready_count, kept);
    }
}

#[test]
fn only_a_stream_that_the_cluster_has_ended_is_waited_for_and_only_at_the_level() {
    let level = Feature::Presence.level();
    for (level, wait, kept) in
        [(level, DetachWait::Begin, 1), (level, DetachWait::None, 0), (level - 1, DetachWait::Begin, 0)]
    {
        let mut queue = Scenario::at_level(level, QueueSettings::default()).ttl_ms(1);
        queue.at(0).attach("ann", 1, 8);
        let detach =
            Detach { uid: UID, consumer: id("ann"), incarnation: 1, wait: wait.into(), ..Detach::default() };
        queue.at(10).apply(CommandKind::Detach(detach));
        queue.at(20).send(&["a"]);
        queue.at(30).tick();
        assert_eq!(queue.info().ready_count, kept);
    }
}

#[test]
fn the_wait_begins_anew_when_a_closed_queue_opens() {
    let mut queue = Scenario::with(QueueSettings { expires_ms: 5, ..QueueSettings::default() }).ttl_ms(1);
    queue.at(0).attach("ann", 1, 8);
    assert_eq!(queue.at(10).apply(hand_over(HandOverStep::Close)), Reply::Done);
    assert_eq!(queue.at(60_000).apply(hand_over(HandOverStep::Reopen)), Reply::Done);
    queue.at(60_001).send(&["a"]);
    queue.at(61_000).attach("ann", 2, 8).expect(&["a"]);
}

#[test]
fn a_stream_with_credit_is_back_when_it_has_named_its_credit() {
    for settings in lossy_settings() {
        let mut queue = interrupted(settings);
        let credit = |messages| Credit { messages, bytes: u64::MAX };
        queue.at(30).attach_as(Attach { credit: Some(credit(0)), ..stream(id("ann"), 2) }).1.expect_empty();
        let set =
            SetCredit { uid: UID, consumer: id("ann"), incarnation: 2, credit: credit(5), drain: false };
        queue.at(1_000).apply(CommandKind::SetCredit(set));
        queue.delivered("ann").expect(&["a", "b"]);
    }
}

#[test]
fn a_consumer_that_asks_for_nothing_gets_no_message_that_expires_after_its_return() {
    let credit = |messages| Credit { messages, bytes: u64::MAX };
    for (messages, drain) in [(0, false), (1, true)] {
        let mut queue = Scenario::new().ttl_ms(100);
        let pulling = |incarnation| Attach { credit: Some(credit(0)), ..stream(id("ann"), incarnation) };
        let set = |messages, drain| {
            let credit = credit(messages);
            CommandKind::SetCredit(SetCredit { uid: UID, consumer: id("ann"), incarnation: 2, credit, drain })
        };
        queue.at(0).attach_as(pulling(1));
        queue.at(10).term(2);
        queue.at(20).attach_as(pulling(2));
        queue.at(21).apply(set(messages, drain));
        queue.at(30).send(&["a"]);
        queue.at(200).apply(set(1, true));
        queue.delivered("ann").expect_empty();
        assert_eq!(queue.info().expired_total, 1);
    }
}

#[test]
fn a_kept_message_that_nobody_had_asked_for_ends_as_expired_and_its_group_goes_on() {
    let level = Feature::Presence.level();
    for (level, expired_count) in [(level, 1), (level - 1, 0)] {
        let mut queue = Scenario::at_level(level, QueueSettings::default());
        queue.at(0).send(&["g:a", "g:b"]);
        let tokens = queue.at(1).attach("ann", 1, 8).expect(&["a", "b"]);
        let first = vec![TokenRange { first: tokens[0], last: tokens[0] }];
        let action = SettleAction::Reject.into();
        queue
            .at(2)
            .settle_item("ann", SettleItem { action, tokens: first, expired: true, ..SettleItem::default() });
        assert_eq!(queue.at(3).ack("ann", &tokens[1..]), [SettleResult::Acked]);
        assert_eq!(queue.info().expired_total, expired_count);
    }
}

#[test]
fn a_late_consumer_cannot_expire_what_may_be_kept_for_another() {
    let mut queue = interrupted(QueueSettings { ttl_ms: 1, ..QueueSettings::default() });
    let tokens = queue.at(30).attach("bob", 1, 8).expect(&["a", "b"]);
    let action = SettleAction::Reject.into();
    let expire = SettleItem { action, up_to: tokens[0], expired: true, ..SettleItem::default() };
    assert!(matches!(queue.at(31).settle_item("bob", expire)[..], [SettleResult::Extended(_)]));
    assert_eq!(queue.at(32).ack("bob", &tokens), [SettleResult::Acked; 2]);
}

#[test]
fn a_drain_that_returns_second_keeps_the_first_consumer_from_expiring_its_message() {
    let mut queue = Scenario::new().ttl_ms(1);
    let credit = |messages| Credit { messages, bytes: u64::MAX };
    let pulling = |incarnation| Attach { credit: Some(credit(0)), ..stream(id("ann"), incarnation) };
    queue.at(0).attach_as(pulling(1));
    queue.at(10).term(2);
    queue.at(20).send(&["a"]);
    let tokens = queue.at(30).attach("bob", 1, 8).expect(&["a"]);
    queue.at(31).attach_as(pulling(2));
    let drain = SetCredit { uid: UID, consumer: id("ann"), incarnation: 2, credit: credit(1), drain: true };
    queue.at(32).apply(CommandKind::SetCredit(drain));
    let action = SettleAction::Reject.into();
    let expire = SettleItem { action, up_to: tokens[0], expired: true, ..SettleItem::default() };
    assert!(matches!(queue.at(33).settle_item("bob", expire)[..], [SettleResult::Extended(_)]));
}

#[test]
fn a_late_consumer_can_outwait_one_that_returns_idle_but_not_one_that_asks() {
    for (messages, is_idle) in [(0, true), (1, false)] {
        let mut queue = Scenario::new().ttl_ms(1);
        let credit = |messages| Credit { messages, bytes: u64::MAX };
        let pulling = |incarnation| Attach { credit: Some(credit(0)), ..stream(id("ann"), incarnation) };
        queue.at(0).attach_as(pulling(1));
        queue.at(10).term(2);
        queue.at(20).send(&["a"]);
        let tokens = queue.at(30).attach("bob", 1, 8).expect(&["a"]);
        assert!(queue.machine.awaits_idle_others(UID, id("bob")));
        queue.at(40).attach_as(pulling(2));
        let credit = credit(messages);
        let set = SetCredit { uid: UID, consumer: id("ann"), incarnation: 2, credit, drain: false };
        queue.at(40).apply(CommandKind::SetCredit(set));
        assert_eq!(queue.machine.awaits_idle_others(UID, id("bob")), is_idle);
        let action = SettleAction::Reject.into();
        let expire = SettleItem { action, up_to: tokens[0], expired: true, ..SettleItem::default() };
        let results = queue.at(40 + CATCH_UP_MS).settle_item("bob", expire);
        assert_eq!(results == [SettleResult::Rejected], is_idle);
    }
}

#[test]
fn a_small_window_gets_what_has_waited_for_as_long_as_it_keeps_settling() {
    let mut queue = interrupted(QueueSettings { ttl_ms: 1, ..QueueSettings::default() });
    queue.at(20).send(&["c"]);
    let first = queue.at(100).attach("ann", 2, 1).expect(&["a"]);
    queue.at(99 + LATE_SENDS_MS).ack("ann", &first);
    let second = queue.delivered("ann").expect(&["b"]);
    queue.at(99 + LATE_SENDS_MS + CATCH_UP_MS).ack("ann", &second);
    queue.delivered("ann").expect_empty();
    assert_eq!(queue.info().expired_total, 1);
}

#[test]
fn a_burst_that_arrives_just_after_the_consumer_is_kept_too_but_not_a_later_one() {
    for settings in lossy_settings() {
        for (delay_ms, is_kept) in [(LATE_SENDS_MS - 100, true), (LATE_SENDS_MS, false)] {
            let mut queue = Scenario::with(settings.clone());
            queue.at(0).attach("ann", 1, 1);
            queue.at(10).term(2);
            queue.at(20).attach("ann", 2, 1).expect_empty();
            queue.at(20 + delay_ms).send(&["a", "b", "c"]);
            queue.at(70 + delay_ms).tick();
            assert_eq!(queue.info().ready_count == 2, is_kept, "{delay_ms} ms, {settings:?}");
        }
    }
}

#[test]
fn a_message_that_had_expired_before_the_wait_is_not_delivered() {
    let mut queue = Scenario::new().ttl_ms(5);
    let nothing = Attach { window_messages: 0, ..stream(id("ann"), 1) };
    queue.at(0).attach_as(nothing);
    queue.at(1).send(&["a"]);
    queue.at(6).tick();
    queue.at(10).term(2);
    queue.at(11).attach("ann", 2, 8).expect_empty();
}

#[test]
fn a_full_queue_takes_as_many_more_sends_as_the_absent_consumer_has_room_for() {
    let by_count = QueueSettings { ready_max: 1, ..QueueSettings::default() };
    let mut queue = Scenario::with(by_count);
    queue.at(0).attach("ann", 1, 2);
    queue.at(10).term(2);
    let mut send = || queue.at(20).try_send(Send { messages: vec![message("a")], ..Send::default() }).is_ok();
    assert_eq!([send(), send(), send(), send()], [true, true, true, false]);
}

#[test]
fn the_active_or_higher_consumer_keeps_its_messages_whichever_is_back_first() {
    let single = QueueSettings { single_active: true, resume_ms: 10_000, ..QueueSettings::default() };
    for (settings, priority) in [(single, 0), (QueueSettings::default(), 5)] {
        for is_gone in [false, true] {
            let mut queue = Scenario::with(settings.clone()).ttl_ms(1);
            queue.at(0).attach_as(Attach { priority, ..stream(id("ann"), 1) });
            queue.at(1).attach("bob", 1, 8);
            queue.at(10).term(2);
            queue.at(20).send(&["a", "b"]);
            queue.at(30).attach("bob", 2, 8).expect_empty();
            if is_gone {
                queue.at(10 + PRESENCE_WAIT_MS).tick();
            } else {
                queue.at(3_000).attach_as(Attach { priority, ..stream(id("ann"), 2) });
            }
            queue.delivered(if is_gone { "bob" } else { "ann" }).expect(&["a", "b"]);
        }
    }
}

#[test]
fn an_absent_consumer_holds_up_none_of_its_own_priority() {
    let mut queue = interrupted(QueueSettings::default());
    queue.at(30).attach("bob", 1, 8).expect(&["a", "b"]);
}

#[test]
fn a_consumer_of_a_process_is_listed_until_the_leader_gives_up_on_that_process() {
    let give_up = |node| CommandKind::Detach(NodeProcess::of(of_node(node)).unwrap().end_waits(UID));
    let mut queue = Scenario::new();
    queue.at(0).attach_as(stream(of_node(2), 1));
    queue.at(1).send(&["a"]);
    queue.at(10).term(2);
    queue.at(11).apply(give_up(3));
    assert!(queue.machine.awaits_process(UID) && queue.info().consumers[0].is_attached);
    assert_eq!(queue.machine.awaited_processes().len(), 1);
    queue.at(12).apply(give_up(2));
    assert!(!queue.machine.awaits_process(UID) && !queue.info().consumers[0].is_attached);
    assert_eq!(queue.info().leased_count, 1);
}

#[test]
fn a_late_burst_is_kept_for_a_consumer_that_returns_with_a_full_window() {
    let slow_ttl = QueueSettings { ttl_ms: 200, ..QueueSettings::default() };
    // A message in flight counts towards `length_max`, so that queue would reject the burst.
    let [fast_ttl, by_ready_count, _] = lossy_settings();
    for settings in [fast_ttl, slow_ttl, by_ready_count] {
        let mut queue = Scenario::with(settings);
        queue.at(0).attach("ann", 1, 1);
        queue.at(10).term(2);
        queue.at(15).send(&["a"]);
        let mut tokens = queue.at(20).attach("ann", 2, 1).expect(&["a"]);
        queue.at(30).send(&["b", "c", "d"]);
        for body in ["b", "c", "d"] {
            queue.at(19 + LATE_SENDS_MS).ack("ann", &tokens);
            tokens = queue.delivered("ann").expect(&[body]);
        }
    }
}

#[test]
fn a_late_burst_with_times_to_live_of_its_own_is_kept() {
    let mut queue = Scenario::new();
    queue.at(0).attach("ann", 1, 1);
    queue.at(10).term(2);
    queue.at(20).attach("ann", 2, 1);
    queue.at(30).send(&["a"]);
    let first = queue.delivered("ann").expect(&["a"]);
    queue.at(30).send_as(send_with("b", DeliveryOptions { ttl_ms: 1, ..DeliveryOptions::default() }));
    queue.at(100).ack("ann", &first);
    queue.delivered("ann").expect(&["b"]);
}

#[test]
fn a_consumer_with_a_selector_gets_what_has_waited_for_it() {
    let mut queue = Scenario::new();
    queue.at(0).attach_as(selective("ann", 1));
    queue.at(10).term(2);
    queue.at(20).send_as(send_with("a", DeliveryOptions { ttl_ms: 100, ..DeliveryOptions::default() }));
    queue.at(320).attach_as(selective("ann", 2)).1.expect_empty();
    select(&mut queue, 325, "ann", &[1]).expect(&["a"]);
}

#[test]
fn a_consumer_with_a_selector_catches_up_for_as_long_as_it_keeps_settling() {
    let mut queue = Scenario::new().ttl_ms(1);
    queue.at(0).attach_as(selective("ann", 1));
    queue.at(10).term(2);
    queue.at(20).send(&["a"; 8]);
    queue.at(30).attach_as(Attach { window_messages: 1, ..selective("ann", 2) });
    for sequence in 1..=8 {
        let now_ms = sequence * (CATCH_UP_MS - 50);
        let tokens = select(&mut queue, now_ms, "ann", &[sequence]).expect(&["a"]);
        queue.at(now_ms + 1).ack("ann", &tokens);
    }
}

#[test]
fn a_consumer_that_is_back_holds_up_neither_calls_nor_lower_priorities() {
    let higher = |incarnation| Attach { priority: 5, window_messages: 1, ..stream(of_node(2), incarnation) };
    let mut queue = Scenario::new().ttl_ms(1);
    queue.at(0).attach_as(higher(1));
    queue.at(10).term(2);
    queue.at(20).attach_as(higher(2));
    assert_eq!(queue.machine.next_due_ms(), Some(20 + LATE_SENDS_MS));
    assert!(!queue.machine.awaits_process(UID) && queue.machine.awaited_processes().is_empty());
    queue.at(21).attach("bob", 1, 8);
    queue.at(22).send(&["a", "b", "c"]);
    queue.delivered("bob").expect(&["b", "c"]);
}

#[test]
fn a_long_move_leaves_the_whole_time_to_catch_up() {
    let mut queue = Scenario::new().ttl_ms(1);
    queue.at(0).attach("ann", 1, 1);
    queue.at(10).apply(hand_over(HandOverStep::Close));
    queue.at(5_000).apply(hand_over(HandOverStep::Reopen));
    queue.at(5_001).send(&["a"; 40]);
    let mut tokens = queue.at(5_030).attach("ann", 2, 1).expect(&["a"]);
    queue.restart();
    for now_ms in (5_200..5_000 + PRESENCE_WAIT_MS).step_by(200) {
        queue.at(now_ms).ack("ann", &tokens);
        tokens = queue.delivered("ann").expect(&["a"]);
    }
    queue.at(5_000 + PRESENCE_WAIT_MS).tick();
    assert_eq!(queue.info().ready_count, 0, "but no more than that");
}

/// A queue with an idle consumer, and a message that is due at 1,000 and expires at 1,500.
fn with_delayed_message(level: u32) -> Scenario {
    let mut queue = Scenario::at_level(level, QueueSettings::default());
    queue.at(0).attach("ann", 1, 8);
    let options = DeliveryOptions { delay_ms: Some(1_000), ttl_ms: 500, ..DeliveryOptions::default() };
    queue.at(0).send_as(send_with("a", options));
    queue.at(900).tick();
    queue
}

#[test]
fn a_message_that_was_due_while_there_was_no_leader_waits_for_the_consumer() {
    let level = Feature::Presence.level();
    for (level, term_ms, kept) in [(level, 2_500, 1), (level, 9_000, 1), (level - 1, 2_500, 0)] {
        let mut queue = with_delayed_message(level);
        queue.at(term_ms).term(2);
        assert_eq!((queue.info().ready_count, queue.info().leased_count), (kept, 0));
        queue.restart();
        queue.at(term_ms + 100).attach("ann", 2, 8).expect(&["a"][..kept as usize]);
    }
}

#[test]
fn a_message_that_was_due_during_a_long_move_waits_for_the_consumer() {
    let mut queue = with_delayed_message(Feature::Presence.level());
    queue.at(900).apply(hand_over(HandOverStep::Close));
    queue.at(9_000).apply(hand_over(HandOverStep::Reopen));
    queue.at(9_100).attach("ann", 2, 8).expect(&["a"]);
}

#[test]
fn time_without_a_leader_uses_up_neither_a_wait_nor_its_grace_period() {
    for settings in lossy_settings() {
        for resume_ms in [1_000, 10_000] {
            let mut queue = Scenario::with(QueueSettings { resume_ms, ..settings.clone() });
            queue.at(0).attach("ann", 1, 8);
            queue.at(10).apply(hand_over(HandOverStep::Close));
            queue.at(20).apply(hand_over(HandOverStep::Reopen));
            queue.at(30).send(&["a", "b"]);
            queue.at(5_000).term(2);
            queue.restart();
            queue.at(5_999).attach("ann", 2, 8).expect(&["a", "b"]);
        }
    }
}

#[test]
fn a_message_that_expired_early_in_a_long_outage_is_not_delivered() {
    for (term_ms, kept) in [(1_499 + OVERDUE_KEPT_MS, 1), (1_500 + OVERDUE_KEPT_MS, 0)] {
        let mut queue = with_delayed_message(Feature::Presence.level());
        queue.at(term_ms).term(2);
        assert_eq!(queue.info().ready_count, kept);
    }
}

/// What the leader would pick for a consumer whose selector matches all of the first `count` messages.
fn picked(queue: &Scenario, who: &str, count: u64) -> Vec<u64> {
    let mut matches = MatchSet::default();
    (1..=count).for_each(|sequence| matches.set(0, sequence, true));
    let view = queue.machine.selector_view(UID).unwrap();
    view.pick(&mut matches, id(who), GroupMode::Ordered, 8, 0, &BTreeSet::new())
}

#[test]
fn a_lower_consumer_with_a_selector_gets_only_its_own_groups_while_a_higher_one_is_absent() {
    let mut queue = Scenario::new();
    queue.at(0).attach_as(selective("bob", 2));
    queue.at(1).send(&["g:a"]);
    select(&mut queue, 2, "bob", &[1]).expect(&["a"]);
    queue.at(3).attach_as(Attach { priority: 5, ..selective("ann", 1) });
    let wait = DetachWait::Begin.into();
    let detach = Detach { uid: UID, consumer: id("ann"), incarnation: 1, wait, ..Detach::default() };
    queue.at(10).apply(CommandKind::Detach(detach));
    queue.at(20).send(&["b", "g:c", "g:d"]);
    let (for_stream, for_receive) = (picked(&queue, "bob", 4), picked(&queue, "cyd", 4));
    select(&mut queue, 30, "bob", &[2, 3, 4]).expect(&["c", "d"]);
    assert_eq!((for_stream, for_receive), (vec![3, 4], vec![2]));
    queue.at(40).attach_as(Attach { priority: 5, ..selective("ann", 2) });
    assert_eq!(picked(&queue, "bob", 4), [2]);
}

#[test]
fn a_consumer_with_a_selector_gets_what_was_kept_for_one_that_never_returns() {
    for resume_ms in [1_000, 10_000] {
        let mut queue = Scenario::with(QueueSettings { resume_ms, ..QueueSettings::default() }).ttl_ms(1);
        queue.at(0).attach_as(Attach { priority: 5, ..selective("ann", 1) });
        queue.at(10).term(2);
        queue.at(20).send(&["a", "b"]);
        queue.at(30).attach_as(selective("bob", 2));
        let end_ms = 10 + resume_ms.min(PRESENCE_WAIT_MS);
        queue.at(end_ms).tick();
        queue.restart();
        select(&mut queue, end_ms + 5, "bob", &[1]).expect(&["a"]);
        queue.at(end_ms + CATCH_UP_MS).tick();
        assert_eq!(queue.info().expired_total, 1);
    }
}

#[test]
fn an_absent_consumer_without_a_selector_holds_up_none_with_one() {
    let mut queue = Scenario::new();
    queue.at(0).attach_as(Attach { priority: 5, ..stream(id("ann"), 1) });
    queue.at(10).term(2);
    queue.at(20).send(&["a"]);
    queue.at(30).attach_as(selective("bob", 2));
    assert_eq!(picked(&queue, "bob", 1), [1]);
    select(&mut queue, 40, "bob", &[1]).expect(&["a"]);
}

#[test]
fn an_absent_consumer_is_listed_as_the_active_one_only_if_the_leader_watches_its_process() {
    for (first, active) in [(of_node(2), of_node(2)), (id("ann"), id("bob"))] {
        let mut queue = Scenario::with(QueueSettings { single_active: true, ..QueueSettings::default() });
        queue.at(0).attach_as(stream(first, 1));
        queue.at(1).attach("bob", 1, 8);
        queue.at(10).term(2);
        queue.at(20).attach("bob", 2, 8);
        let listed = queue.info().consumers.into_iter().filter(|one| one.is_attached && !one.is_standby);
        assert_eq!(listed.map(|one| one.consumer).collect::<Vec<_>>(), [active]);
    }
}
