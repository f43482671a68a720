//! What gateways and nodes have created for themselves does not keep a backup out.

use phalanx_levels::LEVEL;
use phalanx_state_machine::catalog::records::RecordRow;
use phalanx_state_machine::catalog::{Catalog, QueueEntry, QueueState};
use phalanx_state_machine::command::{BeginRestore, CommandKind, NameRestored, PutRecord, RaiseLevel};
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::Reply;

use crate::catalog::{confirm_dropped, create, invalid, row, started};
use crate::support::{Driver, Rows};

const BEGIN: CommandKind = CommandKind::BeginRestore(BeginRestore { uid_count: 9 });

fn cluster(level: u32, queues: &[&str]) -> Driver {
    let mut driver = started(1);
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level }));
    driver.apply(queues.iter().map(|name| create(name)).collect());
    driver
}

fn catalog(driver: &Driver) -> &Catalog {
    driver.machine.catalog_state().unwrap()
}

/// Begins the restore of a backup with these queues. Returns the command that ends it.
fn begin(driver: &mut Driver, queues: &[&str]) -> NameRestored {
    let Reply::Restoring { uids_above } = driver.one(BEGIN) else { panic!("the restore is refused") };
    let moved = |entry: &QueueEntry| QueueEntry { uid: entry.uid + uids_above, ..entry.clone() };
    let entries = catalog(&cluster(LEVEL, queues)).queues().map(moved).collect();
    NameRestored { uids_above, entries, is_last: true, ..NameRestored::default() }
}

#[test]
fn a_backup_replaces_the_internal_queues_that_it_has_and_leaves_the_others() {
    let mut driver = cluster(LEVEL, &["~gateway.early", "~gateway.other", "~outbox.1"]);
    let named = begin(&mut driver, &["orders", "~gateway.early", "~gateway.late", "~outbox.1"]);
    let late = row(driver.one(create("~gateway.late")));
    for _repetition in 0..2 {
        assert_eq!(driver.one(CommandKind::NameRestored(named.clone())), Reply::Done);
    }
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, false);
    driver.machine = rows.load(MachineKind::Catalog).unwrap();
    for entry in &named.entries {
        assert_eq!(catalog(&driver).lookup("default", &entry.name), Some(entry));
    }
    let deleting = catalog(&driver).queues().filter(|entry| entry.state() == QueueState::Deleting);
    let deleting: Vec<u64> = deleting.map(|entry| entry.uid).collect();
    assert_eq!(deleting, [1, 3, late.uid]);
    driver.apply(deleting.into_iter().map(confirm_dropped).collect());
    let names: Vec<&str> = catalog(&driver).names_after("default", "").collect();
    assert_eq!(names, ["orders", "~gateway.early", "~gateway.late", "~gateway.other", "~outbox.1"]);
}

#[test]
fn a_queue_of_a_user_keeps_a_backup_out_and_a_refusal_replaces_nothing() {
    assert!(invalid(cluster(LEVEL, &["~gateway.own", "orders"]).one(BEGIN)).contains("has 1 queues"));
    let mut driver = cluster(LEVEL, &["~gateway.own"]);
    let named = begin(&mut driver, &["~gateway.own", "orders"]);
    driver.one(create("orders"));
    assert!(invalid(driver.one(CommandKind::NameRestored(named))).contains("taken meanwhile"));
    assert_eq!(catalog(&driver).lookup("default", "~gateway.own").unwrap().uid, 1);
}

#[test]
fn below_its_feature_level_a_restore_is_refused_as_older_replicas_refuse_it() {
    assert!(invalid(cluster(8, &["~gateway.own"]).one(BEGIN)).contains("empty cluster"));
    let mut driver = cluster(8, &[]);
    let named = begin(&mut driver, &["~gateway.own"]);
    driver.one(create("~gateway.own"));
    assert!(invalid(driver.one(CommandKind::NameRestored(named))).contains("taken meanwhile"));
}

#[test]
fn a_backup_replaces_the_records_of_gateways_and_no_others() {
    for (level, expected) in [(LEVEL, ["backup", "here"]), (8, ["here", "here"])] {
        let mut driver = cluster(level, &[]);
        let kinds = ["~gateway.topics", "own"];
        let mut named = begin(&mut driver, &[]);
        for kind in kinds {
            let put = PutRecord {
                namespace: "default".into(),
                kind: kind.into(),
                key: "key".into(),
                value: "here".into(),
                ..PutRecord::default()
            };
            driver.one(CommandKind::PutRecord(put.clone()));
            let PutRecord { namespace, kind, key, .. } = put;
            named.records.push(RecordRow {
                namespace,
                kind,
                key,
                value: "backup".into(),
                ..Default::default()
            });
        }
        assert_eq!(driver.one(CommandKind::NameRestored(named)), Reply::Done);
        let value = |kind| catalog(&driver).record("default", kind, "key").unwrap().1.value.clone();
        assert_eq!(kinds.map(value), expected);
    }
}
