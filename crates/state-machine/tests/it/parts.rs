//! The parts of a partitioned queue follow its row in the catalog.

use std::collections::BTreeSet;

use phalanx_state_machine::catalog::QueueState;
use phalanx_state_machine::command::{
    BalanceAction, BalanceQueues, CommandKind, PutPolicy, QueueSettings, RaiseLevel, UpdateQueue,
};
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::{Rejection, Reply};

use crate::catalog::{confirm_dropped, create, create_with, delete, invalid, row, started};
use crate::support::{Driver, Rng, Rows};

fn at_level(level: u32) -> Driver {
    let mut driver = started(4);
    driver.one(CommandKind::RaiseLevel(RaiseLevel { level }));
    driver
}

fn with_parts(parts: u32) -> QueueSettings {
    QueueSettings { parts, ..QueueSettings::default() }
}

fn update(name: &str, settings: QueueSettings) -> CommandKind {
    CommandKind::UpdateQueue(UpdateQueue {
        namespace: "default".into(),
        name: name.into(),
        settings,
        ..UpdateQueue::default()
    })
}

fn put_policy(pattern: &str, settings: QueueSettings) -> CommandKind {
    CommandKind::PutPolicy(PutPolicy {
        namespace: "default".into(),
        name: "policy".into(),
        pattern: pattern.into(),
        settings,
        ..PutPolicy::default()
    })
}

#[test]
fn parts_get_shards_of_their_own_and_a_repeated_creation_adds_none() {
    let mut driver = at_level(9);
    let whole = row(driver.one(create_with("q", with_parts(4))));
    assert_eq!(row(driver.one(create_with("q", with_parts(4)))), whole);
    let catalog = driver.machine.catalog_state().unwrap();
    assert_eq!(catalog.parts_of(&whole).map(|part| part.group).collect::<BTreeSet<_>>().len(), 4);
    assert_eq!(catalog.queue_count(), 5);
}

#[test]
fn what_cannot_hold_between_parts_is_refused_with_its_reason() {
    assert!(invalid(at_level(8).one(create_with("q", with_parts(2)))).contains("feature level 9"));
    let mut driver = at_level(9);
    row(driver.one(create_with("q", with_parts(2))));
    for (settings, why) in [
        (with_parts(65), "at most 64"),
        (QueueSettings { strict: true, ..with_parts(2) }, "strict is not for"),
        (QueueSettings { single_active: true, ..with_parts(2) }, "single_active is not for"),
        (QueueSettings { expires_ms: 5_000, ..with_parts(2) }, "expires is not for"),
        (QueueSettings { dead_letter: "q".into(), ..with_parts(0) }, "cannot choose the part"),
        (QueueSettings { forward_to: "q~1of2".into(), ..with_parts(0) }, "cannot choose the part"),
    ] {
        assert!(invalid(driver.one(create_with("other", settings))).contains(why), "{why}");
    }
    let settings = QueueSettings { lease_ms: 5_000, ..with_parts(0) };
    assert!(invalid(driver.one(put_policy("q~1of2", settings))).contains("is a part of"));
    assert!(invalid(driver.one(delete("q~1of2"))).contains("is a part of"));
    row(driver.one(create_with("source", QueueSettings { forward_to: "later".into(), ..with_parts(0) })));
    assert!(invalid(driver.one(create_with("later", with_parts(2)))).contains("forwards to this name"));
    row(driver.one(create("old~2of2")));
    assert!(matches!(
        driver.one(create_with("old", with_parts(2))),
        Reply::Rejected(Rejection::AlreadyExists(_))
    ));
}

#[test]
fn the_one_name_pins_and_releases_all_parts() {
    let mut driver = at_level(9);
    let whole = row(driver.one(create_with("q", with_parts(3))));
    for (action, is_balanced) in [(BalanceAction::Pin, false), (BalanceAction::Unpin, true)] {
        driver.one(CommandKind::BalanceQueues(BalanceQueues { uid: whole.uid, ..action.into() }));
        let parts = driver.machine.catalog_state().unwrap().parts_of(&whole);
        assert_eq!(parts.map(|part| part.is_balanced).collect::<Vec<_>>(), [is_balanced; 3]);
    }
}

#[test]
fn a_queue_can_be_changed_after_a_partitioned_one_has_taken_the_name_of_its_dead_letter_target() {
    let mut driver = at_level(9);
    let target = row(driver.one(create("dead")));
    let settings = QueueSettings { dead_letter: "dead".into(), ..with_parts(0) };
    row(driver.one(create_with("q", settings.clone())));
    driver.one(delete("dead"));
    driver.one(confirm_dropped(target.uid));
    row(driver.one(create_with("dead", with_parts(2))));
    let changed = row(driver.one(update("q", QueueSettings { lease_ms: 9_000, ..settings })));
    assert_eq!((changed.settings.lease_ms, changed.settings.dead_letter_uid), (9_000, target.uid));
}

fn random_command(random: &mut Rng, last_uid: u64) -> CommandKind {
    let name = *random.pick(&["a", "b", "a~1of2"]);
    let lease_ms = random.below(3) * 1_000;
    let forward_to = if random.chance(20) { "b".into() } else { String::new() };
    let settings = QueueSettings { lease_ms, forward_to, ..with_parts(random.below(3) as u32) };
    match random.below(12) {
        0 | 1 => create_with(name, settings),
        2 | 3 => update(name, settings),
        4 => put_policy(name, QueueSettings { lease_ms, ..with_parts(0) }),
        5 => delete(name),
        _ => confirm_dropped(random.below(last_uid + 1)),
    }
}

#[test]
fn after_any_commands_a_queue_has_all_its_parts_with_its_settings() {
    for seed in 0..8 {
        let mut driver = at_level(9);
        let mut random = Rng::new(seed);
        for _ in 0..150 {
            let last_uid = driver.machine.catalog_state().unwrap().last_uid();
            driver.one(random_command(&mut random, last_uid));
            let catalog = driver.machine.catalog_state().unwrap();
            assert_eq!(catalog.check(), Ok(()), "seed {seed}");
            for whole in catalog.queues().filter(|one| one.is_partitioned() && !one.is_deleted()) {
                let parts = catalog.parts_of(whole).filter(|part| part.state() != QueueState::Deleting);
                assert_eq!(parts.count(), whole.settings.parts as usize, "seed {seed}");
            }
        }
        let mut rows = Rows::default();
        rows.checkpoint(&mut driver.machine, false);
        assert_eq!(rows.load(MachineKind::Catalog).unwrap().catalog_state().unwrap().check(), Ok(()));
    }
}
