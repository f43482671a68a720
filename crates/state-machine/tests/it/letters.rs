//! Dead letters, forwarded messages and those that transactions send on, between queues on two shards:
//! transfers that are repeated, late, or whose answers are lost, small targets, and routes that form a cycle.
//! Every message is in exactly one queue, and in the end none is on its way.
//!
//! `PHALANX_LETTER_HISTORIES` sets the number of histories, `PHALANX_LETTER_SEED` the first seed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use phalanx_state_machine::command::{
    CommandKind, DropQueue, Inbox, NewMessage, ParkUndeliverable, PutQueue, QueueSettings, Receive, Redrive,
    Send, Settle, SettleAction, SettleItem, Tick, TokenRange, Transfer, TransferMessage, Transferred,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::{Machine, MachineKind, MessageState, PeekQuery, TransferRoute};
use phalanx_state_machine::reply::{Payload, Reply};

use crate::support::{Driver, Rng, Rows, env_number, id};

/// Histories when the environment names no number.
const HISTORIES: u64 = 2_000;
const STEPS: u64 = 80;
/// Queues 1 and 2 are on shard 1, the others on shard 2.
const QUEUES: [u64; 4] = [1, 2, 3, 4];
const FIRST_ROUTE: TransferRoute = TransferRoute { source: 0, target: 0 };

struct Shard {
    driver: Driver,
    rows: Rows,
    kind: MachineKind,
}

struct World {
    shards: BTreeMap<u64, Shard>,
    random: Rng,
    /// The dead-letter target of each queue.
    targets: BTreeMap<u64, u64>,
    /// The number of the last message.
    sent: u64,
    acked: BTreeSet<u64>,
    requests: u64,
    /// Transfers that may be repeated.
    past_transfers: Vec<Transfer>,
    transferred_count: u64,
    /// The last message that each target took, by its number at the source.
    taken: BTreeMap<TransferRoute, u64>,
}

