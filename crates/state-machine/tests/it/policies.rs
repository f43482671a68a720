//! Policies: which one decides about which setting, and that a change reaches every queue in one entry.

use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{
    Backoff, BeginRestore, CommandKind, DeletePolicy, NameRestored, PutPolicy, QueueKind, QueueSettings,
    RaiseLevel, UpdateQueue,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::{LeaveReason, Reply};

use crate::catalog::{confirm_dropped, create, create_with, delete, invalid, row, started};
use crate::support::{Driver, Rows};

pub fn put(name: &str, pattern: &str, precedence: u32, settings: QueueSettings) -> CommandKind {
    let (namespace, name, pattern) = ("default".into(), name.into(), pattern.into());
    CommandKind::PutPolicy(PutPolicy { namespace, name, pattern, precedence, settings })
}

pub fn drop_policy(name: &str) -> CommandKind {
    CommandKind::DeletePolicy(DeletePolicy { namespace: "default".into(), name: name.into() })
}

fn entry(driver: &Driver, name: &str) -> QueueEntry {
    invariants::check(&driver.machine).unwrap();
    driver.machine.catalog_state().unwrap().lookup("default", name).unwrap().clone()
}

/// Replaces all settings of a queue, as a client does that changes one of those it read.
fn change(driver: &mut Driver, name: &str, change: impl FnOnce(&mut QueueSettings)) -> QueueEntry {
    let mut settings = entry(driver, name).settings;
    change(&mut settings);
    row(driver.one(CommandKind::UpdateQueue(UpdateQueue {
        namespace: "default".into(),
        name: name.into(),
        settings,
        ..UpdateQueue::default()
    })))
}

fn lease(lease_ms: u64) -> QueueSettings {
    QueueSettings { lease_ms, ..QueueSettings::default() }
}

fn dead_letters_to(name: &str) -> QueueSettings {
    QueueSettings { dead_letter: name.into(), ..QueueSettings::default() }
}

/// The dead-letter target of a queue: name and uid.
fn target(driver: &Driver, name: &str) -> (String, u64) {
    let settings = entry(driver, name).settings;
    (settings.dead_letter, settings.dead_letter_uid)
}

#[test]
fn each_setting_is_the_queues_own_or_of_the_highest_policy_that_names_it() {
    let mut driver = started(1);
    driver.one(put("all", "#", 1, QueueSettings { ttl_ms: 7, delay_ms: 8, ..lease(1_000) }));
    driver.one(put("orders", "orders.*", 9, QueueSettings { ttl_ms: 70, ..QueueSettings::default() }));
    let own = QueueSettings { delay_ms: 800, ..QueueSettings::default() };
    let settings = row(driver.one(create_with("orders.eu", own))).settings;
    assert_eq!((settings.lease_ms, settings.ttl_ms, settings.delay_ms), (1_000, 70, 800));
    assert_eq!(settings.resume_ms, 10_000, "what nobody names is the default");
    let shares: Vec<_> = entry(&driver, "orders.eu")
        .policies
        .into_iter()
        .map(|share| (share.name, share.precedence, share.settings.lease_ms, share.settings.ttl_ms))
        .collect();
    assert_eq!(shares, [("orders".to_owned(), 9, 0, 70), ("all".to_owned(), 1, 1_000, 0)]);
    assert_eq!(row(driver.one(create("orders.eu.west"))).settings.ttl_ms, 7);
    assert_eq!(row(driver.one(create("~outbox.1"))).settings.ttl_ms, 0, "no policy is about an outbox");
}

#[test]
fn a_change_reaches_every_queue_in_one_entry_and_deletion_takes_it_back() {
    let mut driver = started(1);
    let (before, _) = (row(driver.one(create("orders.eu"))), driver.one(create("bills")));
    // The settings that a queue had before the first policy stay its own, even if their defaults depend on
    // others.
    let single = QueueSettings { single_active: true, resume_ms: 10_000, ..QueueSettings::default() };
    driver.one(create_with("orders.us", single));
    assert_eq!(
        driver.one(put("slow", "orders.*", 0, QueueSettings { resume_ms: 5, ..lease(9_000) })),
        Reply::Done
    );
    let changed = entry(&driver, "orders.eu");
    assert_eq!((changed.settings.lease_ms, changed.settings.resume_ms, changed.version), (9_000, 5, 2));
    assert_eq!(entry(&driver, "orders.us").settings.resume_ms, 10_000);
    assert_eq!(entry(&driver, "bills").version, 1);
    let pending = driver.machine.catalog_state().unwrap().is_pending(changed.uid);
    assert!(pending, "its shard is to follow");
    assert_eq!(driver.one(drop_policy("slow")), Reply::Done);
    let after = entry(&driver, "orders.eu");
    assert_eq!((after.settings, after.own_settings, after.version), (before.settings, None, 3));
    assert!(invalid(driver.one(drop_policy("slow"))).contains("slow"));
}

#[test]
fn whoever_changes_one_setting_leaves_the_others_to_the_policy() {
    let mut driver = started(1);
    driver.one(put("all", "#", 0, QueueSettings { ttl_ms: 7, ..lease(1_000) }));
    driver.one(create("q"));
    change(&mut driver, "q", |settings| settings.ttl_ms = 70);
    driver.one(put("all", "#", 0, QueueSettings { ttl_ms: 8, ..lease(2_000) }));
    let settings = entry(&driver, "q").settings;
    assert_eq!((settings.lease_ms, settings.ttl_ms), (2_000, 70));
    // A default that the queue itself sets is its own setting as well.
    assert_eq!(change(&mut driver, "q", |settings| settings.lease_ms = 30_000).settings.lease_ms, 30_000);
}

#[test]
fn a_default_that_a_queue_names_itself_stays_without_any_policy() {
    let mut driver = started(1);
    driver.one(create_with("before", lease(30_000)));
    driver.one(put("all", "#", 0, lease(9_000)));
    driver.one(create_with("after", lease(30_000)));
    for _ in 0..2 {
        assert_eq!(["before", "after"].map(|name| entry(&driver, name).settings.lease_ms), [30_000; 2]);
        driver.one(drop_policy("all"));
        driver.one(put("all", "#", 0, lease(9_000)));
    }
}

#[test]
fn defaults_that_depend_on_others_stay_defaults_when_something_else_changes() {
    let mut driver = started(1);
    driver.one(put("all", "#", 0, QueueSettings { ttl_ms: 7, ..QueueSettings::default() }));
    let single = QueueSettings { single_active: true, ..QueueSettings::default() };
    assert_eq!(row(driver.one(create_with("q", single))).settings.resume_ms, 1_000);
    change(&mut driver, "q", |settings| settings.lease_ms = 60_000);
    driver.one(put("all", "#", 0, QueueSettings { resume_ms: 20_000, ..QueueSettings::default() }));
    assert_eq!(entry(&driver, "q").settings.resume_ms, 20_000);
    driver.one(drop_policy("all"));
    assert_eq!(entry(&driver, "q").settings.resume_ms, 1_000);
    // An update that changes one setting sends all of them.
    let after = change(&mut driver, "q", |settings| settings.single_active = false).settings;
    assert_eq!((after.single_active, after.resume_ms), (false, 1_000));
}

#[test]
fn what_a_queue_says_as_a_policy_does_is_its_own_until_it_takes_that_back() {
    let mut driver = started(1);
    let dead = row(driver.one(create("dead"))).uid;
    let backoff = Some(Backoff { delay_ms: 5, ..Backoff::default() });
    let both = QueueSettings { backoff, ..dead_letters_to("dead") };
    driver.one(put("all", "#", 0, both.clone()));
    let before = row(driver.one(create_with("q", both)));
    let settings = change(&mut driver, "q", |settings| settings.delay_ms = 1).settings;
    let backoff = settings.backoff;
    assert_eq!(backoff, before.settings.backoff);
    let taken_back = change(&mut driver, "q", |settings| {
        (settings.dead_letter, settings.dead_letter_uid) = (String::new(), 0);
    });
    assert_eq!((taken_back.settings.dead_letter_uid, taken_back.version), (dead, 2), "the policy says so");
    driver.one(drop_policy("all"));
    let after = entry(&driver, "q").settings;
    assert_eq!((after.backoff, after.dead_letter_uid), (backoff, 0));
}

#[test]
fn a_policy_that_a_queue_could_not_have_changes_none() {
    let mut driver = started(1);
    driver.one(create("a"));
    driver.one(create_with("b", QueueSettings { body_bytes_max: 2_000, ..QueueSettings::default() }));
    let small = QueueSettings { bytes_max: 1_000, body_bytes_max: 1_000, ..QueueSettings::default() };
    assert!(invalid(driver.one(put("small", "*", 0, small))).contains("\"b\""));
    assert_eq!((entry(&driver, "a").version, entry(&driver, "a").policies.len()), (1, 0));
    type Change = fn(&mut QueueSettings);
    let never: [(&str, Change); 4] = [
        ("sets nothing", |_| {}),
        ("strict", |s| s.strict = true),
        ("retain_ms", |s| s.retain_ms = 1),
        ("jitter", |s| s.backoff = Some(Backoff { jitter_percent: 101, ..Backoff::default() })),
    ];
    for (why, change) in never {
        let mut settings = QueueSettings::default();
        change(&mut settings);
        assert!(invalid(driver.one(put("p", "*", 0, settings))).contains(why), "{why}");
    }
}

#[test]
fn topics_have_no_policies_and_checkpoints_keep_those_of_queues() {
    let mut driver = started(1);
    driver.one(put("all", "#", 0, lease(1_000)));
    let CommandKind::CreateQueue(mut topic) = create("t") else { unreachable!() };
    topic.kind = QueueKind::Topic.into();
    assert_eq!(row(driver.one(CommandKind::CreateQueue(topic))).policies, []);
    let queue = row(driver.one(create("q")));
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, true);
    driver.machine = rows.load(MachineKind::Catalog).unwrap();
    assert_eq!(entry(&driver, "q"), queue);
    driver.one(drop_policy("all"));
    rows.checkpoint(&mut driver.machine, false);
    driver.machine = rows.load(MachineKind::Catalog).unwrap();
    assert_eq!(driver.machine.catalog_state().unwrap().policies("default").len(), 0);
}

