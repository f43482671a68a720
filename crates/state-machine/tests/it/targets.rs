//! `targets_by_name`, the objects that get it in an upgrade, and messages that get their target at a commit.

use phalanx_levels::LEVEL;
use phalanx_state_machine::command::{
    Annotations, BeginRestore, CommandKind, ConfirmQueue, CreateAnnotated, CreateQueue, DeliveryOptions,
    DropQueue, MoveMessages, NameRestored, NewMessage, Overflow, ParkUndeliverable, PutQueue, QueueKind,
    QueueSettings, RaiseLevel, Receive, Send, Source, Tick, Transaction, Transfer, TransferMessage,
    Transferred,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::FORWARD_WINDOW_MESSAGES;
use phalanx_state_machine::machine::{MachineKind, TransferRoute};
use phalanx_state_machine::reply::{LeaveReason, Rejection, Reply};

use crate::catalog::{confirm, confirm_dropped, create, create_with, delete, row, started};
use crate::support::{Driver, Rows, id};

const SOURCE: u64 = 1;
const OLD: u64 = 2;
const NEW: u64 = 3;
const SHARD: MachineKind = MachineKind::Shard(1);

pub fn reload(driver: &mut Driver, rows: &mut Rows, kind: MachineKind) {
    invariants::check(&driver.machine).unwrap();
    rows.checkpoint(&mut driver.machine, false);
    let loaded = rows.load(kind).unwrap();
    assert_eq!(loaded.digest(), driver.machine.digest());
    driver.machine = loaded;
}

pub fn raise(driver: &mut Driver, level: u32) {
    assert_eq!(driver.one(CommandKind::RaiseLevel(RaiseLevel { level })), Reply::Done);
}

fn settings_of<'a>(driver: &'a Driver, name: &str) -> &'a QueueSettings {
    &driver.machine.catalog_state().unwrap().lookup("default", name).unwrap().settings
}

