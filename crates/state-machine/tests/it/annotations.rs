//! Annotations are changed together with the settings, and are nothing that a shard has to do.

use phalanx_levels::LEVEL;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{
    Annotations, BeginRestore, CommandKind, CreateAnnotated, CreateQueue, NameRestored, QueueKind,
    QueueSettings, RaiseLevel, UpdateAnnotated, UpdateQueue,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::{Rejection, Reply};

use crate::catalog::{confirm, create, create_with, invalid, row, started};
use crate::support::{Driver, Rows};

/// A cluster whose nodes all know annotations.
fn upgraded() -> Driver {
    let mut driver = started(1);
    assert_eq!(driver.one(CommandKind::RaiseLevel(RaiseLevel { level: LEVEL })), Reply::Done);
    driver
}

fn annotations(all: &[(&str, &str)]) -> Annotations {
    all.iter().map(|(key, value)| ((*key).to_owned(), value.as_bytes().to_vec().into())).collect()
}

fn create_annotated(name: &str, annotations: Annotations) -> CommandKind {
    let CommandKind::CreateQueue(queue) = create(name) else { unreachable!("it creates a queue") };
    CommandKind::CreateAnnotated(CreateAnnotated { queue, annotations })
}

fn settings(lease_ms: u64, if_version: u64) -> UpdateQueue {
    UpdateQueue {
        namespace: "default".into(),
        name: "q".into(),
        settings: QueueSettings { lease_ms, ..QueueSettings::default() },
        if_version,
        ..UpdateQueue::default()
    }
}

fn annotate(queue: UpdateQueue, all: &[(&str, &str)]) -> CommandKind {
    CommandKind::UpdateAnnotated(UpdateAnnotated { queue, annotations: annotations(all) })
}

fn is_pending(driver: &Driver, entry: &QueueEntry) -> bool {
    invariants::check(&driver.machine).unwrap();
    driver.machine.catalog_state().unwrap().is_pending(entry.uid)
}

#[test]
fn a_change_of_annotations_alone_is_a_new_version_that_no_shard_has_to_confirm() {
    let mut driver = upgraded();
    let created = row(driver.one(create_annotated("q", annotations(&[("team", "a")]))));
    assert_eq!((created.updated_ms, is_pending(&driver, &created)), (0, true));
    driver.one(confirm(created.uid, 1));
    driver.now_ms += 5;
    let changed = row(driver.one(annotate(settings(0, 1), &[("team", "b")])));
    assert_eq!((changed.version, changed.confirmed_version), (2, 2));
    assert_eq!((&changed.settings, changed.updated_ms), (&created.settings, driver.now_ms));
    assert!(!is_pending(&driver, &changed));
    driver.now_ms += 5;
    assert_eq!(row(driver.one(annotate(settings(0, 1), &[("team", "b")]))), changed, "a repetition");
    assert_eq!(
        driver.one(annotate(settings(0, 1), &[])),
        Reply::Rejected(Rejection::VersionMismatch { actual: 2 })
    );
    let both = row(driver.one(annotate(settings(7_000, 2), &[])));
    assert_eq!((both.version, both.confirmed_version, both.annotations.len()), (3, 2, 0));
    let early = row(driver.one(annotate(settings(7_000, 3), &[("team", "c")])));
    assert_eq!((early.version, early.confirmed_version), (4, 2), "the shard still has to apply the lease");
    assert!(is_pending(&driver, &early));
}

#[test]
fn programs_that_know_no_annotations_leave_them_as_they_are() {
    let mut driver = upgraded();
    let all = annotations(&[("sqs/Policy", "{}"), ("tag/stage", "")]);
    let created = row(driver.one(create_annotated("q", all.clone())));
    let updated = row(driver.one(CommandKind::UpdateQueue(settings(7_000, 1))));
    assert_eq!((&updated.annotations, updated.updated_ms), (&all, driver.now_ms));
    let lease = QueueSettings { lease_ms: 7_000, ..QueueSettings::default() };
    assert_eq!(row(driver.one(create_with("q", lease))).uid, created.uid);
    assert_eq!(row(driver.one(CommandKind::UpdateQueue(settings(0, 2)))).annotations, all);
    for same in [Annotations::new(), all] {
        assert_eq!(row(driver.one(create_annotated("q", same))).uid, created.uid);
    }
    let other = driver.one(create_annotated("q", annotations(&[("tag/stage", "test")])));
    assert!(matches!(other, Reply::Rejected(Rejection::AlreadyExists(why)) if why.contains("annotations")));
}

#[test]
fn topics_and_subscriptions_have_annotations_and_checkpoints_hold_them() {
    let mut driver = upgraded();
    let all = annotations(&[("sns/DisplayName", "Orders")]);
    let of_kind = |name: &str, kind: QueueKind, topic: &str, target: &str| {
        CommandKind::CreateAnnotated(CreateAnnotated {
            queue: CreateQueue {
                namespace: "default".into(),
                name: name.into(),
                kind: kind.into(),
                topic: topic.into(),
                target: target.into(),
                ..CreateQueue::default()
            },
            annotations: all.clone(),
        })
    };
    let target = row(driver.one(create("q"))).uid;
    driver.one(confirm(target, 1));
    for command in [
        of_kind("t", QueueKind::Topic, "", ""),
        of_kind("t/s", QueueKind::Subscription, "t", ""),
        of_kind("t/b", QueueKind::Binding, "t", "q"),
    ] {
        assert_eq!(row(driver.one(command)).annotations, all);
    }
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, true);
    let loaded = rows.load(MachineKind::Catalog).unwrap();
    assert_eq!(loaded.digest(), driver.machine.digest());
    invariants::check(&loaded).unwrap();
    assert_eq!(loaded.catalog_state().unwrap().lookup("default", "t/b").unwrap().annotations, all);
}

