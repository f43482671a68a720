//! Holds, credit, changed headers, receiving by sequence and cancelling, in queues and in subscriptions.
//!
//! Every command also goes to a replica that restarts from its rows, and all invariants are checked.

mod busy_groups;
mod cancel;
mod changing;
mod credit;
mod enqueue_due;
mod failed_filters;
mod group_modes;
mod groups;
mod levels;
mod mixed;
mod model;
mod ordered_acks;
mod priorities;
mod returns;
mod selectors;

use bytes::Bytes;
use phalanx_levels::LEVEL;
use phalanx_state_machine::command::{
    CommandKind, DeleteMessages, DeliveryOptions, Hold, HoldAction, NewMessage, PutQueue, QueueKind,
    QueueSettings, Receive, Send, Settle, SettleAction, SettleItem, Source, Tick, TokenRange, Transaction,
};
use phalanx_state_machine::ids::{Sequence, Token};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::{Machine, MachineKind, PeekQuery, PeekedMessage};
use phalanx_state_machine::reply::{Delivery, Effect, HeldGroup, Rejection, Reply, SettleResult};
use phalanx_state_machine::rows::{LeaseRow, Table, numbered_row_key};
use prost::Message as _;

use crate::support::{Driver, Rng, Rows, at_level, entry, id};

const SHARD: MachineKind = MachineKind::Shard(1);
const TOPIC: u64 = 1;
/// The queue or subscription under test.
const UID: u64 = 2;
const LEASE_MS: u64 = 1_000;
/// Most entries for all that is due at one time.
const TICKS_MAX: u64 = 100;
const ANN: u64 = 1;
const BOB: u64 = 2;
const CYD: u64 = 3;
const ALL: PeekQuery<'_> = PeekQuery { from: 0, group: None, count_max: 10_000, bytes_max: u64::MAX };

struct World {
    driver: Driver,
    replica: Machine,
    rows: Rows,
    random: Rng,
    /// Where messages are sent to.
    target: u64,
    /// Of the last command.
    effects: Vec<Effect>,
}

/// A queue and a subscription.
fn both() -> [World; 2] {
    both_with(&QueueSettings::default())
}

fn both_with(settings: &QueueSettings) -> [World; 2] {
    [false, true].map(|is_subscription| World::new(is_subscription, settings.clone()))
}

fn item(action: SettleAction, token: Token) -> SettleItem {
    SettleItem {
        action: action.into(),
        tokens: vec![TokenRange { first: token, last: token }],
        ..SettleItem::default()
    }
}

fn sequences(deliveries: &[Delivery]) -> Vec<Sequence> {
    deliveries.iter().map(|delivery| delivery.sequence).collect()
}

fn is_invalid<T>(result: Result<T, Rejection>) -> bool {
    matches!(result, Err(Rejection::Invalid(_)))
}

/// A message of 4 bytes.
fn message(group: &str, delay_ms: u64) -> NewMessage {
    let options = DeliveryOptions { delay_ms: Some(delay_ms), ..DeliveryOptions::default() };
    NewMessage {
        payload: Bytes::from_static(b"\x0a\x02hi"),
        group: group.to_owned().into(),
        options: (delay_ms > 0).then(|| Box::new(options)),
        ..NewMessage::default()
    }
}

/// As the machine writes it, because its flag is private.
pub fn stored_lease_of_deferred_message() -> LeaseRow {
    let mut world = World::new(false, QueueSettings::default());
    world.send(&[""]);
    let token = world.receive(ANN)[0].token;
    world.settle(ANN, item(SettleAction::Defer, token)).unwrap();
    let receive = Receive { sequences: vec![1], messages_max: 1, keep_deferred: true, ..Receive::default() };
    world.receive_as(ANN, receive).unwrap();
    world.rows.checkpoint(&mut world.replica, true);
    let (_, row) = world.rows.rows.range(numbered_row_key(UID, Table::Leases, 0)..).next().unwrap();
    LeaseRow::decode(row.clone()).unwrap()
}

impl World {
    fn new(is_subscription: bool, settings: QueueSettings) -> Self {
        Self::at_level(LEVEL, is_subscription, settings)
    }

    /// The level of a machine never falls, so it must begin at a lower one.
    fn at_level(level: u32, is_subscription: bool, settings: QueueSettings) -> Self {
        let mut world = Self::empty(level, is_subscription);
        let kind = if is_subscription { QueueKind::Subscription } else { QueueKind::Queue };
        let source = is_subscription.then(|| Source { topic: TOPIC, ..Source::default() });
        world.put(UID, kind, QueueSettings { lease_ms: LEASE_MS, ..settings }, source);
        world
    }

    /// It has only the topic.
    fn empty(level: u32, is_subscription: bool) -> Self {
        let mut world = Self {
            driver: Driver { level, ..Driver::new(SHARD) },
            replica: Machine::new(SHARD),
            rows: Rows::default(),
            random: Rng::new(is_subscription.into()),
            target: if is_subscription { TOPIC } else { UID },
            effects: Vec::new(),
        };
        world.put(
            TOPIC,
            QueueKind::Topic,
            QueueSettings { keep_scheduled: true, ..QueueSettings::default() },
            None,
        );
        world
    }

