//! Random histories: most commands make sense in the present state of the model, and some do not.

use bytes::Bytes;
use phalanx_state_machine::command::{
    Attach, Backoff, CommandKind, DeleteMessages, DeliveryOptions, Detach, DropQueue, LateAck, NewMessage,
    ParkUndeliverable, Purge, PutQueue, QueueSettings, Receive, Redrive, Send, SetWindow, Settle,
    SettleAction, SettleItem, TermStart, Tick, TokenRange, Transaction, Transfer, TransferMessage,
};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::limits::first_token;

use super::queue::{Message, MessageState, Queue, Stream};
use super::rounds;
use super::run::{Checkpoint, Step};
use super::shard::Shard;
use crate::support::{Rng, env_number, id};

/// The theme of a history.
pub struct Profile {
    queues: u64,
    consumers: u64,
    groups: u64,
    strict: bool,
    /// Some messages have a delay or time to live.
    delays: bool,
    /// The dead-letter target of each queue: the other one, or a queue on another shard. 0 = none.
    dead_letters: [u64; 2],
    /// Some messages have a priority.
    priorities: bool,
    /// Tenants in the fair queues; 0: the queues are not fair.
    tenants: u8,
    settings: QueueSettings,
}

impl Profile {
    pub fn draw(rng: &mut Rng) -> Self {
        let small = |rng: &mut Rng, bound| if rng.chance(25) { 1 + rng.below(bound) } else { 0 };
        let strict = rng.chance(15);
        let settings = QueueSettings {
            lease_ms: 40 + rng.below(60),
            strict,
            length_max: small(rng, 12),
            bytes_max: small(rng, 60),
            dedup_window_ms: 50 + rng.below(200),
            resume_ms: 20 + rng.below(80),
            body_bytes_max: 1,
            delay_ms: if rng.chance(10) { 1 + rng.below(40) } else { 0 },
            group_delay_skip: rng.chance(30),
            ttl_ms: if rng.chance(10) { 20 + rng.below(200) } else { 0 },
            backoff: rng.chance(20).then(|| Backoff {
                delay_ms: 1 + rng.below(30),
                growth: rng.below(3) as i32,
                delay_max_ms: if rng.chance(50) { 40 } else { 0 },
                jitter_percent: 0,
            }),
            max_deliveries: if rng.chance(30) { 1 + rng.below(3) as u32 } else { 0 },
            exhausted_block: rng.chance(30),
            count_all_deliveries: rng.chance(15),
            overflow: if rng.chance(30) { 1 + rng.below(2) as i32 } else { 0 },
            single_active: rng.chance(15),
            priority_burst: small(rng, 3),
            backoff_on_expiry: rng.chance(50),
            shared_receives: rng.chance(20),
            ready_max: small(rng, 6),
            ready_max_zero: rng.chance(2),
            batch_by_group: rng.chance(20),
            ..QueueSettings::default()
        };
        // Some histories combine everything.
        let all = rng.chance(10) | (env_number("PHALANX_MODEL_ALL", 0) != 0);
        let mut settings = settings;
        if all {
            settings.backoff.get_or_insert(Backoff { delay_ms: 5, ..Backoff::default() });
        }
        let groups = if all { 2 } else { [0, 1, 2, 3][rng.below(4) as usize] };
        let (delays, priorities) = (all || rng.chance(30), all || rng.chance(30));
        let dead_letters = match rng.below(20) {
            0..3 => [2, 0],
            3 => [2, 1],
            4 => [9, 0],
            _ => [0, 0],
        };
        let queues = if dead_letters[0] == 2 { 2 } else { 1 + u64::from(rng.chance(15)) };
        let consumers = 1 + rng.below(4);
        let tenants = if rng.chance(20) { 1 + rng.below(3) as u8 } else { 0 };
        settings.fair_by = if tenants > 0 { rounds::HEADER.into() } else { String::new() };
        Self { queues, consumers, groups, strict, delays, dead_letters, priorities, tenants, settings }
    }

