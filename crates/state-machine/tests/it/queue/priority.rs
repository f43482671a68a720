//! Priorities: of all messages that could be delivered the highest comes first. The order in a group stays.

use phalanx_levels::Feature;
use phalanx_state_machine::command::{
    DeliveryOptions, NewMessage, QueueSettings, Send, SettleAction, SettleItem, TokenRange,
};
use phalanx_state_machine::reply::Rejection;

use super::scenario::{Scenario, grouped};

/// Messages written as `priority text`, or as a text alone.
fn with_priorities(texts: &[&str]) -> Send {
    let message = |text: &&str| {
        let Some((priority, text)) = text.split_once(' ') else { return grouped(text) };
        let terms = DeliveryOptions { priority: priority.parse().unwrap(), ..DeliveryOptions::default() };
        NewMessage { options: Some(Box::new(terms)), ..grouped(text) }
    };
    Send { messages: texts.iter().map(message).collect(), ..Send::default() }
}

#[test]
fn a_higher_priority_comes_first_and_in_order_within_one() {
    let mut queue = Scenario::new();
    queue.at(0).send_as(with_priorities(&["m1", "1 m2", "31 m3", "m4", "1 m5"]));
    queue.restart();
    assert_eq!(queue.info().offered, [(31, 0), (1, 0), (0, 0)]);
    queue.at(1).receive("ann", 9).expect(&["m3", "m2", "m5", "m1", "m4"]);
}

#[test]
fn a_returned_message_goes_back_to_its_own_place() {
    let mut queue = Scenario::new();
    queue.at(0).send_as(with_priorities(&["m1", "5 m2", "5 m3"]));
    let tokens = queue.at(1).receive("ann", 2).expect(&["m2", "m3"]);
    queue.restart();
    queue.at(2).nack("ann", &tokens[..1], 0);
    queue.at(3).send_as(with_priorities(&["5 m4", "6 m5"]));
    queue.at(4).receive("ann", 9).expect(&["m5", "m2", "m4", "m1"]);
}

#[test]
fn priorities_order_the_heads_of_groups_and_never_a_group_itself() {
    let mut queue = Scenario::new();
    queue.at(0).send_as(with_priorities(&["a:a1", "9 a:a2", "3 b:b1", "b:b2", "2 c1"]));
    // The next message of a group that ann holds competes with the first messages of the others.
    queue.at(1).receive("ann", 9).expect(&["b1", "c1", "a1", "a2", "b2"]);
}

#[test]
fn a_stream_gets_the_highest_first_as_its_window_opens() {
    let mut queue = Scenario::new();
    let first = queue.at(0).attach("ann", 1, 1);
    first.expect_empty();
    queue.at(1).send_as(with_priorities(&["low", "7 high", "8 higher"]));
    let mut tokens = queue.delivered("ann").expect(&["higher"]);
    for expected in ["high", "low"] {
        queue.at(2).ack("ann", &tokens);
        tokens = queue.delivered("ann").expect(&[expected]);
    }
}

#[test]
fn a_strict_queue_is_one_group_that_priorities_do_not_reorder() {
    let mut queue = Scenario::with(QueueSettings { strict: true, delay_ms: 5, ..QueueSettings::default() });
    queue.at(0).send_as(with_priorities(&["m1", "9 m2"]));
    queue.at(5).receive("ann", 9).expect(&["m1", "m2"]);
}

#[test]
fn a_delayed_message_has_its_priority_when_it_is_due() {
    let mut queue = Scenario::new();
    let mut later = with_priorities(&["9 later"]);
    later.messages[0].options.as_mut().unwrap().delay_ms = Some(10);
    queue.at(0).send_as(later);
    queue.at(0).send_as(with_priorities(&["m1", "m2"]));
    queue.at(1).receive("ann", 1).expect(&["m1"]);
    queue.restart();
    queue.at(10).receive("ann", 2).expect(&["later", "m2"]);
}

#[test]
fn a_priority_beyond_the_highest_is_refused() {
    for (level, sent, highest) in [(9, "32 m1", "31"), (10, "256 m1", "255")] {
        let mut queue = Scenario::at_level(level, QueueSettings::default());
        let refused = queue.at(0).try_send(with_priorities(&[sent]));
        assert!(matches!(refused, Err(Rejection::Invalid(text)) if text.contains(highest)));
    }
}

#[test]
fn all_priorities_of_a_byte_are_distinct() {
    let mut queue = Scenario::new();
    queue.at(0).send_as(with_priorities(&["m1", "31 m2", "32 m3", "128 g:m4", "255 m5"]));
    queue.restart();
    queue.at(1).receive("ann", 9).expect(&["m5", "m4", "m3", "m2", "m1"]);
    queue.restart();
}

#[test]
fn after_a_burst_by_priority_the_oldest_message_has_its_turn() {
    let mut queue = Scenario::with(QueueSettings { priority_burst: 2, ..QueueSettings::default() });
    queue.at(0).send_as(with_priorities(&["m1", "m2", "m3", "1 h1", "1 h2", "1 h3", "1 h4", "1 h5"]));
    queue.at(1).receive("ann", 2).expect(&["h1", "h2"]);
    queue.restart();
    let held = queue.at(2).receive("ann", 1).expect(&["m1"]);
    queue.at(3).nack("ann", &held, 0);
    queue.at(4).attach("bob", 1, 9).expect(&["m1", "h3", "h4", "m2", "h5", "m3"]);
}

#[test]
fn a_released_message_goes_first_without_using_a_turn_only_if_it_was_seen() {
    let level = Feature::SeenReleases.level();
    let unseen = ["h3", "h4", "m1", "m2"];
    for (level, seen, order) in
        [(level, true, ["m1", "h3", "h4", "m2"]), (level, false, unseen), (level - 1, true, unseen)]
    {
        let mut queue =
            Scenario::at_level(level, QueueSettings { priority_burst: 2, ..QueueSettings::default() });
        queue.at(0).send_as(with_priorities(&["m1", "m2", "1 h1", "1 h2", "1 h3", "1 h4"]));
        let token = queue.at(1).receive("ann", 3).expect(&["h1", "h2", "m1"])[2];
        let tokens = vec![TokenRange { first: token, last: token }];
        let release =
            SettleItem { action: SettleAction::Release.into(), tokens, seen, ..SettleItem::default() };
        queue.at(2).settle_item("ann", release);
        queue.restart();
        queue.at(3).attach("bob", 1, 9).expect(&order);
    }
}
