//! A topic that has skipped a lost history serves its readers and subscriptions across the gap.

use phalanx_levels::Feature;
use phalanx_state_machine::command::{
    Backlog, CommandKind, Marker, PutQueue, QueueSettings, Replay, Seek, Send, Tick, TopicPosition,
    TopicPositionKind,
};
use phalanx_state_machine::history_gap::HistoryGap;
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::{BYTES_MAX, LENGTH_MAX, REPLAY_MESSAGES_MAX};
use phalanx_state_machine::promotion::Promotion;
use phalanx_state_machine::reply::Reply;
use phalanx_state_machine::restore::Translator;

use super::rules::{append, retained, with_topic};
use super::transactions::{marker, within};
use super::{KIND, TOPIC, batch, message, put_subscription, put_topic};
use crate::support::{Driver, Rows};

const SUBSCRIPTION: u64 = 2;
const DAY_MS: u64 = 86_400_000;

/// Goes back a day, which skips more offsets than an `i32` has.
fn go_back(driver: &mut Driver) {
    driver
        .machine
        .promote(&Promotion { gap: Some(HistoryGap::new(None, DAY_MS, 0)), ..Promotion::default() });
    invariants::check(&driver.machine).unwrap();
}

fn publish(driver: &mut Driver, key: &'static str, body_bytes: u64) {
    let send = Send { uid: TOPIC, messages: vec![message(key, body_bytes)], ..Send::default() };
    assert!(matches!(driver.one(CommandKind::Send(send)), Reply::Sent(_)));
}

/// A topic with three messages, and a gap after the first and after the second.
fn with_two_gaps(settings: QueueSettings) -> Driver {
    let mut driver = with_topic(settings);
    for _ in 0..2 {
        publish(&mut driver, "a", 1);
        go_back(&mut driver);
    }
    publish(&mut driver, "b", 1);
    driver
}

/// The rows of a machine that is sound, and that loads as it was.
fn checked_rows(driver: &mut Driver) -> Rows {
    invariants::check(&driver.machine).unwrap();
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, true);
    assert_eq!(rows.load(KIND).unwrap().digest(), driver.machine.digest());
    rows
}

fn ready_count(driver: &Driver) -> u64 {
    driver.machine.queue_info(SUBSCRIPTION).unwrap().ready_count
}

fn seek_to_start(driver: &mut Driver) {
    let position = TopicPosition { kind: Some(TopicPositionKind::Earliest(true)) };
    let reply = driver.one(CommandKind::Seek(Seek { uid: SUBSCRIPTION, position }));
    assert_eq!(reply, Reply::Position { sequence: 1 });
}

#[test]
fn a_reader_in_adjacent_gaps_is_in_range_and_has_nothing_to_read_until_a_record_comes() {
    let mut driver = with_topic(retained());
    go_back(&mut driver);
    go_back(&mut driver);
    assert_eq!(driver.machine.log_view(TOPIC).unwrap().hidden_from(), Some(0));
    append(&mut driver, batch(&[3])).unwrap();
    let log = driver.machine.log_view(TOPIC).unwrap();
    assert_eq!((log.bounds().first_offset, log.hidden_from()), (0, None));
    assert_eq!(log.fetch(10, u64::MAX).0[0].offset + 3, log.bounds().end_offset);
    checked_rows(&mut driver);
}

#[test]
fn a_seek_across_gaps_counts_only_the_messages() {
    let mut driver = with_two_gaps(retained());
    driver.one(put_subscription(SUBSCRIPTION, TOPIC));
    for _ in 0..2 {
        seek_to_start(&mut driver);
        assert_eq!(ready_count(&driver), 3);
    }
    checked_rows(&mut driver);
}

#[test]
fn a_backlog_that_is_the_whole_log_leaves_its_subscription_a_cursor_across_gaps() {
    let digest_after = |kind| {
        let mut driver = with_two_gaps(retained());
        driver.one(put_subscription(SUBSCRIPTION, TOPIC));
        driver
            .one(CommandKind::Seek(Seek { uid: SUBSCRIPTION, position: TopicPosition { kind: Some(kind) } }));
        assert_eq!(ready_count(&driver), 3);
        driver.machine.digest()
    };
    let backlog = Backlog { subscription: SUBSCRIPTION, with_settled: true, ..Backlog::default() };
    assert_eq!(
        digest_after(TopicPositionKind::Backlog(backlog)),
        digest_after(TopicPositionKind::Earliest(true))
    );
}

