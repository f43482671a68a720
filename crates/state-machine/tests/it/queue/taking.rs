//! A transaction takes a message that waits, wherever it is in its group.

use phalanx_levels::Feature;
use phalanx_state_machine::command::{
    CommandKind, DeleteMessages, QueueSettings, Send, SettleAction, Transaction,
};
use phalanx_state_machine::reply::{Rejection, Reply};

use super::scenario::{Scenario, UID, grouped, id};

/// Takes messages, and sends one to the same queue.
fn replace(queue: &mut Scenario, sequences: &[u64], new: &str) -> Reply {
    let takes = vec![DeleteMessages { uid: UID, sequences: sequences.to_vec(), end_reason: 0 }];
    let sends = vec![Send { uid: UID, messages: vec![grouped(new)], ..Send::default() }];
    let transaction =
        Transaction { uid: UID, request: Some(id(new)), takes, sends, ..Transaction::default() };
    queue.at(0).apply(CommandKind::Transaction(transaction))
}

#[test]
fn a_message_leaves_the_middle_of_a_held_group_which_keeps_its_holder_and_order() {
    let mut queue = Scenario::new();
    queue.at(0).send(&["a:1", "a:2", "a:3", "a:4"]);
    queue.at(0).receive("ann", 1).expect(&["1"]);
    assert!(matches!(replace(&mut queue, &[3], "a:new"), Reply::Transacted { repeated: false, .. }));
    queue.restart();
    assert!(matches!(replace(&mut queue, &[3], "a:new"), Reply::Transacted { repeated: true, .. }));
    queue.at(0).receive("bob", 9).expect_empty();
    queue.at(0).receive("ann", 9).expect(&["2", "4", "new"]);
}

#[test]
fn delayed_and_parked_messages_can_be_taken_and_their_groups_go_on() {
    let mut queue = Scenario::new();
    queue.at(0).send(&["a:waits", "parked", "a:behind"]);
    let tokens = queue.at(0).receive("ann", 2).expect(&["waits", "parked"]);
    queue.at(0).nack("ann", &tokens[..1], 60_000);
    queue.at(0).settle("ann", SettleAction::Defer, &tokens[1..]);
    assert!(matches!(replace(&mut queue, &[1, 2], "new"), Reply::Transacted { .. }));
    assert_eq!((queue.info().delayed_count, queue.info().parked_count), (0, 0));
    queue.at(0).receive("bob", 9).expect(&["behind", "new"]);
}

#[test]
fn a_refused_take_changes_nothing() {
    let mut queue = Scenario::with(QueueSettings { length_max: 3, ..QueueSettings::default() });
    queue.at(0).send(&["held", "waits"]);
    queue.at(0).receive("ann", 1).expect(&["held"]);
    let before = queue.machine.digest();
    for (sequences, why) in [([2, 1], "message 1 is in flight"), ([2, 7], "message 7 is not in the queue")] {
        assert_eq!(replace(&mut queue, &sequences, "new"), Reply::Rejected(Rejection::Invalid(why.into())));
        assert_eq!(queue.machine.digest(), before);
    }
    queue.at(0).send(&["fills"]);
    let before = queue.machine.digest();
    assert!(matches!(replace(&mut queue, &[2], "new"), Reply::Rejected(Rejection::QueueFull(_))));
    assert_eq!(queue.machine.digest(), before);
}

#[test]
fn below_its_feature_level_a_take_refuses_the_whole_transaction() {
    let mut queue = Scenario::at_level(Feature::Take.level() - 1, QueueSettings::default());
    queue.at(0).send(&["old"]);
    assert_eq!(replace(&mut queue, &[1], "new"), Reply::Rejected(Rejection::Unsupported));
    queue.at(0).receive("ann", 9).expect(&["old"]);
}