#[test]
fn a_policy_says_where_dead_letters_go_unless_the_queue_does() {
    let mut driver = started(1);
    assert!(
        invalid(driver.one(put("all", "#", 0, dead_letters_to("dead"))))
            .contains("\"dead\" is none, create it")
    );
    let [dead, other] = ["dead", "other"].map(|name| row(driver.one(create(name))).uid);
    driver.one(create("before"));
    driver.one(create_with("own", dead_letters_to("other")));
    assert_eq!(driver.one(put("all", "#", 0, dead_letters_to("dead"))), Reply::Done);
    driver.one(create("after"));
    for name in ["before", "after", "other"] {
        assert_eq!(target(&driver, name), ("dead".to_owned(), dead));
        assert_eq!(entry(&driver, name).policies[0].settings.dead_letter, "dead");
    }
    assert_eq!(target(&driver, "own"), ("other".to_owned(), other));
    assert_eq!(target(&driver, "dead"), (String::new(), 0), "a queue is never its own target");
    // A policy with a higher precedence decides, but never makes a queue its own target.
    driver.one(put("high", "*", 1, dead_letters_to("other")));
    assert_eq!(target(&driver, "after"), ("other".to_owned(), other));
    assert_eq!(target(&driver, "other"), ("dead".to_owned(), dead));
    driver.one(drop_policy("high"));
    driver.one(drop_policy("all"));
    assert_eq!(target(&driver, "after"), (String::new(), 0));
    assert_eq!(target(&driver, "own"), ("other".to_owned(), other));
}

