//! Random commands whose results are not checked one by one: streams, windows, and settles of tokens that may
//! belong to nobody.

use phalanx_state_machine::command::{
    Attach, Backlog, CommandKind, DeliveryOptions, Detach, DropQueue, Mark, NewMessage, Purge, Receive,
    Redrive, Seek, Send, SetWindow, Settle, SettleAction, SettleItem, TermStart, Tick, TokenRange,
    TopicPosition, TopicPositionKind,
};

use super::{CONDITIONS, TOPIC, message, put};
use crate::support::{Rng, id};

const SUBSCRIPTIONS: u64 = 4;

/// The commands of an entry.
pub fn commands(random: &mut Rng, round: u64) -> Vec<CommandKind> {
    (0..1 + random.below(3)).map(|_| command(random, round)).collect()
}

fn new(random: &mut Rng, number: u64) -> NewMessage {
    let (delay_ms, ttl_ms) = (Some(random.below(5) * 200), random.below(4) * 400);
    let terms = random
        .chance(20)
        .then(|| Box::new(DeliveryOptions { delay_ms, ttl_ms, ..DeliveryOptions::default() }));
    NewMessage { options: terms, ..message(random, number, true).1 }
}

fn command(random: &mut Rng, round: u64) -> CommandKind {
    let uid = TOPIC + 1 + random.below(SUBSCRIPTIONS);
    let consumer = id(1 + random.below(3));
    match random.below(100) {
        0..30 => {
            let messages = (0..1 + random.below(5)).map(|at| new(random, round * 10 + at)).collect();
            CommandKind::Send(Send { uid: TOPIC, messages, ..Send::default() })
        }
        30..45 => change(random, uid, round),
        45..55 => CommandKind::Attach(Attach {
            uid,
            consumer,
            incarnation: round,
            name: String::new(),
            window_messages: 1 + random.below(6) as u32,
            window_bytes: 1 << 20,
            lease_ms: 500,
            in_flight: Vec::new(),
            ..Attach::default()
        }),
        55..58 => CommandKind::Detach(Detach {
            uid,
            consumer,
            incarnation: round,
            clean: random.chance(50),
            ..Detach::default()
        }),
        58..62 => CommandKind::SetWindow(SetWindow {
            uid,
            consumer,
            incarnation: round,
            window_messages: random.below(9) as u32,
            window_bytes: 1 << 20,
            retire: false,
        }),
        62..70 => CommandKind::Receive(Receive {
            remember_ms: 0,
            uid,
            consumer,
            request: id(10_000 + random.below(1 << 40)),
            messages_max: 1 + random.below(4) as u32,
            bytes_max: 0,
            lease_ms: 0,
            remember_empty: false,
            auto_ack: false,
            sequences: Vec::new(),
            ..Receive::default()
        }),
        70..91 => {
            let action = *random.pick(&[
                SettleAction::Ack,
                SettleAction::Ack,
                SettleAction::Nack,
                SettleAction::Reject,
            ]);
            let first = random.below(60);
            let tokens = vec![TokenRange { first, last: first + random.below(6) }];
            let delay_ms = random.below(3) * 300;
            let item = SettleItem { action: action.into(), tokens, delay_ms, ..SettleItem::default() };
            CommandKind::Settle(Settle { uid, consumer, items: vec![item] })
        }
        91 => CommandKind::Redrive(Redrive { uid, sequences: Vec::new() }),
        92 => CommandKind::Purge(Purge::all(uid)),
        93 => seek(random, uid),
        94 if random.chance(60) => {
            CommandKind::Mark(Mark { uid, name: "m".into(), remove: random.chance(10) })
        }
        94..95 => CommandKind::DropQueue(DropQueue { uid, inboxes_digest: None }),
        95..97 => CommandKind::TermStart(TermStart { term: 1 + round, leader: 1 }),
        _ => CommandKind::Tick(Tick {}),
    }
}

fn seek(random: &mut Rng, uid: u64) -> CommandKind {
    let kind = match random.below(6) {
        0 => TopicPositionKind::Earliest(true),
        1 => TopicPositionKind::Latest(true),
        2 => TopicPositionKind::Sequence(random.below(60)),
        3 | 4 => TopicPositionKind::Backlog(Backlog {
            subscription: TOPIC + 1 + random.below(SUBSCRIPTIONS),
            since_ms: 0,
            with_settled: random.chance(30),
            restart_ttl: random.chance(50),
        }),
        _ => TopicPositionKind::Mark("m".into()),
    };
    CommandKind::Seek(Seek { uid, position: TopicPosition { kind: Some(kind) } })
}

/// A new subscription, or other conditions and settings for one.
fn change(random: &mut Rng, uid: u64, round: u64) -> CommandKind {
    let (pattern, filter) = *random.pick(&CONDITIONS);
    let CommandKind::PutQueue(mut put) = put(uid, 1 + round, Some((pattern, filter))) else {
        unreachable!("that is what it makes")
    };
    put.settings.delay_ms = random.below(4).saturating_sub(2) * 300;
    put.settings.group_delay_skip = random.chance(40);
    put.settings.max_deliveries = random.below(4) as u32;
    put.settings.exhausted_block = random.chance(30);
    put.settings.single_active = random.chance(15);
    put.settings.ignore_groups = random.chance(30);
    put.settings.ttl_retroactive = random.chance(50);
    put.settings.ttl_ms = random.below(4).saturating_sub(2) * 700;
    CommandKind::PutQueue(put)
}
