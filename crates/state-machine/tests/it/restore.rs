//! A backup in another cluster: nothing is missing, and no send is forgotten, whatever happens between two
//! steps.

use bytes::Bytes;
use phalanx_state_machine::command::{
    Attach, CommandKind, DeliveryOptions, Inbox, NewMessage, PutQueue, QueueKind, QueueSettings, Receive,
    Restore, RestoreNext, RestoredRow, Send, Settle, SettleAction, SettleItem, Source, Tick, TokenRange,
};
use phalanx_state_machine::history_gap::HistoryGap;
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::{Machine, MachineKind};
use phalanx_state_machine::promotion::Promotion;
use phalanx_state_machine::reply::{Delivery, Payload, Rejection, Reply};
use phalanx_state_machine::restore::Translator;
use prost::Message as _;

use crate::support::{Driver, Rng, Rows, entry, env_number, id};
use crate::topics::Shown;
use crate::wild;

const KIND: MachineKind = MachineKind::Shard(1);
/// Restored queues have uids above this one.
pub const UIDS_ABOVE: u64 = 100;
const QUEUE: u64 = 1;
const TOPIC: u64 = 2;
const ALL: u64 = 3;
const SOME: u64 = 4;
const HISTORIES: u64 = 600;

/// All rows of a machine, translated for a cluster where it is `now_ms`.
fn backup(machine: &mut Machine, now_ms: u64) -> Vec<RestoredRow> {
    backup_after(Rows::default(), machine, now_ms)
}

/// The same, together with garbage that earlier checkpoints left.
pub fn backup_after(mut rows: Rows, machine: &mut Machine, now_ms: u64) -> Vec<RestoredRow> {
    rows.checkpoint(machine, false);
    let mut translator = Translator::new(UIDS_ABOVE);
    translator.begin(machine.now_ms(), now_ms);
    let translated = rows.rows.iter().map(|(key, value)| translator.row(key, value).unwrap());
    translated.flatten().collect()
}

/// Whether a command names a uid that no cluster has given.
pub fn names_unknown_uid(command: &CommandKind) -> bool {
    let beyond = |uid: u64| uid > 900;
    match command {
        CommandKind::PutQueue(put) => {
            let source = put.source.as_ref();
            let sources = source.is_some_and(|source| beyond(source.topic) || beyond(source.target));
            let targets = beyond(put.settings.dead_letter_uid) || beyond(put.settings.forward_to_uid);
            put.uid == 0 || beyond(put.uid) || targets || sources
        }
        CommandKind::MoveMessages(wanted) => beyond(wanted.target),
        CommandKind::Transaction(all) => all.staged.iter().any(|staged| beyond(staged.target)),
        CommandKind::OpenInbox(inbox) => beyond(inbox.binding),
        CommandKind::Transfer(transfer) => beyond(transfer.source),
        _ => false,
    }
}

fn step(step: u64, rows: &[RestoredRow], next: RestoreNext) -> CommandKind {
    let (after, through, rows, next) = (UIDS_ABOVE, UIDS_ABOVE + 1_000, rows.to_vec(), next.into());
    CommandKind::Restore(Restore {
        uids_above: after,
        uids_through: through,
        step,
        rows,
        next,
        ..Restore::default()
    })
}

/// Two replicas that apply the same commands. One of them restarts now and then.
pub struct Replicas {
    pub steady: Driver,
    /// Mostly without payloads in memory, so that its messages are packed.
    pub restarting: Machine,
    pub rows: Rows,
    /// See [`Restore::gap_ms`].
    gap_ms: u64,
}

impl Replicas {
    pub fn new(kind: MachineKind, now_ms: u64) -> Self {
        let steady = Driver { now_ms, ..Driver::new(kind) };
        Self { steady, restarting: Machine::new(kind), rows: Rows::default(), gap_ms: 0 }
    }

    /// Takes a checkpoint of the replica that restarts. A sweep also deletes what earlier ones have left.
    pub fn checkpoint(&mut self, sweep: bool) {
        self.rows.checkpoint(&mut self.restarting, sweep);
        if sweep {
            let earlier = std::mem::take(&mut self.rows.unswept);
            self.rows.sweep(earlier);
        }
    }

