//! All options at once, while settings, targets and the feature level change: invariants hold, replicas
//! agree, and in the end every message can be received.

use SettleAction::{Ack, Nack, Reject, Release};
use phalanx_state_machine::command::{
    Attach, Backlog, Backoff, LateAck, MoveMessages, ParkUndeliverable, Redrive, Seek, SetWindow, TermStart,
    TopicPosition, TopicPositionKind, Transferred,
};
use phalanx_state_machine::limits::LEASE_MAX_MS;

use super::credit::{attach, messages};
use super::*;
use crate::support::{ALLOW_OVERTAKING, ENQUEUE_WHEN_DUE, enqueue_due, env_number, with_header};

/// Queues on another shard, for forwarded messages and for dead letters.
const TARGETS: [u64; 2] = [8, 9];
const STEPS: u64 = 300;

fn settings(level: u32, is_subscription: bool, random: &mut Rng) -> QueueSettings {
    let is_upgraded = level >= 10;
    let forwards = random.chance(12);
    let common = QueueSettings {
        strict: random.chance(8),
        ignore_groups: random.chance(8),
        delay_ms: *random.pick(&[0, 0, 0, 100, 400]),
        ttl_ms: *random.pick(&[0, 0, 600, 2_000]),
        ttl_retroactive: random.chance(30),
        count_all_deliveries: random.chance(40),
        backoff: random.chance(20).then(|| Backoff { delay_ms: 100, ..Backoff::default() }),
        backoff_on_expiry: random.chance(50),
        exhausted_block: random.chance(10),
        targets_by_name: is_upgraded && random.chance(60),
        dead_letter_deleted: is_upgraded && random.chance(30),
        forward_to: if forwards { "next".into() } else { String::new() },
        forward_to_uid: if forwards && random.chance(50) { TARGETS[0] } else { 0 },
        forward_paused: is_upgraded && random.chance(30),
        ..mixed::settings(random)
    };
    if is_subscription {
        return QueueSettings { latest_only: random.chance(20), fair_by: String::new(), ..common };
    }
    QueueSettings {
        delay_retroactive: is_upgraded && random.chance(60),
        dedup_window_ms: *random.pick(&[500, 5_000]),
        priority_burst: *random.pick(&[0, 0, 2]),
        shared_receives: random.chance(30),
        overflow: 1 + random.below(2) as i32,
        ready_max_zero: is_upgraded && random.chance(5),
        ready_bytes_max_zero: is_upgraded && random.chance(5),
        ..common
    }
}

fn any_message(random: &mut Rng) -> NewMessage {
    let group = *random.pick(&["", "a", "a", "b"]);
    let plain = message(group, 0);
    let header = *random.pick(&[ENQUEUE_WHEN_DUE, ALLOW_OVERTAKING, "plain"]);
    let dedup_option = *random.pick(&["while-queued", "while-queued", "keep-recent", "source"]);
    let options = DeliveryOptions {
        delay_ms: random.chance(30).then_some(100),
        ttl_ms: *random.pick(&[0, 0, 700]),
        priority: *random.pick(&[
            0,
            0,
            1,
            2,
            31,
            32,
            255,
            (-1_i32).cast_unsigned(),
            (-9_i32).cast_unsigned(),
        ]),
        ..DeliveryOptions::default()
    };
    NewMessage {
        payload: with_header(&with_header(&plain.payload, header), &format!("phalanx-dedup-{dedup_option}")),
        dedup_hash: random.chance(30).then(|| id(random.below(3))),
        options: Some(Box::new(options)),
        ..plain
    }
}

fn consumer_command(world: &World, who: u64, random: &mut Rng) -> CommandKind {
    let consumer = id(who);
    match random.below(9) {
        0..2 => CommandKind::Attach(Attach {
            retired: random.chance(15),
            negative_priority: random.below(2) as u32,
            keep_leases: random.chance(40),
            receipts: random.chance(50),
            auto_ack: random.chance(15),
            group_mode: random.below(4) as i32,
            window_messages: 1 + random.below(6) as u32,
            ..attach(who, messages(20))
        }),
        2 => CommandKind::SetWindow(SetWindow { uid: UID, consumer, retire: true, ..SetWindow::default() }),
        3..6 => CommandKind::Receive(Receive {
            uid: UID,
            consumer,
            request: id(100 * who + random.below(3)),
            messages_max: 5,
            renew_on_repeat: true,
            dead_letter_at_receive: random.chance(50),
            returns_last: random.chance(50),
            group_mode: random.below(4) as i32,
            ..Receive::default()
        }),
        _ => {
            let info = world.machine().queue_info(UID).unwrap();
            let first = info.next_token.saturating_sub(random.below(8));
            let late = LateAck { sequence: info.next_sequence.saturating_sub(random.below(12)), attempt: 2 };
            let late = random.chance(30).then_some(late);
            let item = SettleItem {
                tokens: vec![TokenRange { first, last: if late.is_some() { first } else { first + 4 } }],
                late,
                ack_order: random.below(3) as i32,
                delay_ms: *random.pick(&[0, 200]),
                ..item(*random.pick(&[Ack, Ack, Nack, Release, Reject]), first)
            };
            CommandKind::Settle(Settle { uid: UID, consumer, items: vec![item] })
        }
    }
}