#[test]
fn keys_are_names_and_all_together_have_64_kib() {
    let mut driver = upgraded();
    let value = |bytes: usize| Annotations::from([("k".to_owned(), vec![0xff; bytes].into())]);
    for (bad, why) in [
        (annotations(&[("", "v")]), "empty"),
        (annotations(&[("a\nb", "v")]), "control character"),
        (annotations(&[(&"k".repeat(256), "v")]), "256 bytes"),
        (value(65_536), "65537 bytes"),
    ] {
        let text = invalid(driver.one(create_annotated("q", bad)));
        assert!(text.contains(why), "{text}");
    }
    assert_eq!(row(driver.one(create_annotated("q", value(65_535)))).annotations, value(65_535));
}

#[test]
fn a_cluster_with_older_nodes_refuses_annotations_and_drops_those_of_a_backup() {
    let mut driver = started(1);
    let text = invalid(driver.one(create_annotated("q", annotations(&[("k", "v")]))));
    assert!(text.contains("phalanx cluster upgrade"), "{text}");
    driver.one(create("q"));
    invalid(driver.one(annotate(settings(0, 0), &[("k", "v")])));
    assert_eq!(row(driver.one(CommandKind::UpdateQueue(settings(7_000, 1)))).updated_ms, 0);

    for (mut driver, kept) in [(started(1), 0), (upgraded(), 1)] {
        let mut source = upgraded();
        let mut entry = row(source.one(create_annotated("q", annotations(&[("k", "v")]))));
        let Reply::Restoring { uids_above } =
            driver.one(CommandKind::BeginRestore(BeginRestore { uid_count: 1 }))
        else {
            panic!("no restore");
        };
        entry.uid += uids_above;
        let entries = vec![entry.clone()];
        assert_eq!(
            driver.one(CommandKind::NameRestored(NameRestored {
                uids_above,
                entries,
                is_last: true,
                ..NameRestored::default()
            })),
            Reply::Done
        );
        let restored = driver.machine.catalog_state().unwrap().queue(entry.uid).unwrap();
        assert_eq!(restored.annotations.len(), kept);
        invariants::check(&driver.machine).unwrap();
    }
}
