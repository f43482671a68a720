//! `use dead_letters`, and the filters that get their options in an upgrade.

use phalanx_state_machine::command::{Annotations, CreateAnnotated, CreateQueue, RaiseLevel};
use phalanx_state_machine::limits::PULLS_PER_COMMAND_MAX;
use phalanx_state_machine::machine::TransferRoute;

use super::*;
use crate::catalog::{row, started};

const DEAD: u64 = 9;

/// Its filter takes every message, but divides by zero for one.
fn failing_at(sequence: Sequence, dead_letter_uid: u64) -> World {
    let mut world = World::new(true, QueueSettings::default());
    let filter = format!("use dead_letters; 1 / (@sequence - {sequence}) < 2");
    let source = Source { topic: TOPIC, filter, ..Source::default() };
    let settings = QueueSettings { dead_letter_uid, ..QueueSettings::default() };
    world.put(UID, QueueKind::Subscription, settings, Some(source));
    world
}

#[test]
fn a_failed_match_leaves_from_behind_a_backlog_without_consumers_and_outlasts_a_restart() {
    let last = 3 * PULLS_PER_COMMAND_MAX as u64;
    let mut world = failing_at(last, DEAD);
    world.send_all(vec![message("", 0); last as usize]);
    world.rows.checkpoint(&mut world.replica, true);
    world.replica = world.rows.restart(&world.replica, 0).unwrap();
    assert!(!world.is_restored_at(9));
    world.pass(1);
    assert!(!world.is_restored_at(9));
    let page = world.machine().outbox_page(TransferRoute { source: UID, target: DEAD }, 9, u64::MAX);
    let leaving: Vec<Sequence> = page.unwrap().messages.iter().map(|one| one.sequence).collect();
    assert_eq!(leaving, [last]);
    assert_eq!(world.machine().queue_info(UID).unwrap().ready_count, last - 1);
}

#[test]
fn no_consumer_gets_a_failed_match_with_or_without_a_target() {
    for target in [DEAD, 0] {
        let mut world = failing_at(2, target);
        world.send(&["g", "g", "g"]);
        assert_eq!(sequences(&world.receive(ANN)), [1, 3]);
    }
}

#[test]
fn an_upgrade_gives_options_only_to_the_filters_of_gateways() {
    const FILTER: &str = "$a * 2 > 1";
    let off = r#"{"DeadLetteringOnFilterEvaluationExceptions":"false"}"#;
    let cases = [
        ("t/native", vec![("other", "x")], ""),
        ("t/jms", vec![("amqp10.subscription", "x")], "use doubles; "),
        ("t/on", vec![("servicebus.rules", "x")], "use doubles; "),
        ("t/off", vec![("servicebus.rules", "x"), ("servicebus.entity", off)], "use doubles; "),
    ];
    let object = |name: &str, kind: QueueKind| CreateQueue {
        namespace: "default".into(),
        name: name.into(),
        kind: kind.into(),
        ..CreateQueue::default()
    };
    let subscription = |name: &str, filter: &str| CreateQueue {
        topic: "t".into(),
        filter: filter.into(),
        ..object(name, QueueKind::Subscription)
    };
    let mut driver = started(1);
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: 9 }));
    row(driver.one(CommandKind::CreateQueue(object("t", QueueKind::Topic))));
    for (name, marks, _) in &cases {
        let annotations: Annotations =
            marks.iter().map(|&(key, value)| (key.to_owned(), Bytes::from(value))).collect();
        let queue = subscription(name, FILTER);
        row(driver.one(CommandKind::CreateAnnotated(CreateAnnotated { queue, annotations })));
    }
    let early = driver.one(CommandKind::CreateQueue(subscription("t/early", "use doubles; true")));
    assert!(matches!(early, Reply::Rejected(Rejection::Invalid(_))));
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: 10 }));
    invariants::check(&driver.machine).unwrap();
    for (name, _, options) in cases {
        let found = driver.machine.catalog_state().unwrap().lookup("default", name).unwrap();
        assert_eq!(found.source.as_ref().unwrap().filter, format!("{options}{FILTER}"));
    }
}
