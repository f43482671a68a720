//! Transactions: a message leaves the input queue if, and only if, its result is in the output queue.
//!
//! `PHALANX_TRANSACTION_HISTORIES` sets the number of histories, `PHALANX_TRANSACTION_SEED` the first seed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use phalanx_state_machine::command::{
    CommandKind, NewMessage, PutQueue, QueueKind, QueueSettings, Receive, Send, Settle, SettleAction,
    SettleItem, Source, Tick, TokenRange, Transaction,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::limits::{
    GROUP_STATE_BYTES_MAX, GROUP_STATE_OVERHEAD_BYTES, GROUP_STATES_BYTES_ALLOWANCE,
};
use phalanx_state_machine::machine::{MachineKind, PeekQuery, PeekedMessage};
use phalanx_state_machine::reply::{Payload, Rejection, Reply};

use crate::support::{Driver, Rng, Rows, env_number, id};

/// Histories when the environment names no number.
const HISTORIES: u64 = 2_000;
const STEPS: u64 = 60;
const KIND: MachineKind = MachineKind::Shard(1);
const INPUT: u64 = 1;
const OUTPUT: u64 = 2;
const TOPIC: u64 = 3;
/// A subscription of the topic, which gets a copy of each result.
const COPY: u64 = 4;
/// A producer whose transactions are numbered.
const PRODUCER: u64 = 77;

