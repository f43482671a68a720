//! Messages that enter when they are due, and delayed ones that let their group pass.

use phalanx_state_machine::command::{MoveMessages, Transfer, TransferMessage};
use phalanx_state_machine::limits::ENQUEUE_RETRY_MS;
use phalanx_state_machine::restore::Translator;
use phalanx_state_machine::rows::CopyRow;

use super::*;
use crate::support::{ALLOW_OVERTAKING, ENQUEUE_WHEN_DUE, enqueue_due, with_header};

const DELAYING: &str =
    "false; copy if true set $phalanx-enqueue-when-due = 1 set @deliver_at = @sent_at + timespan(500)";

fn asking(header: &str, delay_ms: u64) -> NewMessage {
    let plain = message("g", delay_ms);
    NewMessage { payload: with_header(&plain.payload, header), ..plain }
}

fn scheduled(delay_ms: u64) -> NewMessage {
    asking(ENQUEUE_WHEN_DUE, delay_ms)
}

/// Lets time pass, and does the leader's work. Each command comes twice, as after a failover.
fn enqueue_after(world: &mut World, ms: u64) {
    world.pass(ms);
    while world.machine().has_due_messages() {
        let command = enqueue_due(world.machine(), world.target);
        world.rows.checkpoint(&mut world.replica, true);
        assert!(world.rows.load(SHARD).unwrap().has_due_messages());
        world.apply(command.clone()).unwrap();
        world.apply(command).unwrap();
    }
}

fn subscribe(world: &mut World, uid: u64, filter: &str) {
    let source = Source { topic: TOPIC, filter: filter.into(), ..Source::default() };
    world.put(uid, QueueKind::Subscription, QueueSettings::default(), Some(source));
}

fn sequences_in(world: &World, uid: u64) -> Vec<Sequence> {
    world.machine().peek(uid, &ALL).unwrap().messages.iter().map(|one| one.sequence).collect()
}

#[test]
fn due_messages_enter_once_behind_the_backlog_in_the_order_of_their_times() {
    for mut world in both() {
        let date = DeliveryOptions { deliver_at_ms: world.driver.now_ms + 300, ..DeliveryOptions::default() };
        let dated = NewMessage { options: Some(Box::new(date)), group: "h".into(), ..scheduled(0) };
        world.send_all(vec![scheduled(500), dated, scheduled(400), message("g", 0)]);
        assert_eq!(world.machine().ready_count(UID), 1);
        assert_eq!(world.cancel(&[3]).unwrap(), [3]);
        enqueue_after(&mut world, 600);
        assert!(world.cancel(&[1, 2]).unwrap().is_empty());
        assert_eq!(world.peek()[2].enqueued_ms, world.driver.now_ms);
        let received = world.receive(ANN);
        assert_eq!(sequences(&received), [4, 5, 6]);
        assert_eq!([&received[1].group[..], &received[2].group[..]], [b"h", b"g"]);
    }
}

#[test]
fn the_subscriptions_and_filters_of_the_due_time_count() {
    let mut world = World::new(true, QueueSettings::default());
    subscribe(&mut world, 3, "true; copy if true");
    world.send_all(vec![scheduled(500)]);
    for (uid, filter) in [(3, "false"), (4, ""), (5, "true; copy if true")] {
        subscribe(&mut world, uid, filter);
    }
    enqueue_after(&mut world, 500);
    assert_eq!([UID, 3, 4, 5].map(|uid| sequences_in(&world, uid).len()), [1, 0, 1, 2]);
}

#[test]
fn a_scheduled_message_keeps_its_room_and_its_id_and_lives_from_its_entry() {
    let settings = QueueSettings { length_max: 1, ttl_ms: 100, ..QueueSettings::default() };
    let mut world = World::new(false, settings);
    world.send_all(vec![NewMessage { dedup_hash: Some(id(7)), ..scheduled(500) }; 2]);
    enqueue_after(&mut world, 5_000);
    assert_eq!(sequences_in(&world, UID), [2]);
    assert_eq!(world.machine().queue_info(UID).unwrap().sent_total, 1);
    world.pass(100);
    assert!(world.peek().is_empty());
}

#[test]
fn a_transaction_schedules_on_its_own_shard_and_on_another() {
    for mut world in both() {
        let uid = world.target;
        let sends = vec![Send { uid, messages: vec![scheduled(500)], ..Send::default() }];
        world.transact(Transaction { sends, ..Transaction::default() }).unwrap();
        let messages = vec![TransferMessage {
            sequence: 1,
            payload: scheduled(0).payload,
            deliver_at_ms: world.driver.now_ms + 500,
            ..TransferMessage::default()
        }];
        world
            .apply(CommandKind::Transfer(Transfer {
                uid,
                source: 99,
                messages,
                from_queue: true,
                refusal_is_final: false,
                inbox_epoch: 0,
            }))
            .unwrap();
        world.send(&["g"]);
        enqueue_after(&mut world, 500);
        assert_eq!(sequences_in(&world, UID), [3, 4, 5]);
    }
}