fn shard_of(queue: u64) -> u64 {
    if queue <= 2 { 1 } else { 2 }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Rng::new(seed);
        let shard = |number| {
            let kind = MachineKind::Shard(number);
            (number, Shard { driver: Driver::new(kind), rows: Rows::default(), kind })
        };
        // The last queue keeps its messages: otherwise all might wait for one another for ever.
        let targets =
            [(1, *random.pick(&[2, 3, 4])), (2, *random.pick(&[1, 3, 4])), (3, *random.pick(&[1, 2, 4]))];
        let (shards, targets) = ([1, 2].into_iter().map(shard).collect(), BTreeMap::from(targets));
        let (acked, old) = (BTreeSet::new(), Vec::new());
        let mut world = Self {
            shards,
            random,
            targets,
            sent: 0,
            acked,
            requests: 0,
            past_transfers: old,
            transferred_count: 0,
            taken: BTreeMap::new(),
        };
        for uid in QUEUES {
            let target = world.targets.get(&uid).copied().unwrap_or(0);
            let narrow = uid != 4 && world.random.chance(30);
            let strict = world.random.chance(20);
            // No leader counts hops here, so what leaves by itself at once must not come back.
            let forward_to_uid = if uid != 4 && world.random.chance(20) { uid + 1 } else { 0 };
            let settings = QueueSettings {
                forward_to_uid,
                forward_to: if target > uid && world.random.chance(20) {
                    "next".into()
                } else {
                    String::new()
                },
                forward_paused: world.random.chance(10),
                targets_by_name: world.random.chance(50),
                requires_group: target > uid && !strict && world.random.chance(20),
                dead_letter_uid: target,
                length_max: if narrow { 4 } else { 0 },
                ttl_ms: if target != 0 && world.random.chance(50) { 40_000 } else { 0 },
                max_deliveries: if target == 0 { 0 } else { 2 },
                strict,
                ..QueueSettings::default()
            };
            let put = PutQueue { uid, version: 1, settings, ..PutQueue::default() };
            assert_eq!(world.apply(uid, CommandKind::PutQueue(put)), Reply::Done);
        }
        world
    }

    fn apply(&mut self, queue: u64, kind: CommandKind) -> Reply {
        let shard = self.shards.get_mut(&shard_of(queue)).expect("there are two");
        let reply = shard.driver.one(kind);
        invariants::check(&shard.driver.machine).expect("every entry leaves a sound machine");
        reply
    }

    fn step(&mut self) {
        match self.random.below(100) {
            0..25 => self.send(),
            25..55 => _ = self.receive(false),
            55..75 => self.transfer(),
            75..80 => self.repeat_transfer(),
            80..86 => self.expire_leases(),
            86..88 => self.strand(),
            88..90 => self.park_looping(),
            90..93 => self.redrive(),
            _ => self.reload(),
        }
        self.check(false);
    }

    fn send(&mut self) {
        let uid = *self.random.pick(&QUEUES);
        let count = 1 + self.random.below(3);
        let message = |number: u64| NewMessage {
            payload: Bytes::from(number.to_string()),
            group: Bytes::from(if number.is_multiple_of(3) {
                String::new()
            } else {
                format!("group {}", number % 2)
            }),
            ..NewMessage::default()
        };
        let messages = (self.sent + 1..=self.sent + count).map(message).collect();
        let onward = *self.random.pick(&QUEUES);
        let onward = if onward != uid && self.random.chance(30) { onward } else { 0 };
        let reply = self
            .apply(uid, CommandKind::Send(Send { uid, messages, outbox_target: onward, ..Send::default() }));
        if matches!(reply, Reply::Sent(_)) {
            self.sent += count;
        }
    }

    /// Receives messages. Acknowledges them, or settles them in a random way.
    fn receive(&mut self, acks: bool) -> bool {
        let uid = *self.random.pick(&QUEUES);
        self.requests += 1;
        let (consumer, request) = (id(1), id(1_000 + self.requests));
        let receive = Receive {
            uid,
            consumer,
            request,
            messages_max: 1 + self.random.below(3) as u32,
            ..Receive::default()
        };
        let reply = self.apply(uid, CommandKind::Receive(receive));
        let Reply::Received { deliveries, .. } = reply else { panic!("{reply:?}") };
        for delivery in &deliveries {
            let number = self.number(uid, delivery.sequence, &delivery.payload);
            let action = match self.random.below(10) {
                _ if acks => SettleAction::Ack,
                0..2 => SettleAction::Ack,
                2..6 if self.targets.contains_key(&uid) => SettleAction::Reject,
                _ => SettleAction::Nack,
            };
            let tokens = vec![TokenRange { first: delivery.token, last: delivery.token }];
            let item = SettleItem { action: action.into(), tokens, ..SettleItem::default() };
            let settle = CommandKind::Settle(Settle { uid, consumer, items: vec![item] });
            let Reply::Settled { outcomes } = self.apply(uid, settle) else { panic!("not settled") };
            let is_over = outcomes[0].result == phalanx_state_machine::reply::SettleResult::LeaseOver;
            if action == SettleAction::Ack && !is_over {
                assert!(self.acked.insert(number), "message {number} was acknowledged twice");
            }
        }
        !deliveries.is_empty()
    }

    fn number(&self, queue: u64, sequence: u64, payload: &Payload) -> u64 {
        let payload = self.read(queue, sequence, payload);
        std::str::from_utf8(&payload).expect("a number").parse().expect("a number")
    }

    fn read(&self, queue: u64, sequence: u64, payload: &Payload) -> Bytes {
        if let Payload::Resident(payload) = payload {
            return payload.clone();
        }
        let shard = &self.shards[&shard_of(queue)];
        let key = shard.driver.machine.page_key_of(queue, sequence).expect("a durable page has it");
        shard.rows.payload(&key, sequence)
    }

    /// A random route on which messages wait.
    fn random_route(&mut self) -> Option<TransferRoute> {
        let number = 1 + self.random.below(2);
        let after = TransferRoute { source: self.random.below(5), target: self.random.below(5) };
        self.shards[&number].driver.machine.pending_routes(after, 1, |_| true).first().copied()
    }

    fn next_transfer(&mut self, route: TransferRoute, count_max: usize) -> Transfer {
        let page = self.shards[&shard_of(route.source)].driver.machine.outbox_page(route, count_max, 10);
        let page = page.expect("it is there");
        let message = |entry: phalanx_state_machine::machine::OutboxMessage| TransferMessage {
            sequence: entry.number,
            payload: self.read(route.source, entry.sequence, &entry.payload),
            group: entry.group,
            ..TransferMessage::default()
        };
        let messages: Vec<_> = page.messages.into_iter().map(message).collect();
        assert!(!messages.is_empty(), "nothing goes {route:?}");
        Transfer {
            uid: route.target,
            source: route.source,
            messages,
            from_queue: true,
            refusal_is_final: false,
            inbox_epoch: 0,
        }
    }

    /// Transfers messages as a leader does; the answer may be lost.
    fn transfer(&mut self) {
        let Some(route) = self.random_route() else { return };
        let count_max = 1 + self.random.below(4) as usize;
        let transfer = self.next_transfer(route, count_max);
        let is_lost = self.random.chance(30);
        self.past_transfers.push(transfer.clone());
        self.deliver(transfer, is_lost);
    }

    fn deliver(&mut self, transfer: Transfer, is_lost: bool) -> bool {
        let (target, source) = (transfer.uid, transfer.source);
        let reply = self.apply(target, CommandKind::Transfer(transfer));
        let Reply::Transferred { through } = reply else { return false };
        self.transferred_count += 1;
        let taken = self.taken.entry(TransferRoute { source, target }).or_default();
        *taken = through.max(*taken);
        if !is_lost && shard_of(source) != shard_of(target) {
            let told = CommandKind::Transferred(Transferred { uid: source, through, target });
            assert_eq!(self.apply(source, told), Reply::Done);
        }
        true
    }

    /// Repeats an earlier transfer.
    fn repeat_transfer(&mut self) {
        if !self.past_transfers.is_empty() {
            let transfer = self.random.pick(&self.past_transfers).clone();
            self.deliver(transfer, true);
        }
    }

    fn expire_leases(&mut self) {
        for shard in self.shards.values_mut() {
            shard.driver.now_ms += 20_000;
            shard.driver.one(CommandKind::Tick(Tick {}));
        }
    }

    /// A leader finds that a message has gone round too often, and has it parked. It must not do so for
    /// messages that one of its transfers may still bring.
    fn park_looping(&mut self) {
        let Some(route) = self.random_route() else { return };
        let next = self.next_transfer(route, 1).messages[0].sequence;
        let was_carried = |old: &Transfer| {
            let has = old.messages.iter().any(|message| message.sequence == next);
            has && (old.source, old.uid) == (route.source, route.target)
        };
        if !self.past_transfers.iter().any(was_carried) {
            let command = ParkUndeliverable {
                uid: route.source,
                target: route.target,
                numbers: vec![next],
                lacks_group: false,
                is_full: false,
            };
            assert_eq!(self.apply(route.source, CommandKind::ParkUndeliverable(command)), Reply::Done);
        }
    }

    fn redrive(&mut self) {
        let uid = *self.random.pick(&QUEUES);
        self.apply(uid, CommandKind::Redrive(Redrive { uid, sequences: Vec::new() }));
    }

    /// Parks what is on its way as if its target were deleted, unless a transfer may still bring it there.
    fn strand(&mut self) {
        let Some(TransferRoute { source, target }) = self.random_route() else { return };
        if !self.past_transfers.iter().any(|old| (old.source, old.uid) == (source, target)) {
            let command = ParkUndeliverable {
                uid: source,
                target,
                numbers: Vec::new(),
                lacks_group: false,
                is_full: false,
            };
            self.apply(source, CommandKind::ParkUndeliverable(command));
        }
    }

    /// Takes a checkpoint. Then goes on with the machine that is loaded from it, or drops the payloads from
    /// memory.
    fn reload(&mut self) {
        let number = 1 + self.random.below(2);
        let (sweep, spill) = (self.random.chance(50), self.random.chance(50));
        let shard = self.shards.get_mut(&number).expect("there are two");
        shard.rows.checkpoint(&mut shard.driver.machine, sweep);
        let loaded = shard.rows.load(shard.kind).expect("what was written is read");
        assert_eq!(loaded.digest(), shard.driver.machine.digest());
        let outboxes = |machine: &Machine| machine.pending_routes(FIRST_ROUTE, usize::MAX, |_| true);
        assert_eq!(outboxes(&loaded), outboxes(&shard.driver.machine));
        if spill {
            QUEUES.iter().for_each(|uid| _ = shard.driver.machine.spill(*uid, u64::MAX - 1));
        } else {
            shard.driver.machine = loaded;
        }
    }

    /// Messages of a queue that have arrived at their target without the queue knowing it yet.
    fn arrived(&self, uid: u64) -> BTreeSet<u64> {
        let machine = &self.shards[&shard_of(uid)].driver.machine;
        let mut arrived = BTreeSet::new();
        for route in machine.pending_routes(FIRST_ROUTE, usize::MAX, |way| way.source == uid) {
            let taken = self.taken.get(&route).copied().unwrap_or(0);
            let page = machine.outbox_page(route, usize::MAX, u64::MAX).expect("it is there");
            let there = page.messages.iter().filter(|letter| letter.number <= taken);
            arrived.extend(there.map(|letter| letter.sequence));
        }
        arrived
    }

    /// Checks that every message is in exactly one queue.
    fn check(&self, at_rest: bool) {
        let mut found: BTreeMap<u64, u64> = self.acked.iter().map(|number| (*number, 1)).collect();
        for uid in QUEUES {
            let arrived = self.arrived(uid);
            let at = PeekQuery { from: 0, group: None, count_max: usize::MAX, bytes_max: u64::MAX };
            let page = self.shards[&shard_of(uid)].driver.machine.peek(uid, &at).expect("it is there");
            for seen in page.messages {
                let number = self.number(uid, seen.sequence, &seen.payload);
                assert!(!at_rest || seen.state != MessageState::Leaving, "message {number} never arrives");
                if !arrived.contains(&seen.sequence) {
                    *found.entry(number).or_default() += 1;
                }
            }
        }
        for number in 1..=self.sent {
            let places = found.get(&number).copied().unwrap_or(0);
            assert_eq!(places, 1, "message {number}");
        }
    }

    /// Lets all answers arrive, and makes room in all queues.
    fn deliver_everything(&mut self) {
        for _ in 0..10_000 {
            let Some(route) =
                self.random_route().or_else(|| self.random_route()).or_else(|| self.random_route())
            else {
                let ways = self
                    .shards
                    .values()
                    .map(|shard| shard.driver.machine.pending_routes(FIRST_ROUTE, 1, |_| true));
                if ways.flatten().next().is_none() {
                    return self.check(true);
                }
                continue;
            };
            let transfer = self.next_transfer(route, 7);
            if !self.deliver(transfer, false) {
                // Parked messages fill a small queue for good.
                self.redrive();
                self.receive(true);
                self.expire_leases();
            }
        }
        panic!("it never comes to rest");
    }
}

