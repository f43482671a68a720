//! A limit on the messages that wait for a consumer.

use phalanx_levels::Feature;
use phalanx_state_machine::command::{DeliveryOptions, NewMessage, Overflow, QueueSettings, Send};
use phalanx_state_machine::reply::Rejection;

use super::scenario::{Scenario, grouped};

fn limited(ready_max: u64, overflow: Overflow) -> Scenario {
    Scenario::with(QueueSettings { ready_max, overflow: overflow.into(), ..QueueSettings::default() })
}

fn one(text: &str, options: DeliveryOptions) -> Send {
    let message = NewMessage { options: Some(Box::new(options)), ..grouped(text) };
    Send { messages: vec![message], ..Send::default() }
}

#[test]
fn consumers_are_served_first_and_what_they_hold_does_not_count() {
    let mut queue = limited(1, Overflow::DropOldest);
    queue.at(0).attach("ann", 1, 2).expect_empty();
    queue.at(1).send(&["m1", "m2", "m3", "m4"]);
    queue.delivered("ann").expect(&["m1", "m2"]);
    queue.restart();
    queue.at(2).send(&["m5"]);
    assert_eq!(queue.info().dropped_total, 2);
    queue.at(3).receive("bob", 9).expect(&["m5"]);
}

#[test]
fn with_a_limit_of_zero_a_message_is_delivered_at_once_or_never() {
    let mut queue = limited(0, Overflow::DropOldest);
    queue.change(|settings| settings.ready_max_zero = true);
    queue.at(0).attach("ann", 1, 1);
    queue.restart();
    queue.at(1).send(&["m1", "m2", "m3"]);
    queue.delivered("ann").expect(&["m1"]);
    assert_eq!((queue.info().ready_count, queue.info().dropped_total), (0, 2));
}

#[test]
fn dead_letters_on_their_way_refuse_sends_only_when_they_pile_up() {
    let mut queue = limited(1, Overflow::DeadLetterOldest);
    queue.change(|settings| settings.dead_letter_uid = 9);
    for text in ["m1", "m2", "m3", "m4"] {
        queue.at(1).send(&[text]);
    }
    assert_eq!(queue.info().leaving_count, 3);
    queue.at(2).receive("ann", 9).expect(&["m4"]);
    queue.at(3).send(&vec!["more"; 16_382]);
    let refused = queue.at(4).try_send(one("last", DeliveryOptions::default()));
    assert_eq!(refused, Err(Rejection::QueueFull("its own dead letters wait to leave".into())));
}

#[test]
fn delayed_and_parked_messages_neither_count_nor_make_room() {
    let mut queue = limited(1, Overflow::DropOldest);
    queue.change(|settings| settings.max_deliveries = 1);
    queue
        .at(0)
        .send_as(one("later", DeliveryOptions { delay_ms: Some(1_000), ..DeliveryOptions::default() }));
    queue.at(1).send(&["failing"]);
    let token = queue.at(2).receive("ann", 1).expect(&["failing"]);
    queue.at(3).nack("ann", &token, 0);
    queue.at(4).send(&["m3", "m4"]);
    assert_eq!(queue.info().parked_count, 1);
    queue.at(5).receive("ann", 9).expect(&["m4"]);
    queue.at(1_000).receive("ann", 9).expect(&["later"]);
}

#[test]
fn the_message_that_would_be_delivered_next_makes_room() {
    let mut queue = limited(2, Overflow::DropOldest);
    queue.at(0).send(&["m1"]);
    queue.at(1).send_as(one("urgent", DeliveryOptions { priority: 5, ..DeliveryOptions::default() }));
    queue.at(2).send(&["m3"]);
    queue.at(3).receive("ann", 9).expect(&["m1", "m3"]);
}

#[test]
fn the_backlog_of_a_held_group_does_not_push_out_newer_messages() {
    let mut queue = limited(2, Overflow::DropOldest);
    queue.at(0).send(&["a:a1"]);
    let held = queue.at(1).receive("ann", 1).expect(&["a1"]);
    queue.at(2).send(&["a:a2", "a:a3", "b:b1"]);
    queue.at(3).ack("ann", &held);
    queue.at(4).receive("ann", 9).expect(&["a3", "b1"]);
}

