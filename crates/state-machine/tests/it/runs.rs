//! Sends, leases and acknowledgements in runs have the same results as one message at a time.
//!
//! The histories of the model are short, and so are their runs. These have large batches and wide windows.
//! Their fingerprints are those of a version that handled every message by itself. Nodes of two versions
//! apply the same entries, so a fingerprint is never changed.

use bytes::Bytes;
use phalanx_state_machine::command::{
    Attach, CommandKind, DeleteMessages, DeliveryOptions, Detach, NewMessage, PutQueue, QueueSettings,
    Receive, Send, Settle, SettleAction, SettleItem, TokenRange,
};
use phalanx_state_machine::ids::Token;
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::{Delivery, Effect, Payload, Reply, SettleResult};
use phalanx_state_machine::{digest, invariants};

use crate::support::{Driver, Rng, Rows, id};

const KIND: MachineKind = MachineKind::Shard(1);
const QUEUE: u64 = 1;
const CONSUMERS: u64 = 5;
/// The feature level at which the fingerprints were taken.
const LEVEL: u32 = 7;
const ENTRIES: usize = 60;
const HISTORIES_PER_FINGERPRINT: u64 = 50;
const FINGERPRINTS: [u64; 6] = [
    0x667f_a118_202f_9aca,
    0x9535_7003_ea15_5105,
    0x6656_09fb_512a_614f,
    0x42b3_e8b3_50d4_3216,
    0x3e5e_42e0_8864_8751,
    0xcb8f_18b0_ab7b_931e,
];

