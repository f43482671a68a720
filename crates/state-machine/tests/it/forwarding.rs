//! `forward_to`, and the dead-letter queue that is named after its source. `letters.rs` has random histories.

use phalanx_levels::LEVEL;
use phalanx_state_machine::catalog::{QueueEntry, QueueState};
use phalanx_state_machine::command::{
    CommandKind, NewMessage, ParkUndeliverable, PutQueue, QueueSettings, RaiseLevel, Send, Tick, Transferred,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::FORWARD_WINDOW_MESSAGES;
use phalanx_state_machine::machine::{MachineKind, TransferRoute};

use crate::catalog::{confirm_dropped, create, create_with, delete, row, started};
use crate::support::{Driver, Rows};

const SOURCE: u64 = 1;
const TARGET: u64 = 2;
const DEAD_LETTERS: u64 = 3;

fn catalog_at(level: u32) -> Driver {
    let mut driver = started(1);
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level }));
    driver
}

fn entry<'a>(driver: &'a Driver, name: &str) -> &'a QueueEntry {
    driver.machine.catalog_state().unwrap().lookup("default", name).unwrap()
}

fn forward_to(driver: &mut Driver, forward_to_uid: u64) {
    let settings =
        QueueSettings { forward_to_uid, dead_letter_uid: DEAD_LETTERS, ..QueueSettings::default() };
    let put = PutQueue { uid: SOURCE, version: driver.index + 1, settings, ..PutQueue::default() };
    driver.one(CommandKind::PutQueue(put));
    driver.one(CommandKind::Tick(Tick {}));
}

/// A queue that begins to forward when it has a backlog in three groups.
fn forwarding(count: u64) -> Driver {
    let mut driver = Driver::new(MachineKind::Shard(1));
    forward_to(&mut driver, 0);
    let message =
        |number: u64| NewMessage { group: (number % 3).to_string().into(), ..NewMessage::default() };
    let messages = (0..count).map(message).collect();
    driver.one(CommandKind::Send(Send { uid: SOURCE, messages, ..Send::default() }));
    forward_to(&mut driver, TARGET);
    driver
}

fn leaving(driver: &Driver, target: u64) -> Vec<u64> {
    invariants::check(&driver.machine).unwrap();
    let page = driver.machine.outbox_page(TransferRoute { source: SOURCE, target }, usize::MAX, u64::MAX);
    page.unwrap().messages.iter().map(|message| message.sequence).collect()
}

fn target_is_gone() -> CommandKind {
    CommandKind::ParkUndeliverable(ParkUndeliverable {
        uid: SOURCE,
        target: TARGET,
        numbers: Vec::new(),
        lacks_group: false,
        is_full: false,
    })
}

#[test]
fn a_backlog_leaves_in_order_one_window_at_a_time() {
    let window = FORWARD_WINDOW_MESSAGES;
    let mut driver = forwarding(window + 2);
    assert_eq!(leaving(&driver, TARGET), Vec::from_iter(1..=window));
    driver.one(CommandKind::Transferred(Transferred { uid: SOURCE, through: window, target: TARGET }));
    assert_eq!(leaving(&driver, TARGET), [window + 1, window + 2]);
}

#[test]
fn what_was_under_way_to_a_deleted_target_waits_for_the_next_one() {
    let mut driver = forwarding(5);
    forward_to(&mut driver, 0);
    driver.one(target_is_gone());
    forward_to(&mut driver, 9);
    assert_eq!(leaving(&driver, 9), [1, 2, 3, 4, 5]);
}

#[test]
fn it_becomes_a_dead_letter_if_its_queue_still_names_that_target() {
    let mut driver = forwarding(2);
    driver.one(target_is_gone());
    assert_eq!((leaving(&driver, TARGET), leaving(&driver, DEAD_LETTERS)), (vec![], vec![1, 2]));
}

#[test]
fn forwarding_follows_the_name_of_its_target_also_after_a_restart() {
    let mut driver = catalog_at(LEVEL);
    driver.one(create_with("source", QueueSettings { forward_to: "target".into(), ..Default::default() }));
    let mut rows = Rows::default();
    for _ in 0..2 {
        assert_eq!(entry(&driver, "source").settings.forward_to_uid, 0);
        let target = row(driver.one(create("target")));
        assert_eq!(entry(&driver, "source").settings.forward_to_uid, target.uid);
        rows.checkpoint(&mut driver.machine, false);
        driver.machine = rows.load(MachineKind::Catalog).unwrap();
        driver.apply(vec![delete("target"), confirm_dropped(target.uid)]);
    }
}

#[test]
fn a_queue_takes_its_own_dead_letter_queue_along_and_no_other() {
    for (ignore_groups, source, is_deleted) in
        [(false, "orders", false), (true, "orders", true), (true, "other", false)]
    {
        let (mut driver, name) = (catalog_at(LEVEL), "orders/$deadletterqueue");
        row(driver.one(create_with(name, QueueSettings { ignore_groups, ..Default::default() })));
        row(driver.one(create_with(source, QueueSettings { dead_letter: name.into(), ..Default::default() })));
        driver.one(delete(source));
        assert_eq!(entry(&driver, name).state() == QueueState::Deleting, is_deleted);
    }
}
