//! What a shard forgets and what it keeps, and the limits that only an old or a large cluster reaches.

use phalanx_levels::Feature;
use phalanx_state_machine::command::{
    AppendBatch, Attach, CommandKind, DropQueue, Forget, HandOver, HandOverStep, HeldState, Hold, HoldAction,
    Marker, NewMessage, PutQueue, PutSchedule, QueueKind, Receive, Send, Settle, SettleAction, SettleItem,
    Tick, TokenRange, Transaction,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::{
    CONTINUATION_WAIT_MS, SETTLE_RESULTS_KEPT_MS, TOMBSTONE_KEPT_MIN_MS, TOMBSTONES_MAX,
};
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::{Rejection, Reply};

use super::calls::{append, batch, message, produce};
use crate::support::{Driver, Rows, entry, id};
use crate::targets::reload;

const KIND: MachineKind = MachineKind::Shard(1);
const QUEUE: u64 = 1;
const TOPIC: u64 = 2;
const JOURNAL: u64 = 3;
const IDLE_MS: u64 = 2_000;

fn put(uid: u64, kind: QueueKind, name: &str) -> CommandKind {
    CommandKind::PutQueue(PutQueue {
        uid,
        version: 1,
        kind: kind.into(),
        name: name.into(),
        ..PutQueue::default()
    })
}

fn drop_queue(uid: u64) -> CommandKind {
    CommandKind::DropQueue(DropQueue { uid, ..DropQueue::default() })
}

fn shard(level: u32) -> Driver {
    let mut driver = Driver { level, ..Driver::new(KIND) };
    driver.apply(vec![
        put(QUEUE, QueueKind::Queue, "queue"),
        put(TOPIC, QueueKind::Topic, "topic"),
        put(JOURNAL, QueueKind::Topic, "~gateway.kafka.coordinator"),
    ]);
    driver
}

/// Lets time pass, and forgets what is [`IDLE_MS`] old. Afterwards, a leader must find nothing to propose.
fn forget_after(driver: &mut Driver, span_ms: u64) {
    driver.now_ms += span_ms;
    let forget = Forget { producer_idle_ms: IDLE_MS, deleted_kept_ms: IDLE_MS };
    assert_eq!(driver.one(CommandKind::Forget(forget)), Reply::Done);
    assert!(!driver.machine.has_forgettable(forget, driver.now_ms));
    invariants::check(&driver.machine).unwrap();
}

/// The number of messages that a batch has added.
fn appended(driver: &mut Driver, uid: u64, batch: AppendBatch) -> Result<u32, Rejection> {
    match driver.one(append(uid, batch)) {
        Reply::Appended(mut results) => results.remove(0).map(|appended| appended.new_messages),
        Reply::Rejected(rejection) => Err(rejection),
        other => panic!("{other:?}"),
    }
}

fn has_tombstone(driver: &Driver, uid: u64) -> bool {
    driver.machine.inventory().deleted.contains(&uid)
}

#[test]
fn only_idle_producers_are_forgotten_and_they_are_told_so() {
    let mut driver = shard(Feature::Forgetting.level());
    for producer in [1, 2] {
        driver.apply(vec![produce(QUEUE, id(producer), 1), append(TOPIC, batch(producer, 0))]);
        driver.now_ms += IDLE_MS / 2;
    }
    forget_after(&mut driver, 0);
    assert_eq!(driver.one(produce(QUEUE, id(1), 2)), Reply::Rejected(Rejection::ProducerForgotten));
    assert_eq!(appended(&mut driver, TOPIC, batch(1, 1)), Err(Rejection::ProducerForgotten));
    assert!(matches!(driver.one(produce(QUEUE, id(2), 1)), Reply::Sent(sent) if sent.repeated));
    assert_eq!(appended(&mut driver, TOPIC, batch(2, 0)), Ok(0));
    forget_after(&mut driver, IDLE_MS);
    assert_eq!(driver.machine.id_memory_bytes(), 0);
}

#[test]
fn below_its_level_nothing_is_forgotten() {
    let mut driver = shard(Feature::Forgetting.level() - 1);
    driver.one(produce(QUEUE, id(1), 1));
    driver.now_ms += IDLE_MS;
    let forget = CommandKind::Forget(Forget { producer_idle_ms: 1, deleted_kept_ms: 1 });
    assert_eq!(driver.one(forget), Reply::Rejected(Rejection::Unsupported));
    assert!(matches!(driver.one(produce(QUEUE, id(1), 2)), Reply::Sent(_)));
}

#[test]
fn a_producer_stays_while_its_transaction_is_open_and_so_does_that_of_a_gateway() {
    let mut driver = shard(Feature::Forgetting.level());
    let records = AppendBatch { transaction: 1, ..batch(1, 0) };
    driver.apply(vec![append(TOPIC, records.clone()), append(JOURNAL, batch(1, 0))]);
    forget_after(&mut driver, 10 * IDLE_MS);
    assert_eq!(appended(&mut driver, TOPIC, records.clone()), Ok(0));
    assert_eq!(appended(&mut driver, TOPIC, AppendBatch { marker: Marker::Commit.into(), ..records }), Ok(1));
    forget_after(&mut driver, IDLE_MS);
    assert_eq!(appended(&mut driver, TOPIC, batch(1, 1)), Err(Rejection::ProducerForgotten));
    assert_eq!(appended(&mut driver, JOURNAL, batch(1, 1)), Ok(1));
}

#[test]
fn the_wait_for_the_next_part_of_a_batch_keeps_its_length() {
    let mut driver = shard(Feature::Forgetting.level());
    driver.one(append(TOPIC, AppendBatch { transaction: 1, is_continued: true, ..batch(1, 0) }));
    driver.now_ms += CONTINUATION_WAIT_MS - 1;
    driver.one(CommandKind::Forget(Forget { producer_idle_ms: IDLE_MS, deleted_kept_ms: 0 }));
    assert!(matches!(appended(&mut driver, TOPIC, batch(2, 0)), Err(Rejection::QueueFull(_))));
    forget_after(&mut driver, 1);
    assert_eq!(appended(&mut driver, TOPIC, batch(2, 0)), Ok(1));
}

#[test]
fn books_go_at_their_time_and_the_tombstone_outlasts_any_late_command() {
    let mut driver = shard(Feature::Forgetting.level());
    driver.apply(vec![produce(QUEUE, id(1), 1), drop_queue(QUEUE)]);
    forget_after(&mut driver, IDLE_MS - 1);
    assert!(driver.machine.books(QUEUE, driver.now_ms).is_some());
    forget_after(&mut driver, 1);
    assert!(driver.machine.books(QUEUE, driver.now_ms).is_none());
    forget_after(&mut driver, TOMBSTONE_KEPT_MIN_MS - IDLE_MS - 1);
    assert!(has_tombstone(&driver, QUEUE));
    forget_after(&mut driver, 1);
    assert!(!has_tombstone(&driver, QUEUE));
}

#[test]
fn a_clock_that_is_set_forwards_destroys_no_books() {
    let mut driver = shard(Feature::Forgetting.level());
    driver.apply(vec![produce(QUEUE, id(1), 1), drop_queue(QUEUE)]);
    let forget = CommandKind::Forget(Forget { producer_idle_ms: 0, deleted_kept_ms: IDLE_MS });
    let mut ahead = entry(driver.index + 1, driver.now_ms, vec![forget]);
    ahead.batch.wall_offset_ms = 100 * IDLE_MS.cast_signed();
    driver.machine.apply(ahead);
    assert!(driver.machine.books(QUEUE, driver.now_ms).is_some());
}

#[test]
fn a_queue_that_has_outlived_all_tombstones_gets_one_and_older_ones_go_with_it() {
    let mut driver = shard(Feature::Forgetting.level() - 1);
    driver.apply((100..).take(TOMBSTONES_MAX).map(drop_queue).collect());
    driver.level = Feature::Forgetting.level();
    driver.one(drop_queue(QUEUE));
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, true);
    let loaded = rows.load(KIND).unwrap();
    assert_eq!(loaded.digest(), driver.machine.digest());
    driver.machine = loaded;
    assert_eq!(driver.one(put(QUEUE, QueueKind::Queue, "queue")), Reply::Rejected(Rejection::QueueGone));

    driver.now_ms += TOMBSTONE_KEPT_MIN_MS;
    let forget = Forget { producer_idle_ms: 0, deleted_kept_ms: 1 };
    while driver.machine.has_forgettable(forget, driver.now_ms) {
        driver.one(CommandKind::Forget(forget));
    }
    assert_eq!(driver.machine.inventory().deleted, [0_u64; 0]);
}

