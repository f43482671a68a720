//! Consumers that only settle what they have, and those that come behind all others.

use phalanx_levels::Feature;
use phalanx_state_machine::command::{Attach, CommandKind, QueueSettings, SetWindow};
use phalanx_state_machine::reply::{Rejection, Reply, SettleResult};

use super::scenario::{Scenario, UID, id};

fn stream(who: &str, incarnation: u64) -> Attach {
    Attach {
        uid: UID,
        consumer: id(who),
        incarnation,
        window_messages: 1,
        window_bytes: 1 << 20,
        ..Attach::default()
    }
}

fn retire(who: &str) -> CommandKind {
    CommandKind::SetWindow(SetWindow {
        uid: UID,
        consumer: id(who),
        incarnation: 1,
        window_messages: 9,
        window_bytes: 1 << 20,
        retire: true,
    })
}

#[test]
fn a_retired_consumer_makes_way_and_keeps_its_lease_over_a_change_of_leaders() {
    for (single_active, exclusive) in [(true, false), (false, true), (false, false)] {
        let mut queue =
            Scenario::with(QueueSettings { single_active, exclusive, ..QueueSettings::default() });
        let alone = |who, incarnation| Attach { exclusive: true, ..stream(who, incarnation) };
        queue.at(0).send(&["m1", "m2", "m3"]);
        let held = queue.at(1).attach_as(alone("ann", 1)).1.expect(&["m1"]);
        queue.at(2).apply(retire("ann"));
        queue.delivered("ann").expect_empty();
        queue.at(3).attach_as(alone("bob", 1)).1.expect(&["m2"]);
        queue.restart();
        queue.at(4).term(9);
        queue.at(5).attach_as(Attach { retired: true, received_through: held[0], ..alone("ann", 2) });
        let refused = queue.at(6).apply(CommandKind::Attach(stream("cat", 1)));
        assert_eq!(refused, Reply::Rejected(Rejection::Exclusive));
        assert_eq!(queue.at(7).ack("ann", &held), [SettleResult::Acked]);
        queue.delivered("ann").expect_empty();
    }
}

#[test]
fn an_auto_delete_queue_ends_when_its_last_consumer_retires() {
    for level in [Feature::RetiredConsumers.level() - 1, Feature::RetiredConsumers.level()] {
        let mut queue =
            Scenario::at_level(level, QueueSettings { auto_delete: true, ..QueueSettings::default() });
        queue.at(0).send(&["m1", "m2"]);
        queue.at(1).attach("ann", 1, 1).expect(&["m1"]);
        queue.at(1).attach("bob", 1, 1).expect(&["m2"]);
        let late = CommandKind::Attach(stream("cat", 1));
        let replies = queue.at(2).apply_all(vec![retire("ann"), retire("bob"), late]).replies;
        assert_eq!(replies[..2], [Reply::Done, Reply::Done]);
        assert_eq!(
            replies[2] == Reply::Rejected(Rejection::QueueGone),
            level == Feature::RetiredConsumers.level()
        );
        queue.restart();
    }
}

#[test]
fn a_retired_consumer_of_an_earlier_queue_does_not_delete_this_one() {
    let mut queue = Scenario::with(QueueSettings { auto_delete: true, ..QueueSettings::default() });
    queue.at(0).send(&["new"]);
    let reply = queue.at(1).apply(CommandKind::Attach(Attach { retired: true, ..stream("ann", 2) }));
    assert!(matches!(reply, Reply::Rejected(Rejection::Invalid(_))), "{reply:?}");
    queue.at(60_000).receive("bob", 1).expect(&["new"]);
}

#[test]
fn a_negative_priority_comes_behind_the_default() {
    for single_active in [false, true] {
        let mut queue = Scenario::with(QueueSettings { single_active, ..QueueSettings::default() });
        for (who, negative_priority) in [("ann", u32::MAX), ("bob", 1), ("cat", 0)] {
            queue.at(0).attach_as(Attach { negative_priority, window_messages: 2, ..stream(who, 1) });
        }
        queue.restart();
        queue.at(1).send(&["m1", "m2", "m3"]);
        queue.delivered("cat").expect(&["m1", "m2"]);
        assert_eq!(queue.delivered("bob").0.len(), usize::from(!single_active));
        queue.delivered("ann").expect_empty();
    }
}
