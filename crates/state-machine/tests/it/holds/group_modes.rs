//! What each group mode allows a consumer, and where its failed messages go.

use SettleAction::{Ack, Nack, Release};
use phalanx_state_machine::command::{Attach, Detach, GroupMode, SetWindow};
use phalanx_state_machine::machine::{MessageState, PeekScope, StateFilter};

use super::credit::{attach, messages};
use super::*;

fn in_mode(mode: GroupMode) -> Receive {
    Receive { group_mode: mode.into(), messages_max: 100, ..Receive::default() }
}

fn attach_sticky(world: &mut World, who: u64) {
    let stream = Attach { group_mode: GroupMode::Sticky.into(), ..attach(who, messages(100)) };
    world.apply(CommandKind::Attach(stream)).unwrap();
}

#[test]
fn an_ack_counts_after_an_earlier_message_has_returned() {
    for mode in [GroupMode::KeepLeases, GroupMode::Sticky, GroupMode::Labels] {
        for mut world in both() {
            world.send(&["a"; 3]);
            let got = world.receive_as(ANN, in_mode(mode)).unwrap();
            world.settle(ANN, item(Nack, got[0].token)).unwrap();
            assert_eq!(world.settle(ANN, item(Ack, got[1].token)), Ok(SettleResult::Acked));
            world.send(&["a"]);
            if mode != GroupMode::Labels {
                assert_eq!(world.receive(BOB), []);
            }
            assert_eq!(sequences(&world.receive_as(ANN, in_mode(mode)).unwrap()), [1, 4]);
        }
    }
}

#[test]
fn a_mode_has_no_effect_below_its_level() {
    for is_subscription in [false, true] {
        let mut world = World::at_level(9, is_subscription, QueueSettings::default());
        world.send(&["a"; 2]);
        let got = world.receive_as(ANN, in_mode(GroupMode::Sticky)).unwrap();
        world.settle(ANN, item(Nack, got[0].token)).unwrap();
        assert_eq!(world.settle(ANN, item(Ack, got[1].token)), Ok(SettleResult::LeaseOver));
    }
}

#[test]
fn a_sticky_group_stays_with_its_stream_until_that_ends() {
    for mut world in both() {
        attach_sticky(&mut world, ANN);
        for round in 0..4 {
            world.send(&["a"]);
            assert_eq!(world.settle(ANN, item(Ack, world.delivered()[0].token)), Ok(SettleResult::Acked));
            attach_sticky(&mut world, BOB + round);
        }
        world.grant(ANN, messages(100), true).unwrap();
        world.send(&["a"]);
        assert_eq!(world.delivered(), []);
        let detach = Detach { uid: UID, consumer: id(ANN), incarnation: 0, clean: true, ..Detach::default() };
        world.apply(CommandKind::Detach(detach)).unwrap();
        assert_eq!(sequences(&world.delivered()), [5]);
    }
}

#[test]
fn priority_counts_within_a_group_unless_the_queue_asks_for_order() {
    for (exhausted_block, expected) in [(false, [3, 2, 1, 4]), (true, [1, 2, 3, 4])] {
        for mut world in both_with(&QueueSettings { exhausted_block, ..QueueSettings::default() }) {
            for priority in [1, 4, 9, 1] {
                let options = Some(Box::new(DeliveryOptions { priority, ..DeliveryOptions::default() }));
                world.send_all(vec![NewMessage { options, ..message("a", 0) }]);
            }
            attach_sticky(&mut world, ANN);
            assert_eq!(sequences(&world.delivered()), expected);
        }
    }
}

#[test]
fn labels_reach_into_a_group_that_another_consumer_has() {
    let mut world = World::new(false, QueueSettings::default());
    world.send(&["a"; 4]);
    world.receive_as(ANN, Receive { messages_max: 1, ..Receive::default() }).unwrap();
    let third = |mode| Receive { sequences: vec![3], include_ready: true, ..in_mode(mode) };
    assert_eq!(world.receive_as(BOB, third(GroupMode::Sticky)).unwrap(), []);
    assert_eq!(sequences(&world.receive_as(CYD, third(GroupMode::Labels)).unwrap()), [3]);
    assert_eq!(sequences(&world.receive(ANN)), [2, 4]);
}

#[test]
fn a_release_with_a_delay_lets_its_group_pass_and_is_no_attempt() {
    for mut world in both() {
        attach_sticky(&mut world, ANN);
        world.send(&["a"]);
        let release = SettleItem { delay_ms: 100, ..item(Release, world.delivered()[0].token) };
        world.settle(ANN, release).unwrap();
        world.send(&["a"]);
        assert_eq!(sequences(&world.delivered()), [2]);
        world.pass(100);
        assert_eq!(sequences(&world.delivered()), [1]);
        assert_eq!(world.delivered()[0].attempt, 1);
    }
}

#[test]
fn a_release_with_a_delay_keeps_the_order_of_a_strict_queue() {
    for mut world in both_with(&QueueSettings { strict: true, ..QueueSettings::default() }) {
        attach_sticky(&mut world, ANN);
        world.send(&["a"]);
        let release = SettleItem { delay_ms: 100, ..item(Release, world.delivered()[0].token) };
        world.settle(ANN, release).unwrap();
        world.send(&["a"]);
        world.pass(100);
        assert_eq!(sequences(&world.delivered()), [1, 2]);
    }
}

#[test]
fn failed_messages_take_turns_with_those_that_wait_and_need_no_time() {
    for mut world in both() {
        world.send(&["", "a", "a", ""]);
        for expected in [1, 2, 4, 1, 2, 4, 1] {
            let receive = Receive { returns_last: true, messages_max: 1, ..Receive::default() };
            let got = world.receive_as(ANN, receive).unwrap();
            assert_eq!(sequences(&got), [expected]);
            world.settle(ANN, item(Nack, got[0].token)).unwrap();
        }
    }
}

#[test]
fn a_failed_message_that_waits_for_its_turn_is_shown_as_ready() {
    for mut world in both() {
        world.send(&["", ""]);
        let receive = Receive { returns_last: true, messages_max: 1, ..Receive::default() };
        let got = world.receive_as(ANN, receive).unwrap();
        world.settle(ANN, item(Nack, got[0].token)).unwrap();

        let count_in = |state| {
            let scope = PeekScope { state: Some(state), ..PeekScope::default() };
            world.machine().peek_in(UID, &ALL, &scope).unwrap().messages.len()
        };
        assert_eq!(world.peek()[0].state, MessageState::Ready);
        assert_eq!(count_in(StateFilter::Ready), 2);
        assert_eq!(count_in(StateFilter::Delayed), 0);
        assert_eq!(world.machine().delayed_page(UID, (0, 0), &ALL).unwrap().messages, []);
    }
}

#[test]
fn a_sticky_stream_that_retires_frees_its_groups_and_keeps_its_leases() {
    for mut world in both() {
        attach_sticky(&mut world, ANN);
        world.send(&["a"; 2]);
        let got = world.delivered();
        let retire = SetWindow { uid: UID, consumer: id(ANN), retire: true, ..SetWindow::default() };
        world.apply(CommandKind::SetWindow(retire)).unwrap();
        world.send(&["a"]);
        attach_sticky(&mut world, BOB);
        assert_eq!(sequences(&world.delivered()), [3]);
        assert_eq!(world.settle(ANN, item(Ack, got[0].token)), Ok(SettleResult::Acked));
        world.settle(ANN, item(Nack, got[1].token)).unwrap();
        assert_eq!(sequences(&world.delivered()), [2]);
    }
}
