//! Queues that expire when nobody uses them, and queues for one consumer.

use phalanx_state_machine::command::{
    Attach, CommandKind, Detach, EndIf, QueueSettings, Receive, Redeclare, SettleAction, Tick, Transferred,
};
use phalanx_state_machine::reply::{Rejection, Reply, SettleResult};

use super::scenario::{Scenario, UID, id};

const EXPIRES_MS: u64 = 1_000;

fn expiring() -> Scenario {
    Scenario::with(QueueSettings { expires_ms: EXPIRES_MS, resume_ms: 100, ..QueueSettings::default() })
}

fn attach(name: &str, incarnation: u64) -> CommandKind {
    let attach =
        Attach { uid: UID, consumer: id(name), incarnation, window_messages: 1, ..Attach::default() };
    CommandKind::Attach(attach)
}

fn detach(name: &str, incarnation: u64) -> CommandKind {
    CommandKind::Detach(Detach {
        uid: UID,
        consumer: id(name),
        incarnation,
        clean: true,
        ..Detach::default()
    })
}

fn receive(name: &str, request: &str) -> CommandKind {
    let (consumer, request) = (id(name), id(request));
    CommandKind::Receive(Receive { uid: UID, consumer, request, messages_max: 1, ..Receive::default() })
}

#[test]
fn a_queue_ends_when_it_has_not_been_used_for_long_enough() {
    let mut queue = expiring();
    queue.at(500).send(&["m1", "m2"]);
    // A receive counts as use, a send does not.
    assert!(matches!(queue.at(900).apply(receive("ann", "r1")), Reply::Received { .. }));
    // So does a receive that finds nothing.
    assert!(matches!(queue.at(1_800).apply(receive("ann", "r2")), Reply::Received { .. }));
    queue.at(2_799).apply(CommandKind::Tick(Tick {}));
    assert_eq!(queue.machine.next_expired(), None);
    // A stream counts as use for as long as it lasts.
    assert!(matches!(queue.at(2_799).apply(attach("bob", 1)), Reply::Attached { .. }));
    queue.at(50_000).apply(CommandKind::Tick(Tick {}));
    queue.restart();
    assert_eq!(queue.machine.next_expired(), None);
    assert_eq!(queue.at(60_000).apply(detach("bob", 1)), Reply::Done);
    queue.at(60_999).apply(CommandKind::Tick(Tick {}));
    queue.restart();
    assert_eq!(queue.machine.next_expired(), None);
    queue.at(61_000).apply(CommandKind::Tick(Tick {}));
    let (uid, namespace, name, _) = queue.machine.next_expired().expect("its time is over");
    assert_eq!((uid, namespace.as_str(), name.as_str()), (UID, "default", "orders"));
}

#[test]
fn a_queue_never_expires_too_soon_after_a_receive_that_found_nothing() {
    for last_ms in [10, 11, 110, 111, 249] {
        let mut queue = expiring();
        queue.at(10).receive("ann", 1).expect_empty();
        queue.at(last_ms).receive("ann", 1).expect_empty();
        queue.restart();
        queue.at(last_ms + EXPIRES_MS - 1).tick();
        assert_eq!(queue.machine.next_expired(), None, "{last_ms}");
        queue.at(last_ms + EXPIRES_MS + EXPIRES_MS / 10).tick();
        assert!(queue.machine.next_expired().is_some(), "{last_ms}");
    }
}

#[test]
fn a_queue_waits_for_its_consumer_after_a_change_of_leaders() {
    let mut queue = expiring();
    queue.change(|settings| settings.resume_ms = 5_000);
    queue.at(1).attach("ann", 1, 1).expect_empty();
    queue.at(10).term(2);
    queue.restart();
    queue.at(5_009).tick();
    assert_eq!(queue.machine.next_expired(), None);
    queue.at(5_010).tick();
    assert!(queue.machine.next_expired().is_some());
}