#[test]
fn a_policy_means_the_target_that_it_found_until_it_is_put_again() {
    let mut driver = started(1);
    let old = row(driver.one(create("dead"))).uid;
    driver.one(put("all", "#", 0, dead_letters_to("dead")));
    for name in ["a", "b"] {
        driver.one(create(name));
    }
    let uid = row(driver.one(delete("dead"))).uid;
    assert_eq!(driver.one(confirm_dropped(uid)), Reply::Done);
    // The deleted target stays, so that other settings can be changed and queues created.
    assert_eq!(
        driver.one(put("all", "#", 0, QueueSettings { ttl_ms: 7, ..dead_letters_to("dead") })),
        Reply::Done
    );
    assert_eq!(change(&mut driver, "a", |settings| settings.delay_ms = 1).settings.dead_letter_uid, old);
    assert_eq!(row(driver.one(create("c"))).settings.dead_letter_uid, old);
    let new = row(driver.one(create("dead"))).uid;
    assert_eq!(target(&driver, "b"), ("dead".to_owned(), old));
    // An update of another setting leaves the target to the policy.
    assert_eq!(change(&mut driver, "a", |settings| settings.delay_ms = 2).settings.dead_letter_uid, old);
    driver.one(put("all", "#", 0, dead_letters_to("dead")));
    assert_eq!(["a", "b", "c"].map(|name| target(&driver, name).1), [new; 3]);
    driver.one(drop_policy("all"));
    assert_eq!(target(&driver, "a"), (String::new(), 0));
}