fn other_command(world: &World, random: &mut Rng) -> CommandKind {
    let target = *random.pick(&TARGETS);
    let is_upgraded = world.driver.level >= 10;
    match random.below(16) {
        0..3 => CommandKind::ParkUndeliverable(ParkUndeliverable {
            uid: UID,
            target,
            numbers: (0..random.below(2) * 20).collect(),
            lacks_group: is_upgraded && random.chance(30),
            is_full: is_upgraded && random.chance(30),
        }),
        3 => CommandKind::Transferred(Transferred { uid: UID, target, through: random.below(50) }),
        4 => {
            let sequences =
                world.peek().iter().map(|one| one.sequence).filter(|_| random.chance(10)).collect();
            let staged = vec![MoveMessages { uid: UID, target, sequences }];
            CommandKind::Transaction(Transaction { uid: UID, staged, ..Transaction::default() })
        }
        5 => {
            let backlog = Backlog { subscription: UID, restart_ttl: is_upgraded, ..Backlog::default() };
            let position = TopicPosition { kind: Some(TopicPositionKind::Backlog(backlog)) };
            CommandKind::Seek(Seek { uid: UID, position })
        }
        6..9 => enqueue_due(world.machine(), world.target),
        _ => {
            let messages = (0..3).map(|_| any_message(random)).collect();
            CommandKind::Send(Send { uid: world.target, messages, ..Send::default() })
        }
    }
}

/// Lets all consumers go, and has a new one take all that is not on its way to another queue.
fn drain(world: &mut World) {
    const LAST: u64 = 1_000;
    world.change(QueueSettings::default());
    world.apply(CommandKind::TermStart(TermStart { term: u64::MAX, leader: 1 })).unwrap();
    for _ in 0..2 {
        world.pass(LEASE_MAX_MS);
    }
    world.apply(enqueue_due(world.machine(), world.target)).unwrap();
    world.apply(CommandKind::Redrive(Redrive { uid: UID, sequences: Vec::new() })).unwrap();
    while let Some(last) = world.receive(LAST).last() {
        world.settle(LAST, SettleItem { up_to: last.token, ..item(Ack, last.token) }).unwrap();
    }
    let info = world.machine().queue_info(UID).unwrap();
    assert_eq!((info.ready_count, info.leased_count, info.parked_count), (0, 0, 0));
}

fn history(seed: u64) {
    eprintln!("seed {seed}");
    let random = &mut Rng::new(seed);
    let is_subscription = seed % 2 == 1;
    let level = if seed.is_multiple_of(5) { 9 } else { LEVEL };
    let mut world = World::at_level(level, is_subscription, settings(level, is_subscription, random));
    for number in 0..STEPS {
        if number == STEPS / 2 {
            assert!(world.is_restored_at(level));
            world.driver.level = LEVEL;
        }
        // Multiples of three take no holds.
        let who = 3 * (1 + number / 40 + random.below(3)) + u64::from(random.chance(3));
        match random.below(100) {
            0 if is_subscription && world.driver.level >= 10 => {
                let filter = "use dead_letters; 1 / (@sequence % 4) < 2".into();
                let source = Source { topic: TOPIC, filter, ..Source::default() };
                world.put(UID, QueueKind::Subscription, settings(LEVEL, true, random), Some(source));
            }
            0..4 => world.change(settings(world.driver.level, is_subscription, random)),
            4..8 => world.pass(random.below(400)),
            8..25 => _ = world.apply(other_command(&world, random)),
            25..50 => _ = world.apply(consumer_command(&world, who, random)),
            50..65 => mixed::step_with_modes(&mut world, who, random),
            _ => mixed::step(&mut world, who, seed.is_multiple_of(3), random),
        }
    }
    drain(&mut world);
}

#[test]
fn no_mix_of_options_and_changes_breaks_an_invariant_or_strands_a_message() {
    let first = env_number("PHALANX_HOLD_SEED", 0);
    (first..first + env_number("PHALANX_HOLD_HISTORIES", 60)).for_each(history);
}
