//! A group has one holder, which gets its messages and its state.

use HoldAction::{Acquire, Release, Renew};
use SettleAction::{Ack, Extend, Nack};
use phalanx_levels::Feature;
use phalanx_state_machine::command::{HeldState, PullWaiting};
use phalanx_state_machine::limits::{HELD_STATE_BYTES_MAX, PULLS_PER_COMMAND_MAX};
use phalanx_state_machine::restore::Translator;

use super::*;
use crate::restore::{Replicas, UIDS_ABOVE, backup_after};

pub(super) fn state(who: u64, state: impl Into<Bytes>) -> Transaction {
    let held_states = vec![HeldState { uid: UID, consumer: id(who), state: state.into() }];
    Transaction { held_states, ..Transaction::default() }
}

#[test]
fn a_group_is_held_before_it_has_messages_and_only_its_holder_gets_them() {
    for mut world in both() {
        world.acquire(ANN, "a");
        world.send(&["b", "a", "", "a"]);
        assert!(world.effects.contains(&Effect::GroupReady { uid: UID, consumer: id(ANN) }));
        assert_eq!(world.hold(BOB, Acquire, "a"), Err(Rejection::GroupHeld));
        assert_eq!(sequences(&world.receive(BOB)), [1, 3]);
        assert_eq!(sequences(&world.receive(ANN)), [2, 4]);
        assert_eq!(world.hold(CYD, Acquire, "b"), Err(Rejection::GroupHeld), "in flight without a hold");
    }
}

#[test]
fn an_acquire_is_safe_to_repeat_and_a_late_one_holds_nothing() {
    for mut world in both() {
        world.send(&["a", "b"]);
        assert_eq!(world.acquire(ANN, ""), world.acquire(ANN, ""));
        assert!(is_invalid(world.hold(ANN, Acquire, "b")));
        for who in [ANN, BOB] {
            world.hold(who, Release, "").unwrap();
            world.pass(60_000);
            assert_eq!(world.hold(who, Acquire, ""), Err(Rejection::HoldLost));
        }
    }
}

#[test]
fn an_acquire_that_finds_no_group_wakes_nobody() {
    for mut world in both() {
        world.send(&[""]);
        assert_eq!(world.hold(ANN, Acquire, ""), Ok(None));
        assert_eq!(world.hold(ANN, Acquire, ""), Ok(None));
        assert_eq!(world.effects, []);
    }
}

#[test]
fn leases_last_as_long_as_the_hold_and_a_nack_ends_no_other() {
    for mut world in both_with(&QueueSettings { resume_ms: 10, ..QueueSettings::default() }) {
        world.send(&["a", "a", "a"]);
        world.acquire(ANN, "a");
        let got = world.receive(ANN);
        world.settle(ANN, item(Nack, got[0].token)).unwrap();
        world.pass(LEASE_MS - 1);
        let deadline_ms = world.hold(ANN, Renew, "").unwrap().unwrap().deadline_ms;
        world.pass(LEASE_MS - 1);
        assert_eq!(world.settle(ANN, item(Ack, got[1].token)), Ok(SettleResult::Acked));
        assert_eq!(world.settle(ANN, item(Extend, got[2].token)), Ok(SettleResult::Extended(deadline_ms)));
        world.pass(1);
        assert!(world.effects.contains(&Effect::HoldEnded { uid: UID, consumer: id(ANN) }));
        assert_eq!(sequences(&world.receive(BOB)), [1, 3]);
    }
}

#[test]
fn only_a_live_holder_sets_the_state_and_a_late_copy_does_not_undo_a_later_one() {
    for mut world in both() {
        world.acquire(ANN, "a");
        assert!(is_invalid(world.transact(state(ANN, vec![1; HELD_STATE_BYTES_MAX + 1]))));
        let first = Transaction { request: Some(id(9)), ..state(ANN, vec![1; HELD_STATE_BYTES_MAX]) };
        for transaction in [first.clone(), state(ANN, "second"), first] {
            world.transact(transaction).unwrap();
        }
        world.pass(LEASE_MS);
        let sends = vec![Send { uid: world.target, messages: vec![message("a", 0)], ..Send::default() }];
        assert_eq!(world.transact(Transaction { sends, ..state(ANN, "late") }), Err(Rejection::HoldLost));
        assert_eq!(world.acquire(BOB, "a").state, "second");
        assert_eq!(world.peek(), []);
    }
}

#[test]
fn a_state_that_older_nodes_cannot_load_needs_the_feature_level() {
    const OLDER_BYTES_MAX: usize = 256 * 1024;
    let mut world = World::at_level(Feature::MessageLimits.level() - 1, false, QueueSettings::default());
    world.acquire(ANN, "a");
    world.transact(state(ANN, vec![1; OLDER_BYTES_MAX])).unwrap();
    assert!(is_invalid(world.transact(state(ANN, vec![1; OLDER_BYTES_MAX + 1]))));
}