#[test]
fn a_message_in_hand_is_use() {
    let mut queue = expiring().lease_ms(5_000);
    queue.at(10).send(&["m1"]);
    let token = queue.at(900).receive("ann", 1).only("m1").token;
    queue.at(4_000).apply(CommandKind::Tick(Tick {}));
    queue.restart();
    assert_eq!(queue.machine.next_expired(), None);
    assert_eq!(queue.at(4_100).ack("ann", &[token]), [SettleResult::Acked]);
    queue.at(5_099).apply(CommandKind::Tick(Tick {}));
    assert_eq!(queue.machine.next_expired(), None);
    queue.at(5_100).apply(CommandKind::Tick(Tick {}));
    assert!(queue.machine.next_expired().is_some());
}

#[test]
fn a_queue_whose_time_is_over_does_not_come_back() {
    let mut queue = expiring();
    queue.at(500).send(&["m1"]);
    queue.at(1_000).apply(CommandKind::Tick(Tick {}));
    queue.restart();
    assert!(queue.machine.next_expired().is_some());
    for kind in [attach("ann", 1), receive("ann", "r1")] {
        assert_eq!(queue.at(1_001).apply(kind), Reply::Rejected(Rejection::QueueGone));
    }
    assert_eq!(queue.at(9_000).apply(CommandKind::Tick(Tick {})), Reply::Done);
    assert_eq!(queue.machine.next_due_ms(), None, "it causes no ticks");
}

#[test]
fn an_exclusive_queue_has_one_consumer_at_a_time() {
    let mut queue =
        Scenario::with(QueueSettings { exclusive: true, resume_ms: 100, ..QueueSettings::default() });
    queue.at(0).send(&["m1", "m2"]);
    assert!(matches!(queue.at(0).apply(attach("ann", 1)), Reply::Attached { .. }));
    for kind in [attach("bob", 1), receive("bob", "r1")] {
        assert_eq!(queue.at(1).apply(kind), Reply::Rejected(Rejection::Exclusive));
    }
    // A new stream of the same consumer is not another consumer.
    assert!(matches!(queue.at(2).apply(attach("ann", 2)), Reply::Attached { .. }));
    // It may resume within its resume time.
    queue.at(3).apply(CommandKind::Detach(Detach {
        uid: UID,
        consumer: id("ann"),
        incarnation: 2,
        clean: false,
        ..Detach::default()
    }));
    assert_eq!(queue.at(102).apply(attach("bob", 1)), Reply::Rejected(Rejection::Exclusive));
    assert!(matches!(queue.at(103).apply(attach("bob", 1)), Reply::Attached { .. }));
    assert_eq!(queue.at(104).apply(receive("ann", "r2")), Reply::Rejected(Rejection::Exclusive));
    assert_eq!(queue.at(105).apply(detach("bob", 1)), Reply::Done);
    assert!(matches!(queue.at(106).apply(receive("ann", "r3")), Reply::Received { .. }));
}

#[test]
fn an_auto_delete_queue_ends_with_its_last_consumer() {
    let made =
        || Scenario::with(QueueSettings { auto_delete: true, resume_ms: 100, ..QueueSettings::default() });
    let mut queue = made();
    queue.at(0).send(&["m1", "m2"]);
    let token = queue.at(1).receive("cid", 1).only("m1").token;
    assert_eq!(queue.at(2).ack("cid", &[token]), [SettleResult::Acked]);
    assert!(matches!(queue.at(3).apply(attach("ann", 1)), Reply::Attached { .. }));
    assert!(matches!(queue.at(3).apply(attach("bob", 1)), Reply::Attached { .. }));
    assert_eq!(queue.at(4).apply(detach("ann", 1)), Reply::Done);
    assert_eq!(queue.machine.next_expired(), None, "bob is there, and who only receives is no consumer");
    queue.restart();
    let replies = queue.at(5).apply_all(vec![detach("bob", 1), attach("ann", 2)]).replies;
    assert_eq!(replies, [Reply::Done, Reply::Rejected(Rejection::QueueGone)], "it is gone at once");
    assert!(queue.machine.next_expired().is_some());

    let mut queue = made();
    assert!(matches!(queue.at(0).apply(attach("ann", 1)), Reply::Attached { .. }));
    queue.at(10).term(2);
    queue.at(109).tick();
    assert_eq!(queue.machine.next_expired(), None, "she may come back");
    queue.at(110).tick();
    assert!(queue.machine.next_expired().is_some());
}

