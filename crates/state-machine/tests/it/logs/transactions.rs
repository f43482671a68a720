//! Single rules of transactions, of batches in parts, and of prolonged retention.

use phalanx_levels::Feature;
use phalanx_state_machine::command::{AppendBatch, CommandKind, IfLatest, Marker, QueueSettings, Tick};
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::{CONTINUATION_WAIT_MS, SEND_MESSAGES_MAX};
use phalanx_state_machine::machine::Isolation;
use phalanx_state_machine::reply::{Rejection, Reply};
use phalanx_state_machine::restore::Translator;

use super::rules::{append, by, command, retained, with_topic};
use super::{KIND, TOPIC, batch, message, put_subscription, put_topic};
use crate::support::{Driver, Rows};

pub fn within(producer: u64, transaction: u64, first: u32) -> AppendBatch {
    AppendBatch { transaction, ..by(producer, first, &[1]) }
}

pub fn marker(producer: u64, transaction: u64, marker: Marker) -> AppendBatch {
    AppendBatch { marker: marker.into(), ..within(producer, transaction, 0) }
}

fn offsets(driver: &Driver, isolation: Isolation) -> Vec<u64> {
    invariants::check(&driver.machine).unwrap();
    let (page, _) = driver.machine.log_view(TOPIC).unwrap().with_isolation(isolation).fetch(0, u64::MAX);
    page.iter().map(|message| message.offset).collect()
}

fn pass(driver: &mut Driver, time_ms: u64) {
    driver.now_ms += time_ms;
    driver.one(CommandKind::Tick(Tick {}));
}

#[test]
fn a_late_marker_or_batch_does_nothing_to_the_next_transaction() {
    let mut driver = with_topic(retained());
    append(&mut driver, marker(7, 1, Marker::Commit)).unwrap();
    assert_eq!(append(&mut driver, within(7, 1, 0)), Err(Rejection::ProducerFenced { epoch: 0 }));
    append(&mut driver, within(7, 2, 0)).unwrap();
    assert!(append(&mut driver, marker(7, 1, Marker::Commit)).unwrap().is_repeated());
    assert_eq!(offsets(&driver, Isolation::Stable), [0]);
    append(&mut driver, marker(7, 2, Marker::Abort)).unwrap();
    assert_eq!(append(&mut driver, within(7, 3, 0)), Err(Rejection::Duplicate), "it repeats nothing");
}

#[test]
fn a_commit_does_not_speak_for_an_earlier_transaction_that_has_lost_its_marker() {
    let mut driver = with_topic(retained());
    append(&mut driver, within(7, 1, 0)).unwrap();
    assert!(matches!(append(&mut driver, within(7, 2, 1)), Err(Rejection::QueueFull(_))));
    append(&mut driver, marker(7, 2, Marker::Commit)).unwrap();
    assert_eq!(offsets(&driver, Isolation::Stable), [0, 1]);
    assert!(offsets(&driver, Isolation::Committed).is_empty());
}

#[test]
fn what_is_withheld_fills_a_topic_and_its_marker_still_fits() {
    let mut driver = with_topic(QueueSettings { length_max: 1, ..QueueSettings::default() });
    append(&mut driver, within(7, 1, 0)).unwrap();
    assert!(matches!(append(&mut driver, batch(&[1])), Err(Rejection::QueueFull(_))));
    append(&mut driver, marker(7, 1, Marker::Commit)).unwrap();
    append(&mut driver, batch(&[1])).unwrap();
}

#[test]
fn a_large_commit_reaches_subscriptions_over_several_entries() {
    let mut driver = with_topic(retained());
    driver.one(put_subscription(2, TOPIC));
    append(&mut driver, within(7, 1, 0)).unwrap();
    append(&mut driver, batch(&vec![1; SEND_MESSAGES_MAX])).unwrap();
    let ready = |driver: &Driver| driver.machine.queue_info(2).unwrap().ready_count as usize;
    assert_eq!(ready(&driver), 0);
    append(&mut driver, marker(7, 1, Marker::Commit)).unwrap();
    assert_eq!(ready(&driver), SEND_MESSAGES_MAX);
    pass(&mut driver, 0);
    assert_eq!(ready(&driver), SEND_MESSAGES_MAX + 1);
}