#[test]
fn what_a_queue_said_before_a_policy_did_stays_its_own() {
    let mut driver = started(1);
    let dead = row(driver.one(create("dead"))).uid;
    driver.one(create_with("q", dead_letters_to("dead")));
    driver.one(put("all", "#", 0, dead_letters_to("dead")));
    change(&mut driver, "q", |settings| settings.delay_ms = 1);
    driver.one(drop_policy("all"));
    assert_eq!(target(&driver, "q"), ("dead".to_owned(), dead));
}

#[test]
fn a_policy_of_fair_queues_passes_over_strict_ones() {
    let mut driver = started(1);
    let strict = QueueSettings { strict: true, ..QueueSettings::default() };
    driver.one(create_with("before", strict.clone()));
    let fair = QueueSettings { fair_by: "customer".into(), ..QueueSettings::default() };
    assert_eq!(driver.one(put("fair", "#", 0, fair.clone())), Reply::Done);
    driver.one(create_with("after", strict));
    driver.one(create("q"));
    let fair_by = |name: &str| entry(&driver, name).settings.fair_by;
    assert_eq!(["before", "after", "q"].map(fair_by), ["", "", "customer"]);
    assert!(
        invalid(driver.one(create_with("both", QueueSettings { strict: true, ..fair }))).contains("fair_by")
    );
}

#[test]
fn restored_queues_have_what_the_policies_here_say() {
    let mut source = started(1);
    source.one(create("dead"));
    source.one(create_with("own", dead_letters_to("dead")));
    source.one(create("plain"));
    let mut driver = started(1);
    let gone = row(driver.one(create("dead"))).uid;
    driver.one(put("all", "#", 0, dead_letters_to("dead")));
    driver.one(delete("dead"));
    driver.one(confirm_dropped(gone));
    let small = QueueSettings { bytes_max: 1_000, ..dead_letters_to("dead") };
    assert_eq!(driver.one(put("all", "#", 0, small)), Reply::Done);
    let Reply::Restoring { uids_above: after } =
        driver.one(CommandKind::BeginRestore(BeginRestore { uid_count: 9 }))
    else {
        panic!("no restore");
    };
    let mut entries = ["dead", "own", "plain"].map(|name| entry(&source, name)).to_vec();
    for entry in &mut entries {
        entry.uid += after;
        entry.settings.dead_letter_uid += if entry.name == "own" { after } else { 0 };
    }
    let dead = entries[0].uid;
    let name = NameRestored { uids_above: after, entries, is_last: true, ..NameRestored::default() };
    let name = CommandKind::NameRestored(name);
    assert!(invalid(driver.one(name.clone())).contains("policies"), "no message would fit");
    driver.one(put("all", "#", 0, dead_letters_to("dead")));
    assert_eq!(driver.one(name), Reply::Done);
    assert_eq!(target(&driver, "own"), ("dead".to_owned(), dead));
    assert_eq!(target(&driver, "plain"), ("dead".to_owned(), gone));
    driver.one(put("all", "#", 0, dead_letters_to("dead")));
    assert_eq!(target(&driver, "plain"), ("dead".to_owned(), dead));
}

#[test]
fn reasons_for_dead_letters_need_their_level_and_own_ones_replace_those_of_a_policy() {
    let on = |reason: LeaveReason| QueueSettings { dead_letter_on: reason.bit(), ..QueueSettings::default() };
    let mut driver = started(1);
    for (level, is_known) in [(4, false), (5, true)] {
        driver.one(CommandKind::RaiseLevel(RaiseLevel { level }));
        let catalog = driver.machine.catalog_state().unwrap();
        assert_eq!(catalog.check_settings_level(&on(LeaveReason::Expired)).is_ok(), is_known);
        assert_eq!(catalog.check_settings_level(&dead_letters_to("failed")), Ok(()));
    }
    driver.one(put("all", "#", 0, on(LeaveReason::Expired)));
    assert_eq!(row(driver.one(create("plain"))).settings.dead_letter_on, LeaveReason::Expired.bit());
    let own = row(driver.one(create_with("own", on(LeaveReason::Rejected))));
    assert_eq!(own.settings.dead_letter_on, LeaveReason::Rejected.bit());
}

#[test]
fn from_the_upgrade_on_no_policy_reaches_the_queues_of_gateways() {
    let mut driver = started(1);
    driver.apply(vec![put("all", "#", 1, lease(1_000)), create("~gateway.earlier")]);
    assert_eq!(entry(&driver, "~gateway.earlier").settings.lease_ms, 1_000, "as on older replicas");
    driver.apply(vec![CommandKind::RaiseLevel(RaiseLevel { level: 5 }), create("~gateway.later")]);
    for name in ["~gateway.earlier", "~gateway.later"] {
        assert_eq!(entry(&driver, name).policies, []);
    }
}