#[test]
fn skipped_offsets_are_no_records_that_a_slow_reader_has_passed() {
    let unlimited = QueueSettings { retain_bytes: BYTES_MAX, length_max: LENGTH_MAX, ..retained() };
    let mut driver = with_topic(QueueSettings { retain_ms: 200_000, ..unlimited });
    append(&mut driver, batch(&[1])).unwrap();
    go_back(&mut driver);
    append(&mut driver, batch(&[9])).unwrap();
    let log = driver.machine.log_view(TOPIC).unwrap();
    let second = log.fetch(1, u64::MAX).0[0].sequence;
    // One record of ten is passed, which earns a tenth of half the retention time.
    assert_eq!(log.retention_slack_ms(second, 0), 10_000);
}

#[test]
fn a_replay_takes_one_step_for_each_gap() {
    let mut driver = with_two_gaps(retained());
    let CommandKind::PutQueue(mut put) = put_subscription(SUBSCRIPTION, TOPIC) else { unreachable!() };
    put.source.as_mut().unwrap().pattern = "a".into();
    driver.one(CommandKind::PutQueue(put));
    seek_to_start(&mut driver);
    for unseen_count in [3, 2, 1] {
        assert_eq!(driver.machine.queue_info(SUBSCRIPTION).unwrap().unseen_count, unseen_count);
        let task = driver.machine.next_replay(0).unwrap();
        let end = task.end.min(task.from + REPLAY_MESSAGES_MAX);
        let replay = Replay { uid: task.uid, version: task.version, from: task.from, end, matches: vec![] };
        assert_eq!(driver.one(CommandKind::Replay(replay)), Reply::Done);
    }
    assert!(driver.machine.next_replay(0).is_none());
}

#[test]
fn what_an_open_transaction_withholds_is_released_across_a_gap() {
    for compact in [false, true] {
        let mut driver = with_topic(QueueSettings { compact, ..retained() });
        driver.one(put_subscription(SUBSCRIPTION, TOPIC));
        append(&mut driver, within(7, 1, 0)).unwrap();
        go_back(&mut driver);
        publish(&mut driver, "a", 1);
        append(&mut driver, marker(7, 1, Marker::Abort)).unwrap();
        driver.one(CommandKind::Tick(Tick {}));
        assert_eq!(ready_count(&driver), 1);
        checked_rows(&mut driver);
    }
}

#[test]
fn compaction_begins_and_keeps_tombstones_across_gaps() {
    let mut driver = with_two_gaps(retained());
    let compacted = QueueSettings { compact: true, tombstone_ms: DAY_MS, ..QueueSettings::default() };
    assert_eq!(driver.one(put_topic(2, compacted)), Reply::Done);
    publish(&mut driver, "c", 0);
    go_back(&mut driver);
    publish(&mut driver, "d", 1);
    assert_eq!(driver.machine.log_view(TOPIC).unwrap().fetch(0, u64::MAX).0.len(), 5);
    checked_rows(&mut driver);
}

#[test]
fn a_new_topic_begins_behind_the_positions_of_the_lost_one_for_a_week() {
    let gap = HistoryGap::new(None, 0, DAY_MS);
    for (now_ms, offset) in [(7 * DAY_MS, 1 << 30), (8 * DAY_MS, 0)] {
        let CommandKind::PutQueue(put) = put_topic(1, retained()) else { unreachable!() };
        let put = CommandKind::PutQueue(PutQueue { gap_ms: gap.span_of_new_queue(now_ms), ..put });
        let mut driver = Driver::new(KIND);
        driver.apply(vec![put.clone(), put]);
        assert_eq!(append(&mut driver, batch(&[1])).unwrap().first_offset, offset);
        assert_eq!(driver.machine.log_view(TOPIC).unwrap().bounds().first_offset, 0);
    }
}

#[test]
fn a_backup_with_gaps_is_refused_by_a_cluster_that_would_miscount_them() {
    let rows = checked_rows(&mut with_two_gaps(QueueSettings::default()));
    let level = Feature::HistoryGaps.level();
    let is_restored = |level| {
        let mut translator = Translator::new(100).for_level(level);
        rows.rows.iter().all(|(key, value)| translator.row(key, value).is_ok())
    };
    assert_eq!([level - 1, level].map(is_restored), [false, true]);
}
