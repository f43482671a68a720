//! Clients of a shard on which a queue and a topic move, and another queue and topic stay. Transactions,
//! bindings and dead letters cross that border in both directions.

use bytes::Bytes;
use phalanx_state_machine::command::{
    Attach, CommandKind, DeliveryOptions, DropQueue, Forget, ForgetSources, Inbox, NewMessage, Purge,
    PutQueue, QueueKind, QueueSettings, Receive, Send, Settle, SettleAction, SettleItem, Source, TermStart,
    TokenRange, Transaction, Transfer, TransferMessage,
};
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::Reply;

use crate::age::calls;
use crate::support::{Driver, ENQUEUE_WHEN_DUE, Rng, enqueue_due, id, with_header};
use crate::wild;

pub const QUEUE: u64 = 1;
pub const TOPIC: u64 = 2;
const SUBSCRIPTION: u64 = 3;
const OTHER_QUEUE: u64 = 4;
const OTHER_TOPIC: u64 = 5;
/// Uid, topic and target.
const BINDINGS: [(u64, u64, u64); 3] = [(6, TOPIC, QUEUE), (7, TOPIC, OTHER_QUEUE), (8, OTHER_TOPIC, TOPIC)];

pub struct Workload {
    pub driver: Driver,
    random: Rng,
    /// Absurd commands come, too.
    is_wild: bool,
    /// Queue and token of deliveries that were not settled.
    leases: Vec<(u64, u64)>,
    next_uid: u64,
}

fn put(uid: u64, kind: QueueKind, source: Option<Source>, settings: QueueSettings) -> CommandKind {
    CommandKind::PutQueue(PutQueue {
        uid,
        version: 1,
        kind: kind.into(),
        source,
        settings,
        ..PutQueue::default()
    })
}

fn subscribe(uid: u64, topic: u64, target: u64) -> CommandKind {
    let kind = if target == 0 { QueueKind::Subscription } else { QueueKind::Binding };
    put(uid, kind, Some(Source { topic, target, ..Source::default() }), QueueSettings::default())
}

pub fn send_body(body: &'static [u8]) -> CommandKind {
    let message = NewMessage { payload: Bytes::from_static(body), ..NewMessage::default() };
    CommandKind::Send(Send { uid: QUEUE, messages: vec![message], ..Send::default() })
}

impl Workload {
    pub fn new(seed: u64, is_wild: bool) -> Self {
        let settings = |dead_letter_uid| QueueSettings {
            lease_ms: 1_000,
            dedup_window_ms: 2_000,
            max_deliveries: 15,
            dead_letter_uid,
            ..QueueSettings::default()
        };
        let mut all = vec![
            put(QUEUE, QueueKind::Queue, None, settings(OTHER_QUEUE)),
            put(OTHER_QUEUE, QueueKind::Queue, None, settings(QUEUE)),
            put(
                TOPIC,
                QueueKind::Topic,
                None,
                QueueSettings { retain_ms: 3_000, ..QueueSettings::default() },
            ),
            put(OTHER_TOPIC, QueueKind::Topic, None, QueueSettings::default()),
            subscribe(SUBSCRIPTION, TOPIC, 0),
        ];
        for (binding, topic, uid) in BINDINGS {
            all.extend([CommandKind::OpenInbox(Inbox { uid, binding }), subscribe(binding, topic, uid)]);
        }
        let mut driver = Driver::new(MachineKind::Shard(1));
        assert!(driver.apply(all).replies.iter().all(|reply| *reply == Reply::Done));
        Self { driver, random: Rng::new(seed), is_wild, leases: Vec::new(), next_uid: 20 }
    }

    /// The catalog gives uids above those of a move.
    pub fn subscribe_from(&mut self, uid: u64) {
        self.next_uid = uid;
    }

    pub fn run(&mut self, entries: usize) {
        for _ in 0..entries {
            self.driver.now_ms += if self.random.chance(2) { 200_000 } else { self.random.below(300) };
            // The copy must refuse the same calls for want of memory.
            self.driver.memory_bytes_max = if self.driver.index % 7 == 3 { 64 } else { u64::MAX };
            let uid = *self.random.pick(&[QUEUE, SUBSCRIPTION, OTHER_QUEUE]);
            let mut commands: Vec<_> = (0..=self.random.below(4)).map(|_| self.command(uid)).collect();
            commands.extend(self.coming_or_going_producer());
            for reply in self.driver.apply(commands).replies {
                if let Reply::Received { deliveries, .. } = reply {
                    self.leases.extend(deliveries.iter().map(|delivery| (uid, delivery.token)));
                }
            }
        }
    }

    /// The copy must forget the same producers, although it has neither the other queues nor the command.
    fn coming_or_going_producer(&self) -> Option<CommandKind> {
        let number = self.driver.index;
        match number % 16 {
            0 => Some(calls::produce(QUEUE, id(number), 1)),
            4 => Some(calls::append(TOPIC, calls::batch(number, 0))),
            8 => Some(CommandKind::Forget(Forget { producer_idle_ms: 2_000, deleted_kept_ms: 0 })),
            _ => None,
        }
    }