    fn put(&self, uid: u64, version: u64, rng: &mut Rng) -> CommandKind {
        let mut settings = self.settings.clone();
        if version > 1 {
            settings.lease_ms = 30 + rng.below(90);
            settings.resume_ms = 10 + rng.below(90);
            settings.dedup_window_ms = 20 + rng.below(300);
            settings.group_delay_skip ^= rng.chance(20);
            if rng.chance(20) {
                settings.fair_by.clear();
            }
            settings.strict = if rng.chance(50) { self.strict } else { rng.chance(50) };
        }
        let target = self.dead_letters.get(uid as usize - 1).copied().unwrap_or(0);
        settings.dead_letter_uid = if version > 1 && rng.chance(20) { 9 * (target / 2) } else { target };
        if target != 0 && rng.chance(30) {
            settings.dead_letter_on = (rng.below(16) as u32) << 1;
        }
        let name = format!("queue-{uid}");
        let first_token = first_token(uid);
        CommandKind::PutQueue(PutQueue {
            uid,
            version,
            namespace: "default".into(),
            name,
            settings,
            first_token,
            ..PutQueue::default()
        })
    }

    /// The steps that create the queues. Some histories begin with sequences and tokens that are about to
    /// cross a border of the machine's chunks.
    pub fn first_steps(&self, rng: &mut Rng) -> Vec<Step> {
        let puts = (1..=self.queues).map(|uid| self.put(uid, 1, rng)).collect();
        let mut steps = vec![Step::of(1_000, puts)];
        if self.settings.length_max == 0 && self.settings.bytes_max == 0 && rng.chance(6) {
            steps.extend(prelude(rng));
        }
        steps
    }

    /// The next step, given the present state.
    pub fn step(&self, rng: &mut Rng, shard: &Shard) -> Step {
        let advance_ms = match rng.below(100) {
            0..35 => 0,
            35..85 => rng.below(25),
            85..96 => rng.below(120),
            96..99 => 1_000 + rng.below(2_000),
            _ => [125_000, 7 * 86_400_000, 3_600_000][rng.below(3) as usize],
        };
        let count = if rng.chance(80) { 1 } else { 2 + rng.below(3) };
        let commands = (0..count).map(|_| self.command(rng, shard)).collect();
        let checkpoint = match rng.below(100) {
            0..8 => Checkpoint::Take { sweep: rng.chance(50) },
            8..16 => Checkpoint::Reload { sweep: rng.chance(50) },
            16..20 => Checkpoint::TakeOfMain,
            _ => Checkpoint::None,
        };
        let spill = rng.chance(10).then(|| {
            let uid = 1 + rng.below(self.queues);
            (uid, rng.below(shard.queues.get(&uid).map_or(1, |queue| queue.next_sequence) + 2))
        });
        let check_digest = rng.chance(3).then(|| rng.chance(70));
        Step { check_digest, checkpoint, spill, ..Step::of(advance_ms, commands) }
    }