struct World {
    driver: Driver,
    rows: Rows,
    random: Rng,
    sent: u64,
    requests: u64,
    /// Deliveries in flight: consumer, token, number.
    in_flight: Vec<(u64, u64, u64)>,
    /// The last transactions, with their replies.
    past_transactions: Vec<(Transaction, Reply)>,
    numbered: u64,
    committed: u64,
    /// Group of each delivered message, by token.
    groups: BTreeMap<u64, u64>,
    /// The state of each group.
    group_states: BTreeMap<u64, Bytes>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Rng::new(seed);
        let mut driver = Driver::new(KIND);
        let narrow = random.chance(30);
        for uid in [INPUT, OUTPUT, TOPIC, COPY] {
            let kind = match uid {
                TOPIC => QueueKind::Topic,
                COPY => QueueKind::Subscription,
                _ => QueueKind::Queue,
            };
            let settings = QueueSettings {
                lease_ms: if uid == TOPIC { 0 } else { 500 },
                length_max: if narrow && uid == OUTPUT { 6 } else { 0 },
                ..QueueSettings::default()
            };
            let source = (uid == COPY).then(|| Source { topic: TOPIC, ..Source::default() });
            let put =
                PutQueue { uid, version: 1, settings, kind: kind.into(), source, ..PutQueue::default() };
            assert_eq!(driver.one(CommandKind::PutQueue(put)), Reply::Done);
        }
        let (rows, hand, old) = (Rows::default(), Vec::new(), Vec::new());
        let (groups, kept) = (BTreeMap::new(), BTreeMap::new());
        Self {
            driver,
            rows,
            random,
            sent: 0,
            requests: 0,
            in_flight: hand,
            past_transactions: old,
            numbered: 0,
            committed: 0,
            groups,
            group_states: kept,
        }
    }

    fn apply(&mut self, kind: CommandKind) -> Reply {
        let reply = self.driver.one(kind);
        invariants::check(&self.driver.machine).expect("every entry leaves a sound machine");
        reply
    }

    fn step(&mut self) {
        match self.random.below(100) {
            0..20 => self.send(),
            20..45 => self.receive(),
            45..75 => self.transact(),
            75..83 => self.repeat(),
            83..88 => self.consume_output(),
            88..93 => {
                self.driver.now_ms += 100 + self.random.below(600);
                self.apply(CommandKind::Tick(Tick {}));
            }
            _ => self.reload(),
        }
        self.check();
    }

    fn send(&mut self) {
        self.sent += 1;
        let group = match group_of(self.sent) {
            0 => Bytes::new(),
            group => group.to_string().into(),
        };
        let message = NewMessage { payload: self.sent.to_string().into(), group, ..NewMessage::default() };
        self.apply(CommandKind::Send(Send { uid: INPUT, messages: vec![message], ..Send::default() }));
    }

    fn receive(&mut self) {
        self.requests += 1;
        let consumer = 1 + self.random.below(2);
        let (request, messages_max) = (id(1_000 + self.requests), 1 + self.random.below(3) as u32);
        let receive =
            Receive { uid: INPUT, consumer: id(consumer), request, messages_max, ..Receive::default() };
        let reply = self.apply(CommandKind::Receive(receive));
        let Reply::Received { deliveries, .. } = reply else { panic!("{reply:?}") };
        for delivery in deliveries {
            let number = self.number(INPUT, delivery.sequence, &delivery.payload);
            let kept = self.group_states.get(&group_of(number)).filter(|kept| !kept.is_empty());
            assert_eq!(delivery.group_state.as_deref(), kept, "what was kept with the group of {number}");
            self.groups.insert(delivery.token, group_of(number));
            self.in_flight.push((consumer, delivery.token, number));
        }
    }

    fn number(&self, uid: u64, sequence: u64, payload: &Payload) -> u64 {
        let payload = match payload {
            Payload::Resident(payload) => payload.clone(),
            Payload::Spilled(_) => {
                let key = self.driver.machine.page_key_of(uid, sequence).expect("a durable page has it");
                self.rows.payload(&key, sequence)
            }
        };
        std::str::from_utf8(&payload).expect("a number").parse().expect("a number")
    }

    /// Settles some deliveries, whose leases may be over, and sends one output for each, and a copy to the
    /// topic.
    fn transact(&mut self) {
        let count = (1 + self.random.below(4) as usize).min(self.in_flight.len());
        if count == 0 {
            return;
        }
        let taken: Vec<_> = (0..count)
            .map(|_| {
                let at = self.random.below(self.in_flight.len() as u64) as usize;
                self.in_flight.swap_remove(at)
            })
            .collect();
        let mut settles: BTreeMap<u64, Settle> = BTreeMap::new();
        for (consumer, token, number) in &taken {
            let state = match self.random.below(10) {
                0 => Some(Bytes::new()),
                1..5 => Some(Bytes::from(format!("after {number}"))),
                _ => None,
            };
            let item = SettleItem {
                action: SettleAction::Ack.into(),
                tokens: vec![TokenRange { first: *token, last: *token }],
                group_state: state,
                ..SettleItem::default()
            };
            let settle = settles.entry(*consumer).or_insert_with(|| Settle {
                uid: INPUT,
                consumer: id(*consumer),
                items: Vec::new(),
            });
            settle.items.push(item);
        }
        let message = |(_, _, number): &(u64, u64, u64)| NewMessage {
            payload: Bytes::from(number.to_string()),
            ..NewMessage::default()
        };
        let messages: Vec<NewMessage> = taken.iter().map(message).collect();
        let send = |uid| Send { uid, messages: messages.clone(), ..Send::default() };
        self.requests += 1;
        let is_numbered = self.random.chance(50);
        let transaction = Transaction {
            uid: INPUT,
            producer: is_numbered.then(|| id(PRODUCER)),
            producer_sequence: if is_numbered { self.numbered + 1 } else { 0 },
            request: (!is_numbered).then(|| id(1_000 + self.requests)),
            settles: settles.into_values().collect(),
            sends: vec![send(TOPIC), send(OUTPUT)],
            takes: Vec::new(),
            ..Transaction::default()
        };
        let reply = self.apply(CommandKind::Transaction(transaction.clone()));
        self.numbered += u64::from(is_numbered);
        match &reply {
            Reply::Transacted { sent, repeated: false } => {
                assert!(sent.iter().all(|sent| sent.count as usize == count), "{sent:?}");
                self.commit(&transaction);
            }
            Reply::Rejected(Rejection::LeaseOver { .. } | Rejection::QueueFull(_)) => {
                self.in_flight.extend(taken);
            }
            other => panic!("{other:?}"),
        }
        self.past_transactions.push((transaction, reply));
    }

    fn commit(&mut self, transaction: &Transaction) {
        self.committed += 1;
        for item in transaction.settles.iter().flat_map(|settle| &settle.items) {
            if let Some(state) = &item.group_state {
                self.group_states.insert(self.groups[&item.tokens[0].first], state.clone());
            }
        }
    }

    /// Repeats an earlier transaction: the reply is the same, and nothing changes.
    fn repeat(&mut self) {
        let Some((transaction, before)) = self.past_transactions.last().cloned() else { return };
        let is_request = transaction.request.is_some();
        let again = self.apply(CommandKind::Transaction(transaction.clone()));
        match (before, again) {
            (Reply::Transacted { sent, .. }, Reply::Transacted { sent: same, repeated: true }) => {
                assert_eq!(sent.len(), same.len());
                assert!(sent.iter().zip(&same).all(|(one, other)| one.first == other.first));
            }
            // A refused request is not remembered: it may succeed now.
            (Reply::Rejected(_), again @ Reply::Transacted { repeated: false, .. }) if is_request => {
                let tokens: BTreeSet<u64> = transaction
                    .settles
                    .iter()
                    .flat_map(|settle| settle.items.iter().map(|item| item.tokens[0].first))
                    .collect();
                self.in_flight.retain(|(_, token, _)| !tokens.contains(token));
                self.commit(&transaction);
                self.past_transactions.push((transaction, again));
            }
            (Reply::Rejected(before), Reply::Rejected(again)) if !is_request => assert_eq!(before, again),
            (Reply::Rejected(_), Reply::Rejected(_)) if is_request => {}
            (before, again) => panic!("{before:?}, then {again:?}"),
        }
    }

    /// Makes room in the output queue.
    fn consume_output(&mut self) {
        // The copies still count what was sent.
        self.apply(CommandKind::Purge(phalanx_state_machine::command::Purge::all(OUTPUT)));
    }

    fn reload(&mut self) {
        let sweep = self.random.chance(50);
        self.rows.checkpoint(&mut self.driver.machine, sweep);
        let loaded = self.rows.load(KIND).expect("what was written is read");
        assert_eq!(loaded.digest(), self.driver.machine.digest());
        self.driver.machine = loaded;
    }

    fn numbers(&self, uid: u64) -> Vec<u64> {
        let at = PeekQuery { from: 0, group: None, count_max: usize::MAX, bytes_max: u64::MAX };
        let page = self.driver.machine.peek(uid, &at).expect("it is there");
        // The payloads of a subscription are stored by its topic.
        let keeper = if uid == COPY { TOPIC } else { uid };
        let number = |seen: &PeekedMessage| self.number(keeper, seen.sequence, &seen.payload);
        let mut numbers: Vec<u64> = page.messages.iter().map(number).collect();
        numbers.sort_unstable();
        numbers
    }

    /// Every number is in the input queue, or has one output.
    fn check(&self) {
        let mut all = self.numbers(INPUT);
        all.extend(self.numbers(COPY));
        all.sort_unstable();
        assert!(all.into_iter().eq(1..=self.sent), "each number once, before or after");
    }
}