fn create_marked(
    driver: &mut Driver,
    name: &str,
    settings: QueueSettings,
    (key, value): (&str, &'static str),
) {
    let CommandKind::CreateQueue(queue) = create_with(name, settings) else { unreachable!() };
    let annotations = Annotations::from([(key.to_owned(), value.into())]);
    row(driver.one(CommandKind::CreateAnnotated(CreateAnnotated { queue, annotations })));
}

fn to_dead() -> QueueSettings {
    QueueSettings { dead_letter: "dead".into(), ..QueueSettings::default() }
}

fn put(driver: &mut Driver, targets_by_name: bool, dead_letter_uid: u64, dead_letter_deleted: bool) {
    let settings = QueueSettings {
        targets_by_name,
        dead_letter_uid,
        dead_letter_deleted,
        max_deliveries: 1,
        count_all_deliveries: true,
        fair_by: "tenant".into(),
        ..QueueSettings::default()
    };
    let put = PutQueue { uid: SOURCE, version: driver.index + 1, settings, ..PutQueue::default() };
    driver.one(CommandKind::PutQueue(put));
    driver.one(CommandKind::Tick(Tick {}));
}

/// Lets the leases run out, and returns their number.
fn receive(driver: &mut Driver) -> usize {
    let request = id(driver.index + 1);
    let receive = Receive { uid: SOURCE, consumer: id(1), request, messages_max: 9, ..Receive::default() };
    let Reply::Received { deliveries, .. } = driver.one(CommandKind::Receive(receive)) else { panic!() };
    driver.now_ms += 31_000;
    driver.one(CommandKind::Tick(Tick {}));
    deliveries.len()
}

fn with_two_dead_letters(targets_by_name: bool) -> Driver {
    let mut driver = Driver::new(SHARD);
    driver.level = LEVEL;
    put(&mut driver, targets_by_name, OLD, false);
    let messages = vec![NewMessage::default(); 2];
    driver.one(CommandKind::Send(Send { uid: SOURCE, messages, ..Send::default() }));
    assert_eq!(receive(&mut driver), 2);
    driver
}

fn park(driver: &mut Driver) -> Reply {
    driver.one(CommandKind::ParkUndeliverable(ParkUndeliverable {
        uid: SOURCE,
        target: OLD,
        numbers: Vec::new(),
        lacks_group: false,
        is_full: false,
    }))
}

fn leaving(driver: &Driver, target: u64) -> Vec<u64> {
    let page = driver.machine.outbox_page(TransferRoute { source: SOURCE, target }, usize::MAX, u64::MAX);
    page.unwrap().messages.iter().map(|message| message.sequence).collect()
}

#[test]
fn a_queue_and_its_parts_follow_the_name_only_with_the_setting() {
    let mut driver = started(2);
    raise(&mut driver, LEVEL);
    let old = row(driver.one(create("dead"))).uid;
    row(driver.one(create_with("native", to_dead())));
    row(driver.one(create_with("named", QueueSettings { targets_by_name: true, parts: 2, ..to_dead() })));
    driver.apply(vec![delete("dead"), confirm_dropped(old)]);
    assert!(settings_of(&driver, "named").dead_letter_deleted);
    reload(&mut driver, &mut Rows::default(), MachineKind::Catalog);
    let new = row(driver.one(create("dead"))).uid;
    invariants::check(&driver.machine).unwrap();
    for (name, target) in [("native", old), ("named", new), ("named~2of2", new)] {
        let settings = settings_of(&driver, name);
        assert_eq!((settings.dead_letter_uid, settings.dead_letter_deleted), (target, false), "{name}");
    }
}

#[test]
fn an_upgrade_gives_the_objects_of_gateways_their_settings_and_present_targets() {
    let mut driver = started(1);
    raise(&mut driver, 9);
    let old = row(driver.one(create("dead"))).uid;
    row(driver.one(create_with("native", to_dead())));
    row(driver.one(create_with("native.fifo", QueueSettings { batch_by_group: true, ..to_dead() })));
    create_marked(&mut driver, "sqs", to_dead(), ("sqs.attribute.RedrivePolicy", "{}"));
    create_marked(&mut driver, "mq", to_dead(), ("ibmmq.type", "QLOCAL"));
    create_marked(&mut driver, "off", to_dead(), ("servicebus.entity", r#"{"Status":"Disabled"}"#));
    let forwarding = QueueSettings { forward_to: "off".into(), ..to_dead() };
    create_marked(&mut driver, "on", forwarding, ("servicebus.entity", "{}"));
    driver.apply(vec![delete("dead"), confirm_dropped(old)]);
    let new = row(driver.one(create("dead"))).uid;
    raise(&mut driver, LEVEL);
    reload(&mut driver, &mut Rows::default(), MachineKind::Catalog);
    for (name, target) in [("native", old), ("sqs", new), ("mq", new), ("off", new), ("on", new)] {
        let settings = settings_of(&driver, name);
        assert_eq!((settings.dead_letter_uid, settings.forward_paused), (target, false), "{name}");
    }
    assert_ne!(settings_of(&driver, "on").forward_to_uid, 0);
    assert!(!settings_of(&driver, "native.fifo").targets_by_name);
}

#[test]
fn a_further_upgrade_leaves_what_users_have_set_since_the_first() {
    let mut driver = started(1);
    raise(&mut driver, 10);
    row(driver.one(create("dead")));
    create_marked(&mut driver, "sqs", to_dead(), ("sqs.attribute.RedrivePolicy", "{}"));
    raise(&mut driver, LEVEL);
    assert!(!settings_of(&driver, "sqs").targets_by_name);
}

#[test]
fn an_upgrade_lets_no_subscription_of_pub_sub_expire_before_its_retention() {
    let whole = r#"{"messageRetentionDuration":"600s","topicMessageRetentionDuration":"900s"}"#;
    let fraction = r#"{"messageRetentionDuration":"600.250001s"}"#;
    let cases = [
        ("short", ("pubsub.subscription", whole), 100_000, 600_000),
        ("fraction", ("pubsub.subscription", fraction), 100_000, 600_250),
        ("long", ("pubsub.subscription", whole), 700_000, 700_000),
        ("never", ("pubsub.subscription", whole), 0, 0),
        ("native", ("other", whole), 100_000, 100_000),
    ];
    let mut driver = started(1);
    raise(&mut driver, 9);
    for (name, mark, expires_ms, _) in cases {
        create_marked(&mut driver, name, QueueSettings { expires_ms, ..QueueSettings::default() }, mark);
    }
    raise(&mut driver, LEVEL);
    reload(&mut driver, &mut Rows::default(), MachineKind::Catalog);
    for (name, _, _, expected_ms) in cases {
        assert_eq!(settings_of(&driver, name).expires_ms, expected_ms, "{name}");
    }
}

fn create_live(driver: &mut Driver, kind: QueueKind, name: &str) -> u64 {
    let CommandKind::CreateQueue(plain) = create(name) else { unreachable!() };
    let mut command = CreateQueue { kind: kind.into(), ..plain };
    if let Some((topic, target)) = name.split_once('/') {
        command.topic = topic.into();
        command.target = target.trim_start_matches("to-").into();
    }
    let uid = row(driver.one(CommandKind::CreateQueue(command))).uid;
    driver.one(CommandKind::ConfirmQueue(ConfirmQueue { uid, version: 1, dropped: false }));
    uid
}

#[test]
fn only_bindings_of_ibm_mq_and_sns_reach_a_new_queue_and_only_after_the_upgrade() {
    let mut driver = started(1);
    raise(&mut driver, 9);
    let old = create_live(&mut driver, QueueKind::Queue, "dest");
    for topic in ["amqp.topics", "orders.topic", "native"] {
        create_live(&mut driver, QueueKind::Topic, topic);
        create_live(&mut driver, QueueKind::Binding, &format!("{topic}/dest"));
    }
    create_live(&mut driver, QueueKind::Binding, "orders.topic/to-dest");
    driver.apply(vec![delete("dest"), confirm_dropped(old)]);
    let new = create_live(&mut driver, QueueKind::Queue, "dest");
    assert_eq!(driver.machine.catalog_state().unwrap().bindings_into(new).count(), 0);
    raise(&mut driver, LEVEL);
    reload(&mut driver, &mut Rows::default(), MachineKind::Catalog);
    let bindings = driver.machine.catalog_state().unwrap().bindings_into(new);
    assert_eq!(
        bindings.map(|one| one.name.as_str()).collect::<Vec<_>>(),
        ["amqp.topics/dest", "orders.topic/dest"]
    );
}

#[test]
fn messages_that_were_stranded_without_the_setting_get_free() {
    for (target, is_deleted, moved, delivered) in [(NEW, false, 2, 0), (OLD, true, 0, 2), (0, false, 0, 2)] {
        let mut driver = with_two_dead_letters(false);
        let mut rows = Rows::default();
        assert_eq!(park(&mut driver), Reply::Done);
        assert_eq!(receive(&mut driver), 0);
        reload(&mut driver, &mut rows, SHARD);
        put(&mut driver, true, target, is_deleted);
        reload(&mut driver, &mut rows, SHARD);
        assert_eq!((leaving(&driver, NEW).len(), receive(&mut driver)), (moved, delivered));
    }
}

#[test]
fn an_exhausted_message_that_would_leave_again_waits_for_its_deleted_target() {
    let base = QueueSettings {
        targets_by_name: true,
        dead_letter_uid: OLD,
        dead_letter_deleted: true,
        max_deliveries: 1,
        fair_by: "tenant".into(),
        ..QueueSettings::default()
    };
    for settings in [
        QueueSettings { overflow: Overflow::DeadLetterOldest.into(), length_max: 1, ..base.clone() },
        QueueSettings { requires_group: true, ..base.clone() },
        QueueSettings { forward_to: "next".into(), forward_to_uid: 9, ..base },
    ] {
        let mut driver = with_two_dead_letters(true);
        let change = PutQueue { uid: SOURCE, version: driver.index + 1, settings, ..PutQueue::default() };
        driver.one(CommandKind::PutQueue(change));
        assert_eq!(park(&mut driver), Reply::Done);
        driver.one(CommandKind::Tick(Tick {}));
        assert_eq!(driver.machine.queue_info(SOURCE).unwrap().parked_count, 2);
        reload(&mut driver, &mut Rows::default(), SHARD);
        put(&mut driver, true, NEW, false);
        assert_eq!(leaving(&driver, NEW), [1, 2]);
    }
}

#[test]
fn dead_letters_under_way_wait_for_the_catalog_and_then_go_to_the_new_target() {
    let mut driver = with_two_dead_letters(true);
    assert!(matches!(park(&mut driver), Reply::Rejected(_)));
    assert_eq!(leaving(&driver, OLD).len(), 2);
    put(&mut driver, true, NEW, false);
    assert_eq!(park(&mut driver), Reply::Done);
    driver.one(CommandKind::Tick(Tick {}));
    reload(&mut driver, &mut Rows::default(), SHARD);
    assert_eq!(leaving(&driver, NEW), [1, 2]);
}

#[test]
fn staged_messages_leave_all_or_none_and_only_once_and_the_others_expire() {
    let mut driver = Driver::new(SHARD);
    let mut rows = Rows::default();
    driver.level = LEVEL;
    put(&mut driver, false, 0, false);
    let options = Some(Box::new(DeliveryOptions { ttl_ms: 60_000, ..DeliveryOptions::default() }));
    let messages = vec![NewMessage { options, group: "g".into(), ..NewMessage::default() }; 3];
    driver.one(CommandKind::Send(Send { uid: SOURCE, messages, ..Send::default() }));
    for (sequences, commits) in
        [(vec![1, 4], false), (vec![2, 3], true), (vec![1, 2], false), (vec![1], false)]
    {
        driver.now_ms += 16_000;
        let staged = vec![MoveMessages { uid: SOURCE, target: NEW, sequences }];
        let transaction = Transaction { uid: SOURCE, staged, ..Transaction::default() };
        let reply = driver.one(CommandKind::Transaction(transaction));
        assert_eq!(matches!(reply, Reply::Transacted { .. }), commits, "{reply:?}");
        reload(&mut driver, &mut rows, SHARD);
    }
    assert_eq!((leaving(&driver, NEW), receive(&mut driver)), (vec![2, 3], 0));
}

#[test]
fn a_restore_gives_the_objects_of_an_earlier_release_their_settings() {
    let mut old = started(1);
    raise(&mut old, 9);
    row(old.one(create("native")));
    let disabled = ("servicebus.entity", r#"{"Status":"Disabled"}"#);
    create_marked(&mut old, "off", QueueSettings::default(), disabled);
    let mut driver = started(1);
    raise(&mut driver, LEVEL);
    let begun = driver.one(CommandKind::BeginRestore(BeginRestore { uid_count: 9 }));
    let Reply::Restoring { uids_above } = begun else { panic!("{begun:?}") };
    let mut entries: Vec<_> = old.machine.catalog_state().unwrap().queues().cloned().collect();
    entries.iter_mut().for_each(|entry| entry.uid += uids_above);
    let named = NameRestored { uids_above, entries, is_last: true, ..NameRestored::default() };
    assert_eq!(driver.one(CommandKind::NameRestored(named)), Reply::Done);
    reload(&mut driver, &mut Rows::default(), MachineKind::Catalog);
    for name in ["native", "off"] {
        let settings = settings_of(&driver, name);
        let found = [settings.targets_by_name, settings.forward_paused, settings.refuses_forwarded];
        assert_eq!(found, [name == "off", false, false], "{name}");
    }
}

fn configure(driver: &mut Driver, uid: u64, settings: QueueSettings) {
    driver.level = LEVEL;
    let put = PutQueue { uid, version: driver.index + 1, settings, ..PutQueue::default() };
    driver.one(CommandKind::PutQueue(put));
}

/// Returns the last message that the target has, or `None` if it is full.
fn forward(driver: &mut Driver, numbers: &[u64]) -> Option<u64> {
    let message = |number: &u64| TransferMessage { sequence: *number, ..TransferMessage::default() };
    let messages = numbers.iter().map(message).collect();
    let transfer = Transfer {
        uid: OLD,
        source: SOURCE,
        messages,
        from_queue: true,
        refusal_is_final: true,
        inbox_epoch: 0,
    };
    match driver.one(CommandKind::Transfer(transfer)) {
        Reply::Transferred { through } => Some(through),
        Reply::Rejected(Rejection::QueueFull(_)) => None,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_late_attempt_does_not_bring_what_a_full_target_has_refused() {
    let mut driver = Driver::new(SHARD);
    let mut rows = Rows::default();
    configure(&mut driver, OLD, QueueSettings { length_max: 1, ..QueueSettings::default() });
    assert_eq!(forward(&mut driver, &[1, 2, 3]), Some(1));
    assert_eq!(forward(&mut driver, &[1, 2, 3]), Some(1), "the first answer may have been lost");
    reload(&mut driver, &mut rows, SHARD);
    assert_eq!(forward(&mut driver, &[2, 3]), None);
    reload(&mut driver, &mut rows, SHARD);
    configure(&mut driver, OLD, QueueSettings { length_max: 2, ..QueueSettings::default() });
    assert_eq!(forward(&mut driver, &[2, 3]), None);
    assert_eq!(forward(&mut driver, &[1, 2, 3, 4]), Some(1));
    assert_eq!(forward(&mut driver, &[4]), Some(4));
    reload(&mut driver, &mut rows, SHARD);
}

#[test]
fn a_target_is_not_dropped_if_messages_have_arrived_since_its_sources_were_told() {
    let mut driver = Driver::new(SHARD);
    configure(&mut driver, OLD, QueueSettings::default());
    let drop_at = |digest| CommandKind::DropQueue(DropQueue { uid: OLD, inboxes_digest: Some(digest) });
    let mut digest = 0;
    for number in [1, 2] {
        assert_eq!(forward(&mut driver, &[number]), Some(number));
        assert!(matches!(driver.one(drop_at(digest)), Reply::Rejected(Rejection::VersionMismatch { .. })));
        digest = driver.machine.inboxes(OLD).1;
    }
    for _repetition in 0..2 {
        assert_eq!(driver.one(drop_at(digest)), Reply::Done);
    }
    assert!(driver.machine.queue_info(OLD).is_none());
}

#[test]
fn a_message_that_expires_while_forwarding_is_held_up_is_kept() {
    for targets_by_name in [false, true] {
        let mut driver = Driver::new(SHARD);
        let settings = QueueSettings {
            targets_by_name,
            forward_to: "old".into(),
            forward_to_uid: OLD,
            dead_letter_uid: NEW,
            dead_letter_on: LeaveReason::Rejected.bit(),
            ttl_ms: 60_000,
            ..to_dead()
        };
        configure(&mut driver, SOURCE, settings);
        for _ in 0..=FORWARD_WINDOW_MESSAGES {
            let messages = vec![NewMessage::default()];
            driver.one(CommandKind::Send(Send { uid: SOURCE, messages, ..Send::default() }));
        }
        driver.now_ms += 61_000;
        driver.one(CommandKind::Tick(Tick {}));
        assert_eq!(leaving(&driver, NEW).len(), usize::from(targets_by_name));
    }
}

#[test]
fn a_topic_is_not_dropped_before_the_sources_of_its_subscriptions_were_told() {
    let mut driver = Driver::new(SHARD);
    driver.level = LEVEL;
    let of_topic = Source { topic: OLD, ..Source::default() };
    for (uid, kind, source) in [(OLD, QueueKind::Topic, None), (NEW, QueueKind::Subscription, Some(of_topic))]
    {
        let put = PutQueue { uid, version: 1, kind: kind.into(), source, ..PutQueue::default() };
        assert_eq!(driver.one(CommandKind::PutQueue(put)), Reply::Done);
    }
    let messages = vec![TransferMessage { sequence: 7, ..TransferMessage::default() }];
    let moved = Transfer { uid: NEW, source: SOURCE, messages, from_queue: true, ..Transfer::default() };
    driver.one(CommandKind::Transfer(moved));
    let (taken, digest) = driver.machine.inboxes(OLD);
    assert_eq!(taken, [Transferred { uid: SOURCE, through: 7, target: NEW }]);
    let drop_at = |digest| CommandKind::DropQueue(DropQueue { uid: OLD, inboxes_digest: Some(digest) });
    assert!(matches!(driver.one(drop_at(0)), Reply::Rejected(Rejection::VersionMismatch { .. })));
    assert_eq!(driver.one(drop_at(digest)), Reply::Done);
}

#[test]
fn the_catalog_keeps_the_last_arrival_until_the_source_has_confirmed_that_version() {
    let mut driver = started(1);
    let mut rows = Rows::default();
    let uid = row(driver.one(create("source"))).uid;
    let target = row(driver.one(create("target"))).uid;
    let arrived = |through| CommandKind::Transferred(Transferred { uid, through, target });
    assert_eq!(driver.one(arrived(1)), Reply::Rejected(Rejection::Unsupported));
    raise(&mut driver, LEVEL);
    for through in [1, 5, 5, 2] {
        assert_eq!(driver.one(arrived(through)), Reply::Done);
    }
    for (version, expected) in [(2, vec![5]), (3, vec![])] {
        assert_eq!(driver.one(confirm(uid, version)), Reply::Done);
        reload(&mut driver, &mut rows, MachineKind::Catalog);
        let arrivals = &driver.machine.catalog_state().unwrap().queue(uid).unwrap().arrivals;
        assert_eq!(arrivals.iter().map(|one| one.through).collect::<Vec<u64>>(), expected);
    }
}
