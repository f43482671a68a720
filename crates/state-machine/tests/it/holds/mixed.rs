//! Holders beside other consumers, under any settings: invariants hold, and replicas agree.

use SettleAction::{Ack, Defer, Extend, Nack, Reject, Release};
use phalanx_state_machine::command::{Attach, Detach, Purge, Redrive, TermStart};

use super::credit::{attach, messages};
use super::*;
use crate::support::{ALLOW_OVERTAKING, ENQUEUE_WHEN_DUE, enqueue_due, env_number, with_header};
use crate::wild;

pub(super) fn settings(random: &mut Rng) -> QueueSettings {
    QueueSettings {
        lease_ms: LEASE_MS,
        resume_ms: 200,
        group_delay_skip: random.chance(50),
        exhausted_block: random.chance(40),
        max_deliveries: random.below(4) as u32,
        dead_letter_uid: *random.pick(&[0, 9]),
        ttl_ms: *random.pick(&[0, 0, 1_500]),
        single_active: random.chance(10),
        batch_by_group: random.chance(20),
        requires_group: random.chance(20),
        fair_by: (*random.pick(&["", "", "x"])).into(),
        ..QueueSettings::default()
    }
}

pub(super) fn step(world: &mut World, who: u64, has_selectors: bool, random: &mut Rng) {
    let group = *random.pick(&["", "a", "a", "b"]);
    let live = world.peek().into_iter().map(|one| one.sequence);
    let some: Vec<Sequence> = live.filter(|_| random.chance(30)).collect();
    let hold = world.machine().hold_of(UID, id(who), world.driver.now_ms);
    match random.below(if has_selectors { 44 } else { 40 }) {
        0..7 => {
            let options = DeliveryOptions {
                deliver_at_ms: world.driver.now_ms + random.below(2) * 300,
                priority: random.below(2) as u32,
                ..DeliveryOptions::default()
            };
            let options = random.chance(40).then(|| Box::new(options));
            let header = ["plain", ENQUEUE_WHEN_DUE, ALLOW_OVERTAKING][world.driver.index as usize % 3];
            let payload = with_header(&message(group, 0).payload, header);
            let messages = vec![NewMessage { payload, options, ..message(group, 0) }, message(group, 0)];
            let sent =
                world.apply(CommandKind::Send(Send { uid: world.target, messages, ..Send::default() }));
            // A strict queue rejects a delay.
            assert!(sent.is_ok() || world.machine().queue_settings(UID).unwrap().0.strict, "{sent:?}");
        }
        7 if world.machine().has_due_messages() => {
            _ = world.apply(enqueue_due(world.machine(), world.target));
        }
        7..9 => world.pass(random.below(500)),
        9 => _ = world.hold(who, *random.pick(&[HoldAction::Renew, HoldAction::Release]), ""),
        10 => _ = world.cancel(&some),
        11 => world.transfer(),
        12 => _ = world.grant(who, messages(random.below(9)), random.chance(30)),
        13..15 => _ = world.apply(rare_command(who, some, random)),
        15 if world.target == UID => world.put(UID, QueueKind::Queue, settings(random), None),
        40.. => _ = world.select(who, some, random.below(200)),
        _ if hold.is_none() && !who.is_multiple_of(3) => _ = world.hold(who, HoldAction::Acquire, group),
        15..17 => {
            let credit = random.chance(70).then(|| messages(random.below(5)));
            _ = world.apply(CommandKind::Attach(Attach {
                credit,
                selective: has_selectors && random.chance(40),
                ..attach(who, messages(0))
            }));
        }
        17..27 => {
            let receive = Receive {
                messages_max: 4,
                sequences: if random.chance(40) { some } else { Vec::new() },
                keep_deferred: random.chance(50),
                dead_letter_at_receive: random.chance(50),
                expire_deferred: random.chance(50),
                include_ready: random.chance(30),
                auto_ack: random.chance(10),
                ..Receive::default()
            };
            let got = world.receive_as(who, receive).unwrap_or_default();
            assert!(hold.is_none_or(|hold| got.iter().all(|one| one.group == hold.group)));
        }
        _ => {
            let lease = world.machine().lease_deadlines(UID, id(who)).find(|_| random.chance(60));
            let action = *random.pick(&[Ack, Nack, Nack, Release, Defer, Reject, Extend]);
            let item = SettleItem {
                delay_ms: *random.pick(&[0, 0, 200]),
                header_changes: random.chance(30).then(|| wild::header_changes(random)),
                ..item(action, lease.map_or(0, |(token, _)| token))
            };
            _ = world.settle(who, item);
        }
    }
}