/// 0: none.
fn group_of(number: u64) -> u64 {
    number % 3
}

#[test]
fn every_input_has_exactly_one_output() {
    let first = env_number("PHALANX_TRANSACTION_SEED", 1);
    let mut committed = 0;
    for seed in first..first + env_number("PHALANX_TRANSACTION_HISTORIES", HISTORIES) {
        let caught = std::panic::catch_unwind(|| {
            let mut world = World::new(seed);
            (0..STEPS).for_each(|_| world.step());
            world.committed
        });
        committed += caught.unwrap_or_else(|_| {
            panic!("seed {seed}: PHALANX_TRANSACTION_SEED={seed} PHALANX_TRANSACTION_HISTORIES=1")
        });
    }
    assert!(committed > 0, "no transaction was done");
}

#[test]
fn what_no_transaction_may_hold_is_refused_and_changes_nothing() {
    let mut world = World::new(1);
    world.send();
    let message = || vec![NewMessage { payload: "1".into(), ..NewMessage::default() }];
    let send = |uid| Send { uid, messages: message(), ..Send::default() };
    let settle = |action: SettleAction| Settle {
        uid: INPUT,
        consumer: id(1),
        items: vec![SettleItem {
            action: action.into(),
            tokens: vec![TokenRange { first: 1, last: 1 }],
            ..SettleItem::default()
        }],
    };
    let digest = world.driver.machine.digest();
    for (settles, sends) in [
        (vec![], vec![]),
        (vec![], vec![send(OUTPUT), send(OUTPUT)]),
        (vec![], vec![send(OUTPUT), send(COPY)]),
        (vec![], vec![send(OUTPUT), send(99)]),
        (vec![settle(SettleAction::Nack)], vec![send(OUTPUT)]),
        (vec![settle(SettleAction::Ack)], vec![send(OUTPUT)]),
        (vec![], vec![send(OUTPUT), Send { request: Some(id(5)), ..send(TOPIC) }]),
    ] {
        let transaction = Transaction { uid: INPUT, settles, sends, ..Transaction::default() };
        let reply = world.apply(CommandKind::Transaction(transaction.clone()));
        assert!(matches!(reply, Reply::Rejected(_)), "{transaction:?}: {reply:?}");
        assert_eq!(world.driver.machine.digest(), digest, "{transaction:?}");
    }
}