#[test]
fn each_group_with_messages_or_a_state_is_listed_once() {
    for mut world in both() {
        for (who, group) in [(ANN, "a"), (BOB, "b")] {
            world.acquire(who, group);
            world.transact(state(who, "x")).unwrap();
            world.hold(who, Release, "").unwrap();
        }
        world.send(&["b", "c", "", "d", "c"]);
        world.apply(CommandKind::PullWaiting(PullWaiting { uid: UID })).unwrap();
        let (mut listed, mut next) = (Vec::new(), Some(Bytes::new()));
        while let Some(after) = next {
            let page = world.machine().group_keys(UID, &after, 1).unwrap();
            listed.extend(page.keys.iter().map(|one| (one.key[0], one.message_count, one.state_updated_ms)));
            next = page.next;
        }
        listed.sort_unstable();
        let now_ms = world.driver.now_ms;
        assert_eq!(listed, [(b'a', 0, now_ms), (b'b', 1, now_ms), (b'c', 2, 0), (b'd', 1, 0)]);
    }
}

#[test]
fn a_holder_gets_its_message_from_behind_a_long_backlog_of_a_subscription() {
    let mut world = World::new(true, QueueSettings::default());
    world.send(&vec!["other"; PULLS_PER_COMMAND_MAX + 1]);
    world.send(&["a"]);
    world.acquire(ANN, "a");
    world.apply(CommandKind::Tick(Tick {})).unwrap();
    assert!(world.effects.contains(&Effect::GroupReady { uid: UID, consumer: id(ANN) }));
    assert_eq!(world.receive(ANN).len(), 1);
}

#[test]
fn a_hundred_holders_take_turns_through_ten_thousand_groups_in_order() {
    for World { mut driver, target, .. } in both() {
        let messages = (1..=10_000).map(|number| message(&number.to_string(), 0)).collect();
        driver.one(CommandKind::Send(Send { uid: target, messages, ..Send::default() }));
        for first in (1..=10_000).step_by(100) {
            let mut all =
                |command: fn(u64) -> CommandKind| driver.apply((first..first + 100).map(command).collect());
            fn hold(who: u64, action: HoldAction) -> CommandKind {
                CommandKind::Hold(Hold {
                    uid: UID,
                    consumer: id(who),
                    action: action.into(),
                    ..Hold::default()
                })
            }
            all(|who| hold(who, Acquire));
            let received = all(|who| {
                CommandKind::Receive(Receive {
                    uid: UID,
                    consumer: id(who),
                    request: id(1 << 32 | who),
                    auto_ack: true,
                    ..Receive::default()
                })
            });
            for (who, reply) in (first..).zip(received.replies) {
                assert!(
                    matches!(reply, Reply::Received { deliveries, .. } if sequences(&deliveries) == [who])
                );
            }
            all(|who| hold(who, Release));
        }
        assert_eq!(driver.machine.queue_info(UID).unwrap().acked_total, 10_000);
    }
}

#[test]
fn a_hold_keeps_its_queue_from_expiring() {
    for mut world in both_with(&QueueSettings { expires_ms: LEASE_MS, ..QueueSettings::default() }) {
        world.acquire(ANN, "a");
        world.pass(LEASE_MS);
        assert!(world.machine().next_expired().is_none());
        world.pass(LEASE_MS);
        assert!(world.machine().next_expired().is_some());
    }
}

#[test]
fn holds_need_groups_and_their_feature_level() {
    for mut world in both_with(&QueueSettings { ignore_groups: true, ..QueueSettings::default() }) {
        assert!(is_invalid(world.hold(ANN, Acquire, "a")));
        world.send(&["a", "a"]);
        world.receive_as(ANN, Receive::default()).unwrap();
        assert_eq!(sequences(&world.receive(BOB)), [2]);
    }
    let mut driver = Driver { level: Feature::Holds.level() - 1, ..Driver::new(SHARD) };
    assert_eq!(driver.one(CommandKind::Hold(Hold::default())), Reply::Rejected(Rejection::Unsupported));
}

#[test]
fn a_restore_keeps_the_state_ends_the_hold_and_needs_the_feature_level() {
    for mut world in both() {
        world.send(&["a", "a"]);
        world.acquire(ANN, "a");
        world.transact(state(ANN, "kept")).unwrap();
        let first = world.receive(ANN)[0].token;
        world.settle(ANN, item(Nack, first)).unwrap();
        world.rows.checkpoint(&mut world.replica, true);
        let mut older = Translator::new(UIDS_ABOVE).for_level(Feature::Holds.level() - 1);
        let mut refusals = world.rows.rows.iter().filter_map(|(key, value)| older.row(key, value).err());
        assert!(refusals.any(|refusal| refusal.0.contains("held groups")));

        let mut restored = Replicas::new(SHARD, world.driver.now_ms);
        let rows = backup_after(world.rows, &mut world.replica, world.driver.now_ms);
        restored.restore(&rows, &[], &mut world.random);
        let hold =
            Hold { uid: UIDS_ABOVE + UID, consumer: id(BOB), action: Acquire.into(), ..Hold::default() };
        let reply = restored.apply(CommandKind::Hold(hold), &mut world.random);
        assert!(matches!(reply, Reply::Held(Some(held)) if held.state == "kept"));
        assert_eq!(restored.steady.machine.ready_count(UIDS_ABOVE + UID), 2);
    }
}
