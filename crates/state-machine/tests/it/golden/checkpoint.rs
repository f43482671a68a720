//! Whole checkpoints: the rows that a fixed history leaves, and that an old checkpoint still gives the same
//! machine.

use std::collections::BTreeSet;

use phalanx_state_machine::command::{
    Attach, Bootstrap, CommandKind, ConfirmQueue, CreateQueue, Detach, DropQueue, NewMessage, PutQueue,
    QueueSettings, Receive, Send, Settle, SettleAction, SettleItem, TermStart, TokenRange,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::{Machine, MachineKind};

use super::commands::{id, settings};
use super::{bytes, from_hex, golden, to_hex};
use crate::support::{Driver, Rows};

/// The files of this module.
pub const NAMES: [&str; 5] = [
    "checkpoint-catalog",
    "checkpoint-catalog-records",
    "checkpoint-shard",
    "checkpoint-shard-past",
    "checkpoint-shard-suspects",
];

fn message(payload: &'static str, group: &'static str, dedup: Option<u64>) -> NewMessage {
    NewMessage { payload: bytes(payload), group: bytes(group), dedup_hash: dedup.map(id), options: None }
}

fn settle(action: SettleAction, token: u64, delay_ms: u64) -> CommandKind {
    settle_by(1, action, token, delay_ms)
}

fn settle_by(consumer: u64, action: SettleAction, token: u64, delay_ms: u64) -> CommandKind {
    let tokens = vec![TokenRange { first: token, last: token }];
    let item = SettleItem { action: action.into(), tokens, delay_ms, ..Default::default() };
    CommandKind::Settle(Settle { uid: 1, consumer: id(consumer), items: vec![item] })
}

/// A history that leaves a row in every table of a shard. The first checkpoint holds the pages of the
/// messages, the second what happened to them since.
fn shard() -> (Driver, Rows) {
    let mut driver = Driver { level: 0, ..Driver::new(MachineKind::Shard(2)) };
    let mut rows = Rows::default();
    let put = |uid, settings| {
        CommandKind::PutQueue(PutQueue {
            uid,
            version: 1,
            namespace: "default".into(),
            name: format!("q{uid}"),
            settings,
            first_token: 0,
            ..PutQueue::default()
        })
    };
    let small = QueueSettings { length_max: 6, ..Default::default() };
    driver.apply(vec![
        put(1, small),
        put(2, settings()),
        put(3, settings()),
        CommandKind::DropQueue(DropQueue { uid: 3, inboxes_digest: None }),
    ]);
    driver.one(CommandKind::TermStart(TermStart { term: 3, leader: 1 }));
    let of_producer = |producer_sequence, messages| {
        CommandKind::Send(Send {
            uid: 1,
            producer: Some(id(50)),
            producer_sequence,
            messages,
            ..Default::default()
        })
    };
    driver.one(of_producer(
        1,
        vec![message("one", "red", Some(60)), message("two", "red", None), message("three", "", None)],
    ));
    driver.one(of_producer(2, vec![message("one again", "", Some(60))]));
    let request = vec![message("four", "blue", None), message("five", "", None), message("six", "", None)];
    driver.one(CommandKind::Send(Send {
        uid: 1,
        request: Some(id(70)),
        messages: request,
        ..Default::default()
    }));
    driver.one(of_producer(3, vec![message("too many", "", None)]));
    rows.checkpoint(&mut driver.machine, true);
    driver.now_ms += 1_000;
    driver.one(CommandKind::Attach(Attach {
        uid: 1,
        consumer: id(1),
        incarnation: 1,
        name: "worker".into(),
        window_messages: 3,
        window_bytes: 1_000,
        ..Default::default()
    }));
    driver.apply(vec![settle(SettleAction::Ack, 3, 0), settle(SettleAction::Nack, 4, 5_000)]);
    driver.one(CommandKind::Receive(Receive {
        uid: 1,
        consumer: id(2),
        request: id(80),
        messages_max: 1,
        ..Default::default()
    }));
    let detach = Detach { uid: 1, consumer: id(1), incarnation: 1, clean: false, ..Detach::default() };
    driver.one(CommandKind::Detach(detach));
    rows.checkpoint(&mut driver.machine, true);
    (driver, rows)
}

/// A consumer was lost with several messages, and the next one has the first of them on trial.
fn suspects() -> (Driver, Rows) {
    let mut driver = Driver { level: 3, ..Driver::new(MachineKind::Shard(2)) };
    let mut rows = Rows::default();
    driver.one(CommandKind::PutQueue(PutQueue { uid: 1, version: 1, ..PutQueue::default() }));
    let messages = vec![message("one", "", None), message("two", "", None), message("three", "", None)];
    driver.one(CommandKind::Send(Send { uid: 1, messages, ..Default::default() }));
    let attach = |consumer, incarnation| {
        CommandKind::Attach(Attach {
            uid: 1,
            consumer: id(consumer),
            incarnation,
            window_messages: 3,
            window_bytes: 1_000,
            ..Default::default()
        })
    };
    driver.one(attach(1, 1));
    let detach = Detach { uid: 1, consumer: id(1), incarnation: 1, clean: false, ..Detach::default() };
    driver.one(CommandKind::Detach(detach));
    driver.now_ms += 10_000;
    driver.one(attach(2, 1));
    driver.one(settle_by(2, SettleAction::Ack, 4, 0));
    rows.checkpoint(&mut driver.machine, true);
    (driver, rows)
}

fn catalog() -> (Driver, Rows) {
    let mut driver = Driver { level: 0, ..Driver::new(MachineKind::Catalog) };
    let mut rows = Rows::default();
    let create = |name: &str| {
        CommandKind::CreateQueue(CreateQueue {
            namespace: "default".into(),
            name: name.into(),
            settings: settings(),
            ..CreateQueue::default()
        })
    };
    driver.one(CommandKind::Bootstrap(Bootstrap { level: 0, ..crate::catalog::plan(2) }));
    driver.apply(vec![create("orders"), create("invoices")]);
    driver.one(CommandKind::ConfirmQueue(ConfirmQueue { uid: 1, version: 1, dropped: false }));
    rows.checkpoint(&mut driver.machine, true);
    (driver, rows)
}

/// The tables that have rows: the first key byte, and the table byte if there is one.
fn tables(rows: &Rows) -> BTreeSet<(u8, u8)> {
    let table = |key: &[u8]| match key[0] {
        0x10 => (0x10, key[9]),
        0x40 => (0x40, key[1]),
        first => (first, 0),
    };
    rows.rows.keys().map(|key| table(key)).collect()
}

/// Loads the machine of a file, and checks that it is the one that wrote it.
fn load(name: &str, kind: MachineKind, old: &str) -> Machine {
    let mut stored = Rows::default();
    let mut digest = None;
    for line in old.lines() {
        match line.split_once(' ').unwrap() {
            ("digest", value) => digest = Some(u64::from_str_radix(value, 16).unwrap()),
            (key, value) => drop(stored.rows.insert(from_hex(key).into(), from_hex(value).into())),
        }
    }
    let machine = stored.load(kind).unwrap_or_else(|why| panic!("{name}: {why}"));
    invariants::check(&machine).unwrap_or_else(|why| panic!("{name}: {why}"));
    assert_eq!(Some(machine.digest()), digest, "{name}: an old checkpoint makes another machine now");
    machine
}

/// `older`: checkpoints of the same history by older versions.
pub fn check(name: &str, older: &[&str], kind: MachineKind, (driver, rows): (Driver, Rows)) {
    let lines: Vec<String> =
        rows.rows.iter().map(|(key, value)| format!("{} {}\n", to_hex(key), to_hex(value))).collect();
    let text = format!("{}digest {:016x}\n", lines.concat(), driver.machine.digest());
    let newest = golden(name, &text);
    for (name, text) in older.iter().map(|name| (*name, golden(name, ""))).chain([(name, newest.clone())]) {
        let machine = load(name, kind, &text);
        assert_eq!(machine.queue_info(1), driver.machine.queue_info(1), "{name}");
    }
    assert_eq!(text, newest, "{name}: the same history leaves other rows now");
}

#[test]
fn golden_checkpoint_of_a_shard_holds_every_table_and_loads() {
    let shard = shard();
    let mut expected: BTreeSet<(u8, u8)> = (1..=11).map(|table| (0x10, table)).collect();
    expected.extend([(0, 0), (1, 0)]);
    assert_eq!(tables(&shard.1), expected);
    check("checkpoint-shard-past", &["checkpoint-shard"], MachineKind::Shard(2), shard);
}

#[test]
fn golden_checkpoint_of_a_shard_with_suspects_loads() {
    check("checkpoint-shard-suspects", &[], MachineKind::Shard(2), suspects());
}

#[test]
fn golden_checkpoint_of_the_catalog_holds_every_table_and_loads() {
    let catalog = catalog();
    let mut expected: BTreeSet<(u8, u8)> = (0..=3).map(|table| (0x40, table)).collect();
    expected.insert((0, 0));
    assert_eq!(tables(&catalog.1), expected);
    check("checkpoint-catalog", &[], MachineKind::Catalog, catalog);
}

#[test]
fn golden_checkpoint_of_a_catalog_with_records_loads() {
    let mut driver = Driver { level: 4, ..Driver::new(MachineKind::Catalog) };
    let mut rows = Rows::default();
    driver.one(CommandKind::Bootstrap(Bootstrap { level: 4, ..crate::catalog::plan(1) }));
    driver.apply(vec![
        crate::records::put("a", "one", None),
        crate::records::put("b", "two", None),
        crate::records::delete("a", None),
    ]);
    rows.checkpoint(&mut driver.machine, true);
    check("checkpoint-catalog-records", &[], MachineKind::Catalog, (driver, rows));
}