    fn put(&mut self, uid: u64, kind: QueueKind, settings: QueueSettings, source: Option<Source>) {
        let version = self.driver.index + 1;
        let put = PutQueue { uid, version, kind: kind.into(), settings, source, ..PutQueue::default() };
        self.apply(CommandKind::PutQueue(put)).unwrap();
    }

    /// Changes the settings of the queue or subscription under test.
    fn change(&mut self, settings: QueueSettings) {
        let kind = self.machine().queue_info(UID).unwrap().kind;
        let source = (kind == QueueKind::Subscription).then(|| Source { topic: TOPIC, ..Source::default() });
        self.put(UID, kind, settings, source);
    }

    fn machine(&self) -> &Machine {
        &self.driver.machine
    }

    fn apply(&mut self, kind: CommandKind) -> Result<Reply, Rejection> {
        let mut applied = self.driver.apply(vec![kind.clone()]);
        invariants::check(self.machine()).unwrap_or_else(|why| panic!("{why}, after {kind:?}"));
        let Driver { level, index, now_ms, .. } = self.driver;
        let kind = levels::as_read_at(level, kind);
        self.replica.apply_without_effects(at_level(level, entry(index, now_ms, vec![kind])));
        if self.random.chance(30) {
            self.rows.checkpoint(&mut self.replica, true);
            self.replica = self.rows.restart(&self.replica, 0).unwrap();
            invariants::check(&self.replica).unwrap();
        }
        assert_eq!(self.replica.digest(), self.machine().digest());
        self.effects = applied.effects;
        match applied.replies.remove(0) {
            Reply::Rejected(rejection) => Err(rejection),
            reply => Ok(reply),
        }
    }

    fn pass(&mut self, ms: u64) {
        self.driver.now_ms += ms;
        let last_index = self.driver.index + TICKS_MAX;
        while self.machine().next_due_ms().is_some_and(|due_ms| due_ms <= self.driver.now_ms) {
            assert!(self.driver.index < last_index, "something stays due");
            self.apply(CommandKind::Tick(Tick {})).unwrap();
        }
    }

    /// A message for each of the groups.
    fn send(&mut self, groups: &[&str]) {
        self.send_all(groups.iter().map(|group| message(group, 0)).collect());
    }

    fn send_all(&mut self, messages: Vec<NewMessage>) {
        self.apply(CommandKind::Send(Send { uid: self.target, messages, ..Send::default() })).unwrap();
    }

    fn hold(&mut self, who: u64, action: HoldAction, group: &str) -> Result<Option<HeldGroup>, Rejection> {
        let (action, group) = (action.into(), group.to_owned().into());
        let hold = Hold { uid: UID, consumer: id(who), action, group, ..Hold::default() };
        let Reply::Held(held) = self.apply(CommandKind::Hold(hold))? else { panic!("no hold") };
        Ok(held.map(|held| *held))
    }

    fn acquire(&mut self, who: u64, group: &str) -> HeldGroup {
        self.hold(who, HoldAction::Acquire, group).unwrap().unwrap()
    }

    fn receive(&mut self, who: u64) -> Vec<Delivery> {
        self.receive_as(who, Receive { messages_max: 100, ..Receive::default() }).unwrap()
    }

    fn receive_as(&mut self, who: u64, receive: Receive) -> Result<Vec<Delivery>, Rejection> {
        let request = id(1 << 32 | self.driver.index);
        let reply =
            self.apply(CommandKind::Receive(Receive { uid: UID, consumer: id(who), request, ..receive }))?;
        let Reply::Received { deliveries, .. } = reply else { panic!("{reply:?}") };
        Ok(deliveries)
    }

    fn settle(&mut self, who: u64, item: SettleItem) -> Result<SettleResult, Rejection> {
        let reply =
            self.apply(CommandKind::Settle(Settle { uid: UID, consumer: id(who), items: vec![item] }))?;
        let Reply::Settled { outcomes } = reply else { panic!("{reply:?}") };
        Ok(outcomes[0].result)
    }

    fn transact(&mut self, transaction: Transaction) -> Result<Reply, Rejection> {
        self.apply(CommandKind::Transaction(Transaction { uid: UID, ..transaction }))
    }

    fn cancel(&mut self, sequences: &[Sequence]) -> Result<Vec<Sequence>, Rejection> {
        let cancel = DeleteMessages { uid: self.target, sequences: sequences.to_vec(), end_reason: 0 };
        let reply = self.apply(CommandKind::CancelScheduled(cancel))?;
        let Reply::Deleted { removed, .. } = reply else { panic!("{reply:?}") };
        Ok(removed)
    }

    fn peek(&self) -> Vec<PeekedMessage> {
        self.machine().peek(UID, &ALL).unwrap().messages
    }

    /// What the last command sent to streams.
    fn delivered(&self) -> Vec<Delivery> {
        let of = |effect: &Effect| match effect {
            Effect::Deliver { delivery, .. } => Some(delivery.clone()),
            _ => None,
        };
        self.effects.iter().filter_map(of).collect()
    }
}
