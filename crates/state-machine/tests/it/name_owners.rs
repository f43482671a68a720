//! A name has one owner, however it is spelled, and no caller removes the marks on which denials depend.

use phalanx_levels::{Feature, LEVEL, Trait, Traits};
use phalanx_state_machine::catalog::{Catalog, QueueEntry};
use phalanx_state_machine::command::QueueKind::{Queue, Subscription, Topic};
use phalanx_state_machine::command::{
    Annotations, BeginRestore, CommandKind, CreateAnnotated, CreateQueue, Declaration, NameRestored,
    PutRecord, QueueKind, QueueSettings, RaiseLevel, UpdateAnnotated, UpdateQueue,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::Reply;

use crate::catalog::{confirm_dropped, create, create_with, delete, invalid, row, started};
use crate::support::{Driver, Rows};

const TAKEN: &str = "taken in another spelling";

fn cluster(level: u32) -> Driver {
    let mut driver = started(1);
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level }));
    driver
}

fn older_cluster() -> Driver {
    cluster(Feature::Declarations.level() - 1)
}

fn catalog(driver: &Driver) -> &Catalog {
    driver.machine.catalog_state().unwrap()
}

fn restart(driver: &mut Driver) {
    invariants::check(&driver.machine).unwrap();
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, false);
    driver.machine = rows.load(MachineKind::Catalog).unwrap();
}

fn mark() -> Annotations {
    Annotations::from([("servicebus.entity".to_owned(), "{}".into())])
}

fn creation(kind: QueueKind, name: &str, traits: &[Trait]) -> CreateQueue {
    let topic = name.rsplit_once('/').filter(|_| kind == Subscription).unwrap_or_default().0;
    let trait_bits = traits.iter().copied().collect::<Traits>().bits();
    CreateQueue {
        namespace: "default".into(),
        name: name.into(),
        kind: kind.into(),
        topic: topic.into(),
        declaration: Some(Declaration { trait_bits, ..Declaration::default() }),
        ..CreateQueue::default()
    }
}

fn plain(kind: QueueKind, name: &str) -> CommandKind {
    CommandKind::CreateQueue(creation(kind, name, &[]))
}

fn entity(kind: QueueKind, name: &str) -> CommandKind {
    CommandKind::CreateQueue(creation(kind, name, &[Trait::IgnoresCase]))
}

fn older_entity(kind: QueueKind, name: &str) -> CommandKind {
    let queue = CreateQueue { declaration: None, ..creation(kind, name, &[]) };
    CommandKind::CreateAnnotated(CreateAnnotated { queue, annotations: mark() })
}

fn annotate(name: &str, annotations: Annotations) -> CommandKind {
    let queue = UpdateQueue { namespace: "default".into(), name: name.into(), ..UpdateQueue::default() };
    CommandKind::UpdateAnnotated(UpdateAnnotated { queue, annotations })
}

fn record(kind: &str, key: &str) -> CommandKind {
    let (namespace, value) = ("default".into(), "queue:Q".into());
    CommandKind::PutRecord(PutRecord {
        namespace,
        kind: kind.into(),
        key: key.into(),
        value,
        ..Default::default()
    })
}

#[test]
fn an_entity_and_another_spelling_of_its_path_exclude_each_other_unless_an_older_entity_comes_second() {
    for (kind, name, other_kind, other, is_same) in [
        (Queue, "orders", Queue, "Orders", true),
        (Queue, "orders", Topic, "ORDERS", true),
        (Topic, "shop/ärger", Queue, "Shop/ÄRGER", true),
        (Queue, "οδος", Queue, "ΟΔΟΣ", true),
        (Queue, "注文a", Queue, "注文A", true),
        (Topic, "news.topic", Topic, "News.topic", true),
        (Topic, "t~0", Topic, "T~0", true),
        (Queue, "orders", Queue, "orders/$DeadLetterQueue", true),
        (Queue, "orders", Queue, "Orders/$deadletterqueue", true),
        (Subscription, "t/s", Subscription, "t/S", true),
        (Subscription, "t/s", Queue, "t/subscriptions/s", true),
        (Subscription, "t/s", Queue, "T/Subscriptions/S/$DeadLetterQueue", true),
        (Subscription, "Up/s", Subscription, "Up/S", true),
        (Subscription, "Up/s", Queue, "up/s", false),
        (Queue, "t/s", Queue, "t/subscriptions/s", false),
        (Queue, "orders", Queue, "orders/$deadletterqueue", false),
        (Queue, "orders", Queue, "Orders.fifo", false),
    ] {
        let is_predicted = Catalog::rows_spelled_as(other).contains(&(kind, name.to_owned()));
        assert_eq!(is_predicted, is_same, "{other}");
        let older = older_entity(kind, name);
        for owner in [&entity(kind, name), &older] {
            let other = plain(other_kind, other);
            for (first, second) in [(owner, &other), (&other, owner)] {
                let is_same = is_same && *second != older;
                let mut driver = cluster(LEVEL);
                driver.apply(vec![plain(Topic, "t"), plain(Topic, "Up")]);
                let created = row(driver.one(first.clone()));
                restart(&mut driver);
                let reply = driver.one(second.clone());
                assert_eq!(matches!(reply, Reply::Rejected(_)), is_same, "{first:?} {second:?} {reply:?}");
                assert!(!is_same || invalid(reply).contains(TAKEN));
                assert_eq!(row(driver.one(first.clone())), created, "a retry");
            }
        }
    }
}

