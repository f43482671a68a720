//! Topics as logs of records, compared with a naive model on random histories. One replica restarts now and
//! then, and each topic moves to another shard or is restored from a backup on the way.
//!
//! `PHALANX_LOG_HISTORIES` sets the number of histories, `PHALANX_LOG_SEED` the first seed.

mod gaps;
mod key_retention;
mod late_compaction;
mod model;
mod rules;
mod transaction_histories;
pub mod transactions;

use std::collections::BTreeSet;

use bytes::Bytes;
use phalanx_state_machine::command::{
    Append, AppendBatch, CommandKind, DropQueue, HandOverStep, IfLatest, MessageRecords, NewMessage,
    ProducerSequence, PutQueue, QueueKind, QueueSettings, Send, Source, Tick, TrimTopic,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::{Machine, MachineKind, OffsetMessage};
use phalanx_state_machine::reply::{Payload, Rejection, Reply};
use phalanx_state_machine::restore::Translator;
use prost::Message as _;

use crate::restore::{Replicas, UIDS_ABOVE};
use crate::support::{Rng, env_number, id};
use crate::topics::Shown;
use crate::{moves, wild};
use model::Model;

const HISTORIES: u64 = 200;
const STEPS: u64 = 80;
const KIND: MachineKind = MachineKind::Shard(1);
const TOPIC: u64 = 1;
const START_MS: u64 = 1_000_000;
const MIGRATION_ID: u64 = 100_000;
const KEYS: [&str; 4] = ["", "a", "b", "c"];

pub fn put_topic(version: u64, settings: QueueSettings) -> CommandKind {
    let kind = QueueKind::Topic.into();
    CommandKind::PutQueue(PutQueue { uid: TOPIC, version, kind, settings, ..PutQueue::default() })
}

fn put_subscription(uid: u64, topic: u64) -> CommandKind {
    let (kind, source) = (QueueKind::Subscription.into(), Some(Source { topic, ..Source::default() }));
    CommandKind::PutQueue(PutQueue { uid, version: 1, kind, source, ..PutQueue::default() })
}

fn message(key: &'static str, body_bytes: u64) -> NewMessage {
    let payload = Shown { body: vec![7; body_bytes as usize].into(), ..Shown::default() }.encode_to_vec();
    NewMessage { payload: payload.into(), group: key.into(), ..NewMessage::default() }
}

/// A batch with one message for each count of records.
pub fn batch(counts: &[u32]) -> AppendBatch {
    AppendBatch {
        send: Send { messages: counts.iter().map(|_| message("", 1)).collect(), ..Send::default() },
        contents: counts
            .iter()
            .map(|count| MessageRecords { count: *count, time_ms: None, ..Default::default() })
            .collect(),
        ..AppendBatch::default()
    }
}

/// A command that no client would send, around a `send` of the same sort.
pub fn any(random: &mut Rng, mut send: Send) -> CommandKind {
    let uid = send.uid;
    if random.chance(25) {
        return CommandKind::TrimTopic(TrimTopic {
            uid,
            before: wild::number(random),
            ..TrimTopic::default()
        });
    }
    if random.chance(80) {
        send.producer = None;
        send.messages.iter_mut().for_each(|message| message.dedup_hash = None);
    }
    let mut number = || wild::number(random);
    let records = |_| MessageRecords {
        count: (number() as u32).saturating_add(1),
        time_ms: Some(number()),
        keeps_key: true,
        deletes_key: number() == 1,
        extra_retention_ms: number(),
    };
    let contents = send.messages.iter().map(records).collect();
    let producer = ProducerSequence { id: number(), epoch: number() as u32, first: number() as u32 / 4 };
    let condition = IfLatest { key: "g".into(), offset: Some(number()) };
    let batch = AppendBatch {
        send,
        contents,
        producer: random.chance(40).then_some(producer),
        if_latest: random.chance(10).then_some(condition).into_iter().collect(),
        if_no_subscriptions: random.chance(10),
        largest_body_bytes: random.below(3),
        resumes_producer: random.chance(10),
        ignores_limits: random.chance(10),
        transaction: random.below(3),
        marker: *random.pick(&[0, 0, 0, 1, 2, 9]),
        is_continued: random.chance(5),
    };
    CommandKind::Append(Append { uid, batches: vec![batch; random.below(3) as usize] })
}

struct History {
    random: Rng,
    replicas: Replicas,
    model: Model,
    topic: u64,
    subscription: Option<u64>,
    next_uid: u64,
    /// All batches so far, to be repeated.
    sent: Vec<AppendBatch>,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut random = Rng::new(seed);
        let settings = QueueSettings {
            retain_ms: *random.pick(&[3_000, 20_000, 1_000_000]),
            retain_bytes: *random.pick(&[100, 2_000, 1_000_000]),
            compact: random.chance(35),
            ..QueueSettings::default()
        };
        let mut replicas = Replicas::new(KIND, START_MS);
        assert_eq!(replicas.apply(put_topic(1, settings.clone()), &mut random), Reply::Done);
        let model = Model::new(settings, START_MS);
        Self { random, replicas, model, topic: TOPIC, subscription: None, next_uid: 2, sent: Vec::new() }
    }

    fn apply(&mut self, kind: CommandKind) -> Reply {
        self.replicas.apply(kind, &mut self.random)
    }

    fn messages(&mut self) -> Vec<NewMessage> {
        let random = &mut self.random;
        let count = 1 + if random.chance(10) { random.below(100) } else { random.below(3) };
        (0..count).map(|_| message(KEYS[random.below(4) as usize], random.below(6))).collect()
    }

    fn batch(&mut self) -> AppendBatch {
        if !self.sent.is_empty() && self.random.chance(25) {
            return self.random.pick(&self.sent).clone();
        }
        let messages = self.messages();
        let (random, model) = (&mut self.random, &self.model);
        let records = |_| MessageRecords {
            count: *random.pick(&[1, 1, 2, 7, 1_000]),
            time_ms: random.chance(70).then(|| START_MS - 20_000 + 1_000 * random.below(200)),
            ..Default::default()
        };
        let contents = messages.iter().map(records).collect();
        let producer = random.chance(70).then(|| {
            let next = model.next_of(random.below(2));
            match random.below(20) {
                0 => ProducerSequence { epoch: next.epoch + 1, first: random.below(2) as u32, ..next },
                1 => ProducerSequence { first: random.below(3_000) as u32, ..next },
                _ => next,
            }
        });
        let request = (producer.is_none() && random.chance(70)).then(|| id(random.next()));
        let key = Bytes::from(*random.pick(&KEYS));
        let offset = if random.chance(70) { model.latest(&key).map(|one| one.offset) } else { Some(1) };
        let batch = AppendBatch {
            send: Send { request, messages, ..Send::default() },
            contents,
            producer,
            if_latest: random.chance(15).then_some(IfLatest { key, offset }).into_iter().collect(),
            if_no_subscriptions: random.chance(10),
            ..AppendBatch::default()
        };
        self.sent.push(batch.clone());
        batch
    }

    /// Returns the results of batches, for the coverage.
    fn append(&mut self) -> Vec<&'static str> {
        let (mut batches, mut expected) = (Vec::new(), Vec::new());
        for _ in 0..=self.random.below(3) {
            let batch = self.batch();
            expected.push(self.model.append(&batch));
            batches.push(batch);
        }
        let reply = self.apply(CommandKind::Append(Append { uid: self.topic, batches }));
        let Reply::Appended(mut results) = reply else { panic!("{reply:?}") };
        for result in &mut results {
            if let Err(Rejection::Invalid(text)) = result {
                text.clear();
            }
        }
        assert_eq!(results, expected);
        let name = |result| match result {
            Ok(phalanx_state_machine::reply::Appended { new_messages: 0, .. }) => "repeated",
            Ok(_) => "appended",
            Err(Rejection::SequenceGap { .. }) => "gap",
            Err(Rejection::Duplicate) => "duplicate",
            Err(Rejection::ProducerFenced { .. }) => "fenced",
            Err(Rejection::ProducerForgotten) => "forgotten",
            Err(Rejection::NotLatest { .. }) => "not latest",
            Err(Rejection::HasSubscriptions) => "has subscriptions",
            Err(_) => "invalid",
        };
        results.into_iter().map(name).collect()
    }

    fn trim(&mut self) {
        let before = self.random.below(self.model.bounds().end_offset * 11 / 10 + 2);
        match (
            self.apply(CommandKind::TrimTopic(TrimTopic { uid: self.topic, before, ..TrimTopic::default() })),
            self.model.trim(before),
        ) {
            (Reply::Trimmed(bounds), true) => assert_eq!(bounds, self.model.bounds()),
            (Reply::Rejected(Rejection::Invalid(_)), false) => {}
            other => panic!("trim before {before}: {other:?}"),
        }
    }

    /// The subscription never settles anything, so it holds all that is published while it exists.
    fn toggle_subscription(&mut self) {
        self.next_uid += 1;
        let command = match self.subscription.take() {
            Some(uid) => CommandKind::DropQueue(DropQueue { uid, inboxes_digest: None }),
            None => put_subscription(*self.subscription.insert(self.next_uid), self.topic),
        };
        assert_eq!(self.apply(command), Reply::Done);
        self.model.set_subscribed(self.subscription.is_some());
    }

    fn step(&mut self) -> Vec<&'static str> {
        match self.random.below(20) {
            0..11 => return self.append(),
            11..14 => {
                let messages = self.messages();
                self.model.send(&messages);
                let reply =
                    self.apply(CommandKind::Send(Send { uid: self.topic, messages, ..Send::default() }));
                assert!(matches!(reply, Reply::Sent(_)), "{reply:?}");
            }
            14 => self.trim(),
            15 => self.toggle_subscription(),
            _ => {
                self.replicas.steady.now_ms += *self.random.pick(&[1_000, 1_000, 2_000, 5_000, 61_000]);
                self.model.set_time(self.replicas.steady.now_ms);
            }
        }
        Vec::new()
    }

    fn migrate(&mut self) {
        assert_eq!(self.apply(moves::close(&[TOPIC], MIGRATION_ID)), Reply::Done);
        let rows = moves::rows_of(&mut self.replicas, TOPIC, MIGRATION_ID);
        self.replicas = Replicas::new(MachineKind::Shard(2), self.replicas.steady.now_ms);
        assert!(moves::load_rows(&mut self.replicas, &rows, MIGRATION_ID, &mut self.random));
        assert_eq!(self.apply(moves::hand_over(TOPIC, MIGRATION_ID, HandOverStep::Open)), Reply::Done);
        self.next_uid = 2 * MIGRATION_ID;
    }

    fn restore(&mut self) {
        self.replicas.checkpoint(false);
        let (now_ms, mut translator) = (self.replicas.steady.now_ms, Translator::new(UIDS_ABOVE));
        translator.begin(now_ms, now_ms);
        let rows =
            self.replicas.rows.rows.iter().filter_map(|(key, value)| translator.row(key, value).unwrap());
        let rows: Vec<_> = rows.collect();
        self.replicas = Replicas::new(KIND, now_ms);
        self.replicas.restore(&rows, &[], &mut self.random);
        (self.topic, self.next_uid) = (UIDS_ABOVE + TOPIC, 2 * MIGRATION_ID);
        self.subscription = self.subscription.map(|uid| UIDS_ABOVE + uid);
    }

    fn compare(&mut self) {
        self.apply(CommandKind::Tick(Tick {}));
        let mut same_random = self.random.clone();
        self.compare_with(&self.replicas.steady.machine, &mut same_random.clone());
        self.compare_with(&self.replicas.restarting, &mut same_random);
        self.random = same_random;
    }

    fn compare_with(&self, machine: &Machine, random: &mut Rng) {
        let model = &self.model;
        invariants::check(machine).unwrap();
        let log = machine.log_view(self.topic).unwrap();
        assert_eq!(log.bounds(), model.bounds());
        let any_offset = random.below(model.bounds().end_offset + 3);
        for (offset, bytes_max) in [(0, u64::MAX), (any_offset, random.below(40))] {
            let (page, next) = log.fetch(offset, bytes_max);
            let page: Vec<_> = page.into_iter().map(with_size_only).collect();
            let (expected, expected_next) = model.fetch(offset, bytes_max);
            assert_eq!(page, expected, "{bytes_max} bytes from {offset}");
            // A full page may end anywhere in the hole behind its last message.
            let end = page.last().map_or(expected_next, |last| last.offset + u64::from(last.records));
            assert!((end..=expected_next).contains(&next), "{next} after {bytes_max} bytes from {offset}");
        }
        let time_ms = START_MS - 25_000 + 500 * random.below(500);
        assert_eq!(log.find_time(0, time_ms).map(with_size_only), model.find_time(time_ms), "at {time_ms}");
        assert_eq!(log.find_highest_time(0).map(with_size_only), model.find_highest_time());
        for key in KEYS.map(str::as_bytes) {
            assert_eq!(log.latest(key).map(with_size_only), model.latest(key));
        }
    }
}

/// A restored topic has its payloads only in the checkpoint.
fn with_size_only(message: OffsetMessage) -> OffsetMessage {
    OffsetMessage { payload: Payload::Spilled(message.payload.len() as u32), ..message }
}

#[test]
fn offsets_producers_and_keys_follow_the_model_through_restarts_moves_and_backups() {
    let (first, mut met) = (env_number("PHALANX_LOG_SEED", 0), BTreeSet::new());
    let count = env_number("PHALANX_LOG_HISTORIES", HISTORIES);
    let mut packed_count = 0;
    for seed in first..first + count {
        // Shown only if the test fails.
        println!("PHALANX_LOG_SEED={seed}");
        let mut history = History::new(seed);
        let relocates_at = history.random.below(STEPS);
        for step in 0..STEPS {
            met.extend(history.step());
            history.compare();
            packed_count += invariants::packed_count(&history.replicas.restarting);
            if step == relocates_at {
                if seed % 2 == 0 {
                    history.migrate()
                } else {
                    history.restore()
                }
                history.compare();
            }
        }
    }
    assert!(count < HISTORIES || met.len() == 9, "the histories only lead to {met:?}");
    assert!(count < HISTORIES || packed_count > 0, "no message was packed");
}
