//! `single_active`: which consumer is active, and which one is next.

use phalanx_state_machine::command::{Attach, QueueSettings};

use super::scenario::{Received, Scenario, id};

fn single() -> Scenario {
    Scenario::with(QueueSettings { single_active: true, ..QueueSettings::default() })
}

impl Scenario {
    fn join(&mut self, now_ms: u64, who: &str, priority: u32) -> Received {
        let (window_messages, window_bytes) = (2, 1 << 20);
        let attach = Attach {
            consumer: id(who),
            incarnation: now_ms + 1,
            window_messages,
            window_bytes,
            priority,
            ..Attach::default()
        };
        self.at(now_ms).attach_as(attach).1
    }

    /// Which consumers are active, by the listing.
    fn active(&self) -> Vec<u32> {
        let consumers = self.info().consumers;
        consumers.iter().filter(|one| one.is_attached && !one.is_standby).map(|one| one.priority).collect()
    }
}

#[test]
fn one_consumer_gets_everything_and_when_it_leaves_the_next_that_came() {
    let mut queue = single();
    for (now_ms, who) in [(0, "ann"), (1, "bob"), (2, "cat")] {
        queue.join(now_ms, who, 0).expect_empty();
    }
    queue.at(3).send(&["m1", "m2", "m3"]);
    queue.delivered("ann").expect(&["m1", "m2"]);
    queue.delivered("bob").expect_empty();
    queue.restart();
    queue.at(4).detach("ann", 1, true);
    queue.delivered("bob").expect(&["m1", "m2"]);
    // It comes back, behind the others.
    queue.join(5, "ann", 0).expect_empty();
    queue.at(6).detach("bob", 2, true);
    queue.delivered("cat").expect(&["m1", "m2"]);
}

#[test]
fn a_lost_consumer_is_waited_for_a_second_and_then_the_next_begins() {
    let mut queue = single();
    queue.join(0, "ann", 0).expect_empty();
    queue.join(1, "bob", 0).expect_empty();
    queue.at(2).send(&["m1"]);
    queue.at(10).detach("ann", 1, false);
    queue.delivered("bob").expect_empty();
    assert_eq!(queue.machine.next_due_ms(), Some(1_010));
    queue.at(1_010).tick();
    assert_eq!(queue.delivered("bob").only("m1").attempt, 2);
}

#[test]
fn the_active_consumer_stays_it_after_a_change_of_leader_if_it_is_back_soon() {
    for (level, absent_ms, active) in [(10, 1_999, "ann"), (10, 2_000, "bob"), (9, 2, "bob")] {
        let settings = QueueSettings { single_active: true, resume_ms: 10_000, ..QueueSettings::default() };
        let mut queue = Scenario::at_level(level, settings);
        queue.join(0, "ann", 0).expect_empty();
        queue.join(1, "bob", 0).expect_empty();
        queue.at(100).term(2);
        queue.join(101, "bob", 0).expect_empty();
        queue.restart();
        queue.join(100 + absent_ms, "ann", 0).expect_empty();
        queue.at(5_000).send(&["m1"]);
        queue.delivered(active).expect(&["m1"]);
    }
}

#[test]
fn a_higher_priority_takes_over_when_the_other_has_finished_what_it_had() {
    let mut queue = single();
    queue.join(0, "spare", 1).expect_empty();
    queue.at(1).send(&["m1", "m2", "m3", "m4"]);
    let held = queue.delivered("spare").expect(&["m1", "m2"]);
    queue.join(2, "first", 5).expect_empty();
    assert_eq!(queue.active(), [5]);
    queue.at(3).ack("spare", &held[..1]);
    assert!(queue.effects.is_empty(), "one message is still in the other's hand");
    queue.restart();
    queue.at(4).ack("spare", &held[1..]);
    queue.delivered("first").expect(&["m3", "m4"]);
}

#[test]
fn whoever_stood_by_is_served_when_the_setting_is_taken_back() {
    let mut queue = single();
    queue.join(0, "ann", 0).expect_empty();
    queue.join(1, "bob", 0).expect_empty();
    queue.at(2).send(&["m1", "m2", "m3"]);
    queue.delivered("ann").expect(&["m1", "m2"]);
    queue.change(|settings| settings.single_active = false);
    queue.delivered("bob").expect(&["m3"]);
}

#[test]
fn a_receive_gets_something_while_nobody_is_attached_and_no_other_has_anything() {
    let mut queue = single();
    queue.at(0).send(&["m1", "m2"]);
    let held = queue.at(1).receive("ann", 1).expect(&["m1"]);
    queue.at(2).receive("bob", 1).expect_empty();
    queue.at(3).ack("ann", &held);
    assert!(queue.has_woken_any(), "others may try again");
    queue.at(4).receive("bob", 1).expect(&["m2"]);
    let mut queue = single();
    queue.join(0, "cat", 0).expect_empty();
    queue.at(1).send(&["m1", "m2", "m3"]);
    assert!(!queue.has_woken_any());
    queue.at(2).receive("bob", 1).expect_empty();
}

#[test]
fn shared_receives_are_served_beside_a_consumer_that_has_the_queue_alone() {
    for exclusive in [false, true] {
        let mut queue = Scenario::with(QueueSettings {
            exclusive,
            single_active: !exclusive,
            shared_receives: true,
            ..QueueSettings::default()
        });
        queue.at(0).send(&["m1", "m2", "m3", "m4"]);
        queue.at(1).receive("bob", 1).expect(&["m1"]);
        let held = queue.at(2).attach("ann", 1, 1).expect(&["m2"]);
        queue.at(3).receive("cid", 1).expect(&["m3"]);
        queue.at(4).ack("ann", &held);
        queue.delivered("ann").expect(&["m4"]);
    }
}