    fn command(&mut self, uid: u64) -> CommandKind {
        if self.is_wild && self.random.chance(50) {
            let command = wild::command(&mut self.random);
            let is_update = matches!(&command, CommandKind::PutQueue(put) if (1..=3).contains(&put.uid));
            if command.queue_uid().is_some() || is_update {
                return command;
            }
        }
        match self.random.below(40) {
            0..3 if self.driver.machine.has_due_messages() => {
                let uids = self.driver.machine.queues_with_due_messages(self.random.below(OTHER_TOPIC), 1);
                enqueue_due(&self.driver.machine, uids[0])
            }
            0..10 => CommandKind::Send(self.send()),
            10..18 => CommandKind::Receive(Receive {
                uid,
                consumer: id(1),
                request: id(self.random.next()),
                messages_max: 3,
                bytes_max: 1_000,
                ..Receive::default()
            }),
            18..23 => CommandKind::Settle(self.settle()),
            23..30 => self.transaction(),
            30..34 => self.transfer(),
            34 => {
                CommandKind::Attach(Attach { uid, consumer: id(2), window_messages: 2, ..Attach::default() })
            }
            35 => CommandKind::TermStart(TermStart { term: self.driver.index, leader: 1 }),
            36 => CommandKind::Purge(Purge::all(uid)),
            37 => CommandKind::DropQueue(DropQueue {
                uid: self.next_uid - self.random.below(2),
                inboxes_digest: self.random.chance(70).then_some(0),
            }),
            38 if self.random.chance(50) => {
                CommandKind::ForgetSources(ForgetSources { uid: QUEUE, sources: vec![OTHER_QUEUE] })
            }
            38 => CommandKind::CloseInbox(Inbox { uid: QUEUE, binding: 10 }),
            _ => {
                self.next_uid += 1;
                // No inbox is opened for such a binding, so it drains for as long as the test runs.
                subscribe(self.next_uid, TOPIC, *self.random.pick(&[0, OTHER_QUEUE]))
            }
        }
    }

    fn send(&mut self) -> Send {
        let random = &mut self.random;
        let uid = *random.pick(&[QUEUE, TOPIC, OTHER_QUEUE, OTHER_TOPIC]);
        let messages = (0..=random.below(5)).map(|_| {
            let options = DeliveryOptions {
                delay_ms: random.chance(50).then_some(700),
                deliver_at_ms: if random.chance(30) { self.driver.now_ms + 900 } else { 0 },
                ttl_ms: random.below(5_000),
                ..DeliveryOptions::default()
            };
            let number = random.next();
            let payload = with_header(&[], &number.to_string());
            NewMessage {
                payload: if number.is_multiple_of(2) {
                    with_header(&payload, ENQUEUE_WHEN_DUE)
                } else {
                    payload
                },
                group: Bytes::from(*random.pick(&["", "", "a", "b"])),
                dedup_hash: random.chance(20).then(|| id(random.below(9))),
                options: random.chance(20).then(|| Box::new(options)),
            }
        });
        Send { uid, messages: messages.collect(), ..Send::default() }
    }

    fn settle(&mut self) -> Settle {
        let (uid, token) = self.leases.pop().unwrap_or((QUEUE, 1));
        let action = *self.random.pick(&[SettleAction::Ack, SettleAction::Nack, SettleAction::Reject]);
        let tokens = vec![TokenRange { first: token, last: token }];
        let item = SettleItem { action: action.into(), tokens, ..SettleItem::default() };
        Settle { uid, consumer: id(1), items: vec![item] }
    }

    fn transaction(&mut self) -> CommandKind {
        let sends = vec![self.send(), self.send()];
        let settles = (0..self.random.below(2)).map(|_| self.settle()).collect();
        let request = Some(id(self.random.below(200)));
        CommandKind::Transaction(Transaction {
            uid: sends[0].uid,
            request,
            sends,
            settles,
            ..Transaction::default()
        })
    }

    fn transfer(&mut self) -> CommandKind {
        let (binding, _, target) = *self.random.pick(&BINDINGS);
        let (source, uid) =
            *self.random.pick(&[(binding, target), (QUEUE, OTHER_QUEUE), (OTHER_QUEUE, QUEUE)]);
        let message = TransferMessage {
            sequence: 1 + self.driver.index / 8,
            expires_ms: self.driver.now_ms + 2_000,
            times: self.random.below(3) as i32,
            ..TransferMessage::default()
        };
        CommandKind::Transfer(Transfer {
            uid,
            source,
            messages: vec![message],
            from_queue: source != binding,
            refusal_is_final: false,
            inbox_epoch: 0,
        })
    }
}