    fn command(&self, rng: &mut Rng, shard: &Shard) -> CommandKind {
        let uid = if rng.chance(2) { 9 } else { 1 + rng.below(self.queues) };
        let roll = rng.below(1_000);
        match (roll, shard.queues.get(&uid)) {
            (0..4, _) => CommandKind::DropQueue(DropQueue { uid, inboxes_digest: None }),
            (4..14, _) => CommandKind::Purge(purge(rng, uid)),
            (14..24, queue) => {
                let end = queue.map_or(1, |queue| queue.next_sequence) + 1;
                let sequences = (0..1 + rng.below(4)).map(|_| end.saturating_sub(rng.below(8))).collect();
                delete_or_take(rng, DeleteMessages { uid, sequences, end_reason: 0 })
            }
            (24..34, queue) => {
                let version = queue.map_or(1, |queue| queue.version);
                self.put(uid, version.saturating_sub(1) + rng.below(3), rng)
            }
            (34..42, _) => {
                let one = rng.below(shard.queues.get(&uid).map_or(1, |queue| queue.next_sequence) + 1);
                let sequences = if rng.chance(60) { Vec::new() } else { vec![one, one + 1] };
                CommandKind::Redrive(Redrive { uid, sequences })
            }
            (42..54, Some(queue)) if !queue.targets().is_empty() && rng.chance(50) => {
                let target = *rng.pick(&queue.targets());
                let numbers = queue.outbox_for(target).into_iter().take(rng.below(2) as usize);
                let numbers = numbers.map(|(number, _)| number).collect();
                CommandKind::ParkUndeliverable(ParkUndeliverable {
                    uid,
                    target,
                    numbers,
                    lacks_group: false,
                    is_full: false,
                })
            }
            (42..54, _) => {
                let term = shard.term.saturating_sub(1) + rng.below(3);
                CommandKind::TermStart(TermStart { term, leader: 1 })
            }
            (54..114, Some(queue)) if !queue.targets().is_empty() => {
                let target = *rng.pick(&queue.targets());
                CommandKind::Transfer(transfer(rng, queue, target))
            }
            (54..114, _) if !shard.past_transfers.is_empty() && rng.chance(20) => {
                CommandKind::Transfer(rng.pick(&shard.past_transfers).clone())
            }
            (54..114, _) => CommandKind::Tick(Tick {}),
            (114..400, queue) => CommandKind::Send(self.send(rng, uid, queue, shard.now_ms)),
            (400..540, queue) => CommandKind::Receive(Receive {
                uid,
                consumer: self.who(rng),
                request: id(1_000 + rng.below(25)),
                messages_max: 1 + rng.below(4) as u32,
                bytes_max: if rng.chance(30) { 1 + rng.below(20) } else { 0 },
                lease_ms: if rng.chance(30) { 5 + rng.below(60) } else { 0 },
                remember_empty: rng.chance(20),
                auto_ack: rng.chance(10),
                dead_letter_at_receive: rng.chance(30),
                renew_on_repeat: rng.chance(50),
                sequences: parked(rng, queue),
                ..Receive::default()
            }),
            (540..640, queue) => CommandKind::Attach(self.attach(rng, uid, queue)),
            (640..690, queue) => {
                let consumer = self.who(rng);
                let incarnation = incarnation(rng, queue, consumer);
                let clean = rng.chance(40);
                CommandKind::Detach(Detach { uid, consumer, incarnation, clean, ..Detach::default() })
            }
            (690..730, queue) => CommandKind::SetWindow(self.set_window(rng, uid, queue)),
            (_, queue) => CommandKind::Settle(self.settle(rng, uid, queue)),
        }
    }

    fn who(&self, rng: &mut Rng) -> Id128 {
        id(1 + rng.below(self.consumers))
    }

    fn send(&self, rng: &mut Rng, uid: u64, queue: Option<&Queue>, now_ms: u64) -> Send {
        let count = match rng.below(50) {
            0 => 0,
            1..40 => 1 + rng.below(3),
            _ => 3 + rng.below(6),
        };
        let messages = (0..count).map(|_| self.message(rng, now_ms)).collect();
        let mut send = Send { uid, messages, ..Default::default() };
        match rng.below(10) {
            0..4 => {
                let producer = id(100 + rng.below(3));
                let known = queue.and_then(|queue| queue.producers.iter().find(|known| known.id == producer));
                let done = known.map_or(0, |known| known.results.len() as u64);
                send.producer = Some(producer);
                send.producer_sequence = match rng.below(20) {
                    0..14 => done + 1,
                    14..18 => rng.below(done + 1),
                    _ => done + 1 + rng.below(3),
                };
            }
            4..6 => send.request = Some(id(500 + rng.below(12))),
            _ => {}
        }
        send
    }

