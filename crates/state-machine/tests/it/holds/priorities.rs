//! Negative priorities, and what priorities count as in a queue or subscription that limits them.

use phalanx_levels::{Feature, Trait, Traits};
use phalanx_state_machine::command::{Attach, GroupMode, Overflow};
use phalanx_state_machine::limits::PULLS_PER_COMMAND_MAX;

use super::credit::{attach, messages};
use super::*;

fn with_priority(group: &str, priority: i32) -> NewMessage {
    let options = DeliveryOptions { priority: priority.cast_unsigned(), ..DeliveryOptions::default() };
    NewMessage { options: (priority != 0).then(|| Box::new(options)), ..message(group, 0) }
}

fn send(world: &mut World, group: &str, priorities: &[i32]) {
    for priority in priorities {
        world.send_all(vec![with_priority(group, *priority)]);
    }
}

/// Receives one message at a time, so that a subscription need not pull all for it.
fn order(world: &mut World) -> Vec<Sequence> {
    let one = Receive { messages_max: 1, ..Receive::default() };
    std::iter::from_fn(|| world.receive_as(ANN, one.clone()).unwrap().pop()).map(|one| one.sequence).collect()
}

fn declared(is_subscription: bool, traits: Traits, settings: QueueSettings) -> World {
    let mut world = World::empty(LEVEL, is_subscription);
    let kind = if is_subscription { QueueKind::Subscription } else { QueueKind::Queue };
    let put = PutQueue {
        uid: UID,
        version: 1,
        kind: kind.into(),
        settings,
        source: is_subscription.then(|| Source { topic: TOPIC, ..Source::default() }),
        declared_traits: Some(traits.bits()),
        ..PutQueue::default()
    };
    world.apply(CommandKind::PutQueue(put)).unwrap();
    world
}

#[test]
fn a_negative_priority_comes_after_messages_without_one_even_later_ones() {
    for mut world in both() {
        send(&mut world, "", &[-4, -1, 0, 1, -9, 0, -1, 0]);
        assert_eq!(order(&mut world), [4, 3, 6, 8, 2, 7, 1, 5]);
    }
}

#[test]
fn a_negative_priority_is_overtaken_within_a_sticky_group() {
    for mut world in both() {
        send(&mut world, "a", &[-3, 0, -1, 5, 0]);
        let stream = Attach { group_mode: GroupMode::Sticky.into(), ..attach(ANN, messages(100)) };
        world.apply(CommandKind::Attach(stream)).unwrap();
        assert_eq!(sequences(&world.delivered()), [4, 2, 5, 3, 1]);
    }
}

#[test]
fn a_negative_priority_has_its_turn_after_a_burst_and_its_own_rounds() {
    for fair_by in ["", "tenant"] {
        let settings =
            QueueSettings { priority_burst: 2, fair_by: fair_by.into(), ..QueueSettings::default() };
        let mut world = World::new(false, settings);
        send(&mut world, "", &[-1, -1, 0, 0, 0, 0, 0]);
        assert_eq!(sequences(&world.receive(ANN)), [3, 4, 1, 5, 6, 2, 7]);
    }
}

#[test]
fn a_negative_priority_is_rejected_below_its_level_and_below_the_lowest() {
    for (level, priority) in [(Feature::EffectivePriorities.level() - 1, -1), (LEVEL, -10)] {
        let mut world = World::at_level(level, false, QueueSettings::default());
        let send = Send { uid: UID, messages: vec![with_priority("", priority)], ..Send::default() };
        assert!(is_invalid(world.apply(CommandKind::Send(send))));
    }
}

#[test]
fn the_traits_of_a_queue_or_subscription_decide_what_a_priority_counts_as() {
    for (traits, expected) in [
        (Traits::default(), [6, 5, 4, 3, 2, 1]),
        (Traits::from_iter([Trait::IgnoresPriority]), [1, 2, 3, 4, 5, 6]),
        (Traits::from_iter([Trait::TwoPriorities]), [5, 6, 1, 2, 3, 4]),
        (Traits::default().with_priority_max(4), [4, 5, 6, 3, 1, 2]),
    ] {
        for is_subscription in [false, true] {
            let mut world = declared(is_subscription, traits, QueueSettings::default());
            send(&mut world, "", &[-2, 0, 1, 4, 5, 200]);
            assert_eq!(order(&mut world), expected, "{traits:?}");
        }
    }
}

#[test]
fn a_subscription_that_ignores_priorities_does_not_search_its_backlog_for_them() {
    let mut world = declared(true, Traits::from_iter([Trait::IgnoresPriority]), QueueSettings::default());
    world.send(&[""; PULLS_PER_COMMAND_MAX]);
    send(&mut world, "", &[9]);
    world.receive_as(ANN, Receive { messages_max: 1, ..Receive::default() }).unwrap();
    assert!(world.machine().selector_view(UID).unwrap().end() < 100);
}

#[test]
fn a_full_queue_that_ignores_priorities_drops_its_oldest_message() {
    let settings =
        QueueSettings { ready_max: 2, overflow: Overflow::DropOldest.into(), ..QueueSettings::default() };
    let mut world = declared(false, Traits::from_iter([Trait::IgnoresPriority]), settings);
    send(&mut world, "", &[0, 4, 4, 0]);
    assert_eq!(order(&mut world), [3, 4]);
}

#[test]
fn the_statistics_list_negative_priorities_together_with_0() {
    let mut world = World::new(false, QueueSettings::default());
    send(&mut world, "", &[-4, 2, -1, 0]);
    let offered = world.machine().queue_info(UID).unwrap().offered;
    assert_eq!(Vec::from_iter(offered.into_iter().map(|(priority, _)| priority)), [2, 0]);
}