#[test]
fn small_group_states_and_schedules_count_against_the_node() {
    let payload = bytes::Bytes::from(vec![0; 10_000]);
    for (level, is_bounded) in [(Feature::Forgetting.level() - 1, false), (Feature::Forgetting.level(), true)]
    {
        let mut driver = Driver { memory_bytes_max: 15_000, ..shard(level) };
        for number in [1, 2] {
            let consumer = id(number);
            let name = number.to_string();
            let group = name.clone().into();
            let acquire =
                Hold { uid: QUEUE, consumer, action: HoldAction::Acquire.into(), group, ..Hold::default() };
            let held_states = vec![HeldState { uid: QUEUE, consumer, state: payload.clone() }];
            let message = NewMessage { payload: payload.clone(), ..NewMessage::default() };
            let applied = driver.apply(vec![
                CommandKind::Hold(acquire),
                CommandKind::Transaction(Transaction { uid: QUEUE, held_states, ..Transaction::default() }),
                CommandKind::PutSchedule(PutSchedule { uid: QUEUE, name, message, ..PutSchedule::default() }),
            ]);
            for reply in &applied.replies[1..] {
                let lacks_memory =
                    matches!(reply, Reply::Rejected(why) if why.to_string().contains("limits.memory_bytes"));
                assert_eq!(lacks_memory, is_bounded && number == 2, "{reply:?}");
            }
        }
        assert_eq!(driver.machine.id_memory_bytes() / 10_000, if is_bounded { 2 } else { 4 });
    }
}