#[test]
fn a_deletion_frees_all_spellings_and_plain_objects_may_differ_only_in_case() {
    let mut driver = cluster(LEVEL);
    row(driver.one(entity(Queue, "orders")));
    let uid = row(driver.one(delete("orders"))).uid;
    driver.one(confirm_dropped(uid));
    for name in ["Orders", "ORDERS", "orders"] {
        row(driver.one(create(name)));
    }
    for name in ["orders", "Orders", "ORDERS"] {
        let uid = row(driver.one(delete(name))).uid;
        driver.one(confirm_dropped(uid));
        assert_eq!(matches!(driver.one(entity(Queue, "orders")), Reply::Queue(_)), name == "ORDERS");
    }
    restart(&mut driver);
    assert!(invalid(driver.one(entity(Queue, "Other"))).contains("in lower case"));
}

#[test]
fn a_part_takes_no_path() {
    let mut driver = cluster(LEVEL);
    row(driver.one(entity(Queue, "wide~2of2")));
    let wide = create_with("Wide", QueueSettings { parts: 2, ..QueueSettings::default() });
    assert!(invalid(driver.one(wide)).contains(TAKEN));
}

#[test]
fn an_alias_has_its_name_like_a_queue() {
    let mut driver = cluster(LEVEL);
    driver.apply(vec![record("mq.alias", "APP.IN"), record("mq.topic", "NEWS"), entity(Queue, "orders")]);
    for taken in [plain(Queue, "APP.IN"), plain(Topic, "APP.IN"), entity(Queue, "app.in")] {
        assert!(invalid(driver.one(taken)).contains("alias"));
    }
    assert!(invalid(driver.one(record("mq.alias", "ORDERS"))).contains(TAKEN));
    for free in ["app.in", "NEWS"] {
        row(driver.one(plain(Queue, free)));
    }
}

#[test]
fn below_the_level_a_replica_agrees_with_older_ones_and_their_pairs_stay() {
    let mut driver = older_cluster();
    driver.apply(vec![record("mq.alias", "A"), older_entity(Queue, "orders")]);
    for name in ["Orders", "A"] {
        row(driver.one(create(name)));
    }
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: LEVEL }));
    restart(&mut driver);
    for name in ["Orders", "A", "Orders/$deadletterqueue"] {
        row(driver.one(create(name)));
    }
    assert!(invalid(driver.one(create("ORDERS"))).contains(TAKEN));
}

#[test]
fn a_restore_brings_back_an_older_pair_but_makes_no_new_one() {
    let mut old = older_cluster();
    old.apply(vec![older_entity(Queue, "orders"), create("Orders"), create("Jobs")]);
    for meanwhile in ["other", "jobs"] {
        let mut driver = cluster(LEVEL);
        let begun = driver.one(CommandKind::BeginRestore(BeginRestore { uid_count: 9 }));
        let Reply::Restoring { uids_above } = begun else { panic!("{begun:?}") };
        row(driver.one(entity(Queue, meanwhile)));
        let replies = catalog(&old).queues().map(|entry| {
            let entries = vec![QueueEntry { uid: entry.uid + uids_above, ..entry.clone() }];
            driver.one(CommandKind::NameRestored(NameRestored { uids_above, entries, ..Default::default() }))
        });
        assert_eq!(replies.filter(|reply| *reply == Reply::Done).count() == 3, meanwhile == "other");
    }
}

#[test]
fn no_update_takes_a_form_from_a_row_or_gives_one_to_a_declared_row() {
    let mut driver = older_cluster();
    driver.apply(vec![older_entity(Queue, "old"), older_entity(Queue, "early")]);
    assert!(!row(driver.one(annotate("early", Annotations::new()))).was_entity, "older replicas lack it");
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: LEVEL }));
    driver.apply(vec![entity(Queue, "new"), plain(Queue, "plain")]);
    for annotations in [Annotations::new(), mark(), Annotations::new()] {
        for (name, is_entity) in [("old", true), ("new", true), ("plain", false)] {
            let updated = row(driver.one(annotate(name, annotations.clone())));
            assert_eq!(updated.name_marks().is_entity, is_entity, "{name}");
        }
    }
}

#[test]
fn a_declared_topic_may_be_a_partition_only_if_clients_reach_it_as_one() {
    let mut driver = cluster(LEVEL);
    driver.one(record("~gateway.kafka.topic", "served"));
    let partition = CommandKind::CreateQueue(creation(Topic, "served~1", &[Trait::LimitsOnlyBytes]));
    for (command, expected) in [
        (plain(Topic, "t~0"), (false, false)),
        (plain(Topic, "served~0"), (true, false)),
        (partition, (true, true)),
    ] {
        let marks = row(driver.one(command)).name_marks();
        assert_eq!((marks.may_be_partition, marks.is_partition), expected);
    }
}