/// A step of a consumer without a hold that has a group mode, or orders its acks.
pub(super) fn step_with_modes(world: &mut World, who: u64, random: &mut Rng) {
    let group_mode = (who % 4) as i32;
    let returns_last = random.chance(40);
    match random.below(6) {
        0 => {
            let stream = Attach {
                group_mode,
                returns_last,
                group_window: random.below(3) as u32,
                ..attach(who, messages(random.below(9)))
            };
            _ = world.apply(CommandKind::Attach(stream));
        }
        1..3 => {
            let live = world.peek().into_iter().map(|one| one.sequence);
            let sequences = live.filter(|_| random.chance(10)).collect();
            let receive = Receive {
                group_mode,
                returns_last,
                sequences,
                include_ready: true,
                messages_max: 4,
                ..Receive::default()
            };
            _ = world.receive_as(who, receive);
        }
        _ => {
            let lease = world.machine().lease_deadlines(UID, id(who)).find(|_| random.chance(40));
            let ack = item(Ack, lease.map_or(0, |(token, _)| token));
            _ = world.settle(who, SettleItem { ack_order: random.below(3) as i32, ..ack });
        }
    }
}

fn rare_command(who: u64, sequences: Vec<Sequence>, random: &mut Rng) -> CommandKind {
    match random.below(8) {
        0 => CommandKind::Purge(Purge { keep_in_flight: random.chance(50), ..Purge::all(UID) }),
        1 => CommandKind::TermStart(TermStart { term: random.next(), leader: 1 }),
        2..4 => CommandKind::Detach(Detach {
            uid: UID,
            consumer: id(who),
            incarnation: 0,
            clean: random.chance(50),
            ..Detach::default()
        }),
        4..6 => CommandKind::Redrive(Redrive { uid: UID, sequences }),
        _ => CommandKind::DeleteMessages(DeleteMessages { uid: UID, sequences, end_reason: 0 }),
    }
}

#[test]
fn holds_and_credit_keep_all_invariants_beside_every_other_feature() {
    // In 190, a subscription pulls a message for a single active consumer that has no room.
    for seed in (0..env_number("PHALANX_HOLD_HISTORIES", 30)).chain([190]) {
        eprintln!("seed {seed}");
        let mut random = Rng::new(seed);
        let mut world = World::new(seed % 3 == 1, settings(&mut random));
        if seed % 3 == 2 {
            world.bind("");
        }
        for number in 0..300 {
            step(&mut world, 1 + number / 25 + random.below(3), seed % 2 == 1, &mut random);
        }
    }
}

#[test]
fn group_modes_and_ordered_acks_keep_all_invariants_beside_every_other_feature() {
    for seed in 0..env_number("PHALANX_HOLD_HISTORIES", 30) {
        eprintln!("seed {seed}");
        let mut random = Rng::new(seed);
        let mut world = World::new(seed % 3 == 1, settings(&mut random));
        for number in 0..300 {
            // Multiples of three take no holds.
            let who = 3 * (1 + number / 25 + random.below(3));
            if random.chance(40) {
                step_with_modes(&mut world, who, &mut random);
            } else {
                step(&mut world, who + u64::from(random.chance(3)), seed % 2 == 1, &mut random);
            }
        }
    }
}
