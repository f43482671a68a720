//! A queue is deleted with its owner, and with no other queue.

use phalanx_levels::LEVEL;
use phalanx_state_machine::catalog::QueueState;
use phalanx_state_machine::command::{CommandKind, CreateQueue, RaiseLevel};
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::{Rejection, Reply};

use crate::catalog::{confirm, confirm_dropped, create, delete, invalid, row, started};
use crate::support::{Driver, Rows};

fn with_session(level: u32) -> Driver {
    let mut driver = started(1);
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level }));
    driver.one(create("session"));
    driver
}

fn owned(name: &str, owner: &str) -> CommandKind {
    let CommandKind::CreateQueue(queue) = create(name) else { unreachable!("it creates a queue") };
    CommandKind::CreateQueue(CreateQueue { owner: owner.into(), ..queue })
}

fn is_deleting(driver: &Driver, name: &str) -> bool {
    driver.machine.catalog_state().unwrap().lookup("default", name).unwrap().state() == QueueState::Deleting
}

#[test]
fn an_owner_takes_its_queues_along_after_a_restart_but_not_later_ones_of_their_names() {
    let mut driver = with_session(LEVEL);
    driver.one(owned("replies", "session"));
    let reused = row(driver.one(owned("reused", "session")));
    driver.apply(vec![delete("reused"), confirm_dropped(reused.uid), create("reused")]);
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, false);
    driver.machine = rows.load(MachineKind::Catalog).unwrap();
    driver.one(delete("session"));
    assert_eq!(["session", "replies", "reused"].map(|name| is_deleting(&driver, name)), [true, true, false]);
    assert!(invalid(driver.one(owned("late", "session"))).contains("no queue \"session\""));
}

#[test]
fn a_queue_keeps_the_owner_that_it_was_created_with_and_owners_form_no_chains() {
    let mut driver = with_session(LEVEL);
    let first = row(driver.one(owned("replies", "session")));
    assert_eq!(row(driver.one(owned("replies", "session"))), first);
    driver.one(create("other"));
    for taken in [owned("replies", "other"), owned("other", "session"), owned("session", "session")] {
        assert!(matches!(driver.one(taken), Reply::Rejected(Rejection::AlreadyExists(_))));
    }
    assert!(invalid(driver.one(owned("deeper", "replies"))).contains("has an owner itself"));
}

#[test]
fn before_the_upgrade_a_replica_agrees_with_one_that_does_not_know_owners() {
    let (mut new, mut old) = (with_session(4), with_session(4));
    assert_eq!(new.one(owned("replies", "session")), old.one(create("replies")));
}

#[test]
fn from_level_9_on_a_queue_whose_dead_letters_go_to_a_gateway_outlasts_its_owner() {
    for level in [8, 9] {
        let mut driver = with_session(level);
        let CommandKind::CreateQueue(mut queue) = owned("replies", "session") else { unreachable!() };
        queue.settings.dead_letter = "~gateway.dead".into();
        let target = row(driver.one(create("~gateway.dead")));
        driver.one(confirm(target.uid, target.version));
        row(driver.one(CommandKind::CreateQueue(queue)));
        let session = row(driver.one(delete("session")));
        // A later queue of the owner's name does not own it.
        driver.apply(vec![confirm_dropped(session.uid), create("session"), delete("session")]);
        assert_eq!(is_deleting(&driver, "replies"), level == 8);
    }
}