#[test]
fn a_condition_waits_for_a_withheld_key_and_a_compacted_log_keeps_its_last_marker() {
    let mut driver = with_topic(QueueSettings { compact: true, tombstone_ms: 1, ..QueueSettings::default() });
    let mut keyed = within(7, 1, 0);
    keyed.send.messages[0].group = "k".into();
    append(&mut driver, keyed).unwrap();
    let if_absent =
        AppendBatch { if_latest: vec![IfLatest { key: "k".into(), offset: None }], ..batch(&[1]) };
    assert!(matches!(append(&mut driver, if_absent.clone()), Err(Rejection::QueueFull(_))));
    append(&mut driver, marker(7, 1, Marker::Abort)).unwrap();
    pass(&mut driver, 60_000);
    assert_eq!(offsets(&driver, Isolation::Uncommitted), [1]);
    append(&mut driver, if_absent).unwrap();
}

#[test]
fn other_appends_wait_for_the_next_part_of_a_batch_but_not_for_ever() {
    let mut driver = with_topic(retained());
    let is_taken = |driver: &mut Driver| matches!(driver.one(command(vec![batch(&[1])])), Reply::Appended(_));
    append(&mut driver, AppendBatch { is_continued: true, ..by(7, 0, &[1]) }).unwrap();
    assert!(!is_taken(&mut driver));
    append(&mut driver, by(7, 1, &[1])).unwrap();
    assert!(is_taken(&mut driver));
    append(&mut driver, AppendBatch { is_continued: true, ..by(7, 2, &[1]) }).unwrap();
    pass(&mut driver, CONTINUATION_WAIT_MS);
    assert!(is_taken(&mut driver));
}

#[test]
fn a_message_with_extra_retention_keeps_those_behind_it() {
    let compacted = QueueSettings { compact: true, key_ttl_ms: 1000, ..retained() };
    for settings in [QueueSettings { retain_ms: 1000, ..retained() }, compacted] {
        let mut driver = with_topic(settings);
        let mut three = batch(&[1, 1, 1]);
        three.contents[1].extra_retention_ms = 60_000;
        append(&mut driver, three).unwrap();
        pass(&mut driver, 50_000);
        assert_eq!(offsets(&driver, Isolation::Committed), [1, 2]);
        pass(&mut driver, 20_000);
        assert!(offsets(&driver, Isolation::Committed).is_empty());
    }
}

#[test]
fn below_their_level_transactions_are_neither_appended_nor_restored() {
    let mut driver = Driver { level: Feature::LogTransactions.level() - 1, ..Driver::new(KIND) };
    driver.one(put_topic(1, retained()));
    assert_eq!(driver.one(command(vec![within(7, 1, 0)])), Reply::Rejected(Rejection::Unsupported));
    driver.level += 1;
    append(&mut driver, within(7, 1, 0)).unwrap();
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, true);
    let mut translator = Translator::new(100).for_level(Feature::LogTransactions.level() - 1);
    assert!(rows.rows.iter().any(|(key, value)| translator.row(key, value).is_err()));
}

#[test]
fn deleting_a_topic_lets_its_subscriptions_have_what_an_open_transaction_has_held_up() {
    let mut driver = with_topic(retained());
    driver.one(put_subscription(2, TOPIC));
    driver.one(command(vec![within(7, 1, 0), batch(&[1])]));
    driver.one(put_topic(2, QueueSettings { topic_deleted: true, ..retained() }));
    pass(&mut driver, 0);
    assert_eq!(driver.machine.queue_info(2).unwrap().ready_count, 1);
    invariants::check(&driver.machine).unwrap();
}

#[test]
fn the_times_of_replaced_messages_and_tombstones_count_from_their_release() {
    let mut driver =
        with_topic(QueueSettings { compact: true, retain_ms: 10_000, tombstone_ms: 20_000, ..retained() });
    let mut deleted = batch(&[1, 1]);
    deleted.send.messages = vec![message("k", 1), message("k", 0)];
    driver.one(command(vec![within(7, 1, 0), deleted]));
    pass(&mut driver, 60_000);
    append(&mut driver, marker(7, 1, Marker::Abort)).unwrap();
    for kept in [&[1, 2][..], &[2], &[]] {
        pass(&mut driver, 8_000);
        assert_eq!(offsets(&driver, Isolation::Committed), kept);
    }
}