#[test]
fn an_auto_delete_queue_is_deleted_only_when_its_dead_letters_have_reached_their_gateway() {
    let mut queue = Scenario::with(QueueSettings {
        auto_delete: true,
        dead_letter: "~gateway.dead".into(),
        dead_letter_uid: 9,
        ..QueueSettings::default()
    });
    queue.at(0).send(&["m1"]);
    let held = queue.at(1).attach("ann", 1, 1).expect(&["m1"]);
    queue.at(2).settle("ann", SettleAction::Reject, &held);
    queue.at(3).detach("ann", 1, true);
    queue.restart();
    assert_eq!(queue.at(4).apply(attach("bob", 1)), Reply::Rejected(Rejection::QueueGone));
    assert!(queue.machine.next_expired().is_none() && !queue.machine.has_leader_tasks());
    queue.at(5).apply(CommandKind::Transferred(Transferred { uid: UID, through: 1, target: 9 }));
    assert!(queue.machine.next_expired().is_some() && queue.machine.has_leader_tasks());
}

fn auto_deleting_at(level: u32) -> Scenario {
    Scenario::at_level(level, QueueSettings { auto_delete: true, resume_ms: 100, ..QueueSettings::default() })
}

#[test]
fn a_queue_that_is_declared_while_its_last_consumer_is_away_stays_until_it_has_had_another() {
    let redeclare = || CommandKind::Redeclare(Redeclare { uid: UID });
    for next in ["ann", "bob"] {
        let mut queue = auto_deleting_at(phalanx_levels::LEVEL);
        queue.at(0).attach("ann", 1, 1).expect_empty();
        assert_eq!(queue.at(1).apply(redeclare()), Reply::Done);
        queue.at(2).detach("ann", 1, false);
        assert!(queue.machine.is_ending(UID), "the declaration came while she was there");
        assert_eq!(queue.at(3).apply(redeclare()), Reply::Done);
        queue.at(4).send(&["kept"]);
        queue.restart();
        queue.at(60_000).attach(next, 2, 1).expect(&["kept"]);
        queue.at(60_001).detach(next, 2, true);
        assert!(queue.machine.next_expired().is_some());
    }
    let refused = auto_deleting_at(10).at(0).apply(redeclare());
    assert_eq!(refused, Reply::Rejected(Rejection::Unsupported));
}

#[test]
fn no_send_or_consumer_comes_between_the_conditions_of_a_deletion_and_its_effect() {
    let end_if = |is_empty, is_unused| CommandKind::EndIf(EndIf { uid: UID, is_empty, is_unused });
    let is_refused = |reply| matches!(reply, Reply::Rejected(Rejection::VersionMismatch { .. }));
    let mut queue = Scenario::at_level(phalanx_levels::LEVEL, QueueSettings::default());
    queue.at(0).send(&["m1"]);
    assert!(is_refused(queue.at(1).apply(end_if(true, false))));
    queue.at(2).attach("ann", 1, 1).expect(&["m1"]);
    queue.at(3).detach("ann", 1, false);
    assert!(is_refused(queue.at(4).apply(end_if(false, true))), "she may reconnect");
    let replies = queue.at(5).apply_all(vec![end_if(true, false), attach("bob", 1)]).replies;
    assert_eq!(replies, [Reply::Done, Reply::Rejected(Rejection::QueueGone)]);
    assert!(queue.machine.next_expired().is_some());
}
