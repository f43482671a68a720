//! A cluster has more than 100,000 queues only from a feature level on, and finds names of each kind apart.

use phalanx_levels::Feature;
use phalanx_state_machine::catalog::QUEUES_MAX;
use phalanx_state_machine::command::{CommandKind, CreateQueue, QueueKind, QueueSettings, RaiseLevel};
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::POLICY_QUEUES_MAX;
use phalanx_state_machine::reply::Reply;

use crate::catalog::{confirm, confirm_dropped, create, delete, invalid, row, started};
use crate::policies::{drop_policy, put};

fn create_of(kind: QueueKind, name: &str) -> CommandKind {
    let CommandKind::CreateQueue(queue) = create(name) else { unreachable!("it creates a queue") };
    let topic = name.split_once('/').map_or("", |(topic, _)| topic).to_owned();
    CommandKind::CreateQueue(CreateQueue { kind: kind.into(), topic, ..queue })
}

#[test]
fn the_limit_of_older_nodes_holds_until_the_cluster_is_upgraded() {
    let mut driver = started(2);
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: Feature::ManyQueues.level() - 1 }));
    for thousands in 0..100 {
        driver.apply((0..1_000).map(|number| create(&format!("q{thousands}.{number}"))).collect());
    }
    let refusal = invalid(driver.one(create("one-more")));
    assert!(
        refusal.contains("may have 100000 at") && refusal.contains("phalanx cluster upgrade"),
        "{refusal}"
    );
    row(driver.one(create("q0.0")));
    let uid = row(driver.one(delete("q0.7"))).uid;
    driver.one(confirm_dropped(uid));
    row(driver.one(create("in-its-place")));

    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: Feature::ManyQueues.level() }));
    row(driver.one(create("one-more")));
    let catalog = driver.machine.catalog_state().unwrap();
    assert_eq!(catalog.queue_count(), 100_001);
    assert_eq!(catalog.check_queue_count(QUEUES_MAX - 100_001), Ok(()));
    assert!(catalog.check_queue_count(QUEUES_MAX - 100_000).is_err());
    invariants::check(&driver.machine).unwrap();

    let lease = |lease_ms| QueueSettings { lease_ms, ..QueueSettings::default() };
    assert!(invalid(driver.one(put("all", "#", 0, lease(5_000)))).contains("more than 100000 queues"));
    assert_eq!(driver.one(put("some", "q7.*", 0, lease(5_000))), Reply::Done);
}

#[test]
fn a_policy_that_has_outgrown_the_limit_can_be_repeated_and_deleted_but_not_changed() {
    let mut driver = started(2);
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: Feature::ManyQueues.level() }));
    let policy = |pattern| put("all", pattern, 0, QueueSettings { lease_ms: 5_000, ..Default::default() });
    assert_eq!(driver.one(policy("#")), Reply::Done);
    driver.apply((0..=POLICY_QUEUES_MAX).map(|number| create(&format!("q{number}"))).collect());
    assert_eq!(driver.one(policy("#")), Reply::Done);
    assert!(invalid(driver.one(policy("q1"))).contains("narrower patterns"));
    assert_eq!(driver.one(drop_policy("all")), Reply::Done);
    assert!(driver.machine.catalog_state().unwrap().queues().all(|entry| entry.policies.is_empty()));
}

#[test]
fn names_of_all_kinds_come_in_one_order_and_pages_have_one_kind() {
    let mut driver = started(1);
    let made = [
        (QueueKind::Topic, "b"),
        (QueueKind::Queue, "c"),
        (QueueKind::Subscription, "b/s"),
        (QueueKind::Queue, "a"),
        (QueueKind::Topic, "d"),
    ];
    let uids = made.map(|(kind, name)| row(driver.one(create_of(kind, name))).uid);
    driver.apply(vec![delete("c"), confirm_dropped(uids[1]), create_of(QueueKind::Topic, "c")]);
    let catalog = driver.machine.catalog_state().unwrap();
    assert_eq!(catalog.names_after("default", "a").collect::<Vec<_>>(), ["b", "b/s", "c", "d"]);
    let page = |kind, after| -> Vec<&str> {
        catalog.list(kind, "default", after, 2).iter().map(|entry| entry.name.as_str()).collect()
    };
    assert_eq!(page(QueueKind::Queue, ""), ["a"]);
    assert_eq!([page(QueueKind::Topic, ""), page(QueueKind::Topic, "b")], [["b", "c"], ["c", "d"]]);
    invariants::check(&driver.machine).unwrap();
}

#[test]
fn pending_rows_come_in_a_circle() {
    let mut driver = started(1);
    let [a, b, c, d] = ["a", "b", "c", "d"].map(|name| row(driver.one(create(name))).uid);
    driver.one(confirm(c, 1));
    let catalog = driver.machine.catalog_state().unwrap();
    assert_eq!(catalog.pending_after(b).collect::<Vec<_>>(), [d, a, b]);
}