    pub fn apply(&mut self, kind: CommandKind, random: &mut Rng) -> Reply {
        let reply = self.steady.one(kind.clone());
        let mut applied = self.restarting.apply(entry(self.steady.index, self.steady.now_ms, vec![kind]));
        assert_eq!(without_payloads(applied.replies.remove(0)), without_payloads(reply.clone()));
        if random.chance(30) {
            self.rows.checkpoint(&mut self.restarting, random.chance(50));
            assert!(!self.restarting.awaits_checkpoint());
            let spills = !self.steady.index.is_multiple_of(4);
            if random.chance(50) {
                let resident_bytes_max = if spills { 0 } else { u64::MAX };
                self.restarting = self.rows.restart(&self.restarting, resident_bytes_max).unwrap();
                self.rows.unswept.clear();
            } else if spills {
                let uids: Vec<_> = self.restarting.queue_uids().collect();
                uids.into_iter().for_each(|uid| _ = self.restarting.spill(uid, u64::MAX));
            }
        }
        assert_eq!(self.restarting.digest(), self.steady.machine.digest());
        reply
    }

    /// Restores all queues of a backup, without those that were deleted while it was made.
    pub fn restore(&mut self, rows: &[RestoredRow], dropped: &[u64], random: &mut Rng) {
        let late = self.restore_until_open(rows, dropped, random);
        assert_eq!(self.apply(late, random), Reply::Done, "what comes late does nothing");
    }

    /// Stops before any timer of the restored queues has fired. Returns a step that comes too late.
    fn restore_until_open(&mut self, rows: &[RestoredRow], dropped: &[u64], random: &mut Rng) -> CommandKind {
        let (mut left, mut number) = (rows, 0);
        while !left.is_empty() {
            let (now, later) = left.split_at(1 + random.below(left.len() as u64) as usize);
            (left, number) = (later, number + 1);
            for _ in 0..=random.below(2) {
                assert_eq!(self.apply(step(number, now, RestoreNext::Step), random), Reply::Done);
            }
        }
        let CommandKind::Restore(last) = step(number + 1, &[], RestoreNext::Complete) else { unreachable!() };
        let last = CommandKind::Restore(Restore { dropped: dropped.to_vec(), gap_ms: self.gap_ms, ..last });
        for _ in 0..2 {
            assert_eq!(self.apply(last.clone(), random), Reply::Done);
        }
        assert_eq!(self.steady.machine.queue_uids().count(), 0, "not before the catalog has named them");
        // The catalog's leader may begin with any queue, even with one that is not there.
        let named = CommandKind::CloseInbox(Inbox { uid: UIDS_ABOVE + 999, binding: UIDS_ABOVE + 998 });
        self.apply(named, random);
        step(number.max(1), rows, RestoreNext::GiveUp)
    }
}

/// Removes payloads, which a restarted replica has only in its checkpoint.
fn without_payloads(mut reply: Reply) -> Reply {
    if let Reply::Received { deliveries, .. } = &mut reply {
        for delivery in deliveries {
            delivery.payload = Payload::Spilled(delivery.payload.len() as u32);
        }
    }
    reply
}

/// For each queue: uid, messages in any state, bytes, next sequence and producers.
fn contents(machine: &Machine, uid_offset: u64) -> Vec<(u64, u64, u64, u64, u64)> {
    let of = |uid| {
        let info = machine.queue_info(uid).unwrap();
        let messages = info.ready_count + info.leased_count + info.parked_count + info.leaving_count;
        (uid - uid_offset, messages, info.bytes, info.next_sequence, info.producer_count)
    };
    machine.queue_uids().map(of).collect()
}