struct History {
    rng: Rng,
    driver: Driver,
    rows: Rows,
    /// The tokens that each consumer got and has not settled, by its id.
    held: Vec<Vec<Token>>,
    /// Of 100 messages, how many have a group, options or an id.
    special_percent: u64,
    sent: u64,
    fingerprint: u64,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let settings = QueueSettings {
            lease_ms: *rng.pick(&[400, 30_000]),
            resume_ms: 100,
            strict: rng.chance(8),
            single_active: rng.chance(10),
            ttl_ms: if rng.chance(20) { 500 } else { 0 },
            delay_ms: if rng.chance(8) { 20 } else { 0 },
            fair_by: if rng.chance(8) { "tenant".into() } else { String::new() },
            ..QueueSettings::default()
        };
        let first_token = 1 + rng.below(64);
        let put = PutQueue { uid: QUEUE, version: 1, settings, first_token, ..PutQueue::default() };
        let mut driver = Driver { level: LEVEL, ..Driver::new(KIND) };
        assert_eq!(driver.one(CommandKind::PutQueue(put)), Reply::Done);
        let (held, special_percent) = (vec![Vec::new(); CONSUMERS as usize], *rng.pick(&[0, 0, 3, 30]));
        Self { rng, driver, rows: Rows::default(), held, special_percent, sent: 0, fingerprint: seed }
    }

    fn message(&mut self) -> NewMessage {
        let rng = &mut self.rng;
        let payload = Bytes::from(vec![rng.next() as u8; *rng.pick(&[0, 10, 10, 10, 40, 300])]);
        let (mut message, none) =
            (NewMessage { payload, ..NewMessage::default() }, DeliveryOptions::default());
        if rng.chance(self.special_percent) {
            match rng.below(6) {
                0 => message.options = Some(Box::new(DeliveryOptions { priority: 1, ..none })),
                1 => message.options = Some(Box::new(DeliveryOptions { ttl_ms: 100, ..none })),
                2 => message.options = Some(Box::new(DeliveryOptions { delay_ms: Some(50), ..none })),
                3 => message.dedup_hash = Some(id(rng.below(20))),
                _ => message.group = Bytes::from(vec![rng.below(3) as u8]),
            }
        }
        message
    }

    fn send(&mut self) -> CommandKind {
        let count = *self.rng.pick(&[1, 3, 64, 100, 200]);
        self.sent += count;
        let messages = (0..count).map(|_| self.message()).collect();
        CommandKind::Send(Send { uid: QUEUE, messages, ..Send::default() })
    }

    fn attach(&mut self, consumer: u64) -> CommandKind {
        let rng = &mut self.rng;
        CommandKind::Attach(Attach {
            uid: QUEUE,
            consumer: id(consumer),
            incarnation: self.driver.index,
            window_messages: *rng.pick(&[1, 7, 100, 300]),
            window_bytes: *rng.pick(&[200, 2_000, u64::MAX, u64::MAX]),
            lease_ms: *rng.pick(&[0, 0, 700]),
            priority: u32::from(rng.chance(15)),
            auto_ack: rng.chance(10),
            ..Attach::default()
        })
    }

    fn receive(&mut self, consumer: u64) -> CommandKind {
        CommandKind::Receive(Receive {
            uid: QUEUE,
            consumer: id(consumer),
            request: id(self.rng.next()),
            messages_max: *self.rng.pick(&[1, 10, 150]),
            bytes_max: *self.rng.pick(&[0, 0, 1_000]),
            ..Receive::default()
        })
    }

    /// Mostly acknowledges the oldest deliveries, in order. Some tokens come twice, or are not the caller's.
    fn settle(&mut self, consumer: u64) -> CommandKind {
        let (rng, held) = (&mut self.rng, &mut self.held[consumer as usize]);
        let count = held.len().min(*rng.pick(&[2, 30, 500, 500]));
        let mut tokens: Vec<Token> = held.drain(..count).collect();
        let last = tokens.last().copied().unwrap_or(1);
        for _ in 0..*rng.pick(&[0, 0, 3]) {
            let at = rng.below(tokens.len() as u64) as usize;
            tokens.insert(at, last.saturating_sub(rng.below(40)));
        }
        let range = |run: &[Token]| TokenRange { first: run[0], last: run[run.len() - 1] };
        let others = [SettleAction::Nack, SettleAction::Reject, SettleAction::Extend, SettleAction::Release];
        let action = if rng.chance(80) { SettleAction::Ack } else { *rng.pick(&others) };
        let mut item = SettleItem { action: action.into(), ..SettleItem::default() };
        match rng.below(6) {
            0 => item.up_to = last,
            1 => item.tokens = vec![TokenRange { first: last.saturating_sub(150), last }],
            2 => item.tokens = tokens.chunks(1).map(range).collect(),
            _ => item.tokens = tokens.chunk_by(|before, token| before + 1 == *token).map(range).collect(),
        }
        item.group_state = rng.chance(5).then(|| Bytes::from_static(b"state"));
        CommandKind::Settle(Settle { uid: QUEUE, consumer: id(consumer), items: vec![item] })
    }

    /// A command, and the consumer that it is of.
    fn command(&mut self) -> (u64, CommandKind) {
        let consumer = self.rng.below(CONSUMERS);
        let command = match self.rng.below(20) {
            0..5 => self.send(),
            5..8 => self.attach(consumer),
            8..10 => self.receive(consumer),
            10 => {
                let (incarnation, clean) = (self.driver.index, self.rng.chance(50));
                CommandKind::Detach(Detach {
                    uid: QUEUE,
                    consumer: id(consumer),
                    incarnation,
                    clean,
                    ..Detach::default()
                })
            }
            11 => {
                let sequences = (0..5).map(|_| self.sent.saturating_sub(self.rng.below(200))).collect();
                CommandKind::DeleteMessages(DeleteMessages { uid: QUEUE, sequences, end_reason: 0 })
            }
            _ => self.settle(consumer),
        };
        (consumer, command)
    }

    fn note(&mut self, words: &[u64]) {
        self.fingerprint = digest::words(self.fingerprint, words);
    }

    fn note_delivery(&mut self, consumer: u64, delivery: &Delivery) {
        let Delivery { token, sequence, attempt, deadline_ms, enqueued_ms, .. } = *delivery;
        let payload = match &delivery.payload {
            Payload::Resident(bytes) => digest::bytes(bytes),
            Payload::Spilled(bytes) => u64::from(*bytes),
        };
        let state = delivery.group_state.as_deref().map_or(0, |state| digest::bytes(state));
        let reason = delivery.redelivery.map_or(0, |reason| reason as u64);
        self.note(&[consumer, token, sequence, attempt.into(), deadline_ms, enqueued_ms]);
        self.note(&[payload, digest::bytes(&delivery.group), state, reason]);
        self.held[consumer as usize].push(token);
    }

    fn note_reply(&mut self, consumer: u64, reply: &Reply) {
        match reply {
            Reply::Sent(sent) => self.note(&[sent.first, sent.count.into(), sent.duplicates.len() as u64]),
            Reply::Received { deliveries, .. } => {
                deliveries.iter().for_each(|delivery| self.note_delivery(consumer, delivery));
            }
            Reply::Settled { outcomes } => {
                for outcome in outcomes {
                    let result = match outcome.result {
                        SettleResult::Acked => 0,
                        SettleResult::Nacked => 1,
                        SettleResult::Rejected => 2,
                        SettleResult::LeaseOver => 3,
                        SettleResult::Extended(deadline_ms) => deadline_ms,
                    };
                    self.note(&[outcome.token, result]);
                }
            }
            _ => {}
        }
    }

    fn apply_entry(&mut self) {
        self.driver.now_ms += *self.rng.pick(&[0, 1, 1, 30, 120]);
        let (consumers, commands): (Vec<_>, Vec<_>) = (0..=self.rng.below(4)).map(|_| self.command()).unzip();
        let applied = self.driver.apply(commands);
        for (consumer, reply) in consumers.into_iter().zip(&applied.replies) {
            self.note_reply(consumer, reply);
        }
        for effect in &applied.effects {
            match effect {
                Effect::Deliver { consumer, delivery, .. } => self.note_delivery(consumer.lo, delivery),
                Effect::LeaseEnded { token, reason, .. } => self.note(&[*token, *reason as u64]),
                Effect::GroupReady { consumer, .. } => self.note(&[consumer.lo]),
                _ => {}
            }
        }
        self.note(&[self.driver.machine.digest()]);
    }

    fn checkpoint(&mut self) {
        invariants::check(&self.driver.machine).unwrap();
        self.rows.checkpoint(&mut self.driver.machine, true);
        let hashes = self.rows.rows.iter().flat_map(|(key, row)| [digest::bytes(key), digest::bytes(row)]);
        self.note(&hashes.collect::<Vec<_>>());
        if self.rng.chance(30) {
            self.driver.machine = self.rows.load(KIND).unwrap();
        }
    }
}

fn fingerprint_of(seed: u64) -> u64 {
    let mut history = History::new(seed);
    for _ in 0..ENTRIES {
        history.apply_entry();
        if history.rng.chance(15) {
            history.checkpoint();
        }
    }
    history.checkpoint();
    history.fingerprint
}

#[test]
fn replies_effects_rows_and_digests_are_those_of_one_message_at_a_time() {
    let seeds = |part: usize| (0..HISTORIES_PER_FINGERPRINT).map(move |seed| part as u64 * 1_000 + seed);
    let fingerprints = std::array::from_fn(|part| seeds(part).map(fingerprint_of).fold(0, digest::mix));
    assert_eq!(fingerprints, FINGERPRINTS);
}