#[test]
fn only_a_transaction_keeps_the_state_of_a_group_and_no_more_than_it_may() {
    let mut world = World::new(1);
    world.send();
    let receive = Receive { uid: INPUT, consumer: id(1), request: id(9), ..Receive::default() };
    let Reply::Received { deliveries, .. } = world.apply(CommandKind::Receive(receive)) else {
        panic!("no answer")
    };
    let first = deliveries[0].token;
    let settle = |bytes: usize| Settle {
        uid: INPUT,
        consumer: id(1),
        items: vec![SettleItem {
            action: SettleAction::Ack.into(),
            tokens: vec![TokenRange { first, last: first }],
            group_state: Some(vec![7; bytes].into()),
            ..SettleItem::default()
        }],
    };
    let transact = |settle| {
        CommandKind::Transaction(Transaction { uid: INPUT, settles: vec![settle], ..Transaction::default() })
    };
    let invalid = |reply: &Reply| matches!(reply, Reply::Rejected(Rejection::Invalid(_)));
    assert!(invalid(&world.apply(CommandKind::Settle(settle(1)))));
    assert!(invalid(&world.apply(transact(settle(GROUP_STATE_BYTES_MAX + 1)))));
    assert!(matches!(world.apply(transact(settle(GROUP_STATE_BYTES_MAX))), Reply::Transacted { .. }));
}

#[test]
fn states_of_groups_have_a_bound_that_holds_for_all_parts_of_a_transaction_and_never_for_less() {
    let mut world = World::new(1);
    let group = |number: u64| Bytes::from(number.to_string());
    let state = |byte: u8| Bytes::from(vec![byte; GROUP_STATE_BYTES_MAX]);
    let most = GROUP_STATES_BYTES_ALLOWANCE / GROUP_STATE_BYTES_MAX as u64 - 1;
    // Nothing is free beyond the allowance.
    world.driver.memory_bytes_max = GROUP_STATES_BYTES_ALLOWANCE + most * GROUP_STATE_OVERHEAD_BYTES;
    let mut request = 0;
    // Takes the next two messages, one for each consumer, and sets the states of their groups.
    let mut keep = |world: &mut World, groups: [u64; 2], states: [Bytes; 2]| {
        let message =
            |number| NewMessage { payload: "1".into(), group: group(number), ..NewMessage::default() };
        let messages = groups.map(message).to_vec();
        world.driver.one(CommandKind::Send(Send { uid: INPUT, messages, ..Send::default() }));
        let settles = [1, 2].into_iter().zip(states).map(|(consumer, state)| {
            request += 1;
            let (consumer, request) = (id(consumer), id(50_000 + request));
            let receive = Receive { uid: INPUT, consumer, request, messages_max: 1, ..Receive::default() };
            let reply = world.driver.one(CommandKind::Receive(receive));
            let Reply::Received { deliveries, .. } = reply else { panic!("{reply:?}") };
            let first = deliveries[0].token;
            let item = SettleItem {
                action: SettleAction::Ack.into(),
                tokens: vec![TokenRange { first, last: first }],
                group_state: Some(state),
                ..SettleItem::default()
            };
            Settle { uid: INPUT, consumer, items: vec![item] }
        });
        let settles: Vec<Settle> = settles.collect();
        let command = Transaction { uid: INPUT, settles: settles.clone(), ..Transaction::default() };
        let reply = world.driver.one(CommandKind::Transaction(command));
        if matches!(reply, Reply::Rejected(_)) {
            world.driver.one(CommandKind::Purge(phalanx_state_machine::command::Purge::all(INPUT)));
        }
        matches!(reply, Reply::Transacted { .. })
    };
    for number in (0..most - 1).step_by(2) {
        assert!(keep(&mut world, [number, number + 1], [state(1), state(1)]), "{number}");
    }
    // There is room for one more, not for two.
    assert!(!keep(&mut world, [most + 1, most + 2], [state(1), state(1)]));
    assert!(keep(&mut world, [0, most + 1], [state(2), state(2)]));
    assert!(!keep(&mut world, [most + 2, most + 3], [state(1), Bytes::new()]));
    assert!(keep(&mut world, [1, most + 2], [Bytes::new(), state(1)]), "one ends, another begins");
    invariants::check(&world.driver.machine).expect("it is sound");
    world.reload();
}