    fn message(&self, rng: &mut Rng, now_ms: u64) -> NewMessage {
        let payload: Vec<u8> = match rng.below(200) {
            _ if self.tenants > 0 && rng.chance(80) => {
                rounds::payload_of(b'a' + rng.below(u64::from(self.tenants)) as u8)
            }
            0 => vec![9; 128 * 1024 + 2],
            1..20 => Vec::new(),
            _ => (0..1 + rng.below(12)).map(|_| rng.next() as u8).collect(),
        };
        let group = match (self.groups, rng.below(200)) {
            (_, 0) => vec![b'g'; 1_025],
            (0, _) | (_, 1..30) => Vec::new(),
            (groups, _) => format!("group-{}", rng.below(groups)).into_bytes(),
        };
        let dedup = rng.chance(15).then(|| id(800 + rng.below(8)));
        let terms = self.terms(rng, now_ms);
        let terms = (terms != DeliveryOptions::default()).then(|| Box::new(terms));
        NewMessage {
            payload: Bytes::from(payload),
            group: Bytes::from(group),
            dedup_hash: dedup,
            options: terms,
        }
    }

    fn terms(&self, rng: &mut Rng, now_ms: u64) -> DeliveryOptions {
        let mut terms = DeliveryOptions::default();
        if self.delays && rng.chance(40) {
            terms.delay_ms = rng.chance(60).then(|| rng.below(50));
            terms.deliver_at_ms = if rng.chance(40) { now_ms + rng.below(60) } else { 0 };
            terms.ttl_ms = if rng.chance(40) { 1 + rng.below(80) } else { 0 };
        }
        if self.priorities && rng.chance(50) {
            let choices = if rng.chance(8) { [32, 129, 255, 256] } else { [1, 1, 2, 31] };
            terms.priority = choices[rng.below(4) as usize];
        }
        terms
    }

    fn set_window(&self, rng: &mut Rng, uid: u64, queue: Option<&Queue>) -> SetWindow {
        let consumer = self.who(rng);
        let incarnation = incarnation(rng, queue, consumer);
        let (window_messages, window_bytes) = window(rng);
        SetWindow { uid, consumer, incarnation, window_messages, window_bytes, retire: rng.chance(15) }
    }

    fn attach(&self, rng: &mut Rng, uid: u64, queue: Option<&Queue>) -> Attach {
        let consumer = self.who(rng);
        let known = queue.and_then(|queue| queue.consumer(consumer));
        let newest = known.map_or(0, |known| known.incarnation);
        let (window_messages, window_bytes) = window(rng);
        let mut held: Vec<TokenRange> = Vec::new();
        for (token, _) in queue.map(|queue| queue.in_flight(consumer)).unwrap_or_default() {
            if rng.chance(60) {
                held.push(TokenRange { first: token, last: token });
            }
        }
        if rng.chance(20) {
            let first = any_token(rng, tokens_of(uid, queue), 2);
            held.push(TokenRange { first, last: first + rng.below(3) });
        }
        Attach {
            uid,
            consumer,
            incarnation: (newest + 2).saturating_sub(if rng.chance(80) { 1 } else { rng.below(4) }),
            name: format!("consumer {}", rng.below(3)),
            window_messages,
            window_bytes,
            lease_ms: if rng.chance(30) { 20 + rng.below(80) } else { 0 },
            in_flight: held,
            priority: if rng.chance(50) { 0 } else { rng.below(3) as u32 },
            auto_ack: rng.chance(10),
            negative_priority: if rng.chance(80) { 0 } else { rng.below(3) as u32 },
            exclusive: rng.chance(6),
            keep_leases: rng.chance(15),
            ..Attach::default()
        }
    }

