//! Bytes per waiting message: while a backlog grows, after it was read, and while it is loaded.

use phalanx_state_machine::command::{
    Append, AppendBatch, CommandKind, MessageRecords, NewMessage, PutQueue, QueueKind, QueueSettings,
    Receive, Send, Settle, SettleAction, SettleItem, Source, TokenRange,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::reply::Reply;

use super::counting::{live_bytes, with_peak};
use crate::support::{Driver, Rng, Rows, id};

const KIND: MachineKind = MachineKind::Shard(1);
const UID: u64 = 1;
/// Messages to average over.
const MESSAGES: u64 = 100_000;
/// Messages of one send. Sends are a millisecond apart.
const BATCH: u64 = 100;
/// Sends between two checkpoints.
const SENDS_PER_CHECKPOINT: u64 = 100;
/// What a load may hold for a moment beside the backlog, bytes: rows, and a few unpacked chunks.
const LOAD_BYTES_MAX: i64 = 128 * 1024;
/// The same for messages of groups, whose chunks are unpacked to be linked.
const LINKING_BYTES_MAX: i64 = 1024 * 1024;

/// A machine whose payloads are all spilled.
struct Backlog {
    driver: Driver,
    rows: Rows,
    load_bytes_max: i64,
}

impl Backlog {
    /// `send` makes the command for the messages with these numbers.
    fn new(puts: Vec<PutQueue>, mut send: impl FnMut(std::ops::Range<u64>) -> CommandKind) -> Self {
        let mut driver = Driver::new(KIND);
        driver.apply(puts.into_iter().map(CommandKind::PutQueue).collect());
        let mut backlog = Self { driver, rows: Rows::default(), load_bytes_max: LOAD_BYTES_MAX };
        for number in 0..MESSAGES / BATCH {
            backlog.driver.now_ms += 1;
            let reply = backlog.driver.one(send(number * BATCH..(number + 1) * BATCH));
            assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
            if (number + 1) % SENDS_PER_CHECKPOINT == 0 {
                backlog.checkpoint();
            }
        }
        backlog
    }

    fn of_queue(settings: QueueSettings, mut change: impl FnMut(u64, &mut NewMessage)) -> Self {
        let backlog = Self::new(vec![put(QueueKind::Queue, settings)], |numbers| {
            let mut send = send_of(numbers.clone());
            numbers.zip(&mut send.messages).for_each(|(number, message)| change(number, message));
            CommandKind::Send(send)
        });
        assert_eq!(backlog.driver.machine.queue_info(UID).unwrap().ready_count, MESSAGES);
        backlog
    }

    fn checkpoint(&mut self) {
        self.rows.checkpoint(&mut self.driver.machine, true);
        self.driver.machine.spill(UID, u64::MAX);
        assert_eq!(self.driver.machine.resident_bytes(), 0, "everything that a checkpoint holds is spilled");
    }

    /// Holds for the machine after all of it was read, and at every moment of a load.
    #[track_caller]
    fn costs_at_most(mut self, bytes_max: f64) {
        self.rows.add_indexes(&self.driver.machine);
        // The first clone of a row allocates its reference count.
        drop(self.rows.clone());
        let (loaded, peak) = with_peak(|| self.rows.load_within(KIND, 0).unwrap());
        assert_eq!(loaded.digest(), self.driver.machine.digest());
        let (indexed, pages_read) = self.rows.load_indexed(KIND).unwrap();
        assert_eq!((indexed.digest(), pages_read), (loaded.digest(), 0));
        let [held, loaded, indexed] = [self.driver.machine, loaded, indexed].map(|machine| {
            invariants::check(&machine).unwrap();
            let before = live_bytes();
            drop(machine);
            before - live_bytes()
        });
        let costs =
            [held, loaded, indexed, peak - self.load_bytes_max].map(|bytes| bytes as f64 / MESSAGES as f64);
        assert!(
            held > 0 && costs.iter().all(|cost| *cost <= bytes_max),
            "filled, loaded, from indexes, while loading: {costs:.1?}"
        );
    }
}

fn put(kind: QueueKind, settings: QueueSettings) -> PutQueue {
    PutQueue { uid: UID, version: 1, kind: kind.into(), settings, ..PutQueue::default() }
}

fn send_of(numbers: std::ops::Range<u64>) -> Send {
    let message = |_| NewMessage { payload: vec![7; 256].into(), ..NewMessage::default() };
    Send { uid: UID, messages: numbers.map(message).collect(), ..Send::default() }
}

#[test]
fn a_waiting_message_with_a_spilled_payload_costs_at_most_12_bytes() {
    Backlog::of_queue(QueueSettings::default(), |_, _| ()).costs_at_most(12.0);
}

#[test]
fn messages_of_different_sizes_and_priorities_cost_at_most_14_bytes() {
    let mut random = Rng::new(1);
    let vary = |_, message: &mut NewMessage| {
        message.payload = vec![7; random.below(512) as usize].into();
        message.options.get_or_insert_default().priority = random.below(4) as u32;
    };
    Backlog::of_queue(QueueSettings::default(), vary).costs_at_most(14.0);
}

#[test]
fn a_message_with_a_time_to_live_costs_at_most_15_bytes() {
    let settings = QueueSettings { ttl_ms: 3_600_000, ..QueueSettings::default() };
    Backlog::of_queue(settings, |_, _| ()).costs_at_most(15.0);
}

#[test]
fn a_message_of_a_strict_queue_costs_at_most_14_bytes() {
    let backlog = Backlog::of_queue(QueueSettings { strict: true, ..QueueSettings::default() }, |_, _| ());
    Backlog { load_bytes_max: LINKING_BYTES_MAX, ..backlog }.costs_at_most(14.0);
}

#[test]
fn a_message_of_one_of_1000_groups_costs_at_most_20_bytes() {
    let mut random = Rng::new(1);
    let group =
        |_, message: &mut NewMessage| message.group = format!("customer-{}", random.below(1_000)).into();
    let backlog = Backlog::of_queue(QueueSettings::default(), group);
    Backlog { load_bytes_max: LINKING_BYTES_MAX, ..backlog }.costs_at_most(20.0);
}

#[test]
fn a_message_that_waits_for_a_subscription_costs_at_most_13_bytes() {
    let source = Some(Source { topic: UID, ..Source::default() });
    let subscription = PutQueue { uid: 2, source, ..put(QueueKind::Subscription, QueueSettings::default()) };
    let puts = vec![put(QueueKind::Topic, QueueSettings::default()), subscription];
    let backlog = Backlog::new(puts, |numbers| CommandKind::Send(send_of(numbers)));
    assert_eq!(backlog.driver.machine.queue_info(2).unwrap().ready_count, MESSAGES);
    backlog.costs_at_most(13.0);
}

#[test]
fn a_batch_of_records_in_a_log_costs_at_most_18_bytes() {
    let settings = QueueSettings { retain_ms: 3_600_000, ..QueueSettings::default() };
    let backlog = Backlog::new(vec![put(QueueKind::Topic, settings)], |numbers| {
        let records = |number| MessageRecords {
            count: 1 + number as u32 % 50,
            time_ms: Some((1 << 40) + number),
            ..Default::default()
        };
        let contents = numbers.clone().map(records).collect();
        let batch = AppendBatch { send: send_of(numbers), contents, ..AppendBatch::default() };
        CommandKind::Append(Append { uid: UID, batches: vec![batch] })
    });
    assert_eq!(invariants::packed_count(&backlog.driver.machine), MESSAGES);
    backlog.costs_at_most(18.0);
}

#[test]
fn messages_that_were_delivered_and_returned_are_packed_again() {
    let mut backlog = Backlog::of_queue(QueueSettings::default(), |_, _| ());
    let (uid, consumer, messages_max) = (UID, id(1), 1_000);
    let receive =
        Receive { uid, consumer, request: id(2), messages_max, bytes_max: u64::MAX, ..Receive::default() };
    backlog.driver.one(CommandKind::Receive(receive));
    backlog.checkpoint();
    assert_eq!(invariants::packed_count(&backlog.driver.machine), MESSAGES - 1_023, "16 chunks have leases");
    let tokens = vec![TokenRange { first: 1, last: messages_max.into() }];
    let item = SettleItem { action: SettleAction::Nack.into(), tokens, ..SettleItem::default() };
    backlog.driver.one(CommandKind::Settle(Settle { uid, consumer, items: vec![item] }));
    backlog.checkpoint();
    assert_eq!(invariants::packed_count(&backlog.driver.machine), MESSAGES);
    invariants::check(&backlog.driver.machine).unwrap();
}