#[test]
fn a_queue_that_refuses_sends_keeps_what_returns() {
    let mut queue = limited(1, Overflow::Reject);
    queue.at(0).send(&["m1"]);
    let refused = queue.at(1).try_send(one("m2", DeliveryOptions::default()));
    assert_eq!(refused, Err(Rejection::QueueFull("1 of 1 ready messages".into())));
    let held = queue.at(2).receive("ann", 1).expect(&["m1"]);
    queue.at(3).send(&["m3"]);
    queue.at(4).nack("ann", &held, 0);
    queue.at(5).receive("ann", 9).expect(&["m1", "m3"]);
}

/// Payloads with bodies of two bytes, and a content type.
const M1: &str = "\n\x02m1\x1a\x04text";
const M2: &str = "\n\x02m2\x1a\x04text";
const M3: &str = "\n\x02m3";

/// With room for two of them.
fn limited_by_bytes(overflow: Overflow) -> Scenario {
    let mut queue = limited(0, overflow);
    queue.change(|settings| settings.ready_bytes_max = 4);
    queue.at(0).send_as(one(M1, DeliveryOptions { delay_ms: Some(1_000), ..DeliveryOptions::default() }));
    queue.at(1).send(&[M1, M2]);
    queue.at(2).receive("ann", 2).expect(&[M1, M2]);
    queue.restart();
    queue
}

#[test]
fn the_bytes_of_held_and_delayed_messages_push_nothing_out() {
    let mut queue = limited_by_bytes(Overflow::DropOldest);
    queue.at(3).send(&[M1, M2, M3]);
    queue.at(4).receive("bob", 9).expect(&[M2, M3]);
    assert_eq!(queue.info().dropped_total, 1);
}

#[test]
fn only_the_bodies_of_ready_messages_refuse_a_send() {
    let mut queue = limited_by_bytes(Overflow::Reject);
    queue.at(3).send(&[M1, M2, "\x1a\x07no body"]);
    queue.restart();
    let refused = queue.at(4).try_send(one(M3, DeliveryOptions::default()));
    assert_eq!(refused, Err(Rejection::QueueFull("4 of 4 ready bytes".into())));
}

#[test]
fn a_high_priority_is_not_evicted_for_earlier_messages_of_its_batch() {
    const LARGE: &str = "\n\x05large";
    let cases: [(u32, &[&str]); 2] = [
        (Feature::EvictionByArrival.level(), &[M3, LARGE]),
        (Feature::EvictionByArrival.level() - 1, &[LARGE]),
    ];
    for (level, kept) in cases {
        let overflow = Overflow::DropOldest.into();
        let settings = QueueSettings { ready_bytes_max: 7, overflow, ..QueueSettings::default() };
        let mut queue = Scenario::at_level(level, settings);
        let mut messages = vec![grouped(LARGE), grouped(LARGE)];
        messages.extend(one(M3, DeliveryOptions { priority: 1, ..DeliveryOptions::default() }).messages);
        queue.at(1).send_as(Send { messages, ..Send::default() });
        queue.at(2).receive("ann", 9).expect(kept);
    }
}

#[test]
fn a_queue_that_evicts_only_ready_messages_refuses_what_exceeds_its_size() {
    let mut queue = limited_by_bytes(Overflow::DropOldest);
    queue.change(|settings| {
        settings.evicts_only_ready = true;
        settings.bytes_max = 40;
        settings.body_bytes_max = 16;
    });
    queue.at(3).send(&[M1]);
    queue.restart();
    let refused = queue.at(4).try_send(one(M2, DeliveryOptions::default()));
    assert_eq!(refused, Err(Rejection::QueueFull("40 of 40 bytes".into())));
    assert_eq!(queue.info().dropped_total, 0);
    queue.change(|settings| settings.bytes_max = 54);
    queue.at(5).send(&[M2, M3]);
    queue.at(6).receive("bob", 9).expect(&[M2, M3]);
}
