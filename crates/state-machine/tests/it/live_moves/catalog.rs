//! What the catalog allows during a live move, and to the balancer.

use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{
    BalanceAction, BalanceQueues, Bootstrap, CommandKind, MoveStep, RaiseLevel,
};
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::{Rejection, Reply};

use crate::catalog::{confirm, create, invalid, plan, row};
use crate::moves::{begin, create_beside, move_to, step};
use crate::support::{Driver, Rows};

fn started(shards: u64) -> Driver {
    let mut driver = Driver::new(MachineKind::Catalog);
    driver.one(CommandKind::Bootstrap(Bootstrap { level: 9, ..plan(shards) }));
    driver
}

fn created(driver: &mut Driver, command: CommandKind) -> u64 {
    let uid = row(driver.one(command)).uid;
    driver.one(confirm(uid, 1));
    uid
}

fn entry(driver: &Driver, uid: u64) -> &QueueEntry {
    driver.machine.catalog_state().unwrap().queue(uid).unwrap()
}

/// A move goes to shard 3.
fn balance(action: BalanceAction, uid: u64) -> CommandKind {
    CommandKind::BalanceQueues(BalanceQueues { uid, shard: 3, ..action.into() })
}

#[test]
fn a_queue_that_is_created_beside_a_moving_one_is_not_left_behind() {
    let mut driver = started(3);
    let uid = created(&mut driver, create("orders"));
    driver.one(move_to("orders", 3));
    let first = begin(&mut driver, uid);
    let late = created(&mut driver, create_beside("late", "orders"));
    invalid(driver.one(step(uid, first, MoveStep::Switch)));
    let second = begin(&mut driver, uid);
    assert_eq!(driver.one(step(uid, second, MoveStep::Switch)), Reply::Done);
    assert_eq!(entry(&driver, late).group, 3);
}

#[test]
fn an_operator_or_a_pin_ends_an_automatic_move_and_forbids_the_next() {
    for objection in
        [balance(BalanceAction::SwitchOff, 0), balance(BalanceAction::Pin, 2), move_to("beside", 1)]
    {
        let mut driver = started(3);
        let uid = created(&mut driver, create("orders"));
        assert_eq!(created(&mut driver, create_beside("beside", "orders")), 2);
        row(driver.one(balance(BalanceAction::Move, uid)));
        let id = begin(&mut driver, uid);
        driver.one(objection.clone());
        invalid(driver.one(step(uid, id, MoveStep::Switch)));
        row(driver.one(step(uid, id, MoveStep::End)));
        assert!(!matches!(driver.one(objection), Reply::Rejected(_)));
        assert!(invalid(driver.one(balance(BalanceAction::Move, uid))).contains("may not move"));
    }
}

#[test]
fn a_mistyped_move_is_refused_and_leaves_an_automatic_one_running() {
    let mut driver = started(3);
    let uid = created(&mut driver, create("orders"));
    row(driver.one(balance(BalanceAction::Move, uid)));
    assert_eq!(driver.one(move_to("odrers", 2)), Reply::Rejected(Rejection::NotFound));
    assert!(invalid(driver.one(move_to("orders", 22))).contains("no shard 22"));
    assert!(!entry(&driver, uid).migration.unwrap().given_up);
}

#[test]
fn a_queue_from_before_the_balancer_stays_until_it_is_released() {
    let mut driver = Driver::new(MachineKind::Catalog);
    driver.one(CommandKind::Bootstrap(Bootstrap { level: 8, ..plan(3) }));
    let uid = created(&mut driver, create("orders"));
    assert_eq!(driver.one(balance(BalanceAction::Unpin, uid)), Reply::Rejected(Rejection::Unsupported));
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level: 9 }));
    invalid(driver.one(balance(BalanceAction::Move, uid)));
    driver.one(balance(BalanceAction::Unpin, uid));
    assert!(row(driver.one(balance(BalanceAction::Move, uid))).migration.unwrap().is_live);
}

#[test]
fn a_move_to_the_present_shard_cancels_a_live_one() {
    let mut driver = started(3);
    let uid = created(&mut driver, create("orders"));
    driver.apply(vec![move_to("orders", 3), move_to("orders", 1)]);
    assert!(entry(&driver, uid).migration.unwrap().given_up);
}

#[test]
fn new_queues_avoid_a_loaded_shard_and_spread_over_the_others() {
    let mut driver = started(3);
    let busy = row(driver.one(create("busy"))).group;
    let loads = [(busy, 50_000)].into();
    driver.one(CommandKind::BalanceQueues(BalanceQueues { loads, ..BalanceAction::RecordLoads.into() }));
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, true);
    driver.machine = rows.load(MachineKind::Catalog).unwrap();
    let shards: Vec<_> = (0..6).map(|n| row(driver.one(create(&format!("new-{n}")))).group).collect();
    assert_eq!(shards, [2, 3, 2, 3, 2, 3]);
}