#[test]
fn whatever_a_shard_holds_comes_back_over_restarts_and_repeated_steps() {
    let first = env_number("PHALANX_RESTORE_SEED", 0);
    let mut restored = 0;
    for seed in first..first + env_number("PHALANX_RESTORE_HISTORIES", HISTORIES) {
        let mut random = Rng::new(seed);
        let (mut source, mut stored) = (Driver::new(KIND), Rows::default());
        let mut has_auto_acks = false;
        for _ in 0..random.below(120) {
            if random.chance(5) {
                stored.checkpoint(&mut source.machine, false);
            }
            source.now_ms += random.below(50);
            let command = wild::command(&mut random);
            if !names_unknown_uid(&command) && !matches!(command, CommandKind::Restore(_)) {
                let is_auto_ack = matches!(&command, CommandKind::Attach(one) if one.auto_ack)
                    || matches!(&command, CommandKind::Receive(one) if one.auto_ack);
                has_auto_acks |= !matches!(source.one(command), Reply::Rejected(_)) && is_auto_ack;
            }
        }
        let rows = backup_after(stored, &mut source.machine, source.now_ms);
        let mut replicas = Replicas::new(KIND, source.machine.now_ms());
        let late = replicas.restore_until_open(&rows, &[], &mut random);
        let expected = contents(&source.machine, 0);
        assert_eq!(contents(&replicas.steady.machine, UIDS_ABOVE), expected, "seed {seed}");
        assert_eq!(replicas.apply(late, &mut random), Reply::Done, "what comes late does nothing");
        let machine = &replicas.steady.machine;
        invariants::check(machine).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
        // An auto-acknowledged message ends with its consumer, and the timers of a closed queue stood still.
        if !has_auto_acks && source.machine.complete_queues().iter().all(|(_, is_served)| *is_served) {
            assert_eq!(contents(machine, UIDS_ABOVE), expected, "seed {seed}");
        }
        restored += machine.queue_uids().count();
        // Commands work as before.
        for _ in 0..20 {
            replicas.steady.now_ms += 1_000;
            replicas.apply(CommandKind::Tick(Tick {}), &mut random);
        }
        invariants::check(&replicas.steady.machine).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
    assert!(restored > 100, "{restored} queues: the histories make none");
}

#[test]
fn whatever_a_shard_holds_works_on_behind_a_gap() {
    for seed in 0..env_number("PHALANX_RESTORE_HISTORIES", HISTORIES) {
        let random = &mut Rng::new(seed);
        let mut source = full();
        let next_command = |random: &mut Rng| {
            let is_usable = |one: &CommandKind| match one {
                CommandKind::Restore(_) => false,
                // No binding has a subscription as its target.
                CommandKind::Transfer(transfer) if !transfer.from_queue && transfer.uid > TOPIC => false,
                _ => !names_unknown_uid(one),
            };
            std::iter::repeat_with(|| wild::command(random)).find(is_usable).unwrap()
        };
        let mut stored = Rows::default();
        let mut history = Vec::new();
        for step in 0..150 {
            source.now_ms += random.below(500);
            let command = next_command(random);
            if !matches!(source.one(command.clone()), Reply::Rejected(_)) {
                history.push((step, command));
            }
            invariants::check(&source.machine)
                .unwrap_or_else(|why| panic!("seed {seed}, step {step}: {why}, after {history:?}"));
            if step % 30 == 10 {
                let gap = Some(HistoryGap::new(None, wild::number(random), 0));
                source.machine.promote(&Promotion { gap, ..Promotion::default() });
                invariants::check(&source.machine)
                    .unwrap_or_else(|why| panic!("seed {seed}, gap {step}: {why}, after {history:?}"));
            }
        }
        stored.checkpoint(&mut source.machine, true);
        assert_eq!(stored.load(KIND).unwrap().digest(), source.machine.digest(), "seed {seed}");
        let rows = backup_after(stored, &mut source.machine, source.now_ms);
        let mut replicas =
            Replicas { gap_ms: 1 + random.below(1 << 30), ..Replicas::new(KIND, source.now_ms) };
        replicas.restore(&rows, &[], random);
        invariants::check(&replicas.steady.machine).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
}

#[test]
fn a_later_restore_of_the_same_backup_is_ahead_of_all_that_the_first_can_have_given() {
    let mut old = full();
    let now_ms = old.now_ms;
    let rows = backup(&mut old.machine, now_ms);
    let next_numbers = |age_ms| {
        let gap_ms = HistoryGap::new(None, age_ms, 0).span_ms;
        let mut replicas = Replicas { gap_ms, ..Replicas::new(KIND, now_ms) };
        replicas.restore(&rows, &[], &mut Rng::new(age_ms));
        let info = |uid| replicas.steady.machine.queue_info(UIDS_ABOVE + uid).unwrap();
        assert_eq!(info(QUEUE).leased_count, 0);
        [info(QUEUE).next_sequence, info(QUEUE).next_token, info(TOPIC).next_sequence, info(ALL).next_token]
    };
    for (first, second) in next_numbers(5_000).into_iter().zip(next_numbers(6_000)) {
        assert!(second > first + 1_000_000, "a million in the second between them: {first}, {second}");
    }
}

fn put(uid: u64, kind: QueueKind, source: Option<Source>) -> CommandKind {
    let settings = QueueSettings { dedup_window_ms: 60_000, max_deliveries: 2, ..QueueSettings::default() };
    let (version, kind) = (1, kind.into());
    CommandKind::PutQueue(PutQueue { uid, version, settings, kind, source, ..PutQueue::default() })
}

fn send(uid: u64, sequence: u64, messages: Vec<NewMessage>) -> CommandKind {
    CommandKind::Send(Send {
        uid,
        producer: Some(id(7)),
        producer_sequence: sequence,
        messages,
        ..Send::default()
    })
}

fn message(body: &'static str, group: &'static str, dedup: Option<u64>) -> NewMessage {
    // Encoded as clients do it, since filters read the headers.
    let payload =
        Shown { body: Bytes::from_static(body.as_bytes()), ..Shown::default() }.encode_to_vec().into();
    let group = Bytes::from_static(group.as_bytes());
    NewMessage { payload, group, dedup_hash: dedup.map(id), ..NewMessage::default() }
}

fn receive(driver: &mut Driver, uid: u64, consumer: u64) -> Vec<Delivery> {
    driver.now_ms += 1;
    let request = id(1_000 + driver.index);
    let (messages_max, bytes_max) = (10, 1 << 20);
    let command =
        Receive { uid, consumer: id(consumer), request, messages_max, bytes_max, ..Receive::default() };
    match driver.one(CommandKind::Receive(command)) {
        Reply::Received { deliveries, .. } => deliveries,
        other => panic!("{other:?}"),
    }
}

fn settle(driver: &mut Driver, uid: u64, consumer: u64, token: u64, action: SettleAction) -> Reply {
    let tokens = vec![TokenRange { first: token, last: token }];
    let item = SettleItem { action: action.into(), tokens, ..SettleItem::default() };
    driver.one(CommandKind::Settle(Settle { uid, consumer: id(consumer), items: vec![item] }))
}

/// A queue whose messages are in every state, and a topic with two subscriptions.
fn full() -> Driver {
    let mut driver = Driver::new(KIND);
    let source = |pattern: &str| Some(Source { topic: TOPIC, pattern: pattern.into(), ..Source::default() });
    driver.apply(vec![
        put(QUEUE, QueueKind::Queue, None),
        put(TOPIC, QueueKind::Topic, None),
        put(ALL, QueueKind::Subscription, source("")),
        put(SOME, QueueKind::Subscription, source("a.*")),
    ]);
    driver.one(send(QUEUE, 1, vec![message("parked", "", None)]));
    for _ in 0..2 {
        let token = receive(&mut driver, QUEUE, 1)[0].token;
        settle(&mut driver, QUEUE, 1, token, SettleAction::Nack);
    }
    driver.one(send(QUEUE, 2, vec![message("leased", "g", Some(50)), message("behind", "g", None)]));
    assert_eq!(receive(&mut driver, QUEUE, 1).len(), 2);
    let terms = Some(Box::new(DeliveryOptions { delay_ms: Some(7_200_000), ..DeliveryOptions::default() }));
    driver.one(send(
        QUEUE,
        3,
        vec![NewMessage { options: terms, ..message("later", "", None) }, message("ready", "", None)],
    ));
    driver.one(send(TOPIC, 1, vec![message("one", "", None), message("two", "", None)]));
    let token = receive(&mut driver, ALL, 2)[0].token;
    settle(&mut driver, ALL, 2, token, SettleAction::Ack);
    driver
}

#[test]
fn an_hour_later_no_send_is_forgotten_and_what_was_in_hand_is_ready() {
    let mut old = full();
    let now_ms = old.now_ms + 3_600_000;
    let rows = backup(&mut old.machine, now_ms);
    let mut replicas = Replicas::new(KIND, now_ms);
    replicas.restore(&rows, &[], &mut Rng::new(1));
    let mut new = replicas.steady;
    let uid = UIDS_ABOVE + QUEUE;
    let info = new.machine.queue_info(uid).unwrap();
    assert_eq!((info.parked_count, info.delayed_count), (1, 1));

    let again = vec![message("leased", "g", Some(50)), message("behind", "g", None)];
    let Reply::Sent(sent) = new.one(send(uid, 2, again)) else { panic!("it was sent before") };
    assert!(sent.repeated && sent.first == 2, "{sent:?}");
    let Reply::Sent(sent) = new.one(send(uid, 4, vec![message("leased", "g", Some(50))])) else {
        panic!("it is the next one")
    };
    assert_eq!(
        (sent.count, &sent.duplicates[..]),
        (0, &[(0, 2)][..]),
        "its id has the time left that it had"
    );

    // Its consumer was lost with two messages: the first one is on trial before the rest follows.
    let mut got = receive(&mut new, uid, 1);
    settle(&mut new, uid, 1, got[0].token, SettleAction::Ack);
    got.extend(receive(&mut new, uid, 1));
    let sequences: Vec<_> = got.iter().map(|delivery| (delivery.sequence, delivery.attempt)).collect();
    assert_eq!(sequences, [(2, 2), (3, 1), (5, 1)], "in order, and the lost delivery is told");
    assert!(got.iter().all(|delivery| matches!(delivery.payload, Payload::Spilled(_))));
    assert!(got[0].token > old.machine.queue_info(QUEUE).unwrap().next_token + 1_000_000);

    let all = receive(&mut new, UIDS_ABOVE + ALL, 9);
    assert_eq!(all.iter().map(|delivery| delivery.sequence).collect::<Vec<_>>(), [2]);
    assert_eq!(new.machine.queue_info(UIDS_ABOVE + SOME).unwrap().ready_count, 0);
    invariants::check(&new.machine).unwrap();
}

#[test]
fn a_topic_goes_on_without_a_subscription_that_was_deleted_during_the_backup() {
    for seed in 0..100 {
        let (mut old, random) = (full(), &mut Rng::new(seed));
        let now_ms = old.now_ms;
        let rows = backup(&mut old.machine, now_ms);
        let mut replicas = Replicas::new(KIND, now_ms);
        replicas.restore(&rows, &[UIDS_ABOVE + ALL], random);
        for number in 2..8 {
            let sent =
                replicas.apply(send(UIDS_ABOVE + TOPIC, number, vec![message("more", "", None)]), random);
            assert!(matches!(sent, Reply::Sent(_)), "{sent:?}");
        }
        replicas.checkpoint(random.chance(50));
        let loaded = replicas.rows.load(KIND).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
        assert_eq!(loaded.digest(), replicas.steady.machine.digest(), "seed {seed}");
        invariants::check(&replicas.steady.machine).unwrap();
    }
}

#[test]
fn a_restore_that_was_given_up_leaves_nothing_and_does_not_come_back() {
    let mut old = full();
    let now_ms = old.now_ms;
    let rows = backup(&mut old.machine, now_ms);
    let mut driver = Driver::new(KIND);
    let mut stored = Rows::default();
    assert_eq!(driver.one(step(1, &rows[..rows.len() / 2], RestoreNext::Step)), Reply::Done);
    stored.checkpoint(&mut driver.machine, false);
    assert!(matches!(driver.one(step(3, &[], RestoreNext::Step)), Reply::Rejected(Rejection::Invalid(_))));
    assert_eq!(driver.one(step(9, &[], RestoreNext::GiveUp)), Reply::Done);
    assert!(matches!(
        driver.one(step(2, &rows[rows.len() / 2..], RestoreNext::Complete)),
        Reply::Rejected(Rejection::Invalid(_))
    ));
    stored.checkpoint(&mut driver.machine, false);
    let loaded = stored.load(KIND).unwrap();
    assert_eq!((loaded.digest(), loaded.queue_uids().count()), (driver.machine.digest(), 0));
    invariants::check(&loaded).unwrap();
}

#[test]
fn damaged_rows_are_refused_and_the_shard_goes_on() {
    let mut old = full();
    let now_ms = old.now_ms;
    let rows = backup(&mut old.machine, now_ms);
    for missing in 0..rows.len() {
        let mut driver = Driver::new(KIND);
        let mut bad = rows.clone();
        bad.remove(missing);
        // Only the checksum of the backup file notices that some rows are missing.
        let _ = driver.one(step(1, &bad, RestoreNext::Complete));
        invariants::check(&driver.machine).unwrap();
        driver.one(put(QUEUE, QueueKind::Queue, None));
        let attach = Attach { uid: QUEUE, consumer: id(1), window_messages: 1, ..Attach::default() };
        assert!(matches!(driver.one(CommandKind::Attach(attach)), Reply::Attached { .. }));
    }
}