#[test]
fn the_settle_results_of_a_lasting_consumer_count_against_the_node_and_expire() {
    for (level, expires) in [(Feature::Forgetting.level() - 1, false), (Feature::Forgetting.level(), true)] {
        let mut driver = shard(level);
        let consumer = id(1);
        let attach = Attach {
            uid: QUEUE,
            consumer,
            incarnation: 1,
            window_messages: 1_000,
            window_bytes: u64::MAX,
            ..Attach::default()
        };
        driver.one(CommandKind::Attach(attach));
        // Returns how many tokens were in flight or are remembered.
        let ack = |driver: &mut Driver| {
            let tokens = vec![TokenRange { first: 0, last: u64::MAX }];
            let items =
                vec![SettleItem { action: SettleAction::Ack.into(), tokens, ..SettleItem::default() }];
            match driver.one(CommandKind::Settle(Settle { uid: QUEUE, consumer, items })) {
                Reply::Settled { outcomes } => outcomes.len(),
                other => panic!("{other:?}"),
            }
        };
        for _ in 0..20 {
            driver.one(CommandKind::Send(Send {
                uid: QUEUE,
                messages: vec![message(""); 1_000],
                ..Send::default()
            }));
            ack(&mut driver);
        }
        let counted_bytes = driver.machine.id_memory_bytes();
        assert_eq!(counted_bytes >= (20_000 - 2_048) * 8, expires, "{counted_bytes}");

        let mut rows = Rows::default();
        let mut remembered_after = |span_ms| {
            driver.now_ms += span_ms;
            if driver.machine.next_due_ms().is_some_and(|due_ms| due_ms <= driver.now_ms) {
                driver.one(CommandKind::Tick(Tick {}));
            }
            invariants::check(&driver.machine).unwrap();
            reload(&mut driver, &mut rows, KIND);
            ack(&mut driver)
        };
        assert_eq!(remembered_after(SETTLE_RESULTS_KEPT_MS - 1), 20_000);
        remembered_after(1);
        assert_eq!(remembered_after(SETTLE_RESULTS_KEPT_MS), if expires { 20_000 % 2_048 } else { 20_000 });
        assert!(driver.machine.id_memory_bytes() < 16 * 1024);
        assert_eq!(driver.machine.next_due_ms(), None);
    }
}

#[test]
fn an_empty_receive_needs_no_entry_although_the_shard_has_once_had_a_move() {
    let mut driver = shard(Feature::Forgetting.level());
    let receive =
        Receive { uid: QUEUE, consumer: id(1), request: id(2), messages_max: 1, ..Receive::default() };
    for (step, is_served) in [(HandOverStep::Close, false), (HandOverStep::Reopen, true)] {
        let hand_over = HandOver { uid: QUEUE, migration_id: 10, step: step.into(), ..HandOver::default() };
        assert_eq!(driver.one(CommandKind::HandOver(hand_over)), Reply::Done);
        assert_eq!(driver.machine.finds_nothing(&receive, driver.now_ms), is_served);
    }
}