    fn settle(&self, rng: &mut Rng, uid: u64, queue: Option<&Queue>) -> Settle {
        if let Some(queue) = queue.filter(|_| rng.chance(8)) {
            return late_settle(rng, queue);
        }
        let live: Vec<(u64, Id128)> = queue
            .map(|queue| {
                queue.messages.iter().filter_map(Message::lease).map(|l| (l.token, l.holder)).collect()
            })
            .unwrap_or_default();
        let tokens = tokens_of(uid, queue);
        let consumer = if live.is_empty() || rng.chance(10) { self.who(rng) } else { rng.pick(&live).1 };
        let own: Vec<u64> =
            live.iter().filter(|(_, holder)| *holder == consumer).map(|(token, _)| *token).collect();
        let items = (0..1 + rng.below(2)).map(|_| settle_item(rng, &own, tokens)).collect();
        Settle { uid, consumer, items }
    }
}

fn purge(rng: &mut Rng, uid: u64) -> Purge {
    let before = if rng.chance(20) { rng.below(20) } else { 0 };
    Purge { uid, keep_in_flight: rng.chance(40), before, forget_dedup_ids: rng.chance(30) }
}

/// By a consumer that the queue has forgotten: the model does not know for how long results are remembered.
fn late_settle(rng: &mut Rng, queue: &Queue) -> Settle {
    let token = any_token(rng, tokens_of(queue.uid, Some(queue)), 1);
    let returned = queue.messages.iter().find(|message| message.reason.is_some() && rng.chance(60));
    let sequence = returned.map_or_else(|| rng.below(queue.next_sequence + 1), |message| message.sequence);
    let item = SettleItem {
        action: if rng.chance(50) { SettleAction::Ack } else { SettleAction::Nack }.into(),
        delay_ms: 20 * rng.below(3),
        tokens: vec![TokenRange { first: token, last: token }],
        late: Some(LateAck { sequence, attempt: 1 + rng.below(2) as u32 }),
        ..Default::default()
    };
    Settle { uid: queue.uid, consumer: id(99), items: vec![item] }
}

/// Sequences for a receive: mostly none, else some parked messages and one that may not be.
fn parked(rng: &mut Rng, queue: Option<&Queue>) -> Vec<u64> {
    let Some(queue) = queue.filter(|_| rng.chance(20)) else { return Vec::new() };
    let parked = queue.messages.iter().filter(|message| message.state == MessageState::Parked);
    let mut sequences: Vec<u64> = parked.map(|message| message.sequence).filter(|_| rng.chance(70)).collect();
    sequences.push(1 + rng.below(queue.next_sequence));
    sequences
}

/// The next messages of a queue's outbox, as a leader transfers them.
fn transfer(rng: &mut Rng, queue: &Queue, target: u64) -> Transfer {
    let count = 1 + rng.below(4) as usize;
    let letter = |(sequence, message): (u64, &Message)| {
        let (payload, group) = (message.payload.clone(), message.group.clone());
        TransferMessage { sequence, payload, group, ..TransferMessage::default() }
    };
    let messages = queue.outbox_for(target).into_iter().take(count).map(letter).collect();
    Transfer {
        uid: target,
        source: queue.uid,
        messages,
        from_queue: true,
        refusal_is_final: false,
        inbox_epoch: 0,
    }
}

/// About 60 messages sent, received and settled, about 60 sends of one producer, about 250 deduplication ids.
fn prelude(rng: &mut Rng) -> Vec<Step> {
    let count = 50 + rng.below(14);
    let message = |number: u64| NewMessage {
        payload: Bytes::from(vec![number as u8]),
        group: Bytes::new(),
        dedup_hash: number.is_multiple_of(2).then(|| id(2_000 + number)),
        options: None,
    };
    let mut commands: Vec<CommandKind> = Vec::new();
    for number in 0..count {
        let (uid, messages) = (1, vec![message(number)]);
        let (producer, producer_sequence) = (Some(id(100)), number + 1);
        commands.push(CommandKind::Send(Send {
            uid,
            producer,
            producer_sequence,
            messages,
            ..Default::default()
        }));
    }
    let receive = Receive {
        uid: 1,
        consumer: id(1),
        request: id(1_000),
        messages_max: count as u32,
        ..Default::default()
    };
    let item = SettleItem {
        action: SettleAction::Ack.into(),
        tokens: vec![TokenRange { first: 1, last: rng.below(count) }],
        ..Default::default()
    };
    let settle = Settle { uid: 1, consumer: id(1), items: vec![item] };
    let mut steps = vec![
        Step::of(0, commands),
        Step::of(0, vec![CommandKind::Receive(receive), CommandKind::Settle(settle)]),
    ];
    if rng.chance(30) {
        let mut messages: Vec<NewMessage> = (0..250).map(|number| message(2 * number + 100)).collect();
        messages.iter_mut().for_each(|message| message.payload = Bytes::new());
        steps.push(Step::of(0, vec![CommandKind::Send(Send { uid: 1, messages, ..Default::default() })]));
        steps.push(Step::of(0, vec![CommandKind::Purge(Purge::all(1))]));
    }
    steps
}

