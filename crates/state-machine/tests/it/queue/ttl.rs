//! Time to live: an expired message is delivered to nobody, and a leased one does not expire.

use phalanx_state_machine::command::{DeliveryOptions, NewMessage, QueueSettings, Send};
use phalanx_state_machine::reply::SettleResult;

use super::scenario::{Scenario, grouped};

/// `group:body`, with a time to live of its own.
fn message_with_ttl(text: &str, ttl_ms: u64) -> NewMessage {
    NewMessage {
        options: Some(Box::new(DeliveryOptions { ttl_ms, ..DeliveryOptions::default() })),
        ..grouped(text)
    }
}

fn with_ttl(ttl_ms: u64) -> Scenario {
    Scenario::with(QueueSettings { ttl_ms, ..QueueSettings::default() })
}

impl Scenario {
    fn send_messages(&mut self, now_ms: u64, messages: Vec<NewMessage>) {
        self.at(now_ms).send_as(Send { messages, ..Send::default() });
    }
}

#[test]
fn of_two_times_to_live_the_shorter_one_counts_and_the_group_goes_on() {
    let mut queue = with_ttl(100);
    queue.send_messages(
        0,
        vec![message_with_ttl("a:short", 50), message_with_ttl("a:long", 500), grouped("a:queue's")],
    );
    queue.restart();
    assert_eq!(queue.machine.next_due_ms(), Some(50));
    queue.at(49).receive("ann", 1).expect(&["short"]);
    queue.at(50).ack("ann", &[1]);
    queue.at(99).receive("ann", 1).expect(&["long"]);
    // A leased message does not expire.
    queue.at(100).receive("ann", 9).expect_empty();
    assert_eq!((queue.info().expired_total, queue.info().leased_count), (1, 1));
    assert_eq!(queue.at(200).ack("ann", &[2]), [SettleResult::Acked]);
    assert_eq!(queue.info().group_count, 0);
}

#[test]
fn a_message_that_is_returned_past_its_time_is_delivered_to_nobody() {
    let mut queue = with_ttl(100);
    queue.at(0).attach("ann", 1, 1);
    queue.at(0).send(&["m1"]);
    queue.at(90).send(&["m2"]);
    let first = queue.delivered("ann").0.len();
    assert_eq!(first, 0, "the window is full");
    queue.at(150).nack("ann", &[1], 0);
    queue.delivered("ann").expect_empty();
    queue.restart();
    assert_eq!(queue.machine.next_due_ms(), Some(100), "what is past its time is taken out at once");
    queue.at(151).tick();
    queue.delivered("ann").expect(&["m2"]);
    assert_eq!(queue.info().expired_total, 1);
}

#[test]
fn the_time_of_a_delayed_message_begins_when_it_is_due() {
    let mut queue = Scenario::new();
    let terms = DeliveryOptions { delay_ms: Some(100), ttl_ms: 10, ..DeliveryOptions::default() };
    let message = |text| NewMessage { options: Some(Box::new(terms)), ..grouped(text) };
    queue.send_messages(0, vec![message("m1"), message("m2")]);
    queue.at(105).receive("ann", 1).expect(&["m1"]);
    queue.at(110).receive("ann", 1).expect_empty();
    assert_eq!(queue.info().expired_total, 1);
}

#[test]
fn a_change_of_the_queues_time_to_live_is_for_what_is_sent_from_then_on() {
    let mut queue = Scenario::new();
    queue.at(0).send(&["m1"]);
    queue = queue.ttl_ms(10);
    queue.at(1).send(&["m2"]);
    queue.at(1_000).receive("ann", 9).expect(&["m1"]);
}