#[test]
fn a_due_message_that_was_moved_or_deleted_meanwhile_does_not_enter() {
    let mut world = World::new(false, QueueSettings::default());
    world.send_all(vec![scheduled(500); 2]);
    world.pass(500);
    let late = enqueue_due(world.machine(), UID);
    world
        .apply(CommandKind::MoveMessages(MoveMessages { uid: UID, target: 99, sequences: vec![1] }))
        .unwrap();
    world
        .apply(CommandKind::DeleteMessages(DeleteMessages { uid: UID, sequences: vec![2], end_reason: 0 }))
        .unwrap();
    world.apply(late).unwrap();
    assert!(world.receive(ANN).is_empty());
    world.rows.checkpoint(&mut world.replica, true);
    assert!(!world.rows.load(SHARD).unwrap().has_due_messages());
}

#[test]
fn a_copy_that_an_action_has_delayed_enters_only_its_subscription() {
    let mut world = World::new(true, QueueSettings::default());
    subscribe(&mut world, UID, DELAYING);
    world.send(&["g"]);
    subscribe(&mut world, UID, "");
    subscribe(&mut world, 3, "");
    world.send(&["g"]);
    assert_eq!(sequences_in(&world, UID), [3]);
    enqueue_after(&mut world, 500);
    assert_eq!(sequences_in(&world, UID), [3, 4]);
    assert_eq!(sequences_in(&world, 3), [3]);
}

#[test]
fn a_delayed_copy_waits_in_its_subscription_unless_its_action_asks_otherwise() {
    let mut world = World::new(true, QueueSettings::default());
    subscribe(&mut world, UID, "false; copy if true set $a = 1 set @deliver_at = @sent_at + timespan(500)");
    world.send(&["g"]);
    assert_eq!(sequences_in(&world, UID), [2]);
}

#[test]
fn a_restore_translates_the_recipient_of_a_copy_and_needs_the_level() {
    let mut world = World::new(true, QueueSettings::default());
    subscribe(&mut world, UID, DELAYING);
    world.send(&["g"]);
    world.rows.checkpoint(&mut world.replica, true);
    let restore = |level| {
        let mut translator = Translator::new(100).for_level(level);
        world.rows.rows.iter().map(|(key, value)| translator.row(key, value)).collect::<Result<Vec<_>, _>>()
    };
    assert!(restore(9).is_err());
    let key = numbered_row_key(100 + TOPIC, Table::Copies, 2);
    let row = restore(10).unwrap().into_iter().flatten().find(|row| row.key == key).unwrap();
    assert_eq!(CopyRow::decode(row.value).unwrap().recipient, 100 + UID);
}

#[test]
fn a_due_message_with_too_many_copies_stays_scheduled_and_holds_up_no_other() {
    let mut world = World::new(true, QueueSettings::default());
    let mut payload = Vec::new();
    prost::encoding::bytes::encode(1, &vec![0_u8; 200_000], &mut payload);
    let large = NewMessage { payload: with_header(&payload, ENQUEUE_WHEN_DUE), ..scheduled(500) };
    world.send_all(vec![large, scheduled(500)]);
    subscribe(&mut world, 3, &format!("false{}", "; copy if true".repeat(700)));
    enqueue_after(&mut world, 500);
    assert_eq!(world.peek().len(), 1);
    subscribe(&mut world, 3, "false");
    enqueue_after(&mut world, ENQUEUE_RETRY_MS);
    assert_eq!(world.peek().len(), 2);
}

#[test]
fn a_group_passes_a_delayed_message_that_allows_it() {
    for mut world in both() {
        world.send_all(vec![
            asking(ALLOW_OVERTAKING, 500),
            message("g", 0),
            message("g", 900),
            message("g", 0),
        ]);
        world.rows.checkpoint(&mut world.replica, true);
        world.replica = world.rows.load(SHARD).unwrap();
        let received = world.receive(ANN);
        assert_eq!(sequences(&received), [2]);
        world.settle(ANN, item(SettleAction::Ack, received[0].token)).unwrap();
        world.pass(500);
        assert_eq!(sequences(&world.receive(ANN)), [1]);
    }
}

#[test]
fn a_message_that_has_expired_during_its_delay_is_not_offered_when_it_is_due() {
    for mut world in both() {
        let living = |ttl_ms| {
            let options = DeliveryOptions { delay_ms: Some(500), ttl_ms, ..DeliveryOptions::default() };
            NewMessage { options: Some(Box::new(options)), ..asking(ALLOW_OVERTAKING, 0) }
        };
        world.send_all(vec![living(1), living(100)]);
        world.pass(500);
        assert_eq!(sequences(&world.receive(ANN)), [2]);
    }
}

#[test]
fn below_their_level_both_headers_mean_nothing() {
    for header in [ENQUEUE_WHEN_DUE, ALLOW_OVERTAKING] {
        let mut driver = Driver { level: 9, ..Driver::new(SHARD) };
        driver.one(CommandKind::PutQueue(PutQueue { uid: UID, version: 1, ..PutQueue::default() }));
        let messages = vec![asking(header, 500), message("g", 0)];
        driver.one(CommandKind::Send(Send { uid: UID, messages, ..Send::default() }));
        assert!(driver.machine.queue_info(UID).unwrap().offered.is_empty());
        driver.now_ms += 500;
        driver.one(CommandKind::Tick(Tick {}));
        assert_eq!(driver.machine.ready_count(UID), 2);
    }
}