/// The tokens that a queue has given: the first one, and the one behind the last.
fn tokens_of(uid: u64, queue: Option<&Queue>) -> (u64, u64) {
    let first = first_token(uid);
    (first, queue.map_or(first, |queue| queue.next_token))
}

/// One of these tokens, the one before them, or one of the `after` behind them.
fn any_token(rng: &mut Rng, (first, next): (u64, u64), after: u64) -> u64 {
    first - 1 + rng.below(next - first + 1 + after)
}

fn settle_item(rng: &mut Rng, own: &[u64], tokens: (u64, u64)) -> SettleItem {
    let action = match rng.below(100) {
        0..48 => SettleAction::Ack,
        48..68 => SettleAction::Nack,
        68..74 => SettleAction::Release,
        74..80 => SettleAction::Reject,
        80..86 => SettleAction::Defer,
        86..99 => SettleAction::Extend,
        _ => SettleAction::Unspecified,
    };
    let mut item = SettleItem {
        action: action.into(),
        delay_ms: if rng.chance(50) { rng.below(60) } else { 0 },
        lease_ms: if rng.chance(50) { 1 + rng.below(80) } else { 0 },
        ack_order: *rng.pick(&[0, 0, 1, 1, 2]),
        reject_details: rng.chance(50).then(|| vec![rng.next() as u8].into()),
        ..Default::default()
    };
    item.seen = item.reject_details.is_some();
    let single = |token| TokenRange { first: token, last: token };
    match rng.below(10) {
        0..5 if !own.is_empty() => item.tokens.push(single(*rng.pick(own))),
        0..7 => item.tokens.push(single(any_token(rng, tokens, 2))),
        7..9 => {
            let first = any_token(rng, tokens, 1);
            item.tokens.push(TokenRange { first, last: (first + rng.below(8)).saturating_sub(rng.below(2)) });
        }
        _ => item.up_to = 1 + any_token(rng, tokens, 1),
    }
    if rng.chance(10) {
        item.tokens.push(single(any_token(rng, tokens, 2)));
    }
    item
}

fn window(rng: &mut Rng) -> (u32, u64) {
    let messages = [0, 1, 1, 2, 3, 5][rng.below(6) as usize];
    let bytes = if rng.chance(40) { rng.below(30) } else { u64::MAX >> 1 };
    (messages, bytes)
}

/// Mostly that of the attached stream.
fn incarnation(rng: &mut Rng, queue: Option<&Queue>, consumer: Id128) -> u64 {
    let known = queue.and_then(|queue| queue.consumer(consumer));
    match known {
        Some(known) if known.stream == Stream::Attached || rng.chance(50) => {
            if rng.chance(85) {
                known.incarnation
            } else {
                known.incarnation + rng.below(2)
            }
        }
        _ => rng.below(3),
    }
}

fn delete_or_take(rng: &mut Rng, mut delete: DeleteMessages) -> CommandKind {
    if rng.chance(50) {
        return CommandKind::DeleteMessages(delete);
    }
    // A single message that is missing refuses a take.
    delete.sequences.truncate(2);
    CommandKind::Transaction(Transaction { uid: delete.uid, takes: vec![delete], ..Transaction::default() })
}