#[test]
fn every_message_ends_in_exactly_one_place() {
    let first = env_number("PHALANX_LETTER_SEED", 1);
    let mut carried = 0;
    for seed in first..first + env_number("PHALANX_LETTER_HISTORIES", HISTORIES) {
        let caught = std::panic::catch_unwind(|| {
            let mut world = World::new(seed);
            (0..STEPS).for_each(|_| world.step());
            world.deliver_everything();
            world.transferred_count
        });
        carried += caught
            .unwrap_or_else(|_| panic!("seed {seed}: PHALANX_LETTER_SEED={seed} PHALANX_LETTER_HISTORIES=1"));
    }
    assert!(carried > 0, "nothing became a dead letter");
}

#[test]
fn nothing_comes_from_a_queue_that_was_deleted() {
    let mut world = World::new(1);
    let (source, target) = (1, 3);
    let transfer = Transfer {
        uid: target,
        source,
        messages: vec![TransferMessage { sequence: 1, payload: "7".into(), ..TransferMessage::default() }],
        from_queue: true,
        inbox_epoch: 0,
        refusal_is_final: false,
    };
    assert_eq!(
        world.apply(source, CommandKind::DropQueue(DropQueue { uid: source, inboxes_digest: None })),
        Reply::Done
    );
    let close = CommandKind::CloseInbox(Inbox { uid: target, binding: source });
    assert_eq!(world.apply(target, close), Reply::Done);
    let late = world.apply(target, CommandKind::Transfer(transfer));
    assert!(matches!(late, Reply::Rejected(_)), "{late:?}");
}
