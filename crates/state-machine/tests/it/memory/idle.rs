//! Bytes per queue that has neither messages nor consumers.

use phalanx_state_machine::books::EndReason;
use phalanx_state_machine::command::{
    CommandKind, DeleteMessages, NewMessage, PutQueue, QueueSettings, Receive, Send, Tick,
};
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::Reply;

use super::counting::live_bytes;
use crate::catalog;
use crate::support::{Driver, Rows, id};

/// Queues to average over.
const QUEUES: u64 = 2_000;
/// Most bytes of an idle queue in its shard.
const QUEUE_BYTES_MAX: i64 = 2_000;
/// The same after sends and receives with request ids, which it goes on counting.
const USED_QUEUE_BYTES_MAX: i64 = 2_500;
/// Most bytes of a used queue whose books also have messages that ended unread.
const DISCARDING_QUEUE_BYTES_MAX: i64 = 2_600;
/// Most bytes of its row in the catalog.
const CATALOG_ROW_BYTES_MAX: i64 = 1_100;

fn name(uid: u64) -> String {
    format!("orders-of-customer-{uid}")
}

fn put(uid: u64) -> CommandKind {
    let (namespace, name) = ("default".into(), name(uid));
    // As the catalog sends them.
    let settings = QueueSettings::default().resolved();
    CommandKind::PutQueue(PutQueue { uid, version: 1, namespace, name, settings, ..PutQueue::default() })
}

/// Of the machine after a checkpoint, and of one that is loaded from it.
#[track_caller]
fn each_costs_at_most(mut driver: Driver, bytes_max: i64) {
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, true);
    let costs = [rows.load(driver.machine.kind()).unwrap(), driver.machine].map(|machine| {
        let before = live_bytes();
        drop(machine);
        (before - live_bytes()) / QUEUES as i64
    });
    assert!(costs.iter().all(|cost| (1..=bytes_max).contains(cost)), "loaded, and before: {costs:?}");
}

#[test]
fn a_new_queue_costs_at_most_2000_bytes() {
    let mut driver = Driver::new(MachineKind::Shard(1));
    driver.apply((1..=QUEUES).map(put).collect());
    each_costs_at_most(driver, QUEUE_BYTES_MAX);
}

/// A shard whose queues had messages, which have all ended for this reason.
fn emptied_queues(reason: EndReason) -> Driver {
    let mut driver = Driver::new(MachineKind::Shard(1));
    let commands = |uid| {
        let message = NewMessage { payload: "body".into(), ..NewMessage::default() };
        let send = Send { uid, messages: vec![message; 10], request: Some(id(1)), ..Send::default() };
        let receive =
            Receive { uid, consumer: id(2), request: id(3), messages_max: 10, ..Default::default() };
        [put(uid), CommandKind::Send(send), CommandKind::Receive(receive)]
    };
    driver.apply((1..=QUEUES).flat_map(commands).collect());
    Rows::default().checkpoint(&mut driver.machine, true);
    while let Some(due_ms) = driver.machine.next_due_ms() {
        driver.now_ms = driver.now_ms.max(due_ms);
        driver.one(CommandKind::Tick(Tick {}));
    }
    let delete = |uid| {
        CommandKind::DeleteMessages(DeleteMessages {
            uid,
            sequences: (1..=10).collect(),
            end_reason: reason.into(),
        })
    };
    driver.apply((1..=QUEUES).map(delete).collect());
    assert_eq!(driver.machine.resident_bytes(), 0);
    driver
}

#[test]
fn a_queue_that_is_empty_again_costs_at_most_2500_bytes() {
    each_costs_at_most(emptied_queues(EndReason::Acked), USED_QUEUE_BYTES_MAX);
}

#[test]
fn a_queue_that_has_discarded_messages_costs_at_most_2600_bytes() {
    each_costs_at_most(emptied_queues(EndReason::Deleted), DISCARDING_QUEUE_BYTES_MAX);
}

#[test]
fn a_row_of_the_catalog_costs_at_most_1100_bytes() {
    let mut driver = catalog::started(8);
    let created = driver.apply((1..=QUEUES).map(|uid| catalog::create(&name(uid))).collect());
    let confirm = |reply: Reply| catalog::confirm(catalog::row(reply).uid, 1);
    driver.apply(created.replies.into_iter().map(confirm).collect());
    each_costs_at_most(driver, CATALOG_ROW_BYTES_MAX);
}
