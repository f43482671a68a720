//! A time to live whose changes apply to the messages that wait.

use phalanx_state_machine::command::{DeliveryOptions, NewMessage, QueueSettings, Send};

use super::scenario::{Scenario, grouped};

fn with_ttl(ttl_ms: u64) -> Scenario {
    Scenario::with(QueueSettings { ttl_ms, ttl_retroactive: true, ..QueueSettings::default() })
}

#[test]
fn a_longer_or_shorter_time_counts_from_each_send_also_after_a_restart() {
    for (before_ms, after_ms) in [(100, 500), (900, 500), (0, 500)] {
        let mut queue = with_ttl(before_ms);
        queue.at(1).send(&["m1"]);
        queue.at(2).send(&["m2"]);
        queue.restart();
        queue.change(|settings| settings.ttl_ms = after_ms);
        queue.at(501).receive("ann", 9).expect(&["m2"]);
        assert_eq!(queue.info().expired_total, 1);
    }
}

#[test]
fn a_message_keeps_its_own_time_beside_those_that_follow_the_queue() {
    for (ttl_ms, now_ms, left) in [(10, 11, "own"), (900, 51, "open"), (0, 9_000, "open")] {
        let mut queue = with_ttl(100);
        let options = DeliveryOptions { ttl_ms: 50, ..DeliveryOptions::default() };
        let own = NewMessage { options: Some(Box::new(options)), ..grouped("own") };
        queue.at(1).try_send(Send { messages: vec![own, grouped("open")], ..Send::default() }).unwrap();
        queue.change(|settings| settings.ttl_ms = ttl_ms);
        queue.at(now_ms).receive("ann", 9).expect(&[left]);
    }
}

#[test]
fn messages_still_expire_after_an_older_client_has_cleared_the_setting() {
    let mut queue = with_ttl(100);
    queue.at(1).send(&["m1"]);
    queue.change(|settings| settings.ttl_retroactive = false);
    queue.at(50).send(&["m2"]);
    queue.at(101).receive("ann", 9).expect(&["m2"]);
}
