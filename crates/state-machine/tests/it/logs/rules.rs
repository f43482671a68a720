//! What the histories do not reach: feature levels, limits, numbers that wrap, and long times.

use phalanx_levels::Feature;
use phalanx_state_machine::command::{
    Append, AppendBatch, CommandKind, ProducerSequence, PutQueue, QueueSettings, Receive, Send, Tick,
    TrimTopic,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::{
    APPEND_BATCHES_MAX, BYTES_MAX, FORGET_STEP_MS, LENGTH_MAX, MESSAGE_RECORDS_MAX, PRODUCER_IDLE_MS,
    PRODUCERS_PER_QUEUE_MAX, REQUEST_WINDOW_MS, SEND_MESSAGES_MAX, TRIM_PER_ENTRY_MAX,
};
use phalanx_state_machine::reply::{Appended, Effect, LogBounds, Rejection, Reply};
use phalanx_state_machine::restore::Translator;

use super::{KIND, TOPIC, batch, message, put_subscription, put_topic};
use crate::support::{Driver, Rows, id};

pub(super) fn retained() -> QueueSettings {
    QueueSettings { retain_bytes: 1 << 30, ..QueueSettings::default() }
}

pub(super) fn with_topic(settings: QueueSettings) -> Driver {
    let mut driver = Driver::new(KIND);
    assert_eq!(driver.one(put_topic(1, settings)), Reply::Done);
    driver
}

pub(super) fn command(batches: Vec<AppendBatch>) -> CommandKind {
    CommandKind::Append(Append { uid: TOPIC, batches })
}

pub(super) fn append(driver: &mut Driver, batch: AppendBatch) -> Result<Appended, Rejection> {
    match driver.one(command(vec![batch])) {
        Reply::Appended(mut results) => results.remove(0),
        other => panic!("{other:?}"),
    }
}

pub(super) fn by(id: u64, first: u32, counts: &[u32]) -> AppendBatch {
    AppendBatch { producer: Some(ProducerSequence { id, epoch: 0, first }), ..batch(counts) }
}

fn trim(before: u64) -> CommandKind {
    CommandKind::TrimTopic(TrimTopic { uid: TOPIC, before, ..TrimTopic::default() })
}

#[test]
fn below_their_level_the_commands_do_what_they_do_on_older_replicas() {
    let new = || Driver { level: Feature::Offsets.level() - 1, ..Driver::new(KIND) };
    let (mut driver, mut older) = (new(), new());
    let replies = driver.apply(vec![put_topic(1, retained()), command(vec![batch(&[3])]), trim(0)]).replies;
    assert_eq!(replies[1..], vec![Reply::Rejected(Rejection::Unsupported); 2]);
    older.one(put_topic(1, retained()));
    assert_eq!(driver.machine.digest(), older.machine.digest());
}

#[test]
fn a_backup_with_offsets_is_refused_by_a_cluster_that_would_lose_them() {
    let is_restored = |driver: &mut Driver| {
        let (mut rows, mut translator) =
            (Rows::default(), Translator::new(100).for_level(Feature::Offsets.level() - 1));
        rows.checkpoint(&mut driver.machine, true);
        rows.rows.iter().all(|(key, value)| translator.row(key, value).is_ok())
    };
    let mut driver = with_topic(retained());
    driver.one(CommandKind::Send(Send { uid: TOPIC, messages: vec![message("", 1)], ..Send::default() }));
    assert!(is_restored(&mut driver));
    append(&mut driver, batch(&[3])).unwrap();
    assert!(!is_restored(&mut driver));
}

#[test]
fn a_refused_batch_uses_up_no_numbers_and_no_offsets() {
    let mut driver = with_topic(QueueSettings { length_max: 2, body_bytes_max: 10, ..retained() });
    append(&mut driver, by(7, 0, &[5])).unwrap();
    assert!(matches!(append(&mut driver, by(7, 5, &[1, 1, 1])), Err(Rejection::QueueFull(_))));
    let mut with_id = by(7, 5, &[1]);
    with_id.send.messages[0].dedup_hash = Some(id(1));
    for malformed in [
        AppendBatch { largest_body_bytes: 11, ..by(7, 5, &[1]) },
        AppendBatch { contents: Vec::new(), ..by(7, 5, &[1]) },
        with_id,
        by(7, 5, &[]),
        by(7, 5, &[0]),
        by(7, 5, &[MESSAGE_RECORDS_MAX + 1]),
        by(7, 5, &[MESSAGE_RECORDS_MAX; 64]),
        by(7, 1 << 31, &[1]),
    ] {
        let result = append(&mut driver, malformed);
        assert!(matches!(result, Err(Rejection::Invalid(_))), "{result:?}");
    }
    assert_eq!(append(&mut driver, by(7, 5, &[1])).unwrap().first_offset, 5);
}

#[test]
fn a_repetition_gets_its_first_answer_whatever_has_changed_since() {
    let mut driver = with_topic(retained());
    let first = AppendBatch { largest_body_bytes: 100, if_no_subscriptions: true, ..by(7, 0, &[3]) };
    let appended = append(&mut driver, first.clone()).unwrap();
    let smaller = QueueSettings { body_bytes_max: 10, ..retained() };
    driver.apply(vec![put_topic(2, smaller), put_subscription(2, TOPIC), trim(3)]);
    for repetition in [first, by(7, 0, &[1, 1, 1])] {
        assert_eq!(append(&mut driver, repetition), Ok(Appended { new_messages: 0, ..appended }));
    }
}

#[test]
fn numbers_of_records_wrap_and_offsets_go_on() {
    let mut driver = with_topic(retained());
    let (counts, records) = ([MESSAGE_RECORDS_MAX; 48], 48 * MESSAGE_RECORDS_MAX);
    for number in 0..7 {
        let offset = number * u64::from(records);
        let batch = by(7, (offset % (1 << 31)) as u32, &counts);
        for is_repeated in [false, true] {
            let appended = append(&mut driver, batch.clone()).unwrap();
            assert_eq!((appended.first_offset, appended.is_repeated()), (offset, is_repeated));
        }
    }
}

#[test]
fn a_resumed_producer_goes_on_and_is_never_told_that_earlier_records_are_stored() {
    let mut driver = with_topic(retained());
    let resuming = |first| AppendBatch { resumes_producer: true, ..by(7, first, &[2]) };
    assert_eq!(append(&mut driver, by(7, 100, &[2])), Err(Rejection::ProducerForgotten));
    assert_eq!(append(&mut driver, resuming(100)).unwrap().first_offset, 0);
    assert!(append(&mut driver, resuming(100)).unwrap().is_repeated());
    for other in [by(7, 98, &[2]), resuming(90), resuming(110)] {
        assert_eq!(append(&mut driver, other), Err(Rejection::SequenceGap { expected: 102 }));
    }
    assert_eq!(append(&mut driver, by(7, 102, &[1])).unwrap().first_offset, 2);
}

#[test]
fn an_idle_producer_is_forgotten_and_told_so() {
    let (mut driver, mut rows) = (with_topic(retained()), Rows::default());
    append(&mut driver, by(7, 0, &[2])).unwrap();
    rows.checkpoint(&mut driver.machine, true);
    let count = rows.rows.len();
    driver.now_ms += PRODUCER_IDLE_MS + FORGET_STEP_MS;
    assert!(driver.machine.next_due_ms().is_some_and(|due_ms| due_ms <= driver.now_ms));
    assert_eq!(append(&mut driver, by(7, 2, &[1])), Err(Rejection::ProducerForgotten));
    rows.checkpoint(&mut driver.machine, true);
    assert_eq!((rows.rows.len(), driver.machine.next_due_ms()), (count - 1, None));
}

#[test]
fn no_producer_is_forgotten_for_another_while_it_may_repeat_its_first_batch() {
    let mut driver = with_topic(QueueSettings::default());
    let ids: Vec<u64> = (0..PRODUCERS_PER_QUEUE_MAX as u64).collect();
    for some in ids.chunks(APPEND_BATCHES_MAX) {
        driver.one(command(some.iter().map(|id| by(*id, 0, &[1])).collect()));
    }
    assert!(matches!(append(&mut driver, by(u64::MAX, 0, &[1])), Err(Rejection::TooManyProducers(_))));
    driver.now_ms += REQUEST_WINDOW_MS;
    append(&mut driver, by(u64::MAX, 0, &[1])).unwrap();
    assert_eq!(append(&mut driver, by(0, 1, &[1])), Err(Rejection::ProducerForgotten));
    append(&mut driver, by(1, 1, &[1])).unwrap();
}

#[test]
fn a_large_trim_counts_at_once_and_frees_in_steps() {
    let mut driver = with_topic(retained());
    let count = 3 * TRIM_PER_ENTRY_MAX as u64;
    append(&mut driver, batch(&vec![2; count as usize])).unwrap();
    let bounds = LogBounds { first_offset: 2 * count - 1, end_offset: 2 * count };
    assert_eq!(driver.one(trim(bounds.first_offset)), Reply::Trimmed(bounds));
    assert_eq!(driver.machine.log_view(TOPIC).unwrap().fetch(0, 1_000).0.len(), 1);
    let stored = |driver: &Driver| {
        driver.machine.queue_info(TOPIC).unwrap().bytes / message("", 1).payload.len() as u64
    };
    assert_eq!(stored(&driver), count - TRIM_PER_ENTRY_MAX as u64);
    for _ in 0..2 {
        assert_eq!(driver.machine.next_due_ms(), Some(0));
        driver.one(CommandKind::Tick(Tick {}));
    }
    assert_eq!((stored(&driver), driver.machine.next_due_ms()), (1, None));
    invariants::check(&driver.machine).unwrap();
}

#[test]
fn a_subscription_gets_appended_messages_even_after_a_trim() {
    let mut driver = with_topic(retained());
    driver.one(put_subscription(2, TOPIC));
    let applied = driver.apply(vec![command(vec![batch(&[3, 4])]), trim(7)]);
    assert!(applied.effects.contains(&Effect::Published { uid: TOPIC }));
    let receive = Receive {
        uid: 2,
        consumer: id(1),
        request: id(2),
        messages_max: 9,
        bytes_max: 99,
        ..Receive::default()
    };
    let Reply::Received { deliveries, .. } = driver.one(CommandKind::Receive(receive)) else { panic!() };
    assert_eq!(deliveries.iter().map(|one| one.sequence).collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn an_append_beyond_its_limits_or_to_a_queue_does_nothing() {
    let mut driver = with_topic(retained());
    driver.one(CommandKind::PutQueue(PutQueue { uid: 2, version: 1, ..PutQueue::default() }));
    for refused in [
        command(vec![batch(&[1]); APPEND_BATCHES_MAX + 1]),
        command(vec![batch(&[1]), batch(&vec![1; SEND_MESSAGES_MAX])]),
        CommandKind::Append(Append { uid: 2, batches: vec![batch(&[1])] }),
    ] {
        assert!(matches!(driver.one(refused), Reply::Rejected(Rejection::Invalid(_))));
    }
    assert_eq!(driver.machine.log_view(TOPIC).unwrap().bounds().end_offset, 0);
}

#[test]
fn a_batch_ignores_the_limits_of_its_topic_only_from_its_level_on() {
    for level in [Feature::IgnoredLimits.level() - 1, Feature::IgnoredLimits.level()] {
        let mut driver = Driver { level, ..Driver::new(KIND) };
        let settings = QueueSettings { length_max: 2, body_bytes_max: 10, ..QueueSettings::default() };
        driver.apply(vec![put_topic(1, settings), put_subscription(2, TOPIC)]);
        let promised = AppendBatch { ignores_limits: true, largest_body_bytes: 11, ..batch(&[1, 1, 1]) };
        let is_known = level == Feature::IgnoredLimits.level();
        assert_eq!(append(&mut driver, promised).is_ok(), is_known);
        driver.one(CommandKind::Tick(Tick {}));
        let log = driver.machine.log_view(TOPIC).unwrap();
        assert_eq!(log.is_full(), is_known);
        assert_eq!(log.fetch(0, u64::MAX).0.len(), if is_known { 3 } else { 0 });
        invariants::check(&driver.machine).unwrap();
    }
}

/// A topic that drops messages only for their age.
fn retained_for(retain_ms: u64) -> QueueSettings {
    QueueSettings { retain_ms, retain_bytes: BYTES_MAX, length_max: LENGTH_MAX, ..QueueSettings::default() }
}

/// The slack of each message at this age. `counts` are their numbers of records.
fn slacks_ms(settings: QueueSettings, counts: &[u32], age_ms: u64) -> Vec<u64> {
    let mut driver = with_topic(settings);
    append(&mut driver, batch(counts)).unwrap();
    let log = driver.machine.log_view(TOPIC).unwrap();
    let sequences = 1..=counts.len() as u64;
    sequences.map(|sequence| log.retention_slack_ms(sequence, driver.now_ms + age_ms)).collect()
}

#[test]
fn the_slack_of_a_message_is_its_positions_share_of_half_the_retention_time() {
    let expected = [0, 0, 0, 0, 2_000, 5_000, 8_000, 11_000, 14_000, 17_000];
    assert_eq!(slacks_ms(retained_for(60_000), &[1; 10], 10_000), expected);
    assert_eq!(slacks_ms(retained_for(60_000), &[1; 10], 30_000), [0; 10]);
}

#[test]
fn a_reader_that_needs_the_whole_retention_time_for_a_bulk_load_can_use_any_slack() {
    const RECORD_TIME_MS: u64 = 6_000;
    for counts in [[1; 10], [1, 1, 1, 1, 1, 1, 1, 1, 50, 50], [50, 50, 1, 1, 1, 1, 1, 1, 1, 1]] {
        let time_for = |counts: &[u32]| u64::from(counts.iter().sum::<u32>()) * RECORD_TIME_MS;
        let retain_ms = time_for(&counts);
        let slacks_ms = slacks_ms(retained_for(retain_ms), &counts, 1_000);
        assert!(slacks_ms[9] > 0, "{counts:?}");
        for (read, slack_ms) in slacks_ms.into_iter().enumerate().filter(|(_, slack_ms)| *slack_ms > 0) {
            assert!(1_000 + slack_ms + time_for(&counts[read..]) <= retain_ms, "{counts:?}: {read}");
        }
    }
}

#[test]
fn a_message_that_a_burst_of_writes_could_push_out_has_no_slack() {
    let by_count = QueueSettings { length_max: 1_000_000, ..retained_for(0) };
    let by_size = QueueSettings { retain_bytes: 1 << 40, ..retained_for(0) };
    assert_eq!(slacks_ms(retained_for(0), &[1; 10], 1_000), [u64::MAX; 10]);
    assert_eq!(slacks_ms(by_count, &[1; 10], 1_000), [0; 10]);
    assert_eq!(slacks_ms(by_size, &[1; 10], 1_000), [0; 10]);
}

#[test]
fn a_message_of_a_compacted_topic_has_no_slack() {
    assert_eq!(slacks_ms(QueueSettings { compact: true, ..retained_for(0) }, &[1; 10], 1_000), [0; 10]);
}
